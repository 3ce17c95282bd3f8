//! The errors of `controller::federation`.

use std::io;
use std::net::SocketAddr;

use flurm_base::panics::Panic;
use flurm_model::CodecError;

use super::receive::CALL_BYTES_MAX;
use super::transport::NOT_FLURM;
use crate::auth::Unverified;
use crate::auth::munge::MungeError;
use crate::controller::state::ProposeFailure;
use crate::net::rpc::RpcError;
use flurm_model::BATCH_ENTRIES_MAX;

/// Why an exchange with another member of the federation fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("it has not registered")]
    NotRegistered,
    #[error("cluster {0} answered instead")]
    OtherCluster(String),
    #[error("cluster {own} is not in federation {federation:?}")]
    OtherFederation { own: String, federation: String },
    #[error("cluster {own} is not member {id} ({name:?})")]
    OtherRecipient { own: String, id: u8, name: String },
    #[error("cluster {own} has no sibling {id} ({name:?})")]
    UnknownSibling { own: String, id: u8, name: String },
    #[error("the call exceeds {CALL_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the batch has more than {BATCH_ENTRIES_MAX} entries")]
    TooManyEntries,
    #[error("the cluster has no leader")]
    NoLeader,
    #[error("could not sign: {0}")]
    Sign(#[source] MungeError),
    #[error("uid {0} is neither root nor this cluster's SlurmUser")]
    UntrustedSender(u32),
    #[error("replayed credential")]
    Replayed,
    #[error("{0}; {NOT_FLURM}")]
    NoReply(String),
    #[error("{0} refused the call; check the keys; {NOT_FLURM}")]
    Rejected(SocketAddr),
    #[error("reply of {addr}: {refusal}")]
    ReplyCredential { addr: SocketAddr, refusal: Unverified },
    #[error("reply of {addr}: {source}")]
    ReplyBody { addr: SocketAddr, source: CodecError },
    /// The other cluster's error, escaped.
    #[error("{0}")]
    Remote(String),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Propose(#[from] ProposeFailure),
    #[error(transparent)]
    Panic(#[from] Panic),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Rpc(#[from] RpcError),
}
