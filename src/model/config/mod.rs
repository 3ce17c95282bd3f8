//! Replicated configuration: settings, partitions and their changes.

pub(crate) mod admission;
pub(crate) mod configure;
pub(crate) mod details;
pub(crate) mod history;
pub(crate) mod job_defaults;
mod nodes;
pub(crate) mod origin;
pub(crate) mod overrides;
pub(crate) mod partition;
pub(crate) mod settings;
pub(crate) mod snapshot;
pub(crate) mod tuning;
