//! This node's CPUs, GRES, cgroup limits and energy counters.

pub(crate) mod binding;
pub(crate) mod cgroup;
pub(crate) mod detect;
pub(crate) mod device_monitor;
pub(crate) mod energy;
mod gpu_sampler;
pub(crate) mod gres;
pub(crate) mod usage_sampler;
