//! The errors of `controller::accounting`.

use std::io;
use std::net::SocketAddr;

use flurm_dbd::Refusal;
use flurm_store::StoreError;
use flurm_wire::Errno;

use super::policy::PARTS_MAX;
use crate::controller::state::ProposeFailure;
use crate::dbd::client::OpenError;
use crate::dbd::error::ExchangeError;

/// Why records cannot be sent to the accounting storage, or its policy cannot be applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AccountingError {
    #[error("{name} failed with {errno}: {comment}")]
    CommandFailed { name: String, errno: Errno, comment: String },
    #[error("the server closed the connection")]
    Closed,
    #[error("this controller's slurm.conf has no JobCompType")]
    NoJobCompType,
    #[error("could not write {path}: {source}")]
    CompletionLog { path: String, source: io::Error },
    #[error("unexpected reply {0}")]
    UnexpectedReply(String),
    #[error("unreadable reply")]
    UnreadableReply,
    #[error("slurmdbd refused {name} with {errno}")]
    RecordRefused { name: String, errno: Errno },
    #[error("slurmdbd did not list a suspended job")]
    SuspendedJobMissing,
    #[error("unexpected reply to a batch")]
    UnexpectedBatchReply,
    #[error("could not listen on {addr}: {source}")]
    Listen { addr: SocketAddr, source: io::Error },
    #[error("this controller does not lead")]
    NotLeader,
    #[error("leadership was lost")]
    LeadershipLost,
    #[error("the associations still differ after {PARTS_MAX} changes")]
    NotConverged,
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    NoStorage(Vec<Self>),
    /// The storage's comment on a batch.
    #[error("{0}")]
    BatchRefused(String),
    /// A query was refused, or its reply makes no sense.
    #[error(transparent)]
    InvalidTables(flurm_ctld::accounting::ReplyError),
    /// The state machine refused a change of associations.
    #[error("{0}")]
    PolicyRefused(String),
    #[error(transparent)]
    Refusal(#[from] Refusal),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Exchange(#[from] ExchangeError),
    #[error(transparent)]
    Propose(#[from] ProposeFailure),
    #[error(transparent)]
    Resolve(io::Error),
    #[error(transparent)]
    Open(OpenError),
}
