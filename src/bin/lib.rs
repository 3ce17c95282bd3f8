//! Code shared by the executables: command lines, configuration loading, logging and the daemon
//! lifecycle.
//!
//! This crate starts the components of `flurm_host` and contains no job policy.

pub mod arguments;
pub mod cli;
pub mod conf_files;
pub mod daemon;
pub mod usage;

pub use cli::explain;
pub use cli::wire_tool;
pub use daemon::debug_flags;
pub use daemon::logging;
pub use daemon::own_node;
pub use daemon::reload;
pub use daemon::startup;
