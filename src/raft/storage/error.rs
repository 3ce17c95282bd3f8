//! Errors in stored or received logs and snapshots.

use openraft::errors::NodeNotFound;

use super::log::LogError;

/// A snapshot or a log record is damaged, or of an unknown format.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum FormatError {
    #[error("the snapshot has a bad magic number")]
    Magic,
    #[error("the snapshot header has a wrong checksum")]
    HeaderChecksum,
    #[error("the snapshot's checksum is wrong")]
    Checksum,
    #[error("the snapshot is truncated")]
    Truncated,
    #[error("snapshot format {version} is newer than {known}, the newest this release knows")]
    Newer { version: u32, known: u32 },
    #[error("the snapshot holds {held} bytes of {expected}")]
    Length { held: u64, expected: u64 },
    #[error("the snapshot header cannot be read: {0}")]
    Header(#[source] flurm_base::codec::Error),
    #[error("found entry {found}, expected entry {expected}")]
    Gap { found: u64, expected: u64 },
    #[error(transparent)]
    Membership(#[from] NodeNotFound<u64>),
}

/// Why the data directory of a stopped member cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// It has no segment.
    #[error("no log in the directory")]
    NoLog,
    /// The first segment's header is corrupt.
    #[error("the log is damaged: {0}")]
    Damaged(&'static str),
    /// The first segment has an unknown format.
    #[error("{0}")]
    Foreign(String),
    /// The end of the log is unknown.
    #[error("the file log-mark is missing or corrupt")]
    NoMark,
    /// The records cannot be replayed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The snapshot cannot be decoded.
    #[error(transparent)]
    Snapshot(#[from] FormatError),
    /// A file cannot be read.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// One of the others, with the directory.
    #[error("{0}: {1}")]
    In(std::path::PathBuf, #[source] Box<Self>),
}
