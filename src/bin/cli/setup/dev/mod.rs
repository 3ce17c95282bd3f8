//! `flurm dev`: a cluster on this machine's loopback interface, in one directory.

mod config;
mod dashboard;
mod directory;
pub(crate) mod error;
mod members;
mod start;
mod status;
mod stop;

use std::path::PathBuf;
use std::process::ExitCode;

use self::directory::Directory;
use self::error::DevError;
use super::hardware::NodeSize;

/// The subcommands of `flurm dev`.
#[derive(Debug, clap::Subcommand)]
pub(in crate::cli) enum Command {
    /// Start a local cluster with accounting
    ///
    /// Creates the cluster unless its directory has one, starts the daemons that are not
    /// running, and prints the variable that points Slurm's commands at it:
    ///
    ///   eval "$(flurm dev up)"
    ///
    /// A sign-in link for the web dashboard goes to standard error.
    /// Without root, only the caller can use the cluster. Needs munged to be installed.
    #[command(verbatim_doc_comment)]
    Up {
        #[command(flatten)]
        location: Location,
        #[command(flatten)]
        shape: Shape,
    },
    /// List the local cluster's daemons, with their process IDs and logs
    ///
    /// Exits with 1 unless all of them run.
    #[command(verbatim_doc_comment)]
    Status {
        #[command(flatten)]
        location: Location,
    },
    /// Stop the local cluster and kill its running jobs
    ///
    /// The queue and the history stay in the directory for the next `flurm dev up`.
    #[command(verbatim_doc_comment)]
    Down {
        #[command(flatten)]
        location: Location,
    },
}

/// Selects a cluster.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Location {
    /// Directory of the cluster (default: $XDG_STATE_HOME/flurm/dev, else
    /// ~/.local/state/flurm/dev; for root, /var/lib/flurm-dev).
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

/// The size of a new cluster.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(in crate::cli) struct Shape {
    /// Number of controllers (default: 1).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=7))]
    controllers: Option<u8>,
    /// Number of nodes (default: 2).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=250))]
    nodes: Option<u8>,
    #[command(flatten)]
    size: NodeSize,
}

impl Command {
    /// Runs the subcommand.
    pub(in crate::cli) fn run(self) -> Result<ExitCode, DevError> {
        match self {
            Self::Up { location, shape } => {
                let dir = Directory::locate(location.dir)?;
                super::block_on(start::up(&dir, shape))?;
                println!("export SLURM_CONF={}", dir.slurm_conf().display());
            }
            Self::Status { location } => return status::print(&Directory::locate(location.dir)?),
            Self::Down { location } => stop::down(&Directory::locate(location.dir)?)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}
