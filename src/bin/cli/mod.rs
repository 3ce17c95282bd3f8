//! Subcommands of `flurm`.

pub mod explain;
pub mod whatif;
pub mod wire_tool;
