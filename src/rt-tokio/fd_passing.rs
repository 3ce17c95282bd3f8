//! Passing a connection to a child: the descriptor stays open across exec, and an environment
//! variable holds its number.
#![expect(unsafe_code, reason = "a number from the environment becomes a descriptor")]

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::TcpStream;
use std::os::fd::{BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_rt::Handed;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags};
use tokio::io::Interest;
use tokio::net::UnixStream;

use crate::child::FD_FIRST_OWN;

/// Environment variable that holds the descriptor number of the inherited connection.
pub const HANDED: &str = "FLURM_CONNECTION";

/// The inherited connection, until it is taken.
static INHERITED: Mutex<Option<OwnedFd>> = Mutex::new(None);

/// Stores the inherited connection for [`flurm_rt::Net::handed`]. `value` is the value of
/// [`HANDED`]. Call this before opening any descriptor.
pub fn keep_handed(value: &str) -> io::Result<()> {
    let number: RawFd = value.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
    // SAFETY: the parent opened the descriptor for this purpose, and nothing else owns it yet.
    let given = unsafe { OwnedFd::from_raw_fd(number) };
    rustix::io::fcntl_setfd(&given, rustix::io::FdFlags::CLOEXEC)?;
    keep(given);
    Ok(())
}

/// Stores a connection, such as one received by the fork server.
pub(crate) fn keep(given: OwnedFd) {
    *INHERITED.lock() = Some(given);
}

/// Takes the inherited connection.
pub(crate) fn take() -> Option<TcpStream> {
    let given = INHERITED.lock().take()?;
    let stream = TcpStream::from(given);
    stream.set_nonblocking(true).ok().map(|()| stream)
}

/// Wraps a connection for passing to a child.
pub(crate) fn give(stream: TcpStream) -> Handed {
    Handed(Arc::new(OwnedFd::from(stream)))
}

/// Duplicates the connection for the child, above the standard streams.
pub(crate) fn copy(handed: &Handed) -> io::Result<OwnedFd> {
    let unknown = || io::Error::new(io::ErrorKind::InvalidInput, "connection from another runtime");
    let socket = handed.0.downcast_ref::<OwnedFd>().ok_or_else(unknown)?;
    Ok(rustix::io::fcntl_dupfd_cloexec(socket, FD_FIRST_OWN)?)
}

/// Sends `bytes` in one message, with a descriptor.
pub(crate) async fn send(
    socket: &UnixStream,
    bytes: &[u8],
    descriptor: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    let send = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if descriptor.is_some() {
            control.push(SendAncillaryMessage::ScmRights(descriptor.as_slice()));
        }
        Ok(rustix::net::sendmsg(socket, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL)?)
    };
    let sent = socket.async_io(Interest::WRITABLE, send).await?;
    if sent == bytes.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
}
