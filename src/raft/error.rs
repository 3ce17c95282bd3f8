//! What can go wrong, by operation.

use std::io;

use crate::config::ConfigError;

/// Why a node could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration makes no sense.
    #[error("could not use the Raft configuration: {0}")]
    Config(#[source] ConfigError),
    /// The Raft port could not be opened.
    #[error("could not listen on the Raft port: {0}")]
    Listen(#[source] io::Error),
    /// The data folder could not be read or is damaged. Nothing was changed or skipped.
    #[error("could not open the Raft data folder: {0}")]
    Storage(String),
}

/// Why a command was not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Not proposed: this member does not lead. `leader` is who does, if known.
    #[error("not the leader; {}", leader_hint(*.leader))]
    NotLeader {
        /// Member id of the leader.
        leader: Option<u64>,
    },
    /// Not proposed: too many proposals are waiting already.
    #[error("too many proposals are waiting")]
    Busy,
    /// Not proposed: the command has more bytes than [`crate::Limits::command_bytes_max`].
    #[error("command of {bytes} bytes is larger than {max}")]
    TooLarge {
        /// Bytes of the command.
        bytes: usize,
        /// Bytes allowed.
        max: usize,
    },
    /// May or may not be committed: leadership was lost or no answer came in time. Propose again
    /// only under an identity by which `apply` knows a repetition.
    #[error("outcome unknown: leadership was lost or time ran out")]
    Unknown,
    /// The node has stopped. May or may not be committed, as with [`ProposeError::Unknown`].
    #[error("outcome unknown: the node has stopped")]
    Stopped,
}

/// Why a read could not be made linearizable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// This member does not lead. `leader` is who does, if known.
    #[error("not the leader; {}", leader_hint(*.leader))]
    NotLeader {
        /// Member id of the leader.
        leader: Option<u64>,
    },
    /// No majority answered in time.
    #[error("no majority of members answered in time")]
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
    /// Not acted on: says why, e.g. too many requests are waiting or the request is too large.
    #[error("the request was refused: {0}")]
    Refused(String),
    /// Sent, and no answer came: the peer may or may not have acted on it.
    #[error("the peer did not answer; it may have acted")]
    Unknown,
}

fn leader_hint(leader: Option<u64>) -> String {
    leader.map_or_else(|| "no leader is known".to_owned(), |id| format!("member {id} is"))
}
