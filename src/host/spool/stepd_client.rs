//! Protocol and client of a step daemon's control socket.
//!
//! A request is a type byte and any payload. Variable-size payloads and replies have a 32-bit length
//! prefix. [`TERMINATING`] and [`NOTIFY`] are acknowledged by echoing the type byte.

use std::io;
use std::path::Path;
use std::time::Duration;

use flurm_access::stepd::control::{ATTACH, NOTIFY, PMI, RELOAD_KEYS, TASKS, TERMINATING};
use flurm_base::knob::Knob;
use flurm_node::attach::{AttachOrder, Attached, BYTES_MAX};
use flurm_rt::{Addr, AsyncRuntime, Env, Net};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Timeout of [`announce_termination`].
static ANNOUNCE_TIMEOUT: Knob<Duration> = Knob::new(
    "host.stepd_socket.foretell_max",
    Duration::from_secs(5),
    Duration::from_millis(100),
    Duration::from_secs(10),
);
/// Timeout of other requests.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Failure of an exchange on the control socket.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StepdError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("timed out waiting for the step daemon")]
    Timeout,
    #[error("message of {length} bytes exceeds the limit of {limit}")]
    TooLarge { length: usize, limit: usize },
    #[error("invalid reply from the step daemon: {0}")]
    InvalidReply(#[source] flurm_node::record::Error),
    #[error("the step uses neither PMI nor PMIx")]
    NoPmi,
}

/// Reads a length-prefixed payload of at most `limit` bytes.
pub(crate) async fn receive(
    stream: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> Result<Vec<u8>, StepdError> {
    let length = usize::try_from(stream.read_u32().await?).unwrap_or(usize::MAX);
    if length > limit {
        return Err(StepdError::TooLarge { length, limit });
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Writes a length-prefixed payload.
pub(crate) async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    stream.write_u32(length).await?;
    stream.write_all(bytes).await
}

/// Asks a step daemon to reload its keys. One that has exited is not an error.
pub(crate) async fn reload_keys<E: Env>(env: &E, socket: &Path) -> io::Result<()> {
    let Ok(mut stream) = env.net().connect(&Addr::Local(socket.to_path_buf())).await else {
        return Ok(());
    };
    stream.write_all(&[RELOAD_KEYS]).await
}

/// Sends the signal that is about to terminate the tasks, for the termination message. Best effort.
pub(crate) async fn announce_termination<E: Env>(env: &E, socket: &Path, signal: u16) {
    let exchange = async {
        let mut stream = open(env, socket, TERMINATING).await?;
        stream.write_u16(signal).await?;
        stream.read_u8().await
    };
    if !matches!(E::Rt::timeout(ANNOUNCE_TIMEOUT.get(), Box::pin(exchange)).await, Ok(Ok(_))) {
        tracing::debug!("could not send the termination reason to a step daemon");
    }
}

/// Writes `text` to the stderr of a batch script, or of a step on its first node.
pub(crate) async fn notify<E: Env>(env: &E, socket: &Path, text: &str) -> Result<(), StepdError> {
    let exchange = async {
        let mut stream = open(env, socket, NOTIFY).await?;
        send(&mut stream, text.as_bytes()).await?;
        stream.read_u8().await
    };
    E::Rt::timeout(REPLY_TIMEOUT, exchange).await.map_err(|_| StepdError::Timeout)??;
    Ok(())
}

/// Attaches a client to the step.
pub(crate) async fn attach<E: Env>(
    env: &E,
    socket: &Path,
    order: &AttachOrder,
) -> Result<Attached, StepdError> {
    call(env, socket, ATTACH, Some(&order.encode())).await
}

/// Lists the step's running tasks.
pub(crate) async fn tasks<E: Env>(env: &E, socket: &Path) -> Result<Attached, StepdError> {
    call(env, socket, TASKS, None).await
}

/// Delivers data to the step's PMI or PMIx service.
pub(crate) async fn forward_pmi<E: Env>(
    env: &E,
    socket: &Path,
    bytes: &[u8],
) -> Result<(), StepdError> {
    match call(env, socket, PMI, Some(bytes)).await?.errno {
        0 => Ok(()),
        _ => Err(StepdError::NoPmi),
    }
}

/// Connects and writes the request's type byte.
async fn open<E: Env>(env: &E, socket: &Path, request: u8) -> io::Result<<E::Net as Net>::Stream> {
    let mut stream = env.net().connect(&Addr::Local(socket.to_path_buf())).await?;
    stream.write_all(&[request]).await?;
    Ok(stream)
}

async fn call<E: Env>(
    env: &E,
    socket: &Path,
    request: u8,
    payload: Option<&[u8]>,
) -> Result<Attached, StepdError> {
    let exchange = async {
        let mut stream = open(env, socket, request).await?;
        if let Some(payload) = payload {
            send(&mut stream, payload).await?;
        }
        receive(&mut stream, BYTES_MAX).await
    };
    let reply =
        E::Rt::timeout(REPLY_TIMEOUT, exchange).await.map_err(|_| StepdError::Timeout)??;
    Attached::decode(&reply).map_err(StepdError::InvalidReply)
}
