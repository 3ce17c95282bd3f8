//! The errors of `controller::rpc`.

use std::io;

use crate::auth::munge::MungeError;

/// Why a request cannot be admitted, prepared or answered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandlerError {
    #[error("could not look up uid {uid}: {source}")]
    UserLookup { uid: u32, source: io::Error },
    #[error("uid {0} is unknown, or is another user")]
    UserMismatch(u32),
    #[error("the job was not accepted")]
    NotAccepted,
    /// The message that a local client would have received.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Munge(#[from] MungeError),
}
