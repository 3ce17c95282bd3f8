//! The errors of `controller::admin`.

use std::io;

use flurm_base::hostlist::Error;
use flurm_base::panics::Panic;
use flurm_store::StoreError;

use crate::admin::NODE_NAMES_MAX;
use crate::controller::accounting::Fault;
use crate::controller::state::ProposeFailure;

/// Why a controller cannot carry out an administrative request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdminError {
    #[error("the accounting store {0}")]
    StoreFault(Fault),
    #[error("internal error: {0}")]
    Panic(#[source] Panic),
    #[error("invalid node list: {0}")]
    NodeList(#[source] Error),
    #[error("{0} nodes are named; expected 1 to {NODE_NAMES_MAX}")]
    NodeCount(usize),
    #[error("its daemon responds; stop the machine first")]
    NodeResponds,
    #[error("it could not be pinged: {0}")]
    Ping(String),
    #[error("permission denied: PrivateData hides the nodes")]
    NodesHidden,
    #[error("this controller has no cluster state yet; see `flurm status`")]
    NoState,
    #[error("{name} does not support cluster version {target}")]
    OutdatedMember { name: String, target: u8 },
    #[error("{0} does not respond; start it or remove it first")]
    SilentMember(String),
    #[error("{}", super::NO_QUORUM)]
    NoQuorum,
    #[error("{}", crate::controller::once::IN_DOUBT)]
    InDoubt,
    /// The configuration cannot replace the one in force.
    #[error("{0}")]
    ConfRefused(String),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("this controller or its accounting store is behind")]
    BackupTimeout,
    #[error(transparent)]
    Propose(#[from] ProposeFailure),
    #[error(transparent)]
    Rollback(#[from] flurm_ctld::conf_diff::RollbackError),
    #[error(transparent)]
    Reconfigure(#[from] crate::controller::error::ReconfigureError),
}
