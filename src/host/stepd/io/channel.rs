//! The connection to a client that carries a step's standard streams.

use std::net::SocketAddr;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_node::step::{Window, sendable};
use flurm_rt::{Addr, AsyncRuntime, Env, Net, Terminal};
use flurm_wire::io_channel::{self, HEADER_BYTES, Header};
use tokio::io::{AsyncRead, AsyncReadExt, ReadHalf, WriteHalf, split};

use super::error::StreamError;
use crate::stepd::io::hub::{Hub, Source};

/// Connect timeout.
static CONNECT_MAX: Knob<Duration> = Knob::new(
    "host.step_io.connect_max",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(20),
);
/// Bytes read from a task at once.
const READ_BYTES: usize = 16 * 1024;
/// Longer lines are split.
const LINE_BYTES_MAX: usize = 1024;

pub(crate) type StreamOf<E> = <<E as Env>::Net as Net>::Stream;
/// Read half of a client connection.
pub(crate) type Downlink<E> = ReadHalf<StreamOf<E>>;
/// Write half of a client connection.
pub(crate) type Uplink<E> = WriteHalf<StreamOf<E>>;

/// Connects to a client.
///
/// # Errors
/// The connection failed or timed out.
pub(crate) async fn connect<E: Env>(
    env: &E,
    addr: SocketAddr,
) -> Result<(Downlink<E>, Uplink<E>), StreamError> {
    let target = Addr::Ip(addr);
    let connecting = env.net().connect(&target);
    match E::Rt::timeout(CONNECT_MAX.get(), connecting).await {
        Ok(Ok(stream)) => Ok(split(stream)),
        Ok(Err(error)) => Err(StreamError::Connect { addr, source: error }),
        Err(_) => Err(StreamError::ConnectTimeout(addr)),
    }
}

/// Forwards a task's output until end of file, without closing the client's stream.
pub(crate) async fn pump<E: Env>(
    mut pipe: impl AsyncRead + Unpin + Send,
    hub: Hub<E>,
    source: Source,
) {
    let Source { stream, gtaskid, ltaskid, buffered } = source;
    let task = (gtaskid, ltaskid);
    let mut pending = Vec::with_capacity(READ_BYTES);
    loop {
        pending.reserve(READ_BYTES);
        match pipe.read_buf(&mut pending).await {
            Ok(0) | Err(_) => break,
            Ok(_) => {}
        }
        let now = sendable(buffered, &pending, LINE_BYTES_MAX);
        if now > 0 {
            hub.send(&io_channel::build(stream, task, buffered, &pending[..now])).await;
            pending.drain(..now);
        }
    }
    if !pending.is_empty() {
        hub.send(&io_channel::build(stream, task, buffered, &pending)).await;
    }
}

/// Forwards a client's stdin to the tasks until it disconnects.
pub(crate) async fn feed<E: Env>(mut downlink: Downlink<E>, hub: &Hub<E>) {
    loop {
        let mut head = [0; HEADER_BYTES];
        if downlink.read_exact(&mut head).await.is_err() {
            return;
        }
        let header = match Header::from_bytes(head) {
            Ok(header) => header,
            Err(error) => {
                tracing::warn!("invalid stdin header from client: {error}");
                return;
            }
        };
        let mut payload = vec![0; usize::from(header.length)];
        if downlink.read_exact(&mut payload).await.is_err() {
            return;
        }
        hub.take_input(&header, &payload).await;
    }
}

/// Applies srun's terminal resizes to the task's pseudo-terminal.
pub(crate) async fn follow_window<E: Env>(env: E, addr: SocketAddr, terminal: impl Terminal) {
    let mut downlink = match connect(&env, addr).await {
        Ok((downlink, _uplink)) => downlink,
        Err(text) => {
            tracing::info!("terminal resizes will not be forwarded: {text}");
            return;
        }
    };
    let mut bytes = [0; Window::BYTES];
    while downlink.read_exact(&mut bytes).await.is_ok() {
        let Window { rows, columns } = Window::from_bytes(bytes);
        if let Err(error) = terminal.resize(flurm_rt::Window { rows, columns }) {
            tracing::info!("could not resize a terminal: {error}");
            return;
        }
    }
}
