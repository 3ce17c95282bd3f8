//! A persistent, multiplexed connection to one peer on one lane.
//!
//! The link reconnects with bounded backoff until its last handle is dropped. A request fails
//! immediately while disconnected, and has an unknown outcome if the connection breaks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flurm_base::knob::Knob;
use flurm_base::sync::Mutex;
use flurm_rt::{
    Addr, AsyncRuntime, Env, Executor, Instant, Mpsc, MpscReceiver, MpscSender, Net, Oneshot,
    OneshotSender, Select2, Select3, TryRecvError, Watch, WatchReceiver,
};
use tokio::io::{AsyncRead, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};

use super::error::ConnectionError;
use crate::codec;
use crate::storage::offline::epoch_of;
use crate::transport::cipher::{Ciphers, Decryptor, Encryptor};
use crate::transport::frame::{self, Kind};
use crate::transport::handshake::{self, Handshake, Lane, Side};
use crate::transport::message::{Reply, Request};

/// Connect timeout.
static CONNECT_WAIT: Knob<Duration> = Knob::new(
    "raft.link.connect_wait",
    Duration::from_secs(1),
    Duration::from_millis(300),
    Duration::from_secs(5),
);
/// Handshake timeout.
static HANDSHAKE_WAIT: Knob<Duration> = Knob::new(
    "raft.link.handshake_wait",
    Duration::from_secs(5),
    Duration::from_secs(1),
    Duration::from_secs(10),
);
/// Initial and maximum reconnect backoff.
static PAUSE_MIN: Knob<Duration> = Knob::new(
    "raft.link.pause_min",
    Duration::from_millis(30),
    Duration::from_millis(5),
    Duration::from_millis(200),
);
static PAUSE_MAX: Knob<Duration> = Knob::new(
    "raft.link.pause_max",
    Duration::from_millis(500),
    Duration::from_millis(200),
    Duration::from_secs(3),
);
/// Keepalive interval while nothing is received.
static PING_EVERY: Knob<Duration> = Knob::new(
    "raft.link.ping_every",
    Duration::from_millis(500),
    Duration::from_millis(200),
    Duration::from_millis(900),
);
/// The connection is closed after receiving nothing for this long.
pub(super) static IDLE_TIMEOUT: Knob<Duration> = Knob::new(
    "raft.link.silence_max",
    Duration::from_secs(2),
    Duration::from_secs(2),
    Duration::from_secs(10),
);
/// Timeout for writing one batch.
static WRITE_WAIT: Knob<Duration> = Knob::new(
    "raft.link.write_wait",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(30),
);
/// Approximate size limit of a write batch.
static WRITE_BYTES: Knob<usize> = Knob::new("raft.link.write_bytes", 256 << 10, 1, 1 << 20);
/// How much of a batch is encrypted at a time.
const SLICE_BYTES: usize = 1 << 20;
/// Capacity of the send queue.
static QUEUE_MAX: Knob<usize> = Knob::new("raft.link.queue_max", 1024, 1, 4096);

type Rt<E> = <E as Env>::Rt;
type InstantOf<E> = <Rt<E> as AsyncRuntime>::Instant;
type Promise<E> = <<Rt<E> as AsyncRuntime>::Oneshot as Oneshot>::Sender<Bytes>;
type Queue<E> = <<Rt<E> as AsyncRuntime>::Mpsc as Mpsc>::Receiver<Queued>;
type QueueSender<E> = <<Rt<E> as AsyncRuntime>::Mpsc as Mpsc>::Sender<Queued>;
/// True once the node shuts down.
pub(crate) type StopWatch<E> = <<Rt<E> as AsyncRuntime>::Watch as Watch>::Receiver<bool>;

/// Waits until the node shuts down.
pub(crate) async fn stopped<E: Env>(stop: &mut StopWatch<E>) {
    while !*stop.borrow_and_update() {
        if stop.changed().await.is_err() {
            return;
        }
    }
}

/// The executor that serves the connections of a lane. Bulk frames can take long to encrypt and
/// copy, and their senders and handlers run on the main executor anyway.
pub(crate) fn executor_of(lane: Lane) -> Executor {
    match lane {
        Lane::Control | Lane::Log => Executor::Consensus,
        Lane::Bulk => Executor::Main,
    }
}

/// Why a request got no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    /// Not sent: no connection.
    Unreachable,
    /// Not sent: too many requests are in flight.
    Busy,
    /// Possibly sent: the request timed out or the connection broke.
    Lost,
}

/// A queued request, tagged with its connection. The caller gets an error when that connection
/// breaks, so the request must not be sent on a later one.
struct Queued {
    connection: u64,
    bytes: Vec<u8>,
}

struct Shared<E: Env> {
    connected: bool,
    /// Generation of the current or most recent connection.
    connection: u64,
    /// A connection, and the peer's epoch on it.
    peer_epoch: Option<(u64, u64)>,
    next_id: u64,
    waiting: BTreeMap<u64, Promise<E>>,
    last_received: InstantOf<E>,
}

/// Cloneable handle to a link.
#[derive(Clone)]
pub(crate) struct Link<E: Env> {
    shared: Arc<Mutex<Shared<E>>>,
    queue: QueueSender<E>,
    waiting_max: usize,
}

/// Endpoint and limits of a link.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) cluster: String,
    pub(crate) own_id: u64,
    pub(crate) peer: u64,
    pub(crate) addr: SocketAddr,
    pub(crate) lane: Lane,
    pub(crate) frame_bytes_max: usize,
    pub(crate) waiting_max: usize,
}

/// Unregisters an in-flight request on drop.
struct Waiting<'a, E: Env> {
    shared: &'a Mutex<Shared<E>>,
    id: u64,
}

impl<E: Env> Drop for Waiting<'_, E> {
    fn drop(&mut self) {
        self.shared.lock().waiting.remove(&self.id);
    }
}

impl<E: Env> Link<E> {
    /// Starts the link.
    pub(crate) fn start<H: Handshake>(
        env: E,
        target: Target,
        hook: Arc<H>,
        stop: StopWatch<E>,
    ) -> Self {
        let (sender, receiver) = <Rt<E> as AsyncRuntime>::Mpsc::channel(QUEUE_MAX.get());
        let shared = Arc::new(Mutex::new(Shared {
            connected: false,
            connection: 0,
            peer_epoch: None,
            next_id: 0,
            waiting: BTreeMap::new(),
            last_received: InstantOf::<E>::now(),
        }));
        let waiting_max = target.waiting_max;
        let executor = executor_of(target.lane);
        let driver =
            Driver { env: env.clone(), target, hook, shared: Arc::clone(&shared), queue: receiver };
        drop(Rt::<E>::spawn(env.run_on(executor, Box::pin(driver.run(stop)))));
        Self { shared, queue: sender, waiting_max }
    }

    /// Whether there is a connection at the moment.
    pub(crate) fn is_connected(&self) -> bool {
        self.shared.lock().connected
    }

    /// Returns the peer's epoch. A member changes its epoch only while it is stopped or empty, so
    /// one answer serves the whole connection.
    pub(crate) async fn peer_epoch(&self, wait: Duration) -> Result<u64, CallError> {
        let connection = match &*self.shared.lock() {
            Shared { peer_epoch: Some((known, epoch)), connection, .. } if known == connection => {
                return Ok(*epoch);
            }
            shared => shared.connection,
        };
        let Reply::Survey(survey) = self.call(&Request::Survey, wait).await? else {
            return Err(CallError::Lost);
        };
        let epoch = epoch_of(survey.term);
        if survey.established && !survey.joining {
            self.shared.lock().peer_epoch = Some((connection, epoch));
        }
        Ok(epoch)
    }

    /// Sends a request and waits for the answer.
    pub(crate) async fn call(&self, request: &Request, wait: Duration) -> Result<Reply, CallError> {
        let (promise, answer) = <Rt<E> as AsyncRuntime>::Oneshot::channel();
        let (id, connection) = {
            let mut shared = self.shared.lock();
            if !shared.connected {
                return Err(CallError::Unreachable);
            }
            if self.waiting_max <= shared.waiting.len() {
                return Err(CallError::Busy);
            }
            shared.next_id += 1;
            let id = shared.next_id;
            shared.waiting.insert(id, promise);
            (id, shared.connection)
        };
        let _waiting = Waiting { shared: &self.shared, id };
        let bytes = frame::encode(Kind::Request, id, &codec::encode(request));
        let exchange = async {
            self.queue
                .send(Queued { connection, bytes })
                .await
                .map_err(|_| CallError::Unreachable)?;
            answer.await.map_err(|_| CallError::Lost)
        };
        let payload = Rt::<E>::timeout(wait, exchange).await.map_err(|_| CallError::Lost)??;
        codec::decode(&payload).map_err(|_| CallError::Lost)
    }
}

struct Driver<E: Env, H> {
    env: E,
    target: Target,
    hook: Arc<H>,
    shared: Arc<Mutex<Shared<E>>>,
    queue: Queue<E>,
}

type Stream<E> = <<E as Env>::Net as Net>::Stream;

impl<E: Env, H: Handshake> Driver<E, H> {
    async fn run(mut self, mut stop: StopWatch<E>) {
        let mut pause = PAUSE_MIN.get();
        let mut logged = false;
        loop {
            let mut stopping = stop.clone();
            let attempt = self.connect();
            let connected = Rt::<E>::select2(Box::pin(stopped::<E>(&mut stopping)), attempt).await;
            match connected {
                Select2::First(()) => break,
                Select2::Second(Ok((stream, ciphers))) => {
                    tracing::debug!(peer = self.target.peer, lane = ?self.target.lane, "connected");
                    pause = PAUSE_MIN.get();
                    logged = false;
                    let ended = self.session(stream, ciphers, &mut stop).await;
                    self.disconnect();
                    let Some(reason) = ended else { break };
                    self.log_failure(&reason, &mut logged);
                }
                Select2::Second(Err(reason)) => {
                    self.log_failure(&reason, &mut logged);
                    // Jitter keeps members from reconnecting in lockstep.
                    let pausing = Rt::<E>::sleep(self.jitter(pause));
                    let mut stopping = stop.clone();
                    let stopping = Box::pin(stopped::<E>(&mut stopping));
                    if let Select2::First(()) = Rt::<E>::select2(stopping, pausing).await {
                        break;
                    }
                    pause = (pause * 2).min(PAUSE_MAX.get());
                    if self.is_abandoned() {
                        break;
                    }
                }
            }
        }
        self.disconnect();
    }

    /// Whether all handles were dropped, because the peer was removed or changed its address.
    fn is_abandoned(&mut self) -> bool {
        loop {
            match self.queue.try_recv() {
                // Discard requests queued for a broken connection.
                Ok(_) => {}
                Err(TryRecvError::Empty) => return false,
                Err(TryRecvError::Disconnected) => return true,
            }
        }
    }

    /// Logs only the first of consecutive failures.
    fn log_failure(&self, reason: &dyn std::fmt::Display, logged: &mut bool) {
        if !*logged && self.target.lane == Lane::Control {
            tracing::info!(peer = self.target.peer, "no connection to the peer: {reason}");
        }
        *logged = true;
    }

    fn jitter(&self, pause: Duration) -> Duration {
        let mut byte = [0];
        self.env.random(&mut byte);
        pause / 2 + pause * u32::from(byte[0]) / 512
    }

    async fn connect(&mut self) -> Result<(Stream<E>, Ciphers), ConnectionError> {
        let addr = Addr::Ip(self.target.addr);
        let connecting = self.env.net().connect(&addr);
        let mut stream = match Rt::<E>::timeout(CONNECT_WAIT.get(), connecting).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return Err(error.into()),
            Err(_) => return Err(ConnectionError::Timeout("connect")),
        };
        let mut random = [0; 32];
        self.env.random(&mut random);
        let side = Side { cluster: self.target.cluster.clone(), id: self.target.own_id, random };
        let (peer, lane) = (self.target.peer, self.target.lane);
        let handshaking = handshake::open(&mut stream, &*self.hook, side, peer, lane);
        match Rt::<E>::timeout(HANDSHAKE_WAIT.get(), handshaking).await {
            Ok(ciphers) => Ok((stream, ciphers?)),
            Err(_) => Err(ConnectionError::Timeout("handshake")),
        }
    }

    fn disconnect(&mut self) {
        let mut shared = self.shared.lock();
        shared.connected = false;
        // Dropping the senders wakes the callers.
        shared.waiting.clear();
        drop(shared);
    }

    /// Runs a connection until it breaks (the reason) or the node stops (`None`).
    async fn session(
        &mut self,
        stream: Stream<E>,
        ciphers: Ciphers,
        stop: &mut StopWatch<E>,
    ) -> Option<String> {
        let Ciphers { mut encryptor, decryptor } = ciphers;
        let (reader, mut writer) = tokio::io::split(stream);
        let (broken, mut breaking) = <Rt<E> as AsyncRuntime>::Oneshot::channel();
        // Dropped with this session, which ends the reader and so closes the connection.
        let (_open, over) = <Rt<E> as AsyncRuntime>::Oneshot::channel::<()>();
        {
            let mut shared = self.shared.lock();
            shared.last_received = InstantOf::<E>::now();
            shared.connected = true;
            shared.connection += 1;
        }
        let max = self.target.frame_bytes_max;
        let reading = read::<E>(reader, decryptor, Arc::clone(&self.shared), max);
        drop(Rt::<E>::spawn({
            let mut stopping = stop.clone();
            async move {
                let stopping = Box::pin(stopped::<E>(&mut stopping));
                let next = Rt::<E>::select3(stopping, over, reading).await;
                if let Select3::Third(reason) = next {
                    // The session may have ended already.
                    drop(broken.send(reason));
                }
            }
        }));
        let mut tick = InstantOf::<E>::now() + PING_EVERY.get();
        loop {
            let ticking = Rt::<E>::sleep_until(tick);
            let next = Rt::<E>::select3(&mut breaking, self.queue.recv(), ticking).await;
            let mut bytes = match next {
                Select3::First(Ok(reason)) => return Some(reason),
                // The node is shutting down.
                Select3::First(Err(_)) => return None,
                Select3::Second(Some(first)) => self.gather(first),
                Select3::Second(None) => return None,
                Select3::Third(()) => Vec::new(),
            };
            // Check even when the queue is busy: successful writes do not prove that the peer is
            // alive.
            let now = InstantOf::<E>::now();
            if tick <= now {
                tick = now + PING_EVERY.get();
                let silence = now.saturating_duration_since(self.shared.lock().last_received);
                if IDLE_TIMEOUT.get() <= silence {
                    return Some(format!("nothing received for {} ms", silence.as_millis()));
                }
                // The server closes a silent bulk connection early.
                if PING_EVERY.get() <= silence || self.target.lane == Lane::Bulk {
                    bytes.extend_from_slice(&frame::encode(Kind::Ping, 0, &[]));
                }
            }
            if bytes.is_empty() {
                continue;
            }
            if let Err(reason) = write::<E>(&mut writer, &mut encryptor, &bytes).await {
                return Some(reason.to_string());
            }
        }
    }

    /// Batches `first` with the other queued requests.
    fn gather(&mut self, first: Queued) -> Vec<u8> {
        let connection = self.shared.lock().connection;
        let mut bytes = Vec::new();
        let mut next = first;
        loop {
            if next.connection == connection {
                bytes.extend_from_slice(&next.bytes);
            }
            if WRITE_BYTES.get() <= bytes.len() {
                return bytes;
            }
            match self.queue.try_recv() {
                Ok(more) => next = more,
                Err(TryRecvError::Empty | TryRecvError::Disconnected) => return bytes,
            }
        }
    }
}

/// Encrypts, writes and flushes `frames`, with a timeout.
pub(crate) async fn write<E: Env>(
    writer: &mut WriteHalf<Stream<E>>,
    encryptor: &mut Encryptor,
    frames: &[u8],
) -> Result<(), ConnectionError> {
    let writing = async {
        // In slices, so that the peer decrypts one while the next is encrypted.
        for slice in frames.chunks(SLICE_BYTES) {
            writer.write_all(&encryptor.encrypt(slice)).await?;
        }
        writer.flush().await
    };
    match Rt::<E>::timeout(WRITE_WAIT.get(), writing).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(error.into()),
        Err(_) => Err(ConnectionError::Timeout("write")),
    }
}

/// Dispatches replies to their callers until the connection breaks, and returns the cause.
async fn read<E: Env>(
    reader: ReadHalf<Stream<E>>,
    mut decryptor: Decryptor,
    shared: Arc<Mutex<Shared<E>>>,
    max: usize,
) -> String
where
    ReadHalf<Stream<E>>: AsyncRead,
{
    let mut reader = BufReader::new(reader);
    loop {
        let frame = match decryptor.read(&mut reader, max).await {
            Ok(frame) => frame,
            Err(error) => return error.to_string(),
        };
        let promise = {
            let mut shared = shared.lock();
            shared.last_received = InstantOf::<E>::now();
            match frame.kind {
                Kind::Reply => shared.waiting.remove(&frame.id),
                Kind::Pong => None,
                Kind::Hello
                | Kind::Welcome
                | Kind::Proof
                | Kind::Accepted
                | Kind::Refused
                | Kind::Ping
                | Kind::Request => return format!("expected a reply, received {:?}", frame.kind),
            }
        };
        if let Some(promise) = promise {
            // The caller may have timed out.
            drop(promise.send(frame.payload));
        }
    }
}
