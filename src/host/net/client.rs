//! Signs a request as the invoking user.
//!
//! With auth/slurm the token comes from the local SACK server, as for Slurm's commands. Without
//! one, a caller who can read the key signs with it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_rt::{Addr, AsyncRuntime, Env, Net};
use flurm_wire::hash::{HashKind, hash_block};
use flurm_wire::sack::{REQUEST_BYTES_MAX, SackRequest};
use flurm_wire::{AuthBlock, Reader, Release, Wire};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::auth::Auth;
use crate::auth::error::KeyError;
use crate::auth::munge::MungeError;
use crate::auth::munge::UID_ANY;
use crate::auth::settings::{AuthSettings, Kind, ProcessIdentity};

/// Timeout for a SACK request.
const TOKEN_MAX: Duration = Duration::from_secs(5);
/// The release whose protocol is spoken: the first that needs no credential in replies and has the
/// newest way to name jobs.
const RELEASE: Release = Release::NEWEST;

/// Why a client cannot sign its request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SignError {
    #[error("{token}; {source}")]
    NoKey { token: Box<Self>, source: KeyError },
    #[error("could not get a token of auth/slurm: {0}")]
    NoToken(String),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Munge(#[from] MungeError),
}

/// Credentials of the invoking user.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The process's identity.
    pub own: ProcessIdentity,
    /// An auth/jwt token (`SLURM_JWT`); takes precedence if set.
    pub jwt: Option<String>,
    /// SACK sockets, in order of preference.
    pub sockets: Vec<PathBuf>,
}

/// Makes the caller's credential; for the accounting daemon of `storage` if that is given.
pub(crate) async fn sign<E: Env>(
    env: &E,
    caller: &Caller,
    settings: AuthSettings,
    storage: Option<&flurm_conf::Conf>,
    msg_type: u16,
    body: &[u8],
) -> Result<AuthBlock, SignError> {
    if let Some(token) = &caller.jwt {
        return Ok(AuthBlock::Jwt { token: Some(token.clone()), username: None });
    }
    if settings.primary == Kind::Slurm {
        let payload = hash_block(HashKind::K12, body, msg_type);
        let no_token = match token_from(env, &caller.sockets, payload).await {
            Ok(token) => return Ok(AuthBlock::Slurm { token: Some(token) }),
            Err(text) => text,
        };
        let auth = Auth::load(env.clone(), settings).await;
        let auth = auth.map_err(|source| SignError::NoKey { token: Box::new(no_token), source })?;
        return Ok(auth.sign(RELEASE, msg_type, body, UID_ANY).await?);
    }
    let auth = std::sync::Arc::new(Auth::load(env.clone(), settings).await?);
    let auth = storage.map_or_else(|| auth.clone(), |conf| auth.clone().for_storage(conf));
    let signed = auth.sign(RELEASE, msg_type, body, UID_ANY).await;
    Ok(signed?)
}

async fn token_from<E: Env>(
    env: &E,
    sockets: &[PathBuf],
    payload: Vec<u8>,
) -> Result<String, SignError> {
    let request = SackRequest::Create { reader: UID_ANY, payload }.to_bytes(RELEASE);
    let mut last = String::from("no SACK socket is configured");
    for path in sockets {
        match E::Rt::timeout(TOKEN_MAX, token_at(env, path, &request)).await {
            Ok(Ok(token)) => return Ok(token),
            Ok(Err(error)) => last = format!("{}: {error}", path.display()),
            Err(_) => last = format!("{}: no answer", path.display()),
        }
    }
    Err(SignError::NoToken(last))
}

async fn token_at<E: Env>(env: &E, path: &Path, request: &[u8]) -> std::io::Result<String> {
    let mut stream = env.net().connect(&Addr::Local(path.to_path_buf())).await?;
    stream.write_all(request).await?;
    stream.flush().await?;
    let mut bytes = Vec::new();
    // The reply ends with the connection.
    stream.take(REQUEST_BYTES_MAX as u64).read_to_end(&mut bytes).await?;
    let token: Option<String> = Wire::decode(&mut Reader::new(RELEASE, &bytes))
        .map_err(|error| std::io::Error::new(std::io::ErrorKind::InvalidData, error))?;
    token.ok_or_else(|| std::io::ErrorKind::InvalidData.into())
}
