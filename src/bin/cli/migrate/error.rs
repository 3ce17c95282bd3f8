//! The errors of `cli::migrate`.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use flurm_base::BoxError;
use flurm_conf::InvalidConf;
use flurm_migrate::import::ImportError;

use crate::daemon::error::DaemonError;

/// Why `flurm migrate` stops.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MigrateError {
    #[error("{addr}: {source}")]
    Resolve { addr: String, source: io::Error },
    #[error(
        "a controller is running on {name} ({address}); stop slurmctld and flurmctld on every \
         SlurmctldHost first"
    )]
    ControllerRunning { name: String, address: SocketAddr },
    #[error("slurmctld (PID {0}) has not exited yet; try again")]
    NotExited(u32),
    #[error("{location}: {source}")]
    Convert { location: String, source: ImportError },
    #[error("Slurm's state is checked once the configuration has no errors")]
    Unchecked,
    #[error("{0} is missing; run this on slurmctld's host, once it has saved its jobs")]
    JobStateMissing(PathBuf),
    #[error("{0} holds no state of slurmctld")]
    NoState(String),
    #[error(
        "nothing was imported. Resolve the losses under Slurm, or pass --accept-losses; a running \
         job that is not carried will be killed"
    )]
    Losses,
    #[error(
        "nothing was changed: FLURM can still accept or start jobs; set State=INACTIVE on the \
         partitions {0}"
    )]
    PartitionsOpen(String),
    #[error("nothing was changed. Resolve the losses under FLURM, or pass --accept-losses")]
    LossesGoingBack,
    #[error("the cluster has a quorum and is serving; leave out --from-stopped")]
    StillServing,
    #[error("could not get FLURM's state: {0}")]
    NoFlurmState(#[source] BoxError),
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("{path} is not the output of `flurm migrate verify --record`: {source}")]
    NotARecording { path: PathBuf, source: serde_json::Error },
    #[error("{0} is a recording of cluster {1}")]
    OtherCluster(PathBuf, String),
    #[error("{program} failed: {cause}")]
    Client { program: String, cause: String },
    /// Reported by the copy of the accounting records.
    #[error(transparent)]
    Accounting(BoxError),
    /// Reported by the stopped controller.
    #[error(transparent)]
    Import(BoxError),
    /// A lookup failed during the conversion.
    #[error("{0}")]
    Lookup(String),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Daemon(#[from] DaemonError),
}

impl MigrateError {
    pub(crate) fn import(error: impl Into<BoxError>) -> Self {
        Self::Import(error.into())
    }

    pub(crate) fn no_flurm_state(error: impl Into<BoxError>) -> Self {
        Self::NoFlurmState(error.into())
    }
}
