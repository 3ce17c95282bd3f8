//! I/O for `--mpi=pmix`: starts the PMIx server process and exchanges its data with the step's
//! other nodes.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_conf::MpiConf;
use flurm_node::launch::with_overrides;
use flurm_node::pmix::relay::{Assembly, Piece};
use flurm_node::pmix::{
    Action, Exchange, PeerMessage, TRANSPORT_KEY, is_library_variable, transport_key,
};
use flurm_node::step::{Mpi, StepOrder};
use flurm_rt::{
    AsyncRuntime, Child, Env, ExitStatus, Fs, Mutex as AsyncMutex, Output, PmixEvent, PmixJob,
    Proc, Spawn, Standard, User,
};
use flurm_wire::StepId;
use tokio::io::AsyncReadExt;

use super::error::MpiError;
use super::pmix_peers::Peers;
use crate::conf_files::{ConfError, read_mpi_conf};
use crate::setup::Setup;
use crate::stepd::mpi::pmi::{end_step, send_to_srun};
use crate::stepd::mpi::pmix_server::{Order, Ready, read, write};
use crate::task::detach;

/// Startup timeout of the PMIx server.
const START_MAX: Duration = Duration::from_secs(30);
/// How long to wait for the server's exit status after its pipes close.
const EXIT_WAIT: Duration = Duration::from_secs(1);
/// How long the end of a step waits for the removal of its temporary files.
const REMOVAL_WAIT: Duration = Duration::from_secs(5);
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
    /// mpi.conf, or why it cannot be read.
    conf: Result<Arc<MpiConf>, Arc<ConfError>>,
    /// The entries that every task gets.
    variables: Vec<String>,
    /// The tasks' directory below `PMIxCliTmpDirBase`.
    client_dir: Option<String>,
    nodes: Vec<(String, Vec<u32>)>,
    node_id: u32,
    /// Address of srun's abort agent.
    srun: Option<SocketAddr>,
    peers: Peers<E>,
    assembly: Mutex<Assembly>,
    exchange: Mutex<Exchange>,
    library: Lock<E, Connection<PipeOf<E>>>,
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
    pub(crate) async fn of(setup: &Setup<E>, order: &StepOrder) -> Option<Self> {
        let Mpi::Pmix(nodes) = &order.mpi else { return None };
        let port = order.variable("SLURM_PMIXP_ABORT_AGENT_PORT").and_then(|it| it.parse().ok());
        let ranks = nodes.iter().map(|(_, ranks)| ranks.clone()).collect();
        let node_id = nodes.iter().zip(0..).find(|((name, _), _)| *name == order.node_name)?.1;
        let tasks: usize = nodes.iter().map(|(_, ranks)| ranks.len()).sum();
        let spans_components = tasks > order.ntasks as usize;
        let (job, step) =
            if spans_components { order.global_id() } else { (order.job, order.step) };
        let names = nodes.iter().map(|(name, _)| name.clone()).collect();
        let conf = read_mpi_conf(setup.env(), setup.conf_path()).await.map_err(Arc::new);
        let settings = conf.clone().unwrap_or_default();
        let key = order.variable(TRANSPORT_KEY).is_none().then(|| transport_key(job.0, step));
        let base = order.variable("SLURM_PMIX_TMPDIR").or(settings.client_dir_base.as_deref());
        let seconds = order.variable("SLURM_PMIX_TIMEOUT").and_then(|it| it.parse::<u32>().ok());
        let timeout =
            seconds.filter(|it| *it > 0).map_or(settings.timeout, |it| Span::secs(it.into()));
        let inner = Inner {
            conf,
            variables: with_overrides(&Vec::from_iter(key), settings.environment.clone()),
            client_dir: base.map(|base| format!("{base}/spmix_appdir_{}_{job}.{step}", order.uid)),
            peers: Peers::new(setup.clone(), (job.0, step), (names, node_id), timeout),
            assembly: Mutex::default(),
            setup: setup.clone(),
            step: StepId::numbered(order.job.0, order.step).with_sluid(order.attempt.0),
            nodes: nodes.clone(),
            node_id,
            srun: port.map(|port| SocketAddr::new(order.srun, port)),

            exchange: Mutex::new(Exchange::new(node_id, ranks).with_broadcasts()),
            library: AsyncMutex::new(Connection::Queued(Vec::new())),
        };
        Some(Self { inner: Arc::new(inner) })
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
        let spawn =
            Spawn { environment: self.server_environment()?, ..process(user, container, &dir) };
        let mut child = env.proc().spawn(spawn).await?;
        if let Some(stderr) = child.take_pipe(Standard::Error) {
            detach::<E>(self.clone().log_stderr(stderr));
        }
        let pipes = (child.take_pipe(Standard::Input), child.take_pipe(Standard::Output));
        let (Some(mut orders), Some(mut events)) = pipes else {
            return Err(MpiError::NoPipes);
        };
        let job = PmixJob {
            name: format!("slurm.pmix.{}.{}", self.inner.peers.world.0, self.inner.peers.world.1),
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
        Ok(variables.into_iter().map(|own| with_overrides(&self.inner.variables, own)).collect())
    }

    /// Returns the node daemon's settings for the library, and then those of mpi.conf.
    fn server_environment(&self) -> Result<Vec<String>, MpiError> {
        let conf = self.inner.conf.clone().map_err(MpiError::Conf)?;
        let mut inherited = self.inner.setup.env().variables();
        inherited.retain(|entry| is_library_variable(entry));
        let mut own = conf.environment.clone();
        own.extend((conf.debug > 0).then(|| format!("PMIX_DEBUG={}", conf.debug)));
        own.extend(
            self.inner.client_dir.iter().map(|dir| format!("{}={dir}", PmixJob::CLIENT_DIR)),
        );
        Ok(with_overrides(&inherited, own))
    }

    /// Removes the tasks' directory. It does so as their user, who can replace any part of the path.
    pub(crate) async fn remove_client_dir(&self, user: &User) {
        let Some(dir) = &self.inner.client_dir else { return };
        let argv = ["rm", "-rf", "--one-file-system", "--", dir].map(str::to_owned).to_vec();
        let spawn = Spawn { user: Some(user.clone()), ..Spawn::new("/bin/rm", argv) };
        let removal =
            async { self.inner.setup.env().proc().spawn(spawn).await.ok()?.wait().await.ok() };
        if !matches!(E::Rt::timeout(REMOVAL_WAIT, Box::pin(removal)).await, Ok(Some(ExitStatus(0))))
        {
            tracing::info!(job = self.inner.step.job_id, "could not remove {dir:?}");
        }
    }

    async fn listen(&self, mut events: PipeOf<E>, mut child: <E::Proc as Proc>::Child) {
        while let Ok(event) = read::<PmixEvent>(&mut events).await {
            match event {
                PmixEvent::Fence { ticket, ranks, data } => {
                    self.advance(None, |it| it.on_fence(ticket, ranks, data));
                }
                PmixEvent::Fetch { ticket, rank } => {
                    self.advance(None, |it| vec![it.on_fetch(ticket, rank)]);
                }
                PmixEvent::Found { ticket, data } => {
                    self.advance(None, |it| Vec::from_iter(it.on_found(ticket, data)));
                }
                PmixEvent::Abort { rank, status } => {
                    self.send_abort_code(status).await;
                    self.end_step(&format!("task {rank} aborted"));
                }
            }
        }
        let ended = E::Rt::timeout(EXIT_WAIT, child.wait()).await;
        if !self.is_over() {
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
        self.inner.peers.is_over.store(true, Ordering::Relaxed);
    }

    /// Handles a message from another node, forwarded by the node daemon.
    pub(crate) fn take(&self, bytes: &[u8]) {
        let (bytes, subtree) = match Piece::decode(bytes) {
            None => (bytes.to_vec(), Vec::new()),
            Some(piece) => match self.inner.assembly.lock().add(piece) {
                Some(complete) => complete,
                None => return,
            },
        };
        match PeerMessage::decode(&bytes) {
            Ok(message) => self.advance(Some((subtree, bytes)), |it| it.on_word(message)),
            Err(text) => tracing::warn!("invalid PMIx message from another node: {text}"),
        }
    }

    /// Passes an event to the exchange, and executes the result in the background.
    ///
    /// Other nodes get a fence's result before the local tasks, whose exit would end the step here.
    fn advance(
        &self,
        relayed: Option<(Vec<u32>, Vec<u8>)>,
        event: impl FnOnce(&mut Exchange) -> Vec<Action>,
    ) {
        let mut exchange = self.inner.exchange.lock();
        let (actions, broadcasts) = (event(&mut exchange), exchange.take_broadcasts());
        let encoded = broadcasts.into_iter().map(|(nodes, message)| (nodes, message.encode()));
        let (pmix, first): (_, Vec<_>) =
            (self.clone(), relayed.into_iter().chain(encoded).collect());
        detach::<E>(async move {
            for (nodes, bytes) in first {
                pmix.send(&nodes, &bytes).await;
            }
            for action in actions {
                match action {
                    Action::Answer { ticket, data } => {
                        pmix.order(Order::Answer { ticket, data }).await
                    }
                    Action::Find { ticket, rank } => pmix.order(Order::Find { ticket, rank }).await,
                    Action::Tell { node, word } => pmix.send(&[node], &word.encode()).await,
                }
            }
        });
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

    /// Sends a message to other nodes. Terminates the step on failure, since its tasks would hang.
    async fn send(&self, nodes: &[u32], bytes: &[u8]) {
        if let Err(error) = self.inner.peers.send(nodes, bytes).await
            && !self.is_over()
        {
            self.end_step(&format!("could not send PMIx data to another node: {error}"));
        }
    }

    fn is_over(&self) -> bool {
        self.inner.peers.is_over.load(Ordering::Relaxed)
    }

    /// Sends a task's abort code to srun, which exits with it (`pmixp_abort_propagate`).
    async fn send_abort_code(&self, status: i32) {
        let Some(srun) = self.inner.srun else { return };
        let sending = async {
            let mut stream =
                send_to_srun(self.inner.setup.env(), srun, &status.to_be_bytes()).await?;
            // srun echoes the code.
            stream.read_u32().await.map_err(MpiError::Io)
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
