//! What the executables share: arguments, configuration files, logs, and life as a daemon.
//!
//! Decides nothing about jobs. The components of `flurm_host` do, and are started here.

pub mod arguments;
pub mod cli;
pub mod conf_files;
pub mod daemon;

pub use cli::explain;
pub use cli::whatif;
pub use cli::wire_tool;
pub use daemon::debug_flags;
pub use daemon::logging;
pub use daemon::own_node;
pub use daemon::startup;
