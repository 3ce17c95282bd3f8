//! Error types, one per operation.

use std::io;

use crate::config::ConfigError;

/// Why a node could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error("invalid Raft configuration: {0}")]
    Config(#[source] ConfigError),
    /// The Raft port could not be opened.
    #[error("could not listen on the Raft port: {0}")]
    Listen(#[source] io::Error),
    /// The data directory is unreadable or corrupt. Nothing was modified or skipped.
    #[error("could not open the Raft data directory: {0}")]
    Storage(String),
}

impl StartError {
    pub(crate) fn storage(cause: impl std::error::Error) -> Self {
        Self::Storage(cause.to_string())
    }
}

/// Why a command was not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Not proposed: this member is not the leader.
    #[error("not the leader; {}", leader_hint(*.leader))]
    NotLeader {
        /// Member ID of the leader, if known.
        leader: Option<u64>,
    },
    /// Not proposed: [`crate::Limits::proposals_max`] proposals are pending.
    #[error("too many pending proposals")]
    Busy,
    /// Not proposed: the command has more bytes than [`crate::Limits::command_bytes_max`].
    #[error("command of {bytes} bytes is larger than {max}")]
    TooLarge {
        /// Size of the command, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        max: usize,
    },
    /// May or may not commit: leadership was lost or the proposal timed out. Retry only if `apply`
    /// can deduplicate the command.
    #[error("outcome unknown: leadership was lost or the proposal timed out")]
    Unknown,
    /// The node has stopped. May or may not be committed, as with [`ProposeError::Unknown`].
    #[error("outcome unknown: the node has stopped")]
    Stopped,
}

/// Why a read could not be made linearizable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// This member is not the leader.
    #[error("not the leader; {}", leader_hint(*.leader))]
    NotLeader {
        /// Member ID of the leader, if known.
        leader: Option<u64>,
    },
    /// No quorum responded before the timeout.
    #[error("timed out waiting for a quorum")]
    NoQuorum,
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

/// Why a forwarded request got no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// Not sent: no such peer, or no connection to it.
    #[error("the peer cannot be reached")]
    Unreachable,
    /// Rejected for the given reason, such as too many pending requests or an oversized request.
    #[error("the request was refused: {0}")]
    Refused(String),
    /// Sent without a reply: the peer may or may not have processed it.
    #[error("no reply from the peer; it may have processed the request")]
    Unknown,
}

fn leader_hint(leader: Option<u64>) -> String {
    leader.map_or_else(|| "no leader is known".to_owned(), |id| format!("member {id} is"))
}
