//! SACK server (`src/plugins/auth/slurm/sack.c`): issues and verifies auth/slurm tokens for local
//! clients of 23.11 and later, which cannot read the cluster key.
//!
//! The caller's identity comes from the socket's peer credentials, never from the request.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use flurm_rt::{Addr, AsyncRuntime, Env, Fs, Listener, Net, Peer, PeerCredential};
use flurm_wire::sack::{self, SackRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::auth::Auth;
use crate::auth::current::AuthCell;
use crate::auth::settings::Role;
use crate::net::local_server::{self, Limits, Served};

/// Where programs look for a controller's socket.
pub(crate) const CONTROLLER_SOCKET: &str = "/run/slurmctld/sack.socket";
/// Where programs look for a node daemon's socket, and for sackd's.
pub(crate) const NODE_SOCKET: &str = "/run/slurm/sack.socket";

/// Connections served at once. One user gets half of them.
const SESSIONS_MAX: usize = 256;
/// Timeout for reading a request and writing its reply.
const EXCHANGE_MAX: Duration = Duration::from_secs(5);
/// Retry interval when the path is in use or cannot be bound.
const LISTEN_PAUSE: Duration = Duration::from_secs(2);
/// Everybody may connect.
const SOCKET_MODE: u32 = 0o777;
/// All users may traverse the socket's directory.
const DIR_MODE: u32 = 0o755;
/// Group and world write bits, which would let others replace the socket.
const DIR_WRITABLE_BY_OTHERS: u32 = 0o022;
/// Sticky bit: only owners may rename or remove entries.
const STICKY: u32 = 0o1000;

/// Serves on `path` forever. If several local daemons use the same path, one serves and another
/// takes over when it exits.
pub(crate) async fn run<E: Env>(env: E, auth: AuthCell<E>, path: PathBuf, role: Role) {
    let mut logged = false;
    loop {
        match listen(&env, &auth.now(), &path).await {
            Ok(listener) => {
                tracing::info!("serving tokens on {}", path.display());
                let _shared = (role == Role::Controller).then(|| listener.share_with_guard());
                accept(&env, &auth, listener).await;
            }
            Err(error) => {
                let taken = error.kind() == io::ErrorKind::AddrInUse;
                match (logged, taken) {
                    (true, _) => {}
                    (false, true) => {
                        tracing::info!("{} is served by another daemon", path.display());
                    }
                    (false, false) => {
                        tracing::error!("could not serve tokens on {}: {error}", path.display());
                    }
                }
                logged = true;
            }
        }
        E::Rt::sleep(LISTEN_PAUSE).await;
    }
}

async fn listen<E: Env>(
    env: &E,
    auth: &Auth<E>,
    path: &Path,
) -> io::Result<<E::Net as Net>::Listener> {
    let dir = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    env.fs().create_folder(dir, DIR_MODE).await?;
    let access = env.fs().access(dir).await?;
    let own = auth.settings().own.uid;
    let safe = access.unix_mode & DIR_WRITABLE_BY_OTHERS == 0 || access.unix_mode & STICKY != 0;
    if !safe || (access.uid != own && !auth.is_slurm_user(access.uid)) {
        let text = format!("{} is writable by users other than SlurmUser", dir.display());
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
    }
    let listener = env.net().listen(&Addr::Local(path.to_path_buf())).await?;
    env.fs().set_mode(path, SOCKET_MODE).await?;
    Ok(listener)
}

/// Serves until the listener fails.
pub(crate) async fn accept<E: Env>(
    env: &E,
    auth: &AuthCell<E>,
    listener: <E::Net as Net>::Listener,
) {
    let total = SESSIONS_MAX.min(env.net().connections_max());
    let answer = |stream, Peer { credential, .. }, served: Arc<Served>| {
        let auth = auth.now();
        async move {
            let Some(who) = credential else { return };
            match E::Rt::timeout(EXCHANGE_MAX, session(&auth, stream, who, &served)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::debug!(uid = who.uid, "SACK request failed: {error}"),
                Err(_) => tracing::debug!(uid = who.uid, "SACK request timed out"),
            }
        }
    };
    let limits = Limits { total, per_user: total.div_ceil(2) };
    let error = local_server::serve(env, limits, listener, answer).await;
    tracing::warn!("could not accept a connection: {error}");
}

async fn session<E: Env>(
    auth: &Auth<E>,
    mut stream: <E::Net as Net>::Stream,
    who: PeerCredential,
    served: &Served,
) -> io::Result<()> {
    let mut head = [0; sack::HEAD_BYTES];
    stream.read_exact(&mut head).await?;
    let length = SackRequest::rest_bytes(head).ok_or(io::ErrorKind::InvalidData)?;
    let mut rest = vec![0; length];
    stream.read_exact(&mut rest).await?;
    served.protect();
    let request = SackRequest::decode(&rest);
    let request = request.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    let reply = match request {
        SackRequest::Create { reader, payload } => {
            sack::token_reply(&auth.token_for(who, reader, &payload).await)
        }
        SackRequest::Verify { token } => {
            let genuine = auth.vouches(&token, who);
            if let Err(error) = &genuine {
                tracing::info!(uid = who.uid, "token verification failed: {error}");
            }
            sack::verdict_reply(genuine.is_ok())
        }
    };
    stream.write_all(&reply).await?;
    stream.flush().await
}
