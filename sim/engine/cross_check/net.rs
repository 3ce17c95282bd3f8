//! `rt::Net` on a cross-check engine: TCP uses the engine's network, Unix sockets use the world's.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use flurm_rt::{Addr, Listener, Net, Peer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Kernel;
use crate::engine::Engine;
use crate::world::env::ProcessRef;
use crate::world::net::tap_answer;
use crate::world::stream::{SimListener, SimNet, SimStream};
use crate::world::{self, MachineId};

/// Bytes to read ahead when checking whether the peer has closed.
const AHEAD: usize = 4096;

/// The network as one process sees it.
#[derive(Debug)]
pub struct ExternalNet<K> {
    place: ProcessRef,
    local: SimNet,
    kernel: std::marker::PhantomData<fn() -> K>,
}

impl<K> Clone for ExternalNet<K> {
    fn clone(&self) -> Self {
        Self::new(self.place)
    }
}

impl<K> ExternalNet<K> {
    pub(crate) fn new(place: ProcessRef) -> Self {
        Self { place, local: SimNet::new(place), kernel: std::marker::PhantomData }
    }
}

/// A connected stream.
pub enum ExternalStream<K: Kernel> {
    /// A Unix socket, or any stream on our own engine.
    Local(SimStream),
    /// A TCP stream of the cross-check engine.
    Tcp(Box<Mutex<Tcp<K::Stream>>>),
}

/// A TCP stream with a read-ahead buffer.
pub struct Tcp<S> {
    stream: S,
    ahead: Vec<u8>,
    ended: bool,
    source: MachineId,
    port: u16,
    connected: bool,
}

fn lock<S>(tcp: &Mutex<Tcp<S>>) -> MutexGuard<'_, Tcp<S>> {
    tcp.lock().unwrap_or_else(PoisonError::into_inner)
}

fn inner<S>(tcp: &mut Mutex<Tcp<S>>) -> &mut Tcp<S> {
    tcp.get_mut().unwrap_or_else(PoisonError::into_inner)
}

/// A listening socket.
pub enum ExternalListener<K: Kernel> {
    /// A Unix socket, or any listener on our own engine.
    Local(SimListener),
    /// A TCP listener of the cross-check engine.
    Tcp(K::Socket, SocketAddr, MachineId),
}

impl<K: Kernel> Net for ExternalNet<K> {
    type Stream = ExternalStream<K>;
    type Listener = ExternalListener<K>;

    async fn listen(&self, addr: &Addr) -> io::Result<ExternalListener<K>> {
        match addr {
            Addr::Ip(addr) if Engine::running() != Engine::Own => {
                let machine = self.place.machine;
                let (socket, addr) = K::listen(machine, addr.port()).await?;
                Ok(ExternalListener::Tcp(socket, addr, machine))
            }
            Addr::Ip(_) | Addr::Local(_) => {
                self.local.listen(addr).await.map(ExternalListener::Local)
            }
        }
    }

    async fn connect(&self, addr: &Addr) -> io::Result<ExternalStream<K>> {
        match addr {
            Addr::Ip(addr) if Engine::running() != Engine::Own => {
                let machine = self.place.machine;
                machine_at(addr.ip(), machine)?;
                let stream = Box::pin(K::connect(machine, *addr)).await?;
                let port = addr.port();
                Ok(ExternalStream::Tcp(Box::new(Mutex::new(Tcp {
                    stream,
                    ahead: Vec::new(),
                    ended: false,
                    source: machine,
                    port,
                    connected: true,
                }))))
            }
            Addr::Ip(_) | Addr::Local(_) => {
                self.local.connect(addr).await.map(ExternalStream::Local)
            }
        }
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        self.local.resolve(host, port).await
    }

    fn hung_up(stream: &ExternalStream<K>) -> bool {
        match stream {
            ExternalStream::Local(stream) => SimNet::hung_up(stream),
            ExternalStream::Tcp(tcp) => {
                let mut tcp = lock(tcp);
                if tcp.ahead.is_empty() && !tcp.ended {
                    look_ahead(&mut tcp);
                }
                tcp.ahead.is_empty() && tcp.ended
            }
        }
    }
}

fn machine_at(ip: IpAddr, own: MachineId) -> io::Result<MachineId> {
    if ip.is_loopback() || ip.is_unspecified() {
        return Ok(own);
    }
    world::with(|w| w.machine_at(ip)).ok_or_else(|| io::ErrorKind::HostUnreachable.into())
}

fn look_ahead<S: AsyncRead + Unpin>(tcp: &mut Tcp<S>) {
    let mut bytes = [0; AHEAD];
    let mut buffer = ReadBuf::new(&mut bytes);
    let mut cx = Context::from_waker(Waker::noop());
    match Pin::new(&mut tcp.stream).poll_read(&mut cx, &mut buffer) {
        Poll::Pending => {}
        Poll::Ready(Err(_)) => tcp.ended = true,
        Poll::Ready(Ok(())) if buffer.filled().is_empty() => tcp.ended = true,
        Poll::Ready(Ok(())) => tcp.ahead.extend_from_slice(buffer.filled()),
    }
}

impl<K: Kernel> Listener for ExternalListener<K> {
    type Stream = ExternalStream<K>;

    async fn accept(&mut self) -> io::Result<(ExternalStream<K>, Peer)> {
        match self {
            Self::Local(listener) => {
                let (stream, peer) = listener.accept().await?;
                Ok((ExternalStream::Local(stream), peer))
            }
            Self::Tcp(socket, own, machine) => {
                let (stream, addr) = K::accept(socket).await?;
                let tcp = Tcp {
                    stream,
                    ahead: Vec::new(),
                    ended: false,
                    source: *machine,
                    port: own.port(),
                    connected: false,
                };
                let peer = Peer { addr: Addr::Ip(addr), credential: None };
                Ok((ExternalStream::Tcp(Box::new(Mutex::new(tcp))), peer))
            }
        }
    }

    fn local_addr(&self) -> io::Result<Addr> {
        match self {
            Self::Local(listener) => listener.local_addr(),
            Self::Tcp(_, addr, _) => Ok(Addr::Ip(*addr)),
        }
    }
}

impl<K: Kernel> AsyncRead for ExternalStream<K> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Local(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Tcp(tcp) => {
                let tcp = inner(tcp);
                if !tcp.ahead.is_empty() {
                    let count = tcp.ahead.len().min(buffer.remaining());
                    buffer.put_slice(&tcp.ahead[..count]);
                    tcp.ahead.drain(..count);
                    return Poll::Ready(Ok(()));
                }
                if tcp.ended {
                    return Poll::Ready(Ok(()));
                }
                Pin::new(&mut tcp.stream).poll_read(cx, buffer)
            }
        }
    }
}

impl<K: Kernel> AsyncWrite for ExternalStream<K> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Local(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tcp(tcp) => {
                let tcp = inner(tcp);
                if !tcp.connected && world::with(|w| tap_answer(w, tcp.source, tcp.port)) {
                    return Poll::Ready(Ok(bytes.len()));
                }
                Pin::new(&mut tcp.stream).poll_write(cx, bytes)
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Local(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tcp(tcp) => Pin::new(&mut inner(tcp).stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Local(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tcp(tcp) => Pin::new(&mut inner(tcp).stream).poll_shutdown(cx),
        }
    }
}
