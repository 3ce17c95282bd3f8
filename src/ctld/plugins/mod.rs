//! Interfaces to site scripts: job submit plugins, burst buffers and `MailProg`.

pub(crate) mod burst_buffer;
pub(crate) mod job_submit;
pub(crate) mod mail;
pub(crate) mod script_fields;
