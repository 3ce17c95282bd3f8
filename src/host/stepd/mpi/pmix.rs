//! Serves PMIx to the tasks of a step (`--mpi=pmix`): starts the process that holds the library, and
//! carries what it wants between the nodes of the step.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use flurm_node::pmix::{Act, Exchange, Word, address};
use flurm_node::step::{Mpi, StepOrder};
use flurm_rt::{
    AsyncRuntime, Child, Env, ExitStatus, Fs, Mutex as AsyncMutex, Output, PmixEvent, PmixJob,
    Proc, Spawn, Standard, User,
};
use flurm_wire::messages::ForwardData;
use flurm_wire::{Errno, Mem, Message, StepId};
use tokio::io::AsyncReadExt;

use crate::net::rpc::return_code;
use crate::setup::Setup;
use crate::stepd::mpi::pmi::{end_step, reach};
use crate::stepd::mpi::pmix_server::{Order, Ready, read, write};
use crate::task::detach;

/// The library must serve within this time.
const START_MAX: Duration = Duration::from_secs(30);
/// Another node must have answered within this time.
const TELL_MAX: Duration = Duration::from_secs(20);
/// Tries to tell another node something: its part of the step may start later.
const TELL_TRIES: u32 = 12;
/// Pause after the first try; doubled with each up to [`TELL_PAUSE_MAX`].
const TELL_PAUSE: Duration = Duration::from_millis(50);
/// Longest pause between two tries.
const TELL_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A process whose pipes are closed has ended by then.
const LAST_WORDS_MAX: Duration = Duration::from_secs(1);
/// Longest complaint that is kept in one piece, bytes.
const COMPLAINT_BYTES_MAX: usize = 4096;
/// This program, whatever has become of its file.
const OWN_PROGRAM: &str = "/proc/self/exe";

type Lock<E, T> = <<E as Env>::Rt as AsyncRuntime>::Mutex<T>;
type PipeOf<E> = <<<E as Env>::Proc as Proc>::Child as Child>::Pipe;

/// The PMIx of one node's part of a step. Clones are the same one.
pub(crate) struct Pmix<E: Env> {
    inner: Arc<Inner<E>>,
}

impl<E: Env> Clone for Pmix<E> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

struct Inner<E: Env> {
    setup: Setup<E>,
    step: StepId,
    nodes: Vec<(String, Vec<u32>)>,
    node_id: u32,
    /// Where srun hears with which code a task has aborted.
    srun: Option<SocketAddr>,
    exchange: Mutex<Exchange>,
    library: Lock<E, Way<PipeOf<E>>>,
    is_over: AtomicBool,
}

/// The way to the process with the library.
enum Way<P> {
    /// It does not serve yet; other nodes may have asked for something.
    Later(Vec<Order>),
    /// It serves.
    Open(P),
}

impl<E: Env> Pmix<E> {
    /// The PMIx of a step, where its tasks are to find one.
    pub(crate) fn of(setup: &Setup<E>, order: &StepOrder) -> Option<Self> {
        let Mpi::Pmix(nodes) = &order.mpi else { return None };
        let port = order.variable("SLURM_PMIXP_ABORT_AGENT_PORT").and_then(|it| it.parse().ok());
        let ranks = nodes.iter().map(|(_, ranks)| ranks.clone()).collect();
        let inner = Inner {
            setup: setup.clone(),
            step: StepId::numbered(order.job.0, order.step).with_sluid(order.attempt.0),
            nodes: nodes.clone(),
            node_id: order.node_id,
            srun: port.map(|port| SocketAddr::new(order.srun, port)),
            exchange: Mutex::new(Exchange::new(order.node_id, ranks)),
            library: AsyncMutex::new(Way::Later(Vec::new())),
            is_over: AtomicBool::new(false),
        };
        Some(Self { inner: Arc::new(inner) })
    }

    fn exchange(&self) -> MutexGuard<'_, Exchange> {
        self.inner.exchange.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the process with the library, as the user and in the container of the step. Gives what
    /// each task of the node must find in its environment.
    ///
    /// # Errors
    /// Why the library does not serve, in words.
    pub(crate) async fn start(
        &self,
        user: &User,
        container: &str,
        folder: &Path,
    ) -> Result<Vec<Vec<String>>, String> {
        let env = self.inner.setup.env();
        let folder = folder.join("pmix");
        let failed = |error: std::io::Error| format!("{}: {error}", folder.display());
        env.fs().create_folder(&folder, 0o700).await.map_err(failed)?;
        env.fs().set_owner(&folder, user.uid, user.gid).await.map_err(failed)?;
        let spawn = process(user, container, &folder);
        let mut child = env.proc().spawn(spawn).await.map_err(|error| error.to_string())?;
        if let Some(complaints) = child.take_pipe(Standard::Error) {
            detach::<E>(self.clone().note(complaints));
        }
        let pipes = (child.take_pipe(Standard::Input), child.take_pipe(Standard::Output));
        let (Some(mut orders), Some(mut events)) = pipes else {
            return Err("the process with the PMIx library has no pipes".to_owned());
        };
        let job = PmixJob {
            name: format!("slurm.pmix.{}.{}", self.inner.step.job_id, self.inner.step.step_id),
            uid: user.uid,
            gid: user.gid,
            nodes: self.inner.nodes.clone(),
            node_id: self.inner.node_id,
            folder,
        };
        let starting = async {
            write(&mut orders, &job).await?;
            read::<Ready>(&mut events).await?
        };
        let started = E::Rt::timeout(START_MAX, starting).await;
        let variables = started.map_err(|_| "the PMIx library does not begin".to_owned())??;
        let mut way = self.inner.library.lock().await;
        if let Way::Later(due) = &*way {
            for order in due {
                write(&mut orders, order).await?;
            }
        }
        *way = Way::Open(orders);
        drop(way);
        let pmix = self.clone();
        detach::<E>(async move { pmix.listen(events, child).await });
        Ok(variables)
    }

    async fn listen(&self, mut events: PipeOf<E>, mut child: <E::Proc as Proc>::Child) {
        while let Ok(event) = read::<PmixEvent>(&mut events).await {
            match event {
                PmixEvent::Fence { ticket, ranks, data } => {
                    let acts = self.exchange().on_fence(ticket, ranks, data);
                    self.carry_out(acts).await;
                }
                PmixEvent::Fetch { ticket, rank } => {
                    let act = self.exchange().on_fetch(ticket, rank);
                    self.carry_out(vec![act]).await;
                }
                PmixEvent::Found { ticket, data } => {
                    let act = self.exchange().on_found(ticket, data);
                    self.carry_out(act.into_iter().collect()).await;
                }
                PmixEvent::Abort { rank, status } => {
                    self.tell_srun(status).await;
                    self.end_step(&format!("task {rank} has aborted it"));
                }
            }
        }
        let ended = E::Rt::timeout(LAST_WORDS_MAX, child.wait()).await;
        if !self.inner.is_over.load(Ordering::Relaxed) {
            self.end_step(&format!("the process with the PMIx library has gone: {}", how(ended)));
        }
    }

    /// Keeps what the library complains of.
    async fn note(self, mut complaints: PipeOf<E>) {
        let mut bytes = vec![0; COMPLAINT_BYTES_MAX];
        while let Ok(count @ 1..) = complaints.read(&mut bytes).await {
            for line in String::from_utf8_lossy(&bytes[..count]).lines() {
                tracing::warn!(job = self.inner.step.job_id, "PMIx: {line}");
            }
        }
    }

    /// The tasks have ended, and the library may go.
    pub(crate) fn close(&self) {
        self.inner.is_over.store(true, Ordering::Relaxed);
    }

    /// Takes what another node has said through the node daemon.
    pub(crate) fn take(&self, bytes: &[u8]) {
        match Word::decode(bytes) {
            Ok(word) => {
                let acts = self.exchange().on_word(word);
                let pmix = self.clone();
                detach::<E>(async move { pmix.carry_out(acts).await });
            }
            Err(text) => tracing::warn!("what another node says of PMIx makes no sense: {text}"),
        }
    }

    async fn carry_out(&self, acts: Vec<Act>) {
        for act in acts {
            match act {
                Act::Answer { ticket, data } => self.order(Order::Answer { ticket, data }).await,
                Act::Find { ticket, rank } => self.order(Order::Find { ticket, rank }).await,
                Act::Tell { node, word } => {
                    let pmix = self.clone();
                    detach::<E>(async move { pmix.tell(node, &word).await });
                }
            }
        }
    }

    /// A process that is gone takes no orders; whoever listens to it sees to that.
    async fn order(&self, order: Order) {
        match &mut *self.inner.library.lock().await {
            Way::Later(due) => due.push(order),
            Way::Open(orders) => {
                if let Err(text) = write(orders, &order).await {
                    tracing::info!("the process with the PMIx library takes nothing: {text}");
                }
            }
        }
    }

    /// Tells another node of the step something, without which its tasks would wait for ever.
    async fn tell(&self, node: u32, word: &Word) {
        let step = self.inner.step;
        let message = Message::RequestForwardData(ForwardData {
            address: Some(address(step.job_id, step.step_id)),
            data: Mem(word.encode()),
        });
        let mut pause = TELL_PAUSE;
        let mut last = String::new();
        for _ in 0..TELL_TRIES {
            match self.call(node, &message).await {
                Ok(()) => return,
                Err(text) => last = text,
            }
            if self.inner.is_over.load(Ordering::Relaxed) {
                return;
            }
            E::Rt::sleep(pause).await;
            pause = (pause * 2).min(TELL_PAUSE_MAX);
        }
        self.end_step(&format!("its nodes do not hear of each other: {last}"));
    }

    async fn call(&self, node: u32, message: &Message) -> Result<(), String> {
        let setup = &self.inner.setup;
        let conf = setup.conf();
        let (name, _) = self.inner.nodes.get(node as usize).ok_or("the step has no such node")?;
        let found = conf.nodes.iter().find(|conf| conf.name == *name);
        let found = found.ok_or_else(|| format!("slurm.conf names no node {name}"))?;
        let addr = setup.resolve(&found.addr, found.port).await?;
        let reply = setup.rpc().call(addr, message, setup.slurmd_uid(), TELL_MAX).await;
        match return_code(&reply.map_err(|error| error.to_string())?) {
            Ok(Errno::SLURM_SUCCESS) => Ok(()),
            Ok(errno) => Err(format!("{name}: {errno}")),
            Err(error) => Err(format!("{name}: {error}")),
        }
    }

    /// srun ends with the code that a task has aborted with (`pmixp_abort_propagate`).
    async fn tell_srun(&self, status: i32) {
        let Some(srun) = self.inner.srun else { return };
        let telling = async {
            let mut stream = reach(self.inner.setup.env(), srun, &status.to_be_bytes()).await?;
            // It repeats what it has heard.
            stream.read_u32().await.map_err(|error| error.to_string())
        };
        if let Err(text) = telling.await {
            tracing::info!(job = self.inner.step.job_id, "srun hears of no exit code: {text}");
        }
    }

    fn end_step(&self, reason: &str) {
        self.close();
        end_step(&self.inner.setup, self.inner.step, reason);
    }
}

/// How a process ended, in words.
fn how<T>(ended: Result<io::Result<ExitStatus>, T>) -> String {
    match ended {
        Ok(Ok(status)) => match (status.signal(), status.code()) {
            (Some(signal), _) => format!("signal {signal}"),
            (None, code) => format!("exit code {}", code.unwrap_or(0)),
        },
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it has closed its pipes".to_owned(),
    }
}

/// This program again, as the process that holds the library.
fn process(user: &User, container: &str, folder: &Path) -> Spawn {
    Spawn {
        work_dir: folder.to_path_buf(),
        user: Some(user.clone()),
        stdin: Output::Pipe,
        stdout: Output::Pipe,
        stderr: Output::Pipe,
        container: Some(container.to_owned()),
        ..Spawn::new(OWN_PROGRAM, vec!["flurmstepd".to_owned(), "--pmix".to_owned()])
    }
}
