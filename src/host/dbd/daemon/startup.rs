//! The steps between reading slurmdbd.conf and serving.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use flurm_base::database_tls::DatabaseTls;
use flurm_conf::{DbdConf, DbdStorage};
use flurm_rt::{Addr, AsyncRuntime, Env, Fs, Ident, Location, Net};
use flurm_store::StoreError;

use super::config;
use super::error::DaemonError;
use super::error::PasswordError;
use crate::dbd::Store;
use crate::lookup::Resolver;

/// Pause between attempts to reach PostgreSQL at startup.
const CONNECT_PAUSE: Duration = Duration::from_secs(2);
/// Permission bits that slurmdbd.conf must not have: all but read for its group.
const FORBIDDEN_MODE: u32 = 0o037;
/// Size limit of `StoragePassFile`.
const PASSWORD_BYTES_MAX: usize = 4096;

/// Validates the owner and mode of slurmdbd.conf and its includes, and returns SlurmUser's uid.
pub(super) async fn check_files<E: Env>(env: &E, conf: &DbdConf) -> Result<u32, DaemonError> {
    let name = conf.text("SlurmUser").unwrap_or_default();
    let user = env.ident().user_by_name(&name).await;
    let user = user.map_err(|source| DaemonError::UserLookup { name: name.clone(), source })?;
    let uid = user.ok_or_else(|| DaemonError::UnknownUser(name.clone()))?.uid;
    for file in &conf.files {
        let access = env.fs().access(Path::new(file)).await;
        let access =
            access.map_err(|source| DaemonError::Examine { file: file.clone(), source })?;
        if access.unix_mode & FORBIDDEN_MODE != 0 {
            let mode = access.unix_mode & 0o777;
            return Err(DaemonError::Exposed { file: file.clone(), mode });
        }
        if access.uid != 0 && access.uid != uid {
            let owner = access.uid;
            return Err(DaemonError::ForeignOwner { file: file.clone(), owner, uid });
        }
    }
    Ok(uid)
}

/// Returns the database that the `Storage*` keys name.
pub(super) fn location(conf: &DbdConf) -> Result<Location, DaemonError> {
    Ok(match conf.storage().map_err(DaemonError::Storage)? {
        DbdStorage::Sqlite(path) => Location::Sqlite(path.into()),
        DbdStorage::Postgresql { hosts, port, user, password, name } => {
            Location::Postgres { host: hosts.join(","), port, user, password, name }
        }
    })
}

/// Like [`location`], with the password from `StoragePassFile`, and the TLS settings.
pub(in crate::dbd) async fn login<E: Env>(
    env: &E,
    conf: &DbdConf,
) -> Result<(Location, DatabaseTls), DaemonError> {
    let mut location = location(conf)?;
    if let (Location::Postgres { password, .. }, Some(path)) =
        (&mut location, conf.text("StoragePassFile"))
    {
        let read = read_password(env, Path::new(&path)).await;
        *password =
            Some(read.map_err(|source| DaemonError::Password { path: path.clone(), source })?);
    }
    Ok((location, conf.storage_tls().map_err(DaemonError::Storage)?))
}

async fn read_password<E: Env>(env: &E, path: &Path) -> Result<String, PasswordError> {
    let mode = env.fs().access(path).await?.unix_mode;
    if mode & FORBIDDEN_MODE != 0 {
        return Err(PasswordError::Exposed(mode & 0o777));
    }
    let bytes = env.fs().read(path, PASSWORD_BYTES_MAX).await?;
    let text = String::from_utf8(bytes).map_err(|_| PasswordError::NotUtf8)?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(PasswordError::Empty),
        password => Ok(password.to_owned()),
    }
}

/// Opens the database, and waits for a server that is down.
pub(super) async fn open_store<E: Env>(env: &E, conf: &DbdConf) -> Result<Store, DaemonError> {
    let (location, tls) = login(env, conf).await?;
    let (is_server, mut logged) = (matches!(location, Location::Postgres { .. }), None);
    loop {
        match Store::open_with(env, &location, &tls).await {
            Err(error @ StoreError::Unavailable(_)) if is_server => {
                if logged.as_ref() != Some(&error) {
                    tracing::error!("{error}; retrying every {CONNECT_PAUSE:?}");
                }
                logged = Some(error);
            }
            opened => return Ok(opened?),
        }
        E::Rt::sleep(CONNECT_PAUSE).await;
    }
}

/// Binds `DbdPort` on all addresses, or with `NoInAddrAny` on `DbdAddr`.
pub(super) async fn listen<E: Env>(
    env: &E,
    conf: &DbdConf,
) -> Result<<E::Net as Net>::Listener, DaemonError> {
    let (parameters, port) = (conf.parameters("CommunicationParameters"), conf.port());
    let addr = if parameters.has("NoInAddrAny") {
        let host = config::address(conf).unwrap_or_default();
        let resolved = Resolver::new(env.clone()).resolve(&host, port).await;
        resolved.map_err(DaemonError::Address)?
    } else if parameters.has("EnableIPv6") {
        SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))
    } else {
        SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))
    };
    let listener = env.net().listen(&Addr::Ip(addr)).await;
    let listener = listener.map_err(|source| DaemonError::Listen { addr, source })?;
    tracing::info!("listening for accounting connections on {addr}");
    Ok(listener)
}
