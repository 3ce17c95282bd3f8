//! I/O for `--mpi=pmix`: starts the PMIx server process and exchanges its data with the step's
//! other nodes.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_node::pmix::{Action, Exchange, PeerMessage, address};
use flurm_node::step::{Mpi, StepOrder};
use flurm_rt::{
    AsyncRuntime, Child, Env, ExitStatus, Fs, Mutex as AsyncMutex, Output, PmixEvent, PmixJob,
    Proc, Spawn, Standard, User,
};
use flurm_wire::messages::ForwardData;
use flurm_wire::{Errno, Mem, Message, StepId};
use tokio::io::AsyncReadExt;

use super::error::MpiError;
use crate::net::peer_addresses::PeerAddresses;
use crate::net::rpc::{RpcError, return_code};
use crate::setup::Setup;
use crate::stepd::mpi::pmi::{end_step, send_to_srun};
use crate::stepd::mpi::pmix_server::{Order, Ready, read, write};
use crate::task::detach;

/// Startup timeout of the PMIx server.
const START_MAX: Duration = Duration::from_secs(30);
/// Timeout of an RPC to another node.
const SEND_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum tries to reach another node, where the step may start later.
const SEND_TRIES: u32 = 12;
/// Initial retry delay; doubles up to [`RETRY_PAUSE_MAX`].
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Maximum retry delay.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long to wait for the server's exit status after its pipes close.
const EXIT_WAIT: Duration = Duration::from_secs(1);
/// Bytes read from the server's stderr at once.
const STDERR_READ_BYTES: usize = 4096;
/// This executable, even if its file has been replaced.
const OWN_PROGRAM: &str = "/proc/self/exe";

type Lock<E, T> = <<E as Env>::Rt as AsyncRuntime>::Mutex<T>;
type PipeOf<E> = <<<E as Env>::Proc as Proc>::Child as Child>::Pipe;

/// Shared handle to a step's PMIx service on this node.
#[derive(Clone)]
pub(crate) struct Pmix<E: Env> {
    inner: Arc<Inner<E>>,
}

struct Inner<E: Env> {
    setup: Setup<E>,
    step: StepId,
    /// The job and step IDs under which all of `nodes` know the step.
    world: (u32, u32),
    nodes: Vec<(String, Vec<u32>)>,
    node_id: u32,
    /// Address of srun's abort agent.
    srun: Option<SocketAddr>,
    addresses: PeerAddresses<E>,
    exchange: Mutex<Exchange>,
    library: Lock<E, Connection<PipeOf<E>>>,
    is_over: AtomicBool,
}

/// Connection to the PMIx server process.
enum Connection<P> {
    /// Not started yet; holds the requests that other nodes have already sent.
    Queued(Vec<Order>),
    /// Running.
    Open(P),
}

impl<E: Env> Pmix<E> {
    /// Creates the service if the step uses PMIx.
    pub(crate) fn of(setup: &Setup<E>, order: &StepOrder) -> Option<Self> {
        let Mpi::Pmix(nodes) = &order.mpi else { return None };
        let port = order.variable("SLURM_PMIXP_ABORT_AGENT_PORT").and_then(|it| it.parse().ok());
        let ranks = nodes.iter().map(|(_, ranks)| ranks.clone()).collect();
        let node_id = nodes.iter().zip(0..).find(|((name, _), _)| *name == order.node_name)?.1;
        let tasks: usize = nodes.iter().map(|(_, ranks)| ranks.len()).sum();
        let spans_components = tasks > order.ntasks as usize;
        let (job, step) =
            if spans_components { order.global_id() } else { (order.job, order.step) };
        let names: Vec<&str> = nodes.iter().map(|(name, _)| name.as_str()).collect();
        let inner = Inner {
            world: (job.0, step),
            setup: setup.clone(),
            step: StepId::numbered(order.job.0, order.step).with_sluid(order.attempt.0),
            nodes: nodes.clone(),
            node_id,
            srun: port.map(|port| SocketAddr::new(order.srun, port)),
            addresses: PeerAddresses::retrying(names.join(",")),
            exchange: Mutex::new(Exchange::new(node_id, ranks)),
            library: AsyncMutex::new(Connection::Queued(Vec::new())),
            is_over: AtomicBool::new(false),
        };
        Some(Self { inner: Arc::new(inner) })
    }

    fn exchange(&self) -> MutexGuard<'_, Exchange> {
        self.inner.exchange.lock()
    }

    /// Starts the PMIx server as the user, in the step's container. Returns the environment entries
    /// of each local task.
    ///
    /// # Errors
    /// The server failed to start.
    pub(crate) async fn start(
        &self,
        user: &User,
        container: &str,
        dir: &Path,
    ) -> Result<Vec<Vec<String>>, MpiError> {
        let env = self.inner.setup.env();
        let dir = dir.to_path_buf();
        let failed = |source| MpiError::Directory { dir: dir.to_path_buf(), source };
        // An earlier attempt of the job may have left it.
        let _ = env.fs().remove_tree(&dir).await;
        env.fs().create_folder(&dir, 0o700).await.map_err(failed)?;
        env.fs().set_owner(&dir, user.uid, user.gid).await.map_err(failed)?;
        let spawn = process(user, container, &dir);
        let mut child = env.proc().spawn(spawn).await?;
        if let Some(stderr) = child.take_pipe(Standard::Error) {
            detach::<E>(self.clone().log_stderr(stderr));
        }
        let pipes = (child.take_pipe(Standard::Input), child.take_pipe(Standard::Output));
        let (Some(mut orders), Some(mut events)) = pipes else {
            return Err(MpiError::NoPipes);
        };
        let job = PmixJob {
            name: format!("slurm.pmix.{}.{}", self.inner.world.0, self.inner.world.1),
            uid: user.uid,
            gid: user.gid,
            nodes: self.inner.nodes.clone(),
            node_id: self.inner.node_id,
            folder: dir,
        };
        let starting = async {
            write(&mut orders, &job).await?;
            read::<Ready>(&mut events).await?.map_err(MpiError::Server)
        };
        let started = E::Rt::timeout(START_MAX, starting).await;
        let variables = started.map_err(|_| MpiError::StartTimeout)??;
        let mut connection = self.inner.library.lock().await;
        if let Connection::Queued(due) = &*connection {
            for order in due {
                write(&mut orders, order).await?;
            }
        }
        *connection = Connection::Open(orders);
        drop(connection);
        let pmix = self.clone();
        detach::<E>(async move { pmix.listen(events, child).await });
        Ok(variables)
    }

    async fn listen(&self, mut events: PipeOf<E>, mut child: <E::Proc as Proc>::Child) {
        while let Ok(event) = read::<PmixEvent>(&mut events).await {
            match event {
                PmixEvent::Fence { ticket, ranks, data } => {
                    let actions = self.exchange().on_fence(ticket, ranks, data);
                    self.execute(actions).await;
                }
                PmixEvent::Fetch { ticket, rank } => {
                    let action = self.exchange().on_fetch(ticket, rank);
                    self.execute(vec![action]).await;
                }
                PmixEvent::Found { ticket, data } => {
                    let action = self.exchange().on_found(ticket, data);
                    self.execute(action.into_iter().collect()).await;
                }
                PmixEvent::Abort { rank, status } => {
                    self.send_abort_code(status).await;
                    self.end_step(&format!("task {rank} aborted"));
                }
            }
        }
        let ended = E::Rt::timeout(EXIT_WAIT, child.wait()).await;
        if !self.inner.is_over.load(Ordering::Relaxed) {
            self.end_step(&format!("the PMIx server exited: {}", describe_exit(ended)));
        }
    }

    /// Logs the server's stderr.
    async fn log_stderr(self, mut stderr: PipeOf<E>) {
        let mut bytes = vec![0; STDERR_READ_BYTES];
        while let Ok(count @ 1..) = stderr.read(&mut bytes).await {
            for line in String::from_utf8_lossy(&bytes[..count]).lines() {
                tracing::warn!(job = self.inner.step.job_id, "PMIx: {line}");
            }
        }
    }

    /// Marks the tasks as finished, so that the server's exit is not an error.
    pub(crate) fn close(&self) {
        self.inner.is_over.store(true, Ordering::Relaxed);
    }

    /// Handles a message from another node, forwarded by the node daemon.
    pub(crate) fn take(&self, bytes: &[u8]) {
        match PeerMessage::decode(bytes) {
            Ok(word) => {
                let actions = self.exchange().on_word(word);
                let pmix = self.clone();
                detach::<E>(async move { pmix.execute(actions).await });
            }
            Err(text) => tracing::warn!("invalid PMIx message from another node: {text}"),
        }
    }

    async fn execute(&self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Answer { ticket, data } => self.order(Order::Answer { ticket, data }).await,
                Action::Find { ticket, rank } => self.order(Order::Find { ticket, rank }).await,
                Action::Tell { node, word } => {
                    let pmix = self.clone();
                    detach::<E>(async move { pmix.send(node, &word).await });
                }
            }
        }
    }

    /// Sends or queues a request for the server. [`Self::listen`] handles its death.
    async fn order(&self, order: Order) {
        match &mut *self.inner.library.lock().await {
            Connection::Queued(due) => due.push(order),
            Connection::Open(orders) => {
                if let Err(text) = write(orders, &order).await {
                    tracing::info!("could not write to the PMIx server: {text}");
                }
            }
        }
    }

    /// Sends a message to another node. Terminates the step on failure, since its tasks would hang.
    async fn send(&self, node: u32, word: &PeerMessage) {
        let (job, step) = self.inner.world;
        let message = Message::RequestForwardData(ForwardData {
            address: Some(address(job, step)),
            data: Mem(word.encode()),
        });
        let mut pause = RETRY_PAUSE;
        let mut last = String::new();
        for _ in 0..SEND_TRIES {
            match self.call(node, &message).await {
                Ok(()) => return,
                Err(error) => last = error.to_string(),
            }
            if self.inner.is_over.load(Ordering::Relaxed) {
                return;
            }
            E::Rt::sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
        self.end_step(&format!("could not send PMIx data to another node: {last}"));
    }

    async fn call(&self, node: u32, message: &Message) -> Result<(), MpiError> {
        let setup = &self.inner.setup;
        let (name, _) = self.inner.nodes.get(node as usize).ok_or(MpiError::NoSuchNode)?;
        let call =
            async |addr| setup.rpc().call(addr, message, setup.slurmd_uid(), SEND_TIMEOUT).await;
        let mut reply = None;
        if let Some((host, port)) = setup.listed_address(name)
            && let Ok(addr) = setup.resolver().resolve(&host, port).await
        {
            reply = Some(call(addr).await);
        }
        // The controllers know dynamic and cloud nodes, and addresses that scontrol has set.
        if matches!(reply, None | Some(Err(RpcError::NotSent(_) | RpcError::NobodyListens(_))))
            && let Some(addr) = self.inner.addresses.of(setup, name).await
        {
            reply = Some(call(addr).await);
        }
        let reply = reply.ok_or_else(|| MpiError::UnknownNode(name.clone()))?;
        match return_code(&reply?) {
            Ok(Errno::SLURM_SUCCESS) => Ok(()),
            Ok(errno) => Err(MpiError::NodeRefused { name: name.clone(), errno }),
            Err(error) => Err(MpiError::NodeReply { name: name.clone(), source: error }),
        }
    }

    /// Sends a task's abort code to srun, which exits with it (`pmixp_abort_propagate`).
    async fn send_abort_code(&self, status: i32) {
        let Some(srun) = self.inner.srun else { return };
        let sending = async {
            let mut stream =
                send_to_srun(self.inner.setup.env(), srun, &status.to_be_bytes()).await?;
            // srun echoes the code.
            stream.read_u32().await.map_err(|error| error.to_string())
        };
        if let Err(text) = sending.await {
            tracing::info!(
                job = self.inner.step.job_id,
                "could not send the abort code to srun: {text}"
            );
        }
    }

    fn end_step(&self, reason: &str) {
        self.close();
        end_step(&self.inner.setup, self.inner.step, reason);
    }
}

/// Describes a process's exit.
fn describe_exit<T>(ended: Result<io::Result<ExitStatus>, T>) -> String {
    match ended {
        Ok(Ok(status)) => match (status.signal(), status.code()) {
            (Some(signal), _) => format!("signal {signal}"),
            (None, code) => format!("exit code {}", code.unwrap_or(0)),
        },
        Ok(Err(error)) => error.to_string(),
        Err(_) => "pipes closed, status unknown".to_owned(),
    }
}

/// Returns the PMIx server process: this executable with `--pmix`.
fn process(user: &User, container: &str, dir: &Path) -> Spawn {
    Spawn {
        work_dir: dir.to_path_buf(),
        user: Some(user.clone()),
        stdin: Output::Pipe,
        stdout: Output::Pipe,
        stderr: Output::Pipe,
        container: Some(container.to_owned()),
        ..Spawn::new(OWN_PROGRAM, vec!["flurmstepd".to_owned(), "--pmix".to_owned()])
    }
}
