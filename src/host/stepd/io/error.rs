//! The errors of `stepd::io`.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use flurm_rt::SpawnError;
use flurm_wire::Errno;

use super::xauthority::XAUTH;
use crate::net::rpc::RpcError;
use crate::stepd::job_user::UserError;

/// Why a client cannot be connected to a step's input and output.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamError {
    #[error("srun at {addr}: {source}")]
    Connect { addr: SocketAddr, source: io::Error },
    #[error("srun at {0}: connection timed out")]
    ConnectTimeout(SocketAddr),
    #[error("srun sent no I/O port")]
    NoPort,
    #[error("too many clients are attached")]
    TooManyClients,
    #[error("{addr}: {source}")]
    Write { addr: SocketAddr, source: io::Error },
    #[error("{0}: timed out writing output")]
    WriteTimeout(SocketAddr),
}

/// Why X11 forwarding fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum X11Error {
    #[error("no free display number")]
    NoDisplay,
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("the client refused: {0}")]
    Refused(Errno),
    #[error("the cookie is not hexadecimal")]
    InvalidCookie,
    #[error("{XAUTH}: {0}")]
    Xauth(#[source] io::Error),
    #[error("{XAUTH}: {0}")]
    XauthSpawn(#[source] SpawnError),
    #[error("{XAUTH} could not change {name}: status {status}")]
    XauthStatus { name: String, status: u32 },
    #[error("{XAUTH} timed out updating {0}")]
    XauthTimeout(String),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Rpc(#[from] RpcError),
    #[error(transparent)]
    User(#[from] UserError),
}
