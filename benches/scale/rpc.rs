//! Requests to the controllers, with flurmd's timeouts and retries.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flurm_wire::{Errno, Message, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// `TCPTimeout`'s default.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// `MessageTimeout`'s default.
const REPLY_MAX: Duration = Duration::from_secs(10);
/// Delay after every controller has failed; doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// `EAGAIN`: the daemon is not ready.
pub(crate) const TRY_AGAIN: Errno = Errno(11);
/// Replies that send a client on to the next controller.
const RETRIED: [Errno; 4] = [
    Errno::ESLURM_IN_STANDBY_MODE,
    Errno::ESLURM_IN_STANDBY_USE_BACKUP,
    Errno::SLURMCTLD_COMMUNICATIONS_BACKOFF,
    TRY_AGAIN,
];

pub(crate) struct Controllers {
    addresses: Vec<SocketAddr>,
    /// Index of the controller that is tried first.
    first: AtomicUsize,
    sockets: Semaphore,
}

impl Controllers {
    /// At most `sockets` connections are open at a time.
    pub(crate) fn new(addresses: Vec<SocketAddr>, sockets: usize) -> Self {
        Self { addresses, first: AtomicUsize::new(0), sockets: Semaphore::new(sockets) }
    }

    pub(crate) fn prefer(&self, index: usize) {
        self.first.store(index, Ordering::Relaxed);
    }

    pub(crate) fn preferred(&self) -> SocketAddr {
        self.addresses[self.first.load(Ordering::Relaxed)]
    }

    /// Tries the controllers in turn until one replies. Each round sends a new result of `build`.
    pub(crate) async fn ask(&self, mut build: impl FnMut() -> Vec<u8>) -> Message {
        let mut pause = PAUSE_MIN;
        loop {
            if let Some(reply) = self.ask_each(&mut build).await {
                return reply;
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// One round of [`Self::ask`].
    pub(crate) async fn ask_each(&self, build: impl FnOnce() -> Vec<u8>) -> Option<Message> {
        let _socket = self.sockets.acquire().await;
        let (request, first) = (build(), self.first.load(Ordering::Relaxed));
        for address in self.addresses.iter().cycle().skip(first).take(self.addresses.len()) {
            let Ok(reply) = exchange(*address, &request).await else { continue };
            if !return_code(&reply).is_some_and(|errno| RETRIED.contains(&errno)) {
                return Some(reply);
            }
        }
        None
    }
}

pub(crate) fn return_code(reply: &Message) -> Option<Errno> {
    match reply {
        Message::ResponseSlurmRc(reply) => Some(Errno(reply.return_code)),
        Message::ResponseSlurmRcMsg(reply) => Some(Errno(reply.return_code)),
        _ => None,
    }
}

/// Describes an unexpected reply.
pub(crate) fn describe(reply: &Message) -> String {
    return_code(reply).map_or_else(|| reply.name().to_owned(), |errno| errno.to_string())
}

/// Connects and sends a frame.
pub(crate) async fn send(address: SocketAddr, request: &[u8]) -> io::Result<TcpStream> {
    let mut stream = timeout(CONNECT_MAX, TcpStream::connect(address)).await??;
    // All clients share one address, whose ports would run out in TIME_WAIT.
    stream.set_zero_linger()?;
    stream.write_all(request).await?;
    Ok(stream)
}

async fn exchange(address: SocketAddr, request: &[u8]) -> io::Result<Message> {
    let reply = read_frame(&mut send(address, request).await?).await?;
    let reply = frame::split(&reply).map_err(io::Error::other)?;
    reply.message().map_err(|error| io::Error::other(error.to_string()))
}

/// Reads one frame and returns it without its length.
pub(crate) async fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let read = async {
        let prefix = stream.read_u32().await?.to_be_bytes();
        let length = frame::length(prefix, frame::REQUEST_BYTES_MAX).map_err(io::Error::other)?;
        let mut bytes = vec![0; length];
        stream.read_exact(&mut bytes).await?;
        Ok(bytes)
    };
    timeout(REPLY_MAX, read).await?
}
