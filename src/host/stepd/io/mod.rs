//! Standard streams, exit notifications and X11 forwarding of a step.

pub(crate) mod channel;
pub(crate) mod error;
pub(crate) mod hub;
pub(crate) mod input;
pub(crate) mod label;
pub(crate) mod log;
pub(crate) mod task_exits;
pub(crate) mod task_stderr;
pub(crate) mod x11;
pub(crate) mod xauthority;
