//! The errors of `controller`.

use std::io;
use std::net::IpAddr;
use std::net::SocketAddr;
use std::path::PathBuf;

use flurm_wire::DecodeError;

use super::state::ProposeFailure;
use crate::setup::SetupError;

/// Why a controller cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    #[error("{source}; {path} is corrupt")]
    CorruptIdentity { source: SetupError, path: PathBuf },
    #[error("could not write {path}: {source}")]
    SaveIdentity { path: PathBuf, source: io::Error },
    #[error("{0} is not an address of this host")]
    ForeignAddress(IpAddr),
    #[error("could not resolve the address of {0}, which it must listen on")]
    UnresolvedAddress(String),
    #[error("could not create {dir}: {source}")]
    CreateDataDir { dir: PathBuf, source: io::Error },
    #[error("the data directory {0} is locked: another flurmctld is using it")]
    DataDirLocked(PathBuf),
    #[error("could not lock the data directory {dir}: {source}")]
    LockDataDir { dir: PathBuf, source: io::Error },
    #[error("could not check or copy the state in {dir}, as an upgrade requires: {source}")]
    CopyLegacyStore { dir: PathBuf, source: io::Error },
    #[error("replication stopped: {0}")]
    ReplicationStopped(String),
    #[error("could not listen on {addr}: {source}")]
    Listen { addr: SocketAddr, source: io::Error },
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Raft(#[from] flurm_raft::StartError),
}

/// Why a configuration is not put in force.
#[derive(Debug, thiserror::Error)]
pub enum ReconfigureError {
    #[error("Id {id} belonged to {former}: give {name} its own Id in flurm.conf")]
    IdReused { id: u64, former: String, name: String },
    #[error("MCSParameters: could not look up group {name}: {source}")]
    GroupLookup { name: String, source: io::Error },
    #[error(
        "not applying slurm.conf after the restart: it or the configuration in force changed \
         meanwhile"
    )]
    Superseded,
    #[error("leadership was lost")]
    LeadershipLost,
    #[error("too many proposals are pending")]
    Busy,
    #[error("the configuration exceeds the Raft entry size limit")]
    TooLarge,
    #[error("no leader is available")]
    NoLeader,
    #[error("unexpected reply {0}")]
    UnexpectedReply(String),
    /// Raft cannot change to the named members.
    #[error(transparent)]
    Membership(flurm_base::BoxError),
    /// The refusal of the state machine or the leader.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Propose(#[from] ProposeFailure),
    #[error(transparent)]
    Decode(#[from] DecodeError),
}
