//! Replicated state of burst buffers, crontabs, mail, triggers and controller programs.

pub(crate) mod burst_buffer;
pub(crate) mod cron;
pub(crate) mod mail;
pub(crate) mod programs;
pub(crate) mod trigger;
