//! The daemon's ends of the pipes that are a process's standard streams.

use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::task::{Context, Poll};

use rustix::pipe::{PipeFlags, pipe_with};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::net::unix::pipe::{Receiver, Sender};

use crate::child::ParentEnd;
use crate::terminal;

/// The daemon's end of a stream to or from a child.
#[derive(Debug)]
pub enum SystemPipe {
    /// The child's stdout or stderr.
    Reader(Receiver),
    /// The child's stdin.
    Writer(Sender),
    /// The pseudo-terminal master.
    Terminal(AsyncFd<OwnedFd>),
    /// The bidirectional channel.
    Channel(UnixStream),
}

/// A fresh pipe: the process's end and the daemon's.
pub(crate) struct Pair {
    pub(crate) child: OwnedFd,
    pub(crate) own: OwnedFd,
}

impl Pair {
    /// Creates a pipe for the child's input or output. It belongs to `owner`, who could not
    /// open `/dev/stdout` and its like otherwise.
    pub(crate) fn new(is_input: bool, owner: Option<u32>) -> io::Result<Self> {
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
        if let Some(uid) = owner.filter(|_| rustix::process::geteuid().is_root()) {
            rustix::fs::fchown(&reader, Some(rustix::fs::Uid::from_raw(uid)), None)?;
        }
        Ok(match is_input {
            true => Self { child: reader, own: writer },
            false => Self { child: writer, own: reader },
        })
    }
}

impl SystemPipe {
    /// The daemon's end, for the input or for an output of a process.
    pub(crate) fn new(own: ParentEnd, is_input: bool) -> io::Result<Self> {
        match (own, is_input) {
            (ParentEnd::Pipe(own), true) => Sender::from_owned_fd(own).map(Self::Writer),
            (ParentEnd::Pipe(own), false) => Receiver::from_owned_fd(own).map(Self::Reader),
            (ParentEnd::Terminal(own), _) => terminal::watched(own).map(Self::Terminal),
        }
    }

    /// The daemon's end of a channel.
    pub(crate) fn channel(own: OwnedFd) -> io::Result<Self> {
        let own = std::os::unix::net::UnixStream::from(own);
        own.set_nonblocking(true)?;
        UnixStream::from_std(own).map(Self::Channel)
    }
}

fn wrong_way() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "wrong direction for this pipe")
}

impl AsyncRead for SystemPipe {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Reader(reader) => Pin::new(reader).poll_read(cx, buf),
            Self::Terminal(end) => terminal::poll_read(end, cx, buf),
            Self::Channel(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Writer(_) => Poll::Ready(Err(wrong_way())),
        }
    }
}

impl AsyncWrite for SystemPipe {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Writer(writer) => Pin::new(writer).poll_write(cx, bytes),
            Self::Terminal(end) => terminal::poll_write(end, cx, bytes),
            Self::Channel(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Reader(_) => Poll::Ready(Err(wrong_way())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Writer(writer) => Pin::new(writer).poll_flush(cx),
            Self::Channel(stream) => Pin::new(stream).poll_flush(cx),
            Self::Reader(_) | Self::Terminal(_) => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Writer(writer) => Pin::new(writer).poll_shutdown(cx),
            Self::Channel(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Reader(_) | Self::Terminal(_) => Poll::Ready(Ok(())),
        }
    }
}
