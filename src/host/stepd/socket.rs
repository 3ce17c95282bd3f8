//! Server side of a step daemon's control socket. See [`crate::spool::stepd_client`] for the
//! protocol.

use std::sync::Arc;

use flurm_access::Endpoint;
use flurm_access::stepd::control::{ATTACH, NOTIFY, PMI, RELOAD_KEYS, TASKS, TERMINATING};
use flurm_base::Time;
use flurm_base::sync::Mutex;
use flurm_node::access::{Caller, may_ask_stepd};
use flurm_node::attach::{AttachOrder, Attached, BYTES_MAX};
use flurm_node::batch::BatchOrder;
use flurm_node::step::StepOrder;
use flurm_node::termination;
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Fs, Net, Peer, Spawn};
use flurm_wire::Errno;
use flurm_wire::io_channel::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::error::StepError;
use crate::net::frame_io::FRAME_MAX;
use crate::notify::Notify;
use crate::setup::Setup;
use crate::spool::stepd_client::{receive, send};
use crate::spool::{AttemptDir, user_message};
use crate::stepd::io::hub::{Hub, Source};
use crate::stepd::step::Links;
use crate::stepd::task_programs;
use crate::task::serve_each;

/// Maximum concurrent connections from the node daemon.
const WATCHERS_MAX: usize = 64;
/// Only the node daemon, which runs as the same user, needs to connect.
const SOCKET_MODE: u32 = 0o600;

/// Targets of control requests.
pub(crate) struct Handlers<E: Env> {
    /// Notified to reload the keys.
    pub reload: Notify,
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
pub(crate) struct Script(Arc<Mutex<ScriptState>>);

#[derive(Clone, Debug, Default)]
struct ScriptState {
    spawn: Option<Spawn>,
    /// The job and the node in the termination message, until the script exits.
    names: Option<(String, String)>,
}

impl Script {
    /// Records that the script has started.
    pub(crate) fn runs(&self, spawn: &Spawn, order: &BatchOrder) {
        let names = Some((format!("JOB {}", order.job), order.node_name.clone()));
        *self.0.lock() = ScriptState { spawn: Some(spawn.clone()), names };
    }

    /// Records that the script has exited, so that the end of its job adds no termination message.
    pub(crate) fn exited(&self) {
        self.0.lock().names = None;
    }

    /// Writes the termination message while the script runs: it may survive the signal.
    async fn write_termination<E: Env>(&self, setup: &Setup<E>, termination: &Termination) {
        let state = self.0.lock().clone();
        if let ScriptState { spawn: Some(spawn), names: Some((entity, node)) } = state
            && let Some(line) = termination.line(setup, &entity, &node).await
        {
            task_programs::write_last(setup.env(), &line, &spawn).await;
        }
    }

    /// Writes `line` to the script's stderr file.
    async fn write_line<E: Env>(&self, env: &E, line: &str) {
        let spawn = self.0.lock().spawn.clone();
        if let Some(spawn) = spawn {
            task_programs::write_last(env, line, &spawn).await;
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
    /// Returns `None` except on the step's first node, and if the message goes to a file.
    pub(crate) fn of(setup: &Setup<E>, order: &StepOrder) -> Option<Self> {
        let gtaskid = u16::try_from(*order.tasks.first()?).ok()?;
        let source = Source { stream: Stream::Stderr, gtaskid, ltaskid: 0, buffered: false };
        let (entity, node) = (order.entity(), order.node_name.clone());
        (order.node_id == 0 && (order.carries_errors(0) || order.terminal(0).is_some()))
            .then(|| Self { setup: setup.clone(), entity, node, source })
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
    /// The message for this signal was written; further signals add none.
    Reported(u16),
}

impl Termination {
    fn record(&self, signal: u16, at: Time) {
        let mut state = self.0.lock();
        if matches!(*state, TerminationState::None) {
            *state = TerminationState::Announced(signal, at);
        }
    }

    /// The signal with which the job or step is being terminated.
    pub(crate) fn signal(&self) -> Option<u16> {
        match *self.0.lock() {
            TerminationState::None => None,
            TerminationState::Announced(signal, _) | TerminationState::Reported(signal) => {
                Some(signal)
            }
        }
    }

    /// Whether the job is being terminated for the failure of a node.
    pub(crate) fn is_node_failure(&self) -> bool {
        self.signal() == Some(termination::signals::NODE_FAIL)
    }

    /// Returns the termination message, at most once.
    pub(crate) async fn line<E: Env>(
        &self,
        setup: &Setup<E>,
        entity: &str,
        node: &str,
    ) -> Option<String> {
        let (signal, at) = {
            let mut state = self.0.lock();
            let TerminationState::Announced(signal, at) = *state else { return None };
            *state = TerminationState::Reported(signal);
            (signal, at)
        };
        let local = user_message::local(setup.env(), at).await;
        Some(termination::line(entity, node, local, signal))
    }
}

/// Serves the control socket until this daemon exits. Fails if the launch was withdrawn.
pub(crate) async fn listen<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    handlers: Handlers<E>,
) -> Result<<E::Rt as AsyncRuntime>::JoinHandle<()>, StepError> {
    let env = setup.env();
    let listener = env.net().listen(&Addr::Local(dir.socket())).await;
    let listener = listener.map_err(StepError::Listen)?;
    let restricted = env.fs().set_mode(&dir.socket(), SOCKET_MODE).await;
    restricted.map_err(StepError::SocketMode)?;
    // Check the record only after listening. The node daemon withdraws it before probing the
    // socket, so one side always sees the other.
    let record = env.fs().access(&dir.launch()).await;
    record.map_err(StepError::Withdrawn)?;
    let (setup, handlers) = (setup.clone(), Arc::new(handlers));
    Ok(E::Rt::spawn(async move {
        let answer = |stream, Peer { credential, .. }| {
            let (setup, handlers) = (setup.clone(), handlers.clone());
            async move {
                let Some(peer) = credential else { return };
                serve(&setup, stream, caller(&setup, peer.uid), &handlers).await;
            }
        };
        serve_each::<E, _>(WATCHERS_MAX, listener, answer).await;
    }))
}

/// Describes the peer of a step daemon's socket. The node daemon's user counts as SlurmUser.
pub(crate) fn caller<E: Env>(setup: &Setup<E>, uid: u32) -> Caller {
    Caller { uid, is_slurm_user: setup.auth().is_slurm_user(uid) || uid == setup.own_uid() }
}

async fn serve<E: Env>(
    setup: &Setup<E>,
    mut stream: <E::Net as Net>::Stream,
    caller: Caller,
    handlers: &Handlers<E>,
) {
    let Handlers { reload: wake, links, termination, writer, script } = handlers;
    let (env, hub) = (setup.env(), links.as_ref().map(|links| &links.hub));
    let step_stderr = || hub.filter(|hub| !hub.has_ended()).zip(writer.as_ref());
    let mut byte = [0];
    while let Ok(1) = stream.read(&mut byte).await {
        // No rule of this socket depends on the job's owner.
        if !may_ask_stepd(Endpoint::StepdControl, byte[0].into(), caller, u32::MAX) {
            return tracing::warn!(uid = caller.uid, "refused a request on the control socket");
        }
        if byte == [RELOAD_KEYS] {
            wake.notify();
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
            if let Some((hub, TerminationWriter { setup, entity, node, source })) = step_stderr()
                && let Some(line) = termination.line(setup, entity, node).await
            {
                source.write_text(hub, &line).await;
            }
            Box::pin(script.write_termination(setup, termination)).await;
            if stream.write_all(&[TERMINATING]).await.is_err() {
                return;
            }
        }
        if byte == [NOTIFY] {
            let Ok(text) = receive(&mut stream, BYTES_MAX).await else { return };
            let line = user_message::error(env, &String::from_utf8_lossy(&text)).await;
            match step_stderr() {
                Some((hub, writer)) => writer.source.write_text(hub, &line).await,
                None => script.write_line(env, &line).await,
            }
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
            let answer = attach_to(env, hub, &order).await;
            if send(&mut stream, &answer.encode()).await.is_err() {
                return;
            }
        }
    }
}

/// Answers an encoded attach request.
async fn attach_to<E: Env>(env: &E, hub: Option<&Hub<E>>, order: &[u8]) -> Attached {
    match (AttachOrder::decode(order), hub) {
        (Ok(order), Some(hub)) => hub.attach(env, &order).await,
        (Ok(_), None) => errno_reply(Errno::ESLURMD_STEP_NOTRUNNING),
        (Err(text), _) => {
            tracing::warn!("invalid attach request: {text}");
            errno_reply(Errno::ESLURM_NOT_SUPPORTED)
        }
    }
}

/// Returns a reply with only an errno.
fn errno_reply(errno: Errno) -> Attached {
    Attached { errno: errno.0, tasks: Vec::new() }
}
