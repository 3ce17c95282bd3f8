//! The local socket of a step daemon: there while it lives, and how the node daemon asks it for
//! things.
//!
//! A request is a byte that names it, and where it carries something a length and a record; so is an
//! answer, without the byte.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use flurm_base::Time;
use flurm_base::knob::Knob;
use flurm_node::attach::{AttachOrder, Attached, BYTES_MAX};
use flurm_node::farewell;
use flurm_node::step::StepOrder;
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Fs, Net, Spawn};
use flurm_wire::Errno;
use flurm_wire::io_channel::Stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::net::frame_io::FRAME_MAX;
use crate::notify::Notify;
use crate::setup::Setup;
use crate::spool::AttemptFolder;
use crate::stepd::io::hub::{Hub, Source};
use crate::stepd::step::Links;
use crate::stepd::task_programs;
use crate::task::serve_each;

/// Connections to a step daemon kept at once: the node daemon's watchers.
const WATCHERS_MAX: usize = 64;
/// What the node daemon writes to a step daemon that is to read its keys again.
const REREAD: u8 = b'k';
/// What it writes in front of an order to attach a client.
const ATTACH: u8 = b'a';
/// What it writes to be told which tasks run.
const TASKS: u8 = b't';
/// What it writes in front of bytes for the PMI or the PMIx of the step.
const PMI: u8 = b'p';
/// What it writes in front of the signal that is going to end the tasks.
const FORETELL: u8 = b'e';
/// What it writes in front of a text for the batch script's user.
const SAY: u8 = b's';
/// A step daemon that is told so must have heard it within this time, or is not waited for.
static FORETELL_MAX: Knob<Duration> = Knob::new(
    "host.stepd_socket.foretell_max",
    Duration::from_secs(5),
    Duration::from_millis(100),
    Duration::from_secs(10),
);
/// A step daemon must have answered within this time.
const ANSWER_MAX: Duration = Duration::from_secs(60);

/// Whom requests are for; a batch script has neither clients nor PMI.
pub(crate) struct Asked<E: Env> {
    /// Rung when keys are to be read again.
    pub bell: Notify,
    /// Takes clients, and what is sent to the tasks.
    pub links: Option<Links<E>>,
    /// Hears who ends the tasks.
    pub told: Told,
    /// Says it at once, of a step.
    pub speaker: Option<Speaker<E>>,
    /// Where texts for a batch script's user go.
    pub script: Script,
}

/// How a batch script was started, once it runs. Clones are the same one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Script(Arc<Mutex<Option<Spawn>>>);

impl Script {
    /// It runs.
    pub(crate) fn runs(&self, spawn: &Spawn) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(spawn.clone());
    }

    /// Writes a text into its file of errors.
    async fn say<E: Env>(&self, env: &E, text: &[u8]) {
        let spawn = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(spawn) = spawn {
            let line = format!("slurmstepd: error: {}\n", String::from_utf8_lossy(text));
            task_programs::write_last(env, &line, &spawn).await;
        }
    }
}

/// Who speaks for a step: the first task of its first node. Its srun has to hear it before that is ended
/// itself.
pub(crate) struct Speaker<E: Env> {
    setup: Setup<E>,
    entity: String,
    node: String,
    source: Source,
}

impl<E: Env> Speaker<E> {
    /// Nobody on other nodes.
    pub(crate) fn of(setup: &Setup<E>, order: &StepOrder) -> Option<Self> {
        let gtaskid = u16::try_from(*order.tasks.first()?).ok()?;
        let source = Source { stream: Stream::Stderr, gtaskid, ltaskid: 0, buffered: false };
        let (entity, node) = (order.entity(), order.node_name.clone());
        (order.node_id == 0).then(|| Self { setup: setup.clone(), entity, node, source })
    }
}

/// What the node daemon has told of the tasks' end. Clones are the same one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Told(Arc<Mutex<News>>);

#[derive(Clone, Copy, Debug, Default)]
enum News {
    #[default]
    None,
    /// With which signal, and when.
    Heard(u16, Time),
    /// Who ends a step with one signal after another is heard of once.
    Said,
}

impl Told {
    fn hear(&self, signal: u16, at: Time) {
        let mut news = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if matches!(*news, News::None) {
            *news = News::Heard(signal, at);
        }
    }

    /// The line about it, once.
    pub(crate) async fn line<E: Env>(
        &self,
        setup: &Setup<E>,
        entity: &str,
        node: &str,
    ) -> Option<String> {
        let (signal, at) = {
            let mut news = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let News::Heard(signal, at) = *news else { return None };
            *news = News::Said;
            (signal, at)
        };
        let local = Time::from_secs(setup.zone().await.local(at));
        Some(farewell::line(entity, node, local, signal))
    }
}

/// Listens on the folder's socket and keeps every connection until this daemon ends.
pub(crate) async fn hold<E: Env>(
    env: &E,
    folder: &AttemptFolder,
    asked: Asked<E>,
) -> Result<<E::Rt as AsyncRuntime>::JoinHandle<()>, String> {
    let listener = env.net().listen(&Addr::Local(folder.socket())).await;
    let listener = listener.map_err(|error| format!("could not listen: {error}"))?;
    // Only from here on can the node daemon find this one; see `node_attempts::put_down`.
    let stands = env.fs().access(&folder.launch()).await;
    stands.map_err(|error| format!("the order does not stand any more: {error}"))?;
    let (env, asked) = (env.clone(), Arc::new(asked));
    Ok(E::Rt::spawn(async move {
        let answer = |stream, _| {
            let (env, asked) = (env.clone(), asked.clone());
            async move { serve(&env, stream, &asked).await }
        };
        serve_each::<E, _>(WATCHERS_MAX, listener, answer).await;
    }))
}

async fn serve<E: Env>(env: &E, mut stream: <E::Net as Net>::Stream, asked: &Asked<E>) {
    let Asked { bell, links, told, speaker, script } = asked;
    let hub = links.as_ref().map(|links| &links.hub);
    let mut byte = [0];
    while let Ok(1) = stream.read(&mut byte).await {
        if byte == [REREAD] {
            bell.ring();
        }
        if byte == [TASKS] {
            let tasks = hub.map(Hub::tasks).unwrap_or_default();
            if send(&mut stream, &Attached { errno: 0, tasks }.encode()).await.is_err() {
                return;
            }
        }
        if byte == [FORETELL] {
            let Ok(signal) = stream.read_u16().await else { return };
            told.hear(signal, env.clock().wall());
            if let (Some(hub), Some(speaker)) = (hub, speaker) {
                let Speaker { setup, entity, node, source } = speaker;
                if let Some(line) = told.line(setup, entity, node).await {
                    source.say(hub, &line).await;
                }
            }
            if stream.write_all(&[FORETELL]).await.is_err() {
                return;
            }
        }
        if byte == [SAY] {
            let Ok(text) = receive(&mut stream, BYTES_MAX).await else { return };
            script.say(env, &text).await;
            if stream.write_all(&[SAY]).await.is_err() {
                return;
            }
        }
        if byte == [PMI] {
            let Ok(bytes) = receive(&mut stream, FRAME_MAX).await else { return };
            let errno = match links.as_ref().is_some_and(|links| links.take(&bytes)) {
                true => Errno::SLURM_SUCCESS,
                false => Errno::ESLURM_NOT_SUPPORTED,
            };
            if send(&mut stream, &refused(errno).encode()).await.is_err() {
                return;
            }
        }
        if byte == [ATTACH] {
            let Ok(order) = receive(&mut stream, BYTES_MAX).await else { return };
            let answer = match (AttachOrder::decode(&order), hub) {
                (Ok(order), Some(hub)) => hub.attach(env, &order).await,
                (Ok(_), None) => refused(Errno::ESLURMD_STEP_NOTRUNNING),
                (Err(text), _) => {
                    tracing::warn!("an order to attach makes no sense: {text}");
                    refused(Errno::ESLURM_NOT_SUPPORTED)
                }
            };
            if send(&mut stream, &answer.encode()).await.is_err() {
                return;
            }
        }
    }
}

/// An answer that is a number alone.
fn refused(errno: Errno) -> Attached {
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
    stream.write_all(&[REREAD]).await
}

/// Tells the step daemon of a folder that its tasks are about to be ended with a signal. One that is gone
/// needs not know.
pub(crate) async fn foretell<E: Env>(env: &E, socket: &Path, signal: u16) {
    let told = async {
        let mut stream = env.net().connect(&Addr::Local(socket.to_path_buf())).await?;
        stream.write_all(&[FORETELL]).await?;
        stream.write_u16(signal).await?;
        stream.read_u8().await
    };
    if !matches!(E::Rt::timeout(FORETELL_MAX.get(), Box::pin(told)).await, Ok(Ok(_))) {
        tracing::debug!("a step daemon was not told why its tasks end");
    }
}

/// Has the step daemon of a folder show a text to the user of its batch script.
///
/// # Errors
/// When it is gone or does not answer, in words.
pub(crate) async fn say<E: Env>(env: &E, socket: &Path, text: &str) -> Result<(), String> {
    let said = async {
        let connected = env.net().connect(&Addr::Local(socket.to_path_buf())).await;
        let mut stream = connected.map_err(|error| error.to_string())?;
        stream.write_all(&[SAY]).await.map_err(|error| error.to_string())?;
        send(&mut stream, text.as_bytes()).await?;
        stream.read_u8().await.map_err(|error| error.to_string()).map(drop)
    };
    let answered = E::Rt::timeout(ANSWER_MAX, said).await;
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
    let asked = async {
        let connected = env.net().connect(&Addr::Local(socket.to_path_buf())).await;
        let mut stream = connected.map_err(|error| error.to_string())?;
        stream.write_all(&[ATTACH]).await.map_err(|error| error.to_string())?;
        send(&mut stream, &order.encode()).await?;
        Attached::decode(&receive(&mut stream, BYTES_MAX).await?)
    };
    let answered = E::Rt::timeout(ANSWER_MAX, asked).await;
    answered.map_err(|_| "the step daemon does not answer".to_owned())?
}

/// Asks the step daemon of a folder which tasks run.
///
/// # Errors
/// When it is gone or does not answer, in words.
pub(crate) async fn tasks<E: Env>(env: &E, socket: &Path) -> Result<Attached, String> {
    let asked = async {
        let connected = env.net().connect(&Addr::Local(socket.to_path_buf())).await;
        let mut stream = connected.map_err(|error| error.to_string())?;
        stream.write_all(&[TASKS]).await.map_err(|error| error.to_string())?;
        Attached::decode(&receive(&mut stream, BYTES_MAX).await?)
    };
    let answered = E::Rt::timeout(ANSWER_MAX, asked).await;
    answered.map_err(|_| "the step daemon does not answer".to_owned())?
}

/// Hands the step daemon of a folder what was sent to its PMI or PMIx.
///
/// # Errors
/// When it is gone or serves no PMI, in words.
pub(crate) async fn pass_on<E: Env>(env: &E, socket: &Path, bytes: &[u8]) -> Result<(), String> {
    let asked = async {
        let connected = env.net().connect(&Addr::Local(socket.to_path_buf())).await;
        let mut stream = connected.map_err(|error| error.to_string())?;
        stream.write_all(&[PMI]).await.map_err(|error| error.to_string())?;
        send(&mut stream, bytes).await?;
        Attached::decode(&receive(&mut stream, BYTES_MAX).await?)
    };
    let answered = E::Rt::timeout(ANSWER_MAX, asked).await;
    match answered.map_err(|_| "the step daemon does not answer".to_owned())?.map(|it| it.errno) {
        Ok(0) => Ok(()),
        Ok(_) => Err("its tasks speak no PMI".to_owned()),
        Err(text) => Err(text),
    }
}
