//! The errors of `dbd::migration`.

use flurm_store::StoreError;

use super::source::QueryError;
use crate::auth::error::KeyError;
use crate::auth::error::SettingsError;
use crate::conf_files::ConfError;
use crate::dbd::client::OpenError;
use crate::setup::SetupError;

/// Why the copy of slurmdbd's records stops.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    #[error("slurmdbd listed job {job} of {cluster} but did not return it")]
    JobMissing { job: u32, cluster: String },
    #[error("could not connect to slurmdbd: {0}")]
    Connect(#[source] OpenError),
    #[error("{host}:{port} is flurmdbd; name slurmdbd's address with --host and --port")]
    SourceIsFlurmdbd { host: String, port: u16 },
    #[error(
        "controllers can still write to slurmdbd at {host}:{port}, so a final copy would lose \
         records; restart it with another DbdPort and pass that as --port"
    )]
    SourceStillWritable { host: String, port: u16 },
    #[error("could not identify the storage: {0}")]
    Identify(#[source] OpenError),
    #[error("another run of this command has taken over the target")]
    Superseded,
    #[error("the target is a copy of another slurmdbd; name an empty database")]
    OtherOrigin,
    #[error(
        "slurmdbd's days do not begin at midnight here; run this command and flurmdbd with \
         slurmdbd's time zone in TZ"
    )]
    TimeZone,
    #[error(
        "slurmdbd would hide records from this user; run the command as root, as SlurmUser or as \
         a user with AdminLevel=Operator"
    )]
    Unprivileged,
    #[error("{0}")]
    UnsuitableTarget(&'static str),
    #[error(transparent)]
    Query(#[from] QueryError),
    #[error(transparent)]
    Conf(#[from] ConfError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Login(#[from] crate::dbd::daemon::error::DaemonError),
}
