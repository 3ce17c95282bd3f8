//! This node's CPUs, GRES, cgroup limits and energy counters.

pub(crate) mod binding;
pub(crate) mod cgroup;
pub(crate) mod detect;
pub(crate) mod energy;
pub(crate) mod gres;
