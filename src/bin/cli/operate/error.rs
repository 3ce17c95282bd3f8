//! The errors of `cli::operate`.

use std::io;
use std::path::PathBuf;

use flurm_base::BoxError;
use flurm_conf::InvalidConf;

use crate::daemon::error::DaemonError;

/// Why an operation on the cluster fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OperateError {
    #[error("name a file or --dir")]
    NoDestination,
    #[error("could not remove old backups in {dir}: {source}")]
    Prune { dir: PathBuf, source: io::Error },
    #[error("could not write {path}: {source}")]
    Write { path: PathBuf, source: io::Error },
    #[error("{0} is not a regular file")]
    NotAFile(PathBuf),
    #[error("nothing was changed: the rollback terminates jobs; confirm with --yes")]
    RollbackUnconfirmed,
    #[error("the leader did not apply the rollback")]
    RollbackNotApplied,
    #[error("{path}: {source}")]
    Backup { path: PathBuf, source: Box<Self> },
    #[error("--next-job-id {0} is not from FirstJobId to MaxJobId")]
    JobIdOutOfRange(u32),
    #[error("nothing was changed; pass --yes to go on")]
    Unconfirmed,
    #[error("the upgrade stopped: {0}")]
    UpgradeStopped(#[source] BoxError),
    #[error(
        "the cluster has a quorum and is serving; stop all controllers first, or, to repair one \
         controller, stop it and run `flurm rejoin`"
    )]
    Serving,
    #[error(
        "nothing was changed: the other controllers have no quorum, so this one's state may be \
         needed; see `flurm status`"
    )]
    NoQuorumToJoin,
    /// Reported by the stopped controller.
    #[error(transparent)]
    Recovery(BoxError),
    #[error(transparent)]
    SetAside(#[from] flurm_host::controller::recovery::SetAsideError),
    /// A request was invalid or refused, or reached no controller.
    #[error(transparent)]
    Request(BoxError),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
    #[error(transparent)]
    Daemon(#[from] DaemonError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl OperateError {
    pub(crate) fn request(error: impl Into<BoxError>) -> Self {
        Self::Request(error.into())
    }

    pub(crate) fn recovery(error: impl Into<BoxError>) -> Self {
        Self::Recovery(error.into())
    }
}
