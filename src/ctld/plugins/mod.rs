//! Interfaces to site scripts: job submit plugins, the site factor, burst buffers and `MailProg`.

pub(crate) mod burst_buffer;
pub(crate) mod job_submit;
pub(crate) mod mail;
pub(crate) mod privileged;
pub(crate) mod script_call;
pub(crate) mod script_fields;
pub(crate) mod script_records;
pub(crate) mod script_value;
pub(crate) mod site_factor;
pub(crate) mod throttle;
