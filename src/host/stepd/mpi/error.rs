//! The errors of `stepd::mpi`.

use std::io;
use std::net::SocketAddr;
use std::num::TryFromIntError;
use std::path::PathBuf;

use flurm_rt::SpawnError;
use flurm_wire::Errno;

use super::pmix_server::MESSAGE_BYTES_MAX;
use crate::net::rpc::RpcError;

/// Why an exchange with srun, the PMIx server or another node fails.
#[derive(Debug, thiserror::Error)]
pub enum MpiError {
    #[error("srun's reply is too large: {0} bytes")]
    ReplyTooLarge(usize),
    #[error("timed out waiting for srun's reply")]
    ReplyTimeout,
    #[error("SLURM_PMI2_SRUN_PORT is not set")]
    NoSrunPort,
    #[error("srun at {srun}: {source}")]
    Send { srun: SocketAddr, source: io::Error },
    #[error("timed out sending to srun at {0}")]
    SendTimeout(SocketAddr),
    #[error("{dir}: {source}")]
    Directory { dir: PathBuf, source: io::Error },
    #[error("the PMIx server has no pipes")]
    NoPipes,
    #[error("timed out starting the PMIx server")]
    StartTimeout,
    #[error("the step has no such node")]
    NoSuchNode,
    #[error("the address of node {0} is unknown")]
    UnknownNode(String),
    #[error("{name}: {errno}")]
    NodeRefused { name: String, errno: Errno },
    #[error("{name}: {source}")]
    NodeReply { name: String, source: RpcError },
    #[error("message of {0} bytes exceeds the limit of {MESSAGE_BYTES_MAX}")]
    MessageTooLarge(usize),
    /// mpi.conf cannot be read.
    #[error(transparent)]
    Conf(std::sync::Arc<crate::conf_files::ConfError>),
    /// Reported by the PMIx server.
    #[error("{0}")]
    Server(String),
    /// A message cannot be decoded.
    #[error(transparent)]
    Undecodable(flurm_base::codec::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    #[error(transparent)]
    Rpc(#[from] RpcError),
    #[error(transparent)]
    TryFromInt(#[from] TryFromIntError),
}
