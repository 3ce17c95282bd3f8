//! Jobs and steps on this node, from prolog to epilog.

pub(crate) mod attempts;
pub(crate) mod bcast;
pub(crate) mod bcast_state;
mod bcast_writer;
pub(crate) mod cgroup_paths;
pub(crate) mod error;
pub(crate) mod namespace;
pub(crate) mod output;
pub(crate) mod prepare;
pub(crate) mod programs;
pub(crate) mod prolog;
pub(crate) mod resume;
pub(crate) mod signal_history;
pub(crate) mod srun_io;
mod stepd_process;
pub(crate) mod steps;
pub(crate) mod suspend;
pub(crate) mod trace;
mod unallocated;
pub(crate) mod unkillable;
