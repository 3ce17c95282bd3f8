//! The errors of `daemon`.

use std::io;

use flurm_base::BoxError;
use flurm_conf::InvalidConf;
use tokio::task::JoinError;

/// Why a daemon's process cannot start, or ends with a failure.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DaemonError {
    #[error("could not daemonize: {0}")]
    Detach(#[source] io::Error),
    #[error("could not start a thread: {0}")]
    Thread(#[source] io::Error),
    #[error("could not start the runtime: {0}")]
    Runtime(#[source] io::Error),
    #[error("could not switch to user {name}: {source}")]
    SwitchUser { name: String, source: io::Error },
    #[error("unknown user {0}")]
    UnknownUser(String),
    #[error("could not execute the running binary either: {0}")]
    Exec(#[source] io::Error),
    /// The fatal error of the component that the process runs.
    #[error(transparent)]
    Component(BoxError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
}

/// Why `--conf-server` yields no configuration.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("{server}: invalid port {port}")]
    InvalidPort { server: String, port: String },
    #[error("{}", .0.join("; "))]
    NoServer(Vec<String>),
    #[error("there is no {file}, no --conf-server, and {0}", file = super::startup::CONF_DEFAULT)]
    NoSource(#[source] io::Error),
    #[error("could not start the runtime: {0}")]
    Runtime(#[source] io::Error),
    /// The cache cannot be written.
    #[error(transparent)]
    Cache(BoxError),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
    #[error("--conf-server lists no controller")]
    NoneListed,
}
