//! Read-only views of the cluster as Slurm's records.

pub(crate) mod array;
pub(crate) mod assoc;
pub(crate) mod build_info;
pub(crate) mod context;
pub(crate) mod cores;
pub(crate) mod diagnostics;
pub(crate) mod estimates;
pub mod explain;
pub(crate) mod job;
pub(crate) mod job_derived;
mod job_gres;
pub(crate) mod job_log;
pub(crate) mod job_shape;
pub(crate) mod license;
pub(crate) mod node;
pub(crate) mod partition;
pub(crate) mod priority;
mod resource_layout;
pub(crate) mod shares;
mod time_limit;
mod tres;
mod unavailable_nodes;
