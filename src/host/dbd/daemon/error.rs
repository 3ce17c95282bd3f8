//! The errors of `dbd::daemon`.

use std::io;
use std::net::SocketAddr;

use flurm_store::StoreError;

use crate::auth::error::KeyError;
use crate::auth::error::SettingsError;
use crate::conf_files::ConfError;

/// Why `StoragePassFile` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PasswordError {
    #[error("has mode {0:o}; set it to 600 or 640")]
    Exposed(u32),
    #[error("is empty")]
    Empty,
    #[error("is not UTF-8")]
    NotUtf8,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Why `flurmdbd` cannot start or reload.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    #[error("could not look up SlurmUser {name}: {source}")]
    UserLookup { name: String, source: io::Error },
    #[error("SlurmUser: unknown user {0}")]
    UnknownUser(String),
    #[error("could not examine {file}: {source}")]
    Examine { file: String, source: io::Error },
    #[error("{file} has mode {mode:o}; set it to 600 or 640")]
    Exposed { file: String, mode: u32 },
    #[error("{file} is owned by uid {owner}, not by SlurmUser ({uid}) or root")]
    ForeignOwner { file: String, owner: u32, uid: u32 },
    #[error("StoragePassFile: {path}: {source}")]
    Password { path: String, source: PasswordError },
    #[error("DbdAddr: {0}")]
    Address(#[source] io::Error),
    #[error("could not listen on {addr}: {source}")]
    Listen { addr: SocketAddr, source: io::Error },
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Conf(#[from] ConfError),
    #[error("{0}")]
    Storage(Box<flurm_conf::Diagnostic>),
    #[error(transparent)]
    Store(#[from] StoreError),
}
