//! Administration, site programs and daemon failures.

pub(crate) mod administration;
mod automation;
pub(crate) mod burst;
mod cloud;
mod conf_drift;
mod conf_history;
pub(crate) mod controller_programs;
pub(crate) mod data_dir;
pub(crate) mod diagnostics;
mod directory_outage;
pub(crate) mod dynamic;
pub(crate) mod environment;
pub(crate) mod failover;
pub(crate) mod fencing;
pub(crate) mod hardware;
pub(crate) mod isolation;
pub(crate) mod job_submit;
pub(crate) mod job_submit_lua;
pub(crate) mod members;
mod node_lists;
mod node_restart;
pub(crate) mod nodes;
mod overload;
pub(crate) mod power;
mod setup;
mod systemd;
pub(crate) mod triggers;
