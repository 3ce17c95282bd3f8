//! The errors of `node`.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use flurm_node::launch::SharedGresError;
use flurm_node::trial::Unserved;

use super::spank::SpankError;
use crate::auth::error::KeyError;
use crate::conf_files::ConfError;
use crate::setup::SetupError;
use crate::spool::error::SpoolError;

/// Why a node daemon cannot start, reload or save its state.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("{path}: {source}")]
    Record { path: PathBuf, source: flurm_node::record::Error },
    #[error("could not list the spool: {0}")]
    ListSpool(#[source] io::Error),
    #[error("could not write {path}: {source}")]
    Write { path: PathBuf, source: io::Error },
    #[error("could not read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("could not listen on {addr}: {source}")]
    Listen { addr: SocketAddr, source: io::Error },
    #[error("could not create {dir}: {source}")]
    Create { dir: PathBuf, source: io::Error },
    #[error("slurm.conf has no NodeName={0}")]
    UnknownName(String),
    #[error("slurm.conf has no node with NodeHostname={0}")]
    UnknownHost(String),
    #[error("could not write the ledger: {0}")]
    WriteLedger(#[source] io::Error),
    #[error(
        "flurmd cannot manage steps for slurmctld; remove enable_stepmgr from SlurmctldParameters \
         or run slurmd on this node"
    )]
    StepManager,
    #[error(
        "slurmd's jobs still run on node {node} (JobId={jobs}, with sockets in {spool}), and \
         flurmd cannot take them over; keep slurmd running, drain the node, and start flurmd once \
         they have ended"
    )]
    SlurmdJobs { node: String, jobs: String, spool: PathBuf },
    #[error(transparent)]
    Spank(#[from] SpankError),
    #[error(transparent)]
    Conf(#[from] ConfError),
    #[error(transparent)]
    SharedGres(#[from] SharedGresError),
    #[error(transparent)]
    Spool(#[from] SpoolError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Unserved(#[from] Unserved),
    #[error(transparent)]
    Prepare(#[from] super::job::error::PrepareError),
    /// The reason that a task gave for ending the daemon.
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    Namespace(#[from] super::job::error::NamespaceError),
}
