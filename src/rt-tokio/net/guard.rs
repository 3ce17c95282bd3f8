//! Makes a daemon's listening sockets available to its guard process.
//!
//! The sockets wait as one `SCM_RIGHTS` message in the queue of a socket pair, and the guard copies
//! them with `MSG_PEEK` only when it needs them. The daemon holds both ends and replaces the message
//! itself, so it closes a port at once and without the guard's help.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::process::Command;

use flurm_base::sync::Mutex;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};
use tokio::net::{TcpListener, UnixListener};

use super::SocketListener;
use crate::tree::{MARK, MARK_OUTSIDE};

/// The most descriptors in one message (Linux's `SCM_MAX_FD`).
const SOCKETS_MAX: usize = 253;
const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(SOCKETS_MAX));

static QUEUE: Mutex<Option<Queue>> = Mutex::new(None);

struct Queue {
    sender: UnixDatagram,
    receiver: UnixDatagram,
    sockets: BTreeMap<RawFd, OwnedFd>,
}

impl Queue {
    fn with<T>(work: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        let mut queue = QUEUE.lock();
        if let Some(queue) = &mut *queue {
            return work(queue);
        }
        let (sender, receiver) = UnixDatagram::pair()?;
        receiver.set_nonblocking(true)?;
        work(queue.insert(Self { sender, receiver, sockets: BTreeMap::new() }))
    }

    /// Replaces the queued message.
    fn publish(&self) -> io::Result<()> {
        // The kernel closes descriptors for which the receiver has no buffer.
        while self.receiver.recv(&mut [0]).is_ok() {}
        let sockets: Vec<_> = self.sockets.values().map(AsFd::as_fd).take(SOCKETS_MAX).collect();
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&sockets));
        let data = [IoSlice::new(&[0])];
        rustix::net::sendmsg(&self.sender, &data, &mut control, SendFlags::DONTWAIT)?;
        Ok(())
    }
}

/// A socket that the guard can use until this value is dropped.
pub(super) struct Shared(RawFd);

impl Shared {
    pub(super) fn new(socket: BorrowedFd<'_>) -> io::Result<Self> {
        let copy = socket.try_clone_to_owned()?;
        let shared = Self(copy.as_raw_fd());
        Queue::with(|queue| {
            queue.sockets.insert(shared.0, copy);
            queue.publish()
        })?;
        Ok(shared)
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let published = Queue::with(|queue| {
            queue.sockets.remove(&self.0);
            queue.publish()
        });
        if let Err(error) = published {
            tracing::warn!("could not share the listening sockets with the guard: {error}");
        }
    }
}

/// Returns a command that runs this executable, even after an upgrade has replaced its file, with
/// the queue as its standard output. Signals to the daemon's process group do not reach it.
pub fn command() -> io::Result<Command> {
    let queue = OwnedFd::from(Queue::with(|queue| queue.receiver.try_clone())?);
    let mut command = Command::new("/proc/self/exe");
    command.stdout(queue).env(MARK, MARK_OUTSIDE).process_group(0);
    Ok(command)
}

/// In a process that [`command`] has started, copies the sockets that the daemon shares now.
pub fn listeners() -> io::Result<Vec<SocketListener>> {
    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
    rustix::net::recvmsg(io::stdout(), &mut [IoSliceMut::new(&mut [0])], &mut control, flags)?;
    let Some(RecvAncillaryMessage::ScmRights(sockets)) = control.drain().next() else {
        return Ok(Vec::new());
    };
    sockets.map(listener).collect()
}

fn listener(socket: OwnedFd) -> io::Result<SocketListener> {
    if rustix::net::getsockname(&socket)?.address_family() != AddressFamily::UNIX {
        return TcpListener::from_std(socket.into()).map(SocketListener::Tcp);
    }
    let socket = UnixListener::from_std(socket.into())?;
    let path = socket.local_addr()?.as_pathname().map(ToOwned::to_owned);
    Ok(SocketListener::Local(socket, path.unwrap_or_default()))
}
