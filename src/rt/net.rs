//! TCP and Unix domain sockets.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use crate::Handed;

/// A socket address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Addr {
    /// TCP.
    Ip(SocketAddr),
    /// A unix socket on this machine.
    Local(PathBuf),
}

/// Credentials of the peer of a Unix socket (`SO_PEERCRED`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerCredential {
    /// Process id.
    pub pid: u32,
    /// User id.
    pub uid: u32,
    /// Group id.
    pub gid: u32,
}

/// The other end of an accepted connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its address; for a local socket the socket's own path.
    pub addr: Addr,
    /// Its identity, for local sockets.
    pub credential: Option<PeerCredential>,
}

/// The network as one machine sees it.
pub trait Net: Send + Sync + 'static {
    /// A connected byte stream. Dropping it closes both directions.
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync + 'static;
    /// A listening socket.
    type Listener: Listener<Stream = Self::Stream>;

    /// Starts to listen. A stale local socket file is replaced; a live one is an error.
    fn listen(&self, addr: &Addr) -> impl Future<Output = io::Result<Self::Listener>> + Send;
    /// Connects to `addr`. May never complete, so the caller must apply a timeout.
    fn connect(&self, addr: &Addr) -> impl Future<Output = io::Result<Self::Stream>> + Send;
    /// [`Net::connect`] followed by a write of `request`, which a runtime can do in one step.
    fn connect_and_send(
        &self,
        addr: &Addr,
        request: &[u8],
    ) -> impl Future<Output = io::Result<Self::Stream>> + Send {
        async move {
            let mut stream = self.connect(addr).await?;
            stream.write_all(request).await?;
            stream.flush().await?;
            Ok(stream)
        }
    }
    /// Moves a stream to the calling task's [`crate::Executor`], so that its events no longer
    /// wake the one that opened it.
    fn adopt(stream: Self::Stream) -> io::Result<Self::Stream> {
        Ok(stream)
    }
    /// Resolves a host name or literal address.
    fn resolve(
        &self,
        host: &str,
        port: u16,
    ) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + Send;
    /// Looks up the name of the host that has an address; `None` if it has none.
    fn host_name(&self, _address: std::net::IpAddr) -> impl Future<Output = Option<String>> + Send {
        async { None }
    }
    /// The most connections that one pool may hold, such as the clients of a port or the requests
    /// of one kind. It keeps a pool from taking the file descriptors that the others need.
    fn connections_max(&self) -> usize {
        usize::MAX
    }
    /// Whether a connection can be passed to a spawned process.
    const HANDS_OVER: bool = false;
    /// Prepares `stream` for passing to a child as [`crate::Spawn::handed`]. Closes it and returns
    /// `None` if it cannot be passed.
    fn hand(stream: Self::Stream) -> Option<Handed> {
        drop(stream);
        None
    }
    /// Takes the connection that this process inherited, if any.
    fn handed(&self) -> Option<Self::Stream> {
        None
    }
    /// Opens `path` for reading, and sends the descriptor over a local socket as Slurm's
    /// `send_fd_over_socket` does.
    fn send_descriptor(
        _stream: &mut Self::Stream,
        _path: &std::path::Path,
    ) -> impl Future<Output = io::Result<()>> + Send {
        async { Err(io::ErrorKind::Unsupported.into()) }
    }
    /// True when the peer has closed its sending side and nothing remains to be read: the client
    /// hung up. Must not consume data.
    fn hung_up(stream: &Self::Stream) -> bool;
    /// Acknowledges received data at once (`TCP_QUICKACK`). A peer without `TCP_NODELAY` that writes
    /// a message in parts otherwise waits 40 ms for a delayed acknowledgement.
    fn acknowledge(_stream: &Self::Stream) {}
    /// Sends TCP keepalive probes once the connection has been idle for `time`. The interval and
    /// the number of the probes default to the system's.
    fn keep_alive(
        _stream: &Self::Stream,
        _time: Duration,
        _interval: Option<Duration>,
        _probes: Option<u32>,
    ) -> io::Result<()> {
        Ok(())
    }
}

/// A listening socket.
pub trait Listener: Send + 'static {
    /// The stream it yields.
    type Stream;
    /// Waits for the next connection.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Self::Stream, Peer)>> + Send;
    /// Stops listening, and returns the connections that the kernel has already established.
    fn close(self) -> Vec<(Self::Stream, Peer)>
    where
        Self: Sized,
    {
        Vec::new()
    }
    /// Lets this process's guard, which answers while the process is frozen, accept on this socket.
    /// The socket stays open until the result is dropped too. `None` if the runtime has no guard.
    fn share_with_guard(&self) -> Option<Box<dyn Send + Sync>> {
        None
    }
    /// The bound address, with the assigned port if port 0 was requested.
    fn local_addr(&self) -> io::Result<Addr>;
}
