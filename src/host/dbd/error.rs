//! The errors of `dbd`.

use std::io;

use flurm_store::StoreError;
use flurm_wire::DecodeError;
use flurm_wire::FrameError;

use crate::auth::munge::MungeError;
use crate::net::rpc::RpcError;

/// Why an exchange of accounting messages fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExchangeError {
    #[error("no reply in time")]
    Timeout,
    #[error("the connection closed within a reply")]
    Truncated,
    #[error("the reply is too large")]
    TooLarge,
    #[error("unreadable reply: {0}")]
    Unreadable(#[source] DecodeError),
    #[error("unexpected reply {0}")]
    UnexpectedReply(String),
    #[error("the client reads too slowly")]
    SlowClient,
    #[error("{0}")]
    Refused(flurm_wire::Errno),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Munge(#[from] MungeError),
    #[error(transparent)]
    Rpc(#[from] RpcError),
}
