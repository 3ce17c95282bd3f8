//! The errors of `spool`.

use std::io;
use std::path::PathBuf;

/// Why a record in the spool cannot be read or applied.
#[derive(Debug, thiserror::Error)]
pub enum SpoolError {
    #[error("could not apply cgroup limits to {name}: {source}")]
    Limits { name: String, source: io::Error },
    #[error("the job's private directories (NamespaceType) were not set up")]
    NoNamespace,
    #[error("could not read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("could not use {path}: {source}")]
    Open { path: PathBuf, source: io::Error },
    #[error("{path}: {reason}")]
    Damaged { path: PathBuf, reason: String },
    /// `NamespaceType` is not supported.
    #[error(transparent)]
    Setting(flurm_node::namespace::UnsupportedType),
    /// A record cannot be decoded.
    #[error(transparent)]
    Undecodable(flurm_node::record::Error),
}
