//! The errors of `controller::leader`.

use std::io;

use crate::controller::orders::OrderError;
use crate::net::rpc::RpcError;
use crate::site_program::ProgramError;

/// Why a task of the leader fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LeaderError {
    #[error("FenceProgram {0}")]
    FenceProgram(#[source] ProgramError),
    #[error("could not look up uid {uid}: {source}")]
    UserLookup { uid: u32, source: io::Error },
    #[error("unknown uid {0}")]
    UnknownUser(u32),
    #[error("{program} cannot be run as {user}")]
    Unprivileged { program: String, user: String },
    #[error("{program}: {source}")]
    Container { program: String, source: io::Error },
    #[error("{program}: {source}")]
    Spawn { program: String, source: flurm_rt::SpawnError },
    #[error(transparent)]
    Rpc(#[from] RpcError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Order(#[from] OrderError),
}
