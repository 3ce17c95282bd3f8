//! The errors of `node::job`.

use std::io;
use std::path::PathBuf;

use flurm_rt::SpawnError;

use crate::conf_files::ConfError;
use crate::node::spank::SpankError;
use crate::spool::error::SpoolError;

/// Why a job or step cannot be prepared or started.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    #[error("could not write {what}: {source}")]
    Write { what: String, source: io::Error },
    #[error("could not start the step daemon: {0}")]
    SpawnStepd(#[source] SpawnError),
    #[error("could not write the job record: {0}")]
    WriteJobRecord(#[source] io::Error),
    #[error("could not write a step's launch record: {0}")]
    WriteStepRecord(#[source] io::Error),
    /// A record in the spool cannot be decoded.
    #[error(transparent)]
    Undecodable(flurm_node::record::Error),
    #[error(transparent)]
    Spank(#[from] SpankError),
    #[error(transparent)]
    Spool(#[from] SpoolError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Why a job's private directories cannot be set up or removed.
#[derive(Debug, thiserror::Error)]
pub enum NamespaceError {
    #[error("job_container.conf: BasePath={pattern}: {source}")]
    BasePath { pattern: String, source: io::Error },
    #[error("could not write {path}: {source}")]
    Write { path: PathBuf, source: io::Error },
    #[error("this runtime has no namespaces")]
    Unsupported,
    #[error("{dir}: {source}")]
    Directory { dir: String, source: io::Error },
    #[error("{0} exists and is not a job's private directory")]
    ForeignDirectory(String),
    #[error("could not remove {dir}: {source}")]
    Remove { dir: String, source: Box<Self> },
    #[error("rm ended with status {0}")]
    RemoveStatus(u32),
    #[error("job_container.conf: {program} ended with status {status}")]
    Script { program: String, status: u32 },
    /// `NamespaceType` is not supported.
    #[error(transparent)]
    Setting(flurm_node::namespace::UnsupportedType),
    #[error(transparent)]
    Conf(#[from] ConfError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Spool(#[from] SpoolError),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
}
