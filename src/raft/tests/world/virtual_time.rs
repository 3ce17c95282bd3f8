//! The test environment in virtual time, over an in-memory network.
//!
//! The clock advances only when every task is idle, so machine load cannot trigger an election or
//! a timeout. Election timeouts and reconnect jitter come from a fixed seed.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use flurm_rt::{Addr, Listener, Net, Peer};
use openraft_rt::deterministic_rng::DeterministicRng;
use openraft_rt_tokio::TokioRuntime;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{Mutex, mpsc};

use crate::world::TestEnv;

const SEED: u64 = 1;
/// One-way delay. Without it, a request loop would keep the clock from advancing.
const LATENCY: Duration = Duration::from_millis(1);
const BUFFER_BYTES: usize = 64 << 10;
const BACKLOG: usize = 64;

type Rt = DeterministicRng<TokioRuntime>;
pub(crate) type World = TestEnv<Rt, MemoryNet>;

/// Runs `test` on the current thread in virtual time.
pub(crate) fn run(test: impl Future<Output = ()>) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without I/O starts").block_on(Rt::scope(SEED, Box::pin(test)));
}

/// The network of one test.
#[derive(Default)]
pub(crate) struct MemoryNet {
    listeners: Mutex<BTreeMap<Addr, mpsc::Sender<DuplexStream>>>,
}

pub(crate) struct MemoryListener {
    addr: Addr,
    incoming: mpsc::Receiver<DuplexStream>,
}

/// Carries one direction of a connection until either end closes it.
async fn relay(
    mut from: ReadHalf<DuplexStream>,
    mut to: WriteHalf<DuplexStream>,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let len = from.read(&mut buffer).await?;
        tokio::time::sleep(LATENCY).await;
        if len == 0 {
            return to.shutdown().await;
        }
        to.write_all(&buffer[..len]).await?;
    }
}

impl Net for MemoryNet {
    type Stream = DuplexStream;
    type Listener = MemoryListener;

    async fn listen(&self, addr: &Addr) -> io::Result<MemoryListener> {
        let mut listeners = self.listeners.lock().await;
        if listeners.get(addr).is_some_and(|listener| !listener.is_closed()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (sender, incoming) = mpsc::channel(BACKLOG);
        listeners.insert(addr.clone(), sender);
        Ok(MemoryListener { addr: addr.clone(), incoming })
    }

    async fn connect(&self, addr: &Addr) -> io::Result<DuplexStream> {
        let refused = io::ErrorKind::ConnectionRefused;
        let (client, near) = tokio::io::duplex(BUFFER_BYTES);
        let (server, far) = tokio::io::duplex(BUFFER_BYTES);
        let listeners = self.listeners.lock().await;
        listeners.get(addr).ok_or(refused)?.try_send(server).map_err(|_| refused)?;
        let (from_client, to_client) = tokio::io::split(near);
        let (from_server, to_server) = tokio::io::split(far);
        tokio::spawn(relay(from_client, to_server));
        tokio::spawn(relay(from_server, to_client));
        Ok(client)
    }

    async fn resolve(&self, _host: &str, _port: u16) -> io::Result<Vec<SocketAddr>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn hung_up(_stream: &DuplexStream) -> bool {
        false
    }
}

impl Listener for MemoryListener {
    type Stream = DuplexStream;

    async fn accept(&mut self) -> io::Result<(DuplexStream, Peer)> {
        let stream = self.incoming.recv().await.ok_or(io::ErrorKind::ConnectionAborted)?;
        Ok((stream, Peer { addr: self.addr.clone(), credential: None }))
    }

    fn local_addr(&self) -> io::Result<Addr> {
        Ok(self.addr.clone())
    }
}
