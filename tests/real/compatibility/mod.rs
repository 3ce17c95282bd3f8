//! Comparisons with Slurm's daemons, client releases and workflow tools.

pub(crate) mod alike;
pub(crate) mod ecosystem;
pub(crate) mod releases;
pub(crate) mod workload;
