//! The errors of `cli::setup::dev`.

use std::io;
use std::path::PathBuf;

use flurm_base::BoxError;
use flurm_conf::InvalidConf;
use flurm_host::admin::CallError;

use super::directory::REMEDY;
use super::directory::SOCKET_PATH_MAX;
use crate::cli::setup::error::SetupError;

/// Why the local cluster cannot be started or stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DevError {
    #[error("{0}; check the addresses and ports in slurm.conf")]
    NoFreePorts(#[source] Box<Self>),
    #[error("could not listen on {host}:{port}: {source}")]
    Listen { host: String, port: u16, source: io::Error },
    #[error(
        "the cluster in {dir} has --{option} {has}; edit its slurm.conf, or create another \
         cluster with --dir"
    )]
    OtherSize { dir: PathBuf, option: String, has: u64 },
    #[error("HOME is not set; name a directory with --dir")]
    NoHome,
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("{0}; {REMEDY}")]
    Create(#[source] SetupError),
    #[error("{dir}: {source}")]
    Directory { dir: PathBuf, source: io::Error },
    #[error("{0} is not empty and holds no local cluster; {REMEDY}")]
    NotEmpty(PathBuf),
    #[error("the cluster in {dir} was created in {origin}; move it back")]
    Moved { dir: PathBuf, origin: String },
    #[error("slurm.conf cannot hold the {bad:?} in {path:?}; {REMEDY}")]
    InvalidCharacter { bad: char, path: String },
    #[error(
        "the socket path {socket} has {length} bytes, and Linux allows {SOCKET_PATH_MAX}; choose \
         a shorter directory with --dir"
    )]
    SocketPathTooLong { socket: PathBuf, length: usize },
    #[error("{dir} belongs to uid {uid}; run this as that user, or {REMEDY}")]
    ForeignOwner { dir: PathBuf, uid: u32 },
    #[error(
        "another user can modify {dir} (owner {uid}, mode {mode:04o}), and could take the cluster \
         over; {REMEDY}"
    )]
    SharedAncestor { dir: PathBuf, uid: u32, mode: u32 },
    #[error("could not look up uid {uid}: {source}")]
    UserLookup { uid: u32, source: io::Error },
    #[error("uid {0} has no user name, which Slurm needs; add it to /etc/passwd")]
    NoUserName(u32),
    #[error("{name} is not in PATH or /usr/sbin; {remedy}")]
    ProgramMissing { name: String, remedy: String },
    #[error("could not run {program}: {source}")]
    Run { program: String, source: io::Error },
    #[error("could not wait for {name}: {source}")]
    Wait { name: String, source: io::Error },
    #[error("no leader")]
    NoLeader,
    #[error("accounting: {0}")]
    Accounting(#[source] io::Error),
    #[error("no local cluster in {0}; select one with --dir")]
    NoCluster(PathBuf),
    #[error(
        "processes {0} survived SIGKILL; they belong to another user or wait for a file system"
    )]
    Survivors(String),
    #[error("{name} {failure}; {log} ends with:\n  {tail}")]
    Daemon { name: String, failure: String, log: PathBuf, tail: String },
    /// The cluster cannot be asked.
    #[error(transparent)]
    Client(BoxError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
}
