//! The errors of `admin`.

use std::io;

use flurm_base::BoxError;
use flurm_model::CodecError;

use super::{CallError, ClientError};

/// Why a daemon refuses an administrative request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("the installed executable is {installed}, not {running}")]
    OtherProgram { installed: String, running: String },
    #[error(
        "the installed {program} {version} supports cluster versions {min} to {max}, and the \
         cluster has version {cluster_version}"
    )]
    UnsupportedVersion { program: String, version: String, min: u8, max: u8, cluster_version: u8 },
    #[error("replayed credential")]
    Replayed,
    #[error("request: {length} bytes exceed the limit of {max}")]
    TooLarge { length: usize, max: usize },
    #[error("permission denied: only SlurmUser and root may do this")]
    PermissionDenied,
    #[error("a prolog, epilog, launch or broadcast is still running; try again later")]
    NodeBusy,
    #[error("{}", super::RefusalCode::UnknownToDaemon.encode())]
    Unknown(#[source] serde_json::Error),
    /// Reported by the daemon's `Executable`.
    #[error(transparent)]
    Executable(BoxError),
    #[error("uid {0} has too many requests in progress; try again later")]
    TooManyRequests(u32),
    /// The credential was refused.
    #[error("{0}")]
    Unauthenticated(String),
}

/// Why a backup cannot be downloaded or read.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("not a FLURM backup")]
    NotABackup,
    #[error("the backup has the format of a newer release")]
    NewerFormat,
    #[error("the backup is damaged or incomplete")]
    Damaged,
    #[error("could not write the file: {0}")]
    Write(#[source] io::Error),
    #[error("the transfer was interrupted; see the controller's log")]
    Interrupted,
    /// A record cannot be decoded.
    #[error(transparent)]
    Record(flurm_base::codec::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the state in the backup cannot be read: {0}")]
    State(#[from] CodecError),
    #[error("the backup has no header")]
    NoHeader,
    /// Why each controller gave none.
    #[error("{}", .0.join("; "))]
    NoSource(Vec<String>),
}

/// Why a rolling reload or a finalization stops.
#[derive(Debug, thiserror::Error)]
pub enum RolloutError {
    #[error("no state digest from {0}")]
    NoDigest(String),
    #[error("after reloading {name}: {source}")]
    AfterReload { name: String, source: Box<Self> },
    #[error("the state of {0} differs from the leader's")]
    Diverged(String),
    #[error("{name}: {source}")]
    Daemon { name: String, source: Box<Self> },
    #[error("it has not reloaded")]
    NotReloaded,
    #[error("it has reloaded, but is not ready")]
    NotReady,
    #[error("it does not respond after its reload: {0}")]
    Silent(#[source] CallError),
    #[error("it could not execute the installed binary; see its log")]
    ExecFailed,
    #[error("{}", .0.join("; "))]
    Unhealthy(Vec<String>),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("not every daemon supports cluster version {target}; upgrade {names} first")]
    Outdated { target: u8, names: String },
    #[error("the cluster is not healthy: {}", .0.join("; "))]
    NotHealthy(Vec<String>),
}
