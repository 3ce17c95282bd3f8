//! The error of every state file reader.

use std::fmt;

use flurm_wire::{DecodeError, Release, Unsupported};

/// A state file that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct StateError {
    /// The file, relative to `StateSaveLocation`.
    pub file: String,
    /// The release that wrote the file, if the header got that far.
    pub release: Option<Release>,
    /// The record being read, such as `JobId=7` or `record 3`.
    pub record: Option<String>,
    /// The defect.
    pub cause: Cause,
}

/// The defect behind a [`StateError`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The header has this protocol version, which is not that of a [`Release`].
    UnsupportedVersion(u16),
    /// The file is truncated or damaged, or holds data of an unsupported plugin.
    Malformed(DecodeError),
}

impl StateError {
    pub(super) fn malformed(file: &str, release: Option<Release>, error: DecodeError) -> Self {
        Self { file: file.to_owned(), release, record: None, cause: Cause::Malformed(error) }
    }

    pub(super) fn in_record(self, record: String) -> Self {
        Self { record: Some(record), ..self }
    }
}

impl fmt::Display for StateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        if let Some(release) = self.release {
            write!(f, " (Slurm {release})")?;
        }
        if let Some(record) = &self.record {
            write!(f, ", {record}")?;
        }
        match &self.cause {
            Cause::Malformed(error) => write!(f, ": {error}"),
            Cause::UnsupportedVersion(version) => {
                let (oldest, newest) = (Release::OLDEST, Release::NEWEST);
                let remedy = match Release::for_peer(*version) {
                    Err(Unsupported::Older(_)) => "it is older, so upgrade slurmctld first",
                    Err(Unsupported::Newer(_)) => "it is newer, so it needs a later FLURM",
                    Err(Unsupported::Odd(_)) | Ok(_) => "the file is damaged",
                };
                write!(
                    f,
                    ": protocol version {version} is not supported; state can be read from Slurm \
                     {oldest} to {newest}, and {remedy}"
                )
            }
        }
    }
}
