//! TCP and unix sockets.

pub mod guard;

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use flurm_rt::{Addr, Handed, Listener, Net, Peer, PeerCredential};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketAddrUnix, SocketFlags, SocketType};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};

use crate::{fd_passing, limits, reload};

/// Listen backlog, sized so that a burst of clients waits instead of failing.
const BACKLOG: u32 = 4_096;
/// Delay after `accept` runs out of descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Delay before reconnecting to a Unix socket whose backlog is full.
const FULL_PAUSE: Duration = Duration::from_millis(2);
/// Attempts to lock a socket directory. The lock is held for two or three system calls.
const LOCK_TRIES_MAX: usize = 500;
const LOCK_PAUSE: Duration = Duration::from_millis(4);
/// Longest path a unix socket address can hold, without its final NUL.
const LOCAL_PATH_BYTES_MAX: usize = 107;

/// The kernel's network.
#[derive(Clone, Copy, Debug, Default)]
pub struct Network;

/// A connected socket.
#[derive(Debug)]
pub enum Stream {
    /// TCP.
    Tcp(TcpStream),
    /// Unix domain.
    Local(UnixStream),
}

impl Stream {
    /// Returns the peer credentials of a Unix socket; `None` for TCP.
    pub fn credential(&self) -> io::Result<Option<PeerCredential>> {
        let Self::Local(stream) = self else { return Ok(None) };
        let peer = stream.peer_cred()?;
        let pid = peer.pid().and_then(|pid| u32::try_from(pid).ok()).unwrap_or(0);
        Ok(Some(PeerCredential { pid, uid: peer.uid(), gid: peer.gid() }))
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(stream) => stream.as_fd(),
            Self::Local(stream) => stream.as_fd(),
        }
    }
}

/// A listening socket.
#[derive(Debug)]
pub enum SocketListener {
    /// TCP.
    Tcp(TcpListener),
    /// Unix domain, with its path.
    Local(UnixListener, PathBuf),
}

/// Gives `EAI_NONAME` the kind `NotFound`. The standard library reports only its message, which is
/// untranslated because no daemon sets a locale; the texts are those of glibc and musl.
fn name_error(error: io::Error) -> io::Error {
    let text = error.to_string();
    match ["Name or service not known", "Name does not resolve"].iter().any(|it| text.ends_with(it))
    {
        true => io::Error::new(io::ErrorKind::NotFound, text),
        false => error,
    }
}

impl Net for Network {
    type Stream = Stream;
    type Listener = SocketListener;

    async fn listen(&self, addr: &Addr) -> io::Result<SocketListener> {
        if let Some(inherited) = reload::take_listener(addr) {
            return match addr {
                Addr::Ip(_) => TcpListener::from_std(inherited.into()).map(SocketListener::Tcp),
                Addr::Local(path) => UnixListener::from_std(inherited.into())
                    .map(|socket| SocketListener::Local(socket, path.clone())),
            };
        }
        match addr {
            Addr::Ip(addr) => listen_tcp(*addr).map(SocketListener::Tcp),
            Addr::Local(path) => {
                listen_local(path).await.map(|socket| SocketListener::Local(socket, path.clone()))
            }
        }
    }

    async fn connect(&self, addr: &Addr) -> io::Result<Stream> {
        match addr {
            Addr::Ip(addr) => {
                let stream = tcp_socket(*addr)?.connect(*addr).await?;
                stream.set_nodelay(true)?;
                Ok(Stream::Tcp(stream))
            }
            Addr::Local(path) => {
                let short = ShortPath::of(path)?;
                loop {
                    match UnixStream::connect(&short.path).await {
                        // The backlog is full. Wait, as a TCP connect would.
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                            tokio::time::sleep(FULL_PAUSE).await;
                        }
                        connected => {
                            let stream = connected?;
                            return limits::check_socket(&stream).map(|()| Stream::Local(stream));
                        }
                    }
                }
            }
        }
    }

    async fn connect_and_send(&self, addr: &Addr, request: &[u8]) -> io::Result<Stream> {
        let started = match addr {
            Addr::Local(path) => start_local_request(path, request)?,
            Addr::Ip(_) => None,
        };
        let (mut stream, sent) = match started {
            Some((stream, sent)) => (Stream::Local(stream), sent),
            None => (self.connect(addr).await?, 0),
        };
        stream.write_all(&request[sent..]).await?;
        Ok(stream)
    }

    fn adopt(stream: Stream) -> io::Result<Stream> {
        match stream {
            Stream::Tcp(stream) => TcpStream::from_std(stream.into_std()?).map(Stream::Tcp),
            Stream::Local(stream) => UnixStream::from_std(stream.into_std()?).map(Stream::Local),
        }
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let mut addrs: Vec<SocketAddr> = Vec::new();
        for addr in tokio::net::lookup_host((host, port)).await.map_err(name_error)? {
            if !addrs.contains(&addr) {
                addrs.push(addr);
            }
        }
        Ok(addrs)
    }

    async fn host_name(&self, address: std::net::IpAddr) -> Option<String> {
        tokio::task::spawn_blocking(move || crate::ident::host_name_of(address)).await.ok()?
    }

    fn connections_max(&self) -> usize {
        limits::connections_max()
    }

    const HANDS_OVER: bool = true;

    fn hand(stream: Stream) -> Option<Handed> {
        let Stream::Tcp(stream) = stream else { return None };
        stream.into_std().ok().map(fd_passing::give)
    }

    fn handed(&self) -> Option<Stream> {
        TcpStream::from_std(fd_passing::take()?).ok().map(Stream::Tcp)
    }

    async fn send_descriptor(stream: &mut Stream, path: &Path) -> io::Result<()> {
        let Stream::Local(stream) = stream else { return Err(io::ErrorKind::Unsupported.into()) };
        let file = std::fs::File::open(path)?;
        fd_passing::send(stream, &[0], Some(file.as_fd())).await
    }

    fn acknowledge(stream: &Stream) {
        if let Stream::Tcp(stream) = stream {
            // A failure only costs time.
            let _ = stream.set_quickack(true);
        }
    }

    fn keep_alive(
        stream: &Stream,
        time: std::time::Duration,
        interval: Option<std::time::Duration>,
        probes: Option<u32>,
    ) -> io::Result<()> {
        use rustix::net::sockopt;
        sockopt::set_socket_keepalive(stream.fd(), true)?;
        sockopt::set_tcp_keepidle(stream.fd(), time)?;
        interval.map_or(Ok(()), |it| sockopt::set_tcp_keepintvl(stream.fd(), it))?;
        Ok(probes.map_or(Ok(()), |it| sockopt::set_tcp_keepcnt(stream.fd(), it))?)
    }

    fn hung_up(stream: &Stream) -> bool {
        let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
        loop {
            return match rustix::net::recv(stream.fd(), &mut [0u8; 1], flags) {
                Ok((count, _)) => count == 0,
                Err(rustix::io::Errno::AGAIN) => false,
                Err(rustix::io::Errno::INTR) => continue,
                // A reset or otherwise broken connection.
                Err(_) => true,
            };
        }
    }
}

impl Listener for SocketListener {
    type Stream = Stream;

    async fn accept(&mut self) -> io::Result<(Stream, Peer)> {
        loop {
            match self.accept_one().await {
                Ok(accepted) => return Ok(accepted),
                Err(error) if is_transient(&error) => {}
                Err(error) if is_resource_exhaustion(&error) => {
                    tracing::warn!(%error, "could not accept a connection; trying again");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn close(self) -> Vec<(Stream, Peer)> {
        let Self::Tcp(socket) = self else { return Vec::new() };
        let Ok(socket) = socket.into_std() else { return Vec::new() };
        // The kernel resets what arrives between the last accept and the close, so nothing else
        // happens in between.
        let accepted = std::iter::from_fn(|| socket.accept().ok()).take(BACKLOG as usize);
        let accepted: Vec<_> = accepted.collect();
        drop(socket);
        let register = |(stream, addr): (std::net::TcpStream, SocketAddr)| {
            stream.set_nonblocking(true)?;
            tcp_connection(TcpStream::from_std(stream)?, addr)
        };
        accepted.into_iter().flat_map(register).collect()
    }

    fn share_with_guard(&self) -> Option<Box<dyn Send + Sync>> {
        let socket = match self {
            Self::Tcp(socket) => socket.as_fd(),
            Self::Local(socket, _) => socket.as_fd(),
        };
        match guard::Shared::new(socket) {
            Ok(shared) => Some(Box::new(shared)),
            Err(error) => {
                tracing::warn!("could not share a listening socket with the guard: {error}");
                None
            }
        }
    }

    fn local_addr(&self) -> io::Result<Addr> {
        match self {
            Self::Tcp(socket) => socket.local_addr().map(Addr::Ip),
            Self::Local(_, path) => Ok(Addr::Local(path.clone())),
        }
    }
}

impl SocketListener {
    async fn accept_one(&self) -> io::Result<(Stream, Peer)> {
        match self {
            Self::Tcp(socket) => {
                let (stream, addr) = socket.accept().await?;
                tcp_connection(stream, addr)
            }
            Self::Local(socket, path) => {
                let (stream, _) = socket.accept().await?;
                limits::check_socket(&stream)?;
                let stream = Stream::Local(stream);
                let credential = stream.credential()?;
                Ok((stream, Peer { addr: Addr::Local(path.clone()), credential }))
            }
        }
    }
}

/// Connects to a Unix socket and sends as much of `request` as fits, without a turn of the event
/// loop: such a connection is established at once. Returns `None` if the backlog is full.
fn start_local_request(path: &Path, request: &[u8]) -> io::Result<Option<(UnixStream, usize)>> {
    let short = ShortPath::of(path)?;
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    limits::check_socket(&socket)?;
    match rustix::net::connect(&socket, &SocketAddrUnix::new(&short.path)?) {
        Err(rustix::io::Errno::AGAIN) => return Ok(None),
        connected => connected?,
    }
    let sent = match rustix::net::send(&socket, request, SendFlags::NOSIGNAL) {
        Err(rustix::io::Errno::AGAIN) => 0,
        sent => sent?,
    };
    Ok(Some((UnixStream::from_std(socket.into())?, sent)))
}

fn tcp_connection(stream: TcpStream, addr: SocketAddr) -> io::Result<(Stream, Peer)> {
    limits::check_socket(&stream)?;
    stream.set_nodelay(true)?;
    // An IPv6 socket reports its IPv4 peers as mapped addresses.
    let addr = SocketAddr::new(addr.ip().to_canonical(), addr.port());
    Ok((Stream::Tcp(stream), Peer { addr: Addr::Ip(addr), credential: None }))
}

/// Returns whether the error concerns only one connection, so that `accept(2)` should be retried.
fn is_transient(error: &io::Error) -> bool {
    let errno = error.raw_os_error();
    let passing = [
        libc::ECONNABORTED,
        libc::ECONNRESET,
        libc::EPROTO,
        libc::ENOPROTOOPT,
        libc::ENETDOWN,
        libc::ENETUNREACH,
        libc::ENONET,
        libc::EHOSTDOWN,
        libc::EHOSTUNREACH,
        libc::EOPNOTSUPP,
        libc::ENOTCONN,
        libc::EINVAL,
        libc::EINTR,
    ];
    errno.is_some_and(|errno| passing.contains(&errno))
}

fn is_resource_exhaustion(error: &io::Error) -> bool {
    let scarce = [libc::EMFILE, libc::ENFILE, libc::ENOBUFS, libc::ENOMEM];
    error.raw_os_error().is_some_and(|errno| scarce.contains(&errno))
}

fn tcp_socket(addr: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    limits::check_socket(&socket).map(|()| socket)
}

fn listen_tcp(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = tcp_socket(addr)?;
    // Lets a restarted daemon bind while old connections are in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    if addr.is_ipv6() {
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.bind(addr)?;
    socket.listen(BACKLOG)
}

/// Binds a Unix socket, replacing the stale socket file of a dead daemon.
///
/// Between bind(2) and listen(2) a live socket refuses connections like a stale one, so daemons
/// that start concurrently serialize on a directory lock.
async fn listen_local(path: &Path) -> io::Result<UnixListener> {
    let short = ShortPath::of(path)?;
    let _lock = DirLock::take(path).await?;
    match UnixListener::bind(&short.path) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
        bound => return bound,
    }
    if !std::fs::symlink_metadata(path)?.file_type().is_socket() {
        let text = format!("{} exists and is not a socket", path.display());
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
    }
    match UnixStream::connect(&short.path).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            std::fs::remove_file(path)?;
            UnixListener::bind(&short.path)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => UnixListener::bind(&short.path),
        // A full backlog means a live listener.
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(io::ErrorKind::AddrInUse.into())
        }
        Err(error) => Err(error),
        Ok(_) => Err(io::ErrorKind::AddrInUse.into()),
    }
}

/// An exclusive `flock(2)` on a socket's directory, released on drop or exit.
struct DirLock {
    _dir: std::os::fd::OwnedFd,
}

impl DirLock {
    /// Locks the parent of `path`, waiting at most [`LOCK_TRIES_MAX`] times [`LOCK_PAUSE`].
    async fn take(path: &Path) -> io::Result<Self> {
        use rustix::fs::{FlockOperation, Mode, OFlags};
        let parent = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let dir = rustix::fs::open(parent, flags, Mode::empty())?;
        for _ in 0..LOCK_TRIES_MAX {
            match rustix::fs::flock(&dir, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => return Ok(Self { _dir: dir }),
                Err(rustix::io::Errno::WOULDBLOCK | rustix::io::Errno::INTR) => {}
                Err(errno) => return Err(errno.into()),
            }
            tokio::time::sleep(LOCK_PAUSE).await;
        }
        let text = format!("{} is locked by another process", parent.display());
        Err(io::Error::new(io::ErrorKind::ResourceBusy, text))
    }
}

/// A socket path that fits into `sun_path`. Spool directories can be arbitrarily deep, so a long
/// path is reached through its open directory in `/proc/self/fd`.
struct ShortPath {
    path: PathBuf,
    _dir: Option<std::os::fd::OwnedFd>,
}

impl ShortPath {
    fn of(path: &Path) -> io::Result<Self> {
        use std::os::fd::AsRawFd;
        if path.as_os_str().len() <= LOCAL_PATH_BYTES_MAX {
            return Ok(Self { path: path.to_path_buf(), _dir: None });
        }
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        use rustix::fs::{Mode, OFlags};
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let dir = rustix::fs::open(parent, flags, Mode::empty())?;
        let held = PathBuf::from(format!("/proc/self/fd/{}", dir.as_raw_fd()));
        Ok(Self { path: held.join(name), _dir: Some(dir) })
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Local(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Local(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Self::Local(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Self::Local(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Local(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
