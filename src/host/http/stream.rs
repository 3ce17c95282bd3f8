//! Adapts an `rt` stream to hyper, and disconnects a client that stops reading.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use hyper::rt::ReadBufCursor;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Time that a write may wait without progress.
const STALL_MAX: Duration = Duration::from_secs(20);

/// The runtime's `sleep`.
pub(super) type Sleep = fn(Duration) -> BoxFuture<'static, ()>;

pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

pub(super) struct HyperStream {
    /// Bytes that were received before hyper took over.
    unread: Bytes,
    socket: Box<dyn Socket>,
    sleep: Sleep,
    /// Runs while a write is blocked.
    stall: Option<BoxFuture<'static, ()>>,
}

impl HyperStream {
    pub(super) fn new(unread: Vec<u8>, socket: Box<dyn Socket>, sleep: Sleep) -> Self {
        Self { unread: unread.into(), socket, sleep, stall: None }
    }

    fn limit_stall<T>(
        &mut self,
        context: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.stall = None;
            return polled;
        }
        let sleep = self.sleep;
        ready!(self.stall.get_or_insert_with(|| sleep(STALL_MAX)).as_mut().poll(context));
        self.stall = None;
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl hyper::rt::Read for HyperStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        mut cursor: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.unread.is_empty() {
            let count = self.unread.len().min(cursor.remaining());
            cursor.put_slice(&self.unread[..count]);
            self.unread.advance(count);
            return Poll::Ready(Ok(()));
        }
        let mut bytes = [0; 512];
        let count = bytes.len().min(cursor.remaining());
        let mut buffer = ReadBuf::new(&mut bytes[..count]);
        ready!(Pin::new(&mut self.socket).poll_read(context, &mut buffer))?;
        cursor.put_slice(buffer.filled());
        Poll::Ready(Ok(()))
    }
}

impl hyper::rt::Write for HyperStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.socket).poll_write(context, bytes);
        self.limit_stall(context, polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
