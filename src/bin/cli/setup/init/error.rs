//! The errors of `cli::setup::init`.

use std::io;
use std::path::PathBuf;

use flurm_base::hostlist::Error;
use flurm_conf::InvalidConf;

use super::CLUSTER_NAME_MAX;
use crate::cli::setup::error::SetupError;

/// Why `flurm init` cannot write a configuration.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InitError {
    #[error(
        "{names_option}: {address} is an address; give the names that `hostname -s` prints, and \
         the addresses with {addrs_option}"
    )]
    AddressAsName { names_option: String, address: String, addrs_option: String },
    #[error("{addrs_option} has {addrs} entries, and {names_option} {names}")]
    CountMismatch { addrs_option: String, addrs: usize, names_option: String, names: usize },
    #[error("{option} lists {host} twice")]
    Duplicate { option: String, host: String },
    #[error("{option}: {source}")]
    Hostlist { option: String, source: Error },
    #[error("{option}: {host:?} is not a valid host name")]
    HostName { option: String, host: String },
    #[error("{0} names no host")]
    NoHosts(String),
    #[error("use 1 to {CLUSTER_NAME_MAX} lowercase letters, digits, _ and -")]
    ClusterName,
    #[error("not a user name")]
    UserName,
    #[error("--dir: {0}")]
    Dir(#[source] io::Error),
    #[error("invalid configuration:\n{0}")]
    Invalid(#[source] InvalidConf),
    #[error("refusing to overwrite {0}; pass --force, or write elsewhere with --dir")]
    Overwrite(String),
    #[error("{0}; run as root, or write elsewhere with --dir")]
    Unwritable(#[source] SetupError),
    #[error("could not give {key} to {slurm_user}: {source}")]
    Chown { key: PathBuf, slurm_user: String, source: std::io::Error },
    #[error(transparent)]
    Setup(#[from] SetupError),
}
