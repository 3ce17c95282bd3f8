//! The errors of `dashboard`.

use std::io;

use crate::dbd::error::ExchangeError;

/// Why the accounting storage has no answer for a viewer.
#[derive(Debug, thiserror::Error)]
pub(super) enum StorageError {
    #[error("this cluster has no accounting storage")]
    None,
    #[error("the accounting storage cannot be reached")]
    Unreachable,
    #[error("the accounting storage is busy; try again later")]
    Slow,
    #[error("permission denied: PrivateData hides the {0}")]
    Private(&'static str),
    #[error("the period has too many jobs to list here; choose a shorter one, or use sacct")]
    TooMany,
    #[error("there is no such user")]
    UnknownUser,
    #[error("could not look up the user: {0}")]
    Lookup(#[source] io::Error),
    #[error("the accounting storage sent an unexpected reply")]
    Unexpected,
    #[error("the accounting storage failed: {0}")]
    Exchange(#[source] ExchangeError),
}
