//! The errors of `controller::recovery`.

use std::io;
use std::path::PathBuf;

use flurm_store::StoreError;

use crate::admin::backup::BackupError;
use crate::controller::error::ReconfigureError;

/// Why the state of a stopped controller cannot be read or replaced.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoveryError {
    #[error("could not read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("the snapshot is missing, or older than the log")]
    SnapshotMissing,
    #[error("the log holds no command at index {0} after its snapshot")]
    NoSuchCommand(u64),
    #[error("unknown table {0}")]
    UnknownTable(String),
    /// The other controllers cannot be asked.
    #[error("{0}")]
    Client(String),
    /// The replica rejected the snapshot or a log entry.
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
}

flurm_base::into_string!(RecoveryError);
