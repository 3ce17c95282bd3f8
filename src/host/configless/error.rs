//! The errors of `configless`.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use crate::auth::error::KeyError;
use crate::net::rpc::RpcError;
use crate::setup::SetupError;

/// Why configuration files cannot be served or fetched.
#[derive(Debug, thiserror::Error)]
pub enum ConfiglessError {
    #[error("the controller sent a file named {0:?}")]
    InvalidName(String),
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("{0}")]
    Refused(flurm_wire::Errno),
    #[error(transparent)]
    Rpc(#[from] RpcError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error("{addr}: {source}")]
    Reply { addr: SocketAddr, source: Box<Self> },
    #[error(transparent)]
    Key(#[from] KeyError),
}
