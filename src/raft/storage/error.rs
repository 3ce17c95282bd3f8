//! Errors in stored or received logs and snapshots.

use openraft::errors::NodeNotFound;

/// A snapshot or a log record is damaged, or of an unknown format.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum FormatError {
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
    Header(String),
    #[error("found entry {found}, expected entry {expected}")]
    Gap { found: u64, expected: u64 },
    #[error(transparent)]
    Membership(#[from] NodeNotFound<u64>),
}
