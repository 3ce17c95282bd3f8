//! File access for the runner, with errors that name the path.

use std::io;
use std::path::{Path, PathBuf};

/// A failed read or write.
#[derive(Debug, thiserror::Error)]
#[error("could not {operation} {}: {source}", .path.display())]
pub(super) struct FileError {
    operation: &'static str,
    path: PathBuf,
    pub(super) source: io::Error,
}

impl From<FileError> for String {
    fn from(error: FileError) -> Self {
        error.to_string()
    }
}

pub(super) fn read(path: &Path) -> Result<String, FileError> {
    std::fs::read_to_string(path).map_err(|source| FileError {
        operation: "read",
        path: path.to_owned(),
        source,
    })
}

pub(super) fn write(path: &Path, text: &str) -> Result<(), FileError> {
    std::fs::write(path, text).map_err(|source| FileError {
        operation: "write",
        path: path.to_owned(),
        source,
    })
}
