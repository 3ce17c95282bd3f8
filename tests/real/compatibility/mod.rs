//! Comparisons with Slurm's daemons, client releases and workflow tools.

pub(crate) mod ecosystem;
pub(crate) mod lockstep;
pub(crate) mod releases;
pub(crate) mod workload;
