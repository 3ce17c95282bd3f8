//! Server side of a step daemon's control socket. See [`crate::spool::stepd_client`] for the
//! protocol.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use flurm_base::Time;
use flurm_base::knob::Knob;
use flurm_node::attach::{AttachOrder, Attached, BYTES_MAX};
use flurm_node::step::StepOrder;
use flurm_node::termination;
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Fs, Net, Spawn};
use flurm_wire::Errno;
use flurm_wire::io_channel::Stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::net::frame_io::FRAME_MAX;
use crate::notify::Notify;
use crate::setup::Setup;
use crate::spool::AttemptDir;
use crate::stepd::io::hub::{Hub, Source};
use crate::stepd::step::Links;
use crate::stepd::task_programs;
use crate::task::serve_each;

/// Maximum concurrent connections from the node daemon.
const WATCHERS_MAX: usize = 64;
/// Request: reload the keys.
const RELOAD_KEYS: u8 = b'k';
/// Request: attach a client.
const ATTACH: u8 = b'a';
/// Request: list the running tasks.
const TASKS: u8 = b't';
/// Request: deliver PMI or PMIx data.
const PMI: u8 = b'p';
/// Request: the tasks are about to be terminated; a 16-bit signal follows.
const TERMINATING: u8 = b'e';
/// Request: write a message to the batch script's stderr file.
const NOTIFY: u8 = b's';
/// Timeout of [`announce_termination`].
static ANNOUNCE_TIMEOUT: Knob<Duration> = Knob::new(
    "host.stepd_socket.foretell_max",
    Duration::from_secs(5),
    Duration::from_millis(100),
    Duration::from_secs(10),
);
/// Timeout of other requests.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Targets of control requests.
pub(crate) struct Handlers<E: Env> {
    /// Notified to reload the keys.
    pub bell: Notify,
    /// The step's clients and PMI servers; `None` for a batch script or the extern step.
    pub links: Option<Links<E>>,
    /// Records the reason for termination.
    pub termination: Termination,
    /// Sends a step's termination message immediately.
    pub writer: Option<TerminationWriter<E>>,
    /// Destination of messages for a batch script.
    pub script: Script,
}

/// Shared process specification of the batch script, once it runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Script(Arc<Mutex<Option<Spawn>>>);

impl Script {
    /// Records that the script has started.
    pub(crate) fn runs(&self, spawn: &Spawn) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(spawn.clone());
    }

    /// Writes `text` to the script's stderr file.
    async fn write_text<E: Env>(&self, env: &E, text: &[u8]) {
        let spawn = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(spawn) = spawn {
            let line = format!("slurmstepd: error: {}\n", String::from_utf8_lossy(text));
            task_programs::write_last(env, &line, &spawn).await;
        }
    }
}

/// Sends a step's termination message on the stderr of its first task on its first node. It must
/// arrive before srun itself is killed.
pub(crate) struct TerminationWriter<E: Env> {
    setup: Setup<E>,
    entity: String,
    node: String,
    source: Source,
}

impl<E: Env> TerminationWriter<E> {
    /// Returns `None` except on the step's first node.
    pub(crate) fn of(setup: &Setup<E>, order: &StepOrder) -> Option<Self> {
        let gtaskid = u16::try_from(*order.tasks.first()?).ok()?;
        let source = Source { stream: Stream::Stderr, gtaskid, ltaskid: 0, buffered: false };
        let (entity, node) = (order.entity(), order.node_name.clone());
        (order.node_id == 0).then(|| Self { setup: setup.clone(), entity, node, source })
    }
}

/// Shared record of the termination that the node daemon announced.
#[derive(Clone, Debug, Default)]
pub(crate) struct Termination(Arc<Mutex<TerminationState>>);

#[derive(Clone, Copy, Debug, Default)]
enum TerminationState {
    #[default]
    None,
    /// Signal and time of the announcement.
    Announced(u16, Time),
    /// The message was written; further signals add none.
    Reported,
}

impl Termination {
    fn record(&self, signal: u16, at: Time) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if matches!(*state, TerminationState::None) {
            *state = TerminationState::Announced(signal, at);
        }
    }

    /// Returns the termination message, at most once.
    pub(crate) async fn line<E: Env>(
        &self,
        setup: &Setup<E>,
        entity: &str,
        node: &str,
    ) -> Option<String> {
        let (signal, at) = {
            let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let TerminationState::Announced(signal, at) = *state else { return None };
            *state = TerminationState::Reported;
            (signal, at)
        };
        let local = Time::from_secs(setup.zone().await.local(at));
        Some(termination::line(entity, node, local, signal))
    }
}

/// Serves the control socket until this daemon exits. Fails if the launch was withdrawn.
pub(crate) async fn listen<E: Env>(
    env: &E,
    dir: &AttemptDir,
    handlers: Handlers<E>,
) -> Result<<E::Rt as AsyncRuntime>::JoinHandle<()>, String> {
    let listener = env.net().listen(&Addr::Local(dir.socket())).await;
    let listener =
        listener.map_err(|error| format!("could not listen on the control socket: {error}"))?;
    // Check the record only after listening. The node daemon withdraws it before probing the
    // socket, so one side always sees the other.
    let record = env.fs().access(&dir.launch()).await;
    record.map_err(|error| format!("the launch was withdrawn: {error}"))?;
    let (env, handlers) = (env.clone(), Arc::new(handlers));
    Ok(E::Rt::spawn(async move {
        let answer = |stream, _| {
            let (env, handlers) = (env.clone(), handlers.clone());
            async move { serve(&env, stream, &handlers).await }
        };
        serve_each::<E, _>(WATCHERS_MAX, listener, answer).await;
    }))
}

async fn serve<E: Env>(env: &E, mut stream: <E::Net as Net>::Stream, handlers: &Handlers<E>) {
    let Handlers { bell, links, termination, writer, script } = handlers;
    let hub = links.as_ref().map(|links| &links.hub);
    let mut byte = [0];
    while let Ok(1) = stream.read(&mut byte).await {
        if byte == [RELOAD_KEYS] {
            bell.ring();
        }
        if byte == [TASKS] {
            let tasks = hub.map(Hub::tasks).unwrap_or_default();
            if send(&mut stream, &Attached { errno: 0, tasks }.encode()).await.is_err() {
                return;
            }
        }
        if byte == [TERMINATING] {
            let Ok(signal) = stream.read_u16().await else { return };
            termination.record(signal, env.clock().wall());
            if let (Some(hub), Some(writer)) = (hub, writer) {
                let TerminationWriter { setup, entity, node, source } = writer;
                if let Some(line) = termination.line(setup, entity, node).await {
                    source.write_text(hub, &line).await;
                }
            }
            if stream.write_all(&[TERMINATING]).await.is_err() {
                return;
            }
        }
        if byte == [NOTIFY] {
            let Ok(text) = receive(&mut stream, BYTES_MAX).await else { return };
            script.write_text(env, &text).await;
            if stream.write_all(&[NOTIFY]).await.is_err() {
                return;
            }
        }
        if byte == [PMI] {
            let Ok(bytes) = receive(&mut stream, FRAME_MAX).await else { return };
            let errno = match links.as_ref().is_some_and(|links| links.take(&bytes)) {
                true => Errno::SLURM_SUCCESS,
                false => Errno::ESLURM_NOT_SUPPORTED,
            };
            if send(&mut stream, &errno_reply(errno).encode()).await.is_err() {
                return;
            }
        }
        if byte == [ATTACH] {
            let Ok(order) = receive(&mut stream, BYTES_MAX).await else { return };
            let answer = match (AttachOrder::decode(&order), hub) {
                (Ok(order), Some(hub)) => hub.attach(env, &order).await,
                (Ok(_), None) => errno_reply(Errno::ESLURMD_STEP_NOTRUNNING),
                (Err(text), _) => {
                    tracing::warn!("invalid attach request: {text}");
                    errno_reply(Errno::ESLURM_NOT_SUPPORTED)
                }
            };
            if send(&mut stream, &answer.encode()).await.is_err() {
                return;
            }
        }
    }
}

/// Returns a reply with only an errno.
fn errno_reply(errno: Errno) -> Attached {
    Attached { errno: errno.0, tasks: Vec::new() }
}

async fn receive(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
) -> Result<Vec<u8>, String> {
    let length = stream.read_u32().await.map_err(|error| error.to_string())?;
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > bytes_max {
        return Err(format!("{length} bytes are announced, where {bytes_max} are allowed"));
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await.map_err(|error| error.to_string())?;
    Ok(bytes)
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<(), String> {
    let length = u32::try_from(bytes.len()).map_err(|error| error.to_string())?;
    stream.write_u32(length).await.map_err(|error| error.to_string())?;
    stream.write_all(bytes).await.map_err(|error| error.to_string())
}

/// Asks the step daemon of a folder to read its keys again.
///
/// # Errors
/// When it cannot be told; one that is gone is no error.
pub(crate) async fn ring<E: Env>(env: &E, socket: &Path) -> std::io::Result<()> {
    let Ok(mut stream) = env.net().connect(&Addr::Local(socket.to_path_buf())).await else {
        return Ok(());
    };
    stream.write_all(&[RELOAD_KEYS]).await
}

/// Tells the step daemon of a folder that its tasks are about to be ended with a signal. One that is gone
/// needs not know.
pub(crate) async fn announce_termination<E: Env>(env: &E, socket: &Path, signal: u16) {
    let termination = async {
        let mut stream = env.net().connect(&Addr::Local(socket.to_path_buf())).await?;
        stream.write_all(&[TERMINATING]).await?;
        stream.write_u16(signal).await?;
        stream.read_u8().await
    };
    if !matches!(E::Rt::timeout(ANNOUNCE_TIMEOUT.get(), Box::pin(termination)).await, Ok(Ok(_))) {
        tracing::debug!("a step daemon was not told why its tasks end");
    }
}

/// Has the step daemon of a folder show a text to the user of its batch script.
///
/// # Errors
/// When it is gone or does not answer, in words.
pub(crate) async fn write_text<E: Env>(env: &E, socket: &Path, text: &str) -> Result<(), String> {
    let said = async {
        let connected = env.net().connect(&Addr::Local(socket.to_path_buf())).await;
        let mut stream = connected.map_err(|error| error.to_string())?;
        stream.write_all(&[NOTIFY]).await.map_err(|error| error.to_string())?;
        send(&mut stream, text.as_bytes()).await?;
        stream.read_u8().await.map_err(|error| error.to_string()).map(drop)
    };
    let answered = E::Rt::timeout(REPLY_TIMEOUT, said).await;
    answered.map_err(|_| "the step daemon does not answer".to_owned())?
}

/// Asks the step daemon of a folder to attach a client.
///
/// # Errors
/// When it is gone or does not answer, in words.
pub(crate) async fn attach<E: Env>(
    env: &E,
    socket: &Path,
    order: &AttachOrder,
) -> Result<Attached, String> {
    let handlers = async {
        let connected = env.net().connect(&Addr::Local(socket.to_path_buf())).await;
        let mut stream = connected.map_err(|error| error.to_string())?;
        stream.write_all(&[ATTACH]).await.map_err(|error| error.to_string())?;
        send(&mut stream, &order.encode()).await?;
        Attached::decode(&receive(&mut stream, BYTES_MAX).await?)
    };
    let answered = E::Rt::timeout(REPLY_TIMEOUT, handlers).await;
    answered.map_err(|_| "the step daemon does not answer".to_owned())?
}

/// Asks the step daemon of a folder which tasks run.
///
/// # Errors
/// When it is gone or does not answer, in words.
pub(crate) async fn tasks<E: Env>(env: &E, socket: &Path) -> Result<Attached, String> {
    let handlers = async {
        let connected = env.net().connect(&Addr::Local(socket.to_path_buf())).await;
        let mut stream = connected.map_err(|error| error.to_string())?;
        stream.write_all(&[TASKS]).await.map_err(|error| error.to_string())?;
        Attached::decode(&receive(&mut stream, BYTES_MAX).await?)
    };
    let answered = E::Rt::timeout(REPLY_TIMEOUT, handlers).await;
    answered.map_err(|_| "the step daemon does not answer".to_owned())?
}

/// Hands the step daemon of a folder what was sent to its PMI or PMIx.
///
/// # Errors
/// When it is gone or serves no PMI, in words.
pub(crate) async fn pass_on<E: Env>(env: &E, socket: &Path, bytes: &[u8]) -> Result<(), String> {
    let handlers = async {
        let connected = env.net().connect(&Addr::Local(socket.to_path_buf())).await;
        let mut stream = connected.map_err(|error| error.to_string())?;
        stream.write_all(&[PMI]).await.map_err(|error| error.to_string())?;
        send(&mut stream, bytes).await?;
        Attached::decode(&receive(&mut stream, BYTES_MAX).await?)
    };
    let answered = E::Rt::timeout(REPLY_TIMEOUT, handlers).await;
    match answered.map_err(|_| "the step daemon does not answer".to_owned())?.map(|it| it.errno) {
        Ok(0) => Ok(()),
        Ok(_) => Err("its tasks speak no PMI".to_owned()),
        Err(text) => Err(text),
    }
}
