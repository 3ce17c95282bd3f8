//! The errors of `controller::recovery`.

use std::io;
use std::path::PathBuf;

use flurm_store::StoreError;

use crate::admin::error::BackupError;
use crate::controller::error::{ControllerError, ReconfigureError};
use crate::setup::SetupError;

/// Why the state of a stopped controller cannot be read or replaced.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error("could not read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("the snapshot is missing, or older than the log")]
    SnapshotMissing,
    #[error("the log holds no command at index {0} after its snapshot")]
    NoSuchCommand(u64),
    #[error("unknown table {0}")]
    UnknownTable(String),
    #[error(transparent)]
    Setup(#[from] SetupError),
    /// The replica rejected a log entry.
    #[error("{0}")]
    Replica(String),
    #[error("could not write in {dir}: {source}")]
    Write { dir: PathBuf, source: io::Error },
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Reconfigure(#[from] ReconfigureError),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error(transparent)]
    Archive(#[from] flurm_raft::ArchiveError),
    #[error(transparent)]
    Snapshot(flurm_base::BoxError),
    #[error("{dir}: {source}")]
    Directory { dir: PathBuf, source: io::Error },
    #[error("{0} holds no state")]
    NoState(PathBuf),
    #[error("{dir} belongs to cluster {cluster}")]
    OtherCluster { dir: PathBuf, cluster: String },
    #[error("the backup is of cluster {found}, and ClusterName is {own}")]
    OtherBackup { found: String, own: String },
    #[error("the backup has the accounting tables of another release")]
    OtherSchema,
    #[error("could not restore {path}: {source}")]
    Restore { path: PathBuf, source: flurm_base::BoxError },
    #[error("Slurm's state changed during the import; stop every slurmctld")]
    SlurmRuns,
    #[error(
        "{0} holds the state of a FLURM cluster, whose jobs an import would lose or run again; \
         to discard it, remove the data directories of all controllers"
    )]
    InUse(PathBuf),
    #[error(
        "{0} is the state of slurmctld, and FLURM has none: starting would drop the queue and \
         reuse job IDs. Run `flurm migrate import` on one controller and start that one first, or \
         discard the queue with `flurmctld -c`. If FLURM has already run jobs here, an import \
         would repeat them: see `flurm restore --help`"
    )]
    NotImported(PathBuf),
    #[error(
        "slurmctld has run since `flurm migrate import` ({slurm} has changed), so jobs could run \
         twice. To keep FLURM's queue, remove {marker} on every controller. To take over Slurm's, \
         remove their data directories and import again, which repeats the jobs that only FLURM \
         has run"
    )]
    SlurmHasRun { slurm: PathBuf, marker: PathBuf },
}
