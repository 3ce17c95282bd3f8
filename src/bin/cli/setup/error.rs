//! The errors of `cli::setup`.

use std::io;
use std::path::PathBuf;

/// A failure of the operating system during set-up.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    #[error("could not write {path}: {source}")]
    Write { path: PathBuf, source: io::Error },
    #[error("could not create directory {dir}: {source}")]
    CreateDir { dir: PathBuf, source: io::Error },
    #[error("could not start the runtime: {0}")]
    Runtime(#[source] io::Error),
}
