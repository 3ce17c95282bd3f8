//! Multiplexes a step's standard streams and task exits among its clients: srun and any sattach.
//!
//! Undeliverable output is dropped and the tasks keep running. A newly attached client first
//! receives the most recent output. Source: `slurmd/slurmstepd/io.c`.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::sync::Mutex;
use flurm_base::text::to_bytes;
use flurm_node::attach::{AttachOrder, Attached, RunningTask};
use flurm_node::step::StepOrder;
use flurm_rt::{AsyncRuntime, Child, Env, Mutex as AsyncMutex, Net, Proc};
use flurm_wire::io_channel::{self, Header, Introduction, PAYLOAD_BYTES_MAX, Stream};
use flurm_wire::records::Signature;
use flurm_wire::{Errno, Release};
use tokio::io::{AsyncWriteExt, WriteHalf};

use super::error::StreamError;
use crate::stepd::io::channel::{self, Downlink, StreamOf};
use crate::stepd::io::input::TaskInput;
use crate::task::detach;

/// Bytes of output cached for sattach (Slurm's `STDIO_MAX_MSG_CACHE` messages).
const RECENT_BYTES_MAX: usize = 128 * PAYLOAD_BYTES_MAX;
/// Maximum clients per step.
const CLIENTS_MAX: usize = 64;
/// Write timeout for attached clients, so that they cannot stall a task. srun has none.
static WRITE_TIMEOUT: Knob<Duration> = Knob::new(
    "host.step_hub.take_max",
    Duration::from_secs(30),
    Duration::from_secs(5),
    Duration::from_secs(60),
);
/// How long to wait for srun to close its side.
static CLOSE_TIMEOUT: Knob<Duration> = Knob::new(
    "host.step_hub.leave_max",
    Duration::from_secs(2),
    Duration::from_millis(500),
    Duration::from_secs(10),
);

type Lock<E, T> = <<E as Env>::Rt as AsyncRuntime>::Mutex<T>;
type PipeOf<E> = <<<E as Env>::Proc as Proc>::Child as Child>::Pipe;

/// Shared handle to a step's clients.
#[derive(Clone)]
pub(crate) struct Hub<E: Env> {
    inner: Arc<Inner<E>>,
}

struct Inner<E: Env> {
    node_id: u32,
    outputs: Lock<E, Outputs<E>>,
    inputs: Lock<E, BTreeMap<u16, TaskInput<E>>>,
    registry: Mutex<Registry>,
}

/// Output state.
struct Outputs<E: Env> {
    clients: Vec<Client<E>>,
    recent: VecDeque<Vec<u8>>,
    recent_bytes: usize,
    /// Number of open stdout and stderr streams.
    open: [u32; 2],
}

struct Client<E: Env> {
    half: WriteHalf<StreamOf<E>>,
    is_srun: bool,
}

/// Running tasks and the clients to notify when they exit.
#[derive(Default)]
struct Registry {
    /// Whether the last task has exited.
    has_ended: bool,
    running: Vec<RunningTask>,
    listeners: Vec<Listener>,
    /// Number of clients that may still send input.
    feeders: usize,
}

/// A client that receives task exit messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Listener {
    /// Its address.
    pub addr: SocketAddr,
    /// Its Slurm release.
    pub release: Release,
}

impl<E: Env> Hub<E> {
    /// Creates a hub with no connections and srun as its only listener.
    pub(crate) fn new(order: &StepOrder) -> Self {
        let open = order.stream_counts();
        let srun = order.port_among(&order.response_ports).map(|port| Listener {
            addr: SocketAddr::new(order.srun, port),
            release: release(order.release),
        });
        let registry = Registry { listeners: srun.into_iter().collect(), ..Registry::default() };
        let outputs =
            Outputs { clients: Vec::new(), recent: VecDeque::new(), recent_bytes: 0, open };
        let inner = Inner {
            node_id: order.node_id,
            outputs: AsyncMutex::new(outputs),
            inputs: AsyncMutex::new(BTreeMap::new()),
            registry: Mutex::new(registry),
        };
        Self { inner: Arc::new(inner) }
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.inner.registry.lock()
    }

    /// Connects to srun, which must succeed before the step starts.
    ///
    /// # Errors
    /// srun is unreachable.
    pub(crate) async fn join_srun(
        &self,
        env: &E,
        order: &StepOrder,
    ) -> Result<Downlink<E>, StreamError> {
        if let Some(stream) = env.net().handed() {
            let (downlink, half) = tokio::io::split(stream);
            self.inner.outputs.lock().await.clients.push(Client { half, is_srun: true });
            return Ok(downlink);
        }
        let addr = order.io_addr().ok_or(StreamError::NoPort)?;
        self.join(env, addr, release(order.release), order.io_key.clone(), true).await
    }

    /// Encodes the I/O init message.
    fn introduction(&self, release: Release, open: [u32; 2], io_key: Option<String>) -> Vec<u8> {
        let [stdout_objs, stderr_objs] = open;
        let (node_id, io_key) = (self.inner.node_id, Signature(io_key));
        Introduction { release, node_id, stdout_objs, stderr_objs, io_key }.to_bytes()
    }

    /// Connects to a client, then sends the I/O init message and the cached output.
    async fn join(
        &self,
        env: &E,
        addr: SocketAddr,
        release: Release,
        io_key: Option<String>,
        is_srun: bool,
    ) -> Result<Downlink<E>, StreamError> {
        let (downlink, mut half) = channel::connect(env, addr).await?;
        let mut outputs = self.inner.outputs.lock().await;
        if outputs.clients.len() >= CLIENTS_MAX {
            return Err(StreamError::TooManyClients);
        }
        let mut bytes = self.introduction(release, outputs.open, io_key);
        outputs.recent.iter().for_each(|recent| bytes.extend_from_slice(recent));
        let sent = E::Rt::timeout(WRITE_TIMEOUT.get(), half.write_all(&bytes)).await;
        match sent {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(StreamError::Write { addr, source: error }),
            Err(_) => return Err(StreamError::WriteTimeout(addr)),
        }
        outputs.clients.push(Client { half, is_srun });
        Ok(downlink)
    }

    /// Sends task output to all clients.
    pub(crate) async fn send(&self, bytes: &[u8]) {
        let mut outputs = self.inner.outputs.lock().await;
        outputs.broadcast(bytes).await;
        outputs.cache(bytes);
    }

    /// Sends end of file for a task's stream.
    pub(crate) async fn end(&self, stream: Stream, gtaskid: u16, ltaskid: u16) {
        let mut outputs = self.inner.outputs.lock().await;
        let open = &mut outputs.open[usize::from(stream == Stream::Stderr)];
        *open = open.saturating_sub(1);
        outputs.broadcast(&io_channel::end(stream, gtaskid, ltaskid)).await;
    }

    /// Registers the tasks and their stdin pipes. Clients can attach afterwards.
    pub(crate) async fn begin(
        &self,
        inputs: BTreeMap<u16, PipeOf<E>>,
        running: Vec<RunningTask>,
        srun: Option<Downlink<E>>,
    ) {
        let inputs = inputs.into_iter().map(|(task, pipe)| (task, TaskInput::start(pipe)));
        *self.inner.inputs.lock().await = inputs.collect();
        self.registry().running = running;
        if let Some(srun) = srun {
            self.feed(srun);
        }
    }

    /// Disconnects from srun after a failed launch. Drains its input first: closing with unread
    /// data would reset the connection and lose what was sent.
    pub(crate) async fn leave(&self, order: &StepOrder, srun: Downlink<E>) {
        for (at, task) in order.tasks.iter().enumerate() {
            let task = (u16::try_from(*task).unwrap_or(0), u16::try_from(at).unwrap_or(0));
            if order.carries_output(at) {
                self.end(Stream::Stdout, task.0, task.1).await;
            }
            if order.carries_errors(at) {
                self.end(Stream::Stderr, task.0, task.1).await;
            }
        }
        self.close().await;
        // It may never close its side.
        let _ = E::Rt::timeout(CLOSE_TIMEOUT.get(), channel::feed::<E>(srun, self)).await;
    }

    /// Starts forwarding a client's stdin.
    fn feed(&self, downlink: Downlink<E>) {
        self.registry().feeders += 1;
        let hub = self.clone();
        detach::<E>(async move {
            channel::feed::<E>(downlink, &hub).await;
            let left = {
                let mut registry = hub.registry();
                registry.feeders -= 1;
                registry.feeders
            };
            if left == 0 {
                hub.inner.inputs.lock().await.clear();
            }
        });
    }

    /// Queues stdin data for the addressed tasks.
    pub(crate) async fn take_input(&self, header: &Header, payload: &[u8]) {
        let mut inputs = self.inner.inputs.lock().await;
        let targets: Vec<u16> = match header.stream {
            Stream::AllStdin => inputs.keys().copied().collect(),
            Stream::Stdin => vec![header.gtaskid],
            Stream::Stdout | Stream::Stderr | Stream::ConnectionTest => return,
        };
        let payload: Arc<[u8]> = payload.into();
        for task in targets {
            let Some(input) = inputs.get(&task) else { continue };
            if header.ends() || !input.push(payload.clone()).await {
                inputs.remove(&task);
            }
        }
    }

    /// Returns the running tasks.
    pub(crate) fn tasks(&self) -> Vec<RunningTask> {
        self.registry().running.clone()
    }

    /// Records a task's exit and returns the clients to notify.
    pub(crate) fn task_ended(&self, task: u32) -> Vec<Listener> {
        let mut registry = self.registry();
        registry.running.retain(|running| running.task != task);
        registry.has_ended = registry.running.is_empty();
        registry.listeners.clone()
    }

    /// Whether all tasks have exited.
    pub(crate) fn has_ended(&self) -> bool {
        self.registry().has_ended
    }

    /// Attaches a client.
    pub(crate) async fn attach(&self, env: &E, order: &AttachOrder) -> Attached {
        let failed = |errno: Errno| Attached { errno: errno.0, tasks: Vec::new() };
        if self.registry().running.is_empty() {
            return failed(Errno::ESLURMD_STEP_NOTRUNNING);
        }
        let node_id = self.inner.node_id;
        let port = AttachOrder::port_among(&order.io_ports, node_id);
        let Some(port) = port else { return failed(Errno::ESLURMD_IO_ERROR) };
        let (release, key) = (release(order.release), order.io_key.clone());
        let addr = SocketAddr::new(order.client, port);
        match self.join(env, addr, release, key, false).await {
            Ok(downlink) => self.feed(downlink),
            Err(text) => {
                tracing::info!("could not attach a client: {text}");
                return failed(Errno::ESLURMD_IO_ERROR);
            }
        }
        tracing::info!("a client attached to the step");
        let response_port = AttachOrder::port_among(&order.response_ports, node_id);
        let mut registry = self.registry();
        if let Some(port) = response_port {
            registry
                .listeners
                .push(Listener { addr: SocketAddr::new(order.client, port), release });
        }
        Attached { errno: 0, tasks: registry.running.clone() }
    }

    /// Closes all client connections.
    pub(crate) async fn close(&self) {
        let mut outputs = self.inner.outputs.lock().await;
        for mut client in std::mem::take(&mut outputs.clients) {
            // It may have closed its side first.
            let _ = client.half.shutdown().await;
        }
    }
}

impl<E: Env> Outputs<E> {
    async fn broadcast(&mut self, bytes: &[u8]) {
        let mut at = 0;
        while let Some(client) = self.clients.get_mut(at) {
            let sent = match client.is_srun {
                true => client.half.write_all(bytes).await.map_err(|error| error.to_string()),
                false => {
                    match E::Rt::timeout(WRITE_TIMEOUT.get(), client.half.write_all(bytes)).await {
                        Ok(sent) => sent.map_err(|error| error.to_string()),
                        Err(_) => Err("timed out writing output".into()),
                    }
                }
            };
            match sent {
                Ok(()) => at += 1,
                Err(text) => {
                    tracing::info!("disconnecting a client from the step's output: {text}");
                    self.clients.remove(at);
                }
            }
        }
    }

    fn cache(&mut self, bytes: &[u8]) {
        self.recent_bytes += bytes.len();
        self.recent.push_back(bytes.to_vec());
        while self.recent_bytes > RECENT_BYTES_MAX {
            let Some(oldest) = self.recent.pop_front() else { return };
            self.recent_bytes -= oldest.len();
        }
    }
}

fn release(number: u16) -> Release {
    Release::from_version(number).unwrap_or(Release::NEWEST)
}

/// One output stream of one task.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source {
    /// Stdout or stderr.
    pub stream: Stream,
    /// Global task ID.
    pub gtaskid: u16,
    /// Local task ID.
    pub ltaskid: u16,
    /// Line-buffered.
    pub buffered: bool,
}

impl Source {
    /// Sends a text as if the task had written it.
    pub(crate) async fn write_text<E: Env>(self, hub: &Hub<E>, text: &str) {
        let Self { stream, gtaskid, ltaskid, .. } = self;
        hub.send(&io_channel::build(stream, (gtaskid, ltaskid), true, &to_bytes(text))).await;
    }

    /// Sends end of file.
    pub(crate) async fn end<E: Env>(self, hub: &Hub<E>) {
        hub.end(self.stream, self.gtaskid, self.ltaskid).await;
    }
}
