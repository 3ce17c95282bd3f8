//! The errors of `cli::console::offline`.

use std::io;

use flurm_base::BoxError;
use flurm_base::panics::Panic;
use flurm_model::CodecError;

/// Why a state cannot be read from a backup or a data directory.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OfflineError {
    #[error("{0}; only SlurmUser and root can read it")]
    Forbidden(#[source] io::Error),
    #[error("no entries from {from} to {to}; the log has those from {first} to {last}")]
    NoEntries { from: u64, to: u64, first: u64, last: u64 },
    #[error("the log begins at index {0}, and the snapshot before it is missing")]
    SnapshotMissing(u64),
    #[error("log entry {index} cannot be decoded: {source}")]
    Undecodable { index: u64, source: flurm_model::CodecError },
    #[error("the snapshot cannot be read: {0}")]
    Snapshot(#[source] CodecError),
    #[error("log entry {0} is missing")]
    EntryMissing(u64),
    #[error("log entry {index} cannot be applied: {source}")]
    Apply { index: u64, source: Panic },
    #[error("a backup holds one state and no log; open a data directory with --data-dir")]
    BackupHasNoLog,
    #[error("not a regular file; open a data directory with --data-dir")]
    NotAFile,
    #[error("it holds no Raft log; {hint}")]
    NoLog { hint: String },
    #[error("the log is empty")]
    EmptyLog,
    #[error("the log has no entries beside its snapshot")]
    OnlySnapshot,
    #[error("{problem}; the directory has the states from {first} to {last}")]
    OutOfRange { problem: String, first: u64, last: u64 },
    /// Reported by the reader of the log or the backup.
    #[error(transparent)]
    Damaged(BoxError),
    #[error(transparent)]
    Io(#[from] io::Error),
}
