//! Failures of connections, requests and snapshot transfers.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use flurm_base::BoxError;

use super::frame::{FrameError, Kind};
use super::message::PROTOCOL_VERSION;
use crate::storage::error::FormatError;

/// A connection to a peer could not be opened, or broke.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Decode(flurm_base::codec::Error),
    #[error("the key exchange failed: {0}")]
    KeyExchange(#[from] snow::Error),
    #[error(transparent)]
    Proof(BoxError),
    #[error("the local proof is too large: {0} bytes")]
    ProofTooLarge(usize),
    #[error("refused by the peer: {0}")]
    Refused(String),
    #[error("expected {expected:?}, received {found:?}")]
    Unexpected { expected: Kind, found: Kind },
    #[error(
        "member {peer} uses peer protocol {version} and member {own} uses {PROTOCOL_VERSION}; \
         run the same FLURM release on all controllers"
    )]
    Version { peer: u64, version: u32, own: u64 },
    #[error("connection for member {wanted} reached member {own}")]
    OtherMember { wanted: u64, own: u64 },
    #[error("{0} timed out")]
    Timeout(&'static str),
    #[error("cluster name mismatch")]
    OtherCluster,
    #[error("the peer has this member's ID")]
    SameId,
    #[error("too many connections have not authenticated")]
    Displaced,
    #[error("too many proofs are being verified")]
    TooManyProofs,
}

/// The reason to refuse a peer's request. The peer gets its text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("member {peer} sent the vote of member {voter}")]
    ForeignVote { peer: u64, voter: u64 },
    #[error("member {0} belongs to another epoch")]
    OtherEpoch(u64),
    #[error("the vote is of the wrong kind")]
    VoteKind,
    #[error("this member has not yet recovered from empty Raft state")]
    Rejoining,
    #[error("snapshot chunk was not reassembled")]
    LooseChunk,
    #[error("the snapshot has no last log ID")]
    EmptySnapshot,
    #[error("the snapshot contradicts its leader or what is committed")]
    ImpossibleSnapshot,
    #[error("another leader was elected")]
    Deposed,
    #[error("this member does not accept forwarded requests yet")]
    NoHandler,
    #[error("the answer is too large")]
    AnswerTooLarge,
    #[error("AppendEntries has non-consecutive entries")]
    Gap,
    #[error("an entry's term exceeds the leader's term")]
    FutureTerm,
    #[error("could not write a snapshot: {0}")]
    WriteSnapshot(#[source] io::Error),
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Raft(BoxError),
}

impl RequestError {
    /// Wraps an error of openraft, whose type depends on the call and the runtime.
    pub(super) fn raft(error: impl Error + Send + Sync + 'static) -> Self {
        Self::Raft(Box::new(error))
    }
}

/// The reason to abandon an incoming snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    #[error("it is larger than this member allows")]
    TooLarge,
    #[error("its start is missing")]
    NoStart,
    #[error("a part is missing")]
    MissingPart,
    #[error("a part is empty")]
    EmptyPart,
    #[error("could not write it in {}: {source}", dir.display())]
    Write { dir: PathBuf, source: io::Error },
}
