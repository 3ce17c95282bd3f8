//! The attempts on this node: starting, finding again, ending.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span};
use flurm_node::batch::{BatchEnd, BatchOrder};
use flurm_node::farewell::signals;
use flurm_node::ledger::Phase;
use flurm_node::programs::Ended;
use flurm_rt::{
    Addr, AsyncRuntime, Clock, Container, Env, ForkServer, Fs, Handed, Net, Output, Proc, Spawn,
};
use flurm_wire::messages::EpilogComplete;
use flurm_wire::{EXTERN_STEP, Errno, JobRef, Message, NO_VAL, StepId};
use tokio::io::AsyncReadExt;

use crate::auth::keyring::KeyFiles;
use crate::log_target::ATTEMPT;
use crate::node::NodeDaemon;
use crate::node::job::prolog;
use crate::node::job::unkillable;
use crate::node::resources::energy;
use crate::spool::report::{report_end, tell_until_answered};
use crate::spool::{
    AttemptFolder, RECORD_MAX, Spool, batch_container, container_name, step_container,
};
use crate::task::detach;

/// A prolog waits for its job's extern step no longer than this; then it runs as if there was none.
static EXTERN_STEP_MAX: Knob<Span> =
    Knob::new("host.node_attempts.extern_step_max", Span::secs(30), Span::secs(5), Span::secs(60));
/// How long a step daemon may take from its start to its socket.
static STEPD_START_MAX: Knob<Span> =
    Knob::new("host.node_attempts.stepd_start_max", Span::secs(20), Span::secs(15), Span::secs(60));
/// Pause between two looks at something that is about to change.
static LOOK_PAUSE: Knob<Duration> = Knob::new(
    "host.node_attempts.look_pause",
    Duration::from_millis(20),
    Duration::from_millis(1),
    Duration::from_millis(500),
);
/// Whoever orders an end is answered within this time, or when it is done.
static GONE_SOON: Knob<Duration> = Knob::new(
    "host.node_attempts.gone_soon",
    Duration::from_millis(200),
    Duration::from_millis(1),
    Duration::from_secs(2),
);
/// Pause between two attempts to kill what does not die.
static KILL_PAUSE: Knob<Duration> = Knob::new(
    "host.node_attempts.kill_pause",
    Duration::from_millis(200),
    Duration::from_millis(10),
    Duration::from_secs(2),
);
/// Tries to read or remove a record.
const FILE_TRIES_MAX: u32 = 50;
const SIGTERM: i32 = 15;
const SIGCONT: i32 = 18;
/// Wait status of a process that SIGKILL ended.
const KILLED: u32 = 9;

/// Writes an attempt's order and script. Nothing of it is started before the ledger names it. They need not
/// outlive a loss of power, as nothing does that was started by them: the ledger knows what was lost.
pub(crate) async fn write_order<E: Env>(
    daemon: &NodeDaemon<E>,
    order: &BatchOrder,
) -> Result<(), String> {
    let fs = daemon.env().fs();
    let folder = daemon.spool().attempt(order.job, order.attempt);
    let failed = |what: &str, error: io::Error| format!("could not write {what}: {error}");
    for part in [folder.lasting(), folder.path()] {
        fs.create_folder(part, 0o751).await.map_err(|e| failed("the attempt's folder", e))?;
    }
    let script = order.script.as_bytes();
    fs.put(&folder.script(), script, 0o700).await.map_err(|e| failed("the script", e))?;
    let owned = fs.set_owner(&folder.script(), order.uid, order.gid).await;
    owned.map_err(|e| failed("the script's owner", e))?;
    let written = fs.put(&folder.launch(), &order.encode(), 0o600).await;
    written.map_err(|e| failed("the order", e))
}

/// Starts the step daemon of an attempt that the ledger names, and watches over it.
///
/// # Errors
/// When no step daemon could be made.
pub(crate) async fn start<E: Env>(
    daemon: &NodeDaemon<E>,
    order: &BatchOrder,
) -> Result<(), String> {
    let folder = daemon.spool().attempt(order.job, order.attempt);
    if let Err(error) = spawn_stepd(daemon, &folder, None).await {
        flurm_base::sometimes!("a node could not make a step daemon");
        return Err(error);
    }
    detach::<E>(watch(daemon.clone(), order.job, order.attempt, true));
    Ok(())
}

/// Starts a step daemon for what is ordered in a folder, with a connection to whoever takes its output where
/// there is one already.
///
/// # Errors
/// When no step daemon could be made.
pub(crate) async fn spawn_stepd<E: Env>(
    daemon: &NodeDaemon<E>,
    folder: &AttemptFolder,
    handed: Option<Handed>,
) -> Result<(), String> {
    energy::mark(daemon, folder).await;
    let program = daemon.stepd().clone();
    let conf = daemon.setup().conf_path().to_string_lossy().into_owned();
    let of_node = ["-f".into(), conf, "-N".into(), daemon.conf().name.clone()];
    let text = |path: &Path| path.to_string_lossy().into_owned();
    let own = ["flurmstepd".into(), "--folder".into(), text(folder.path())];
    let own = own.into_iter().chain(["--spool".into(), text(folder.lasting())]);
    let argv = ["flurm-nursery".to_owned()].into_iter().chain(of_node.clone());
    let argv = argv.chain(["--nursery".into()]).collect();
    let spawn = Spawn {
        environment: daemon_environment(&daemon.keys()),
        stdout: Output::Inherit,
        stderr: Output::Inherit,
        detached: true,
        handed,
        nursery: Some(ForkServer { argv, edition: daemon.edition() }),
        ..Spawn::new(program, own.chain(of_node).collect())
    };
    let started = daemon.env().proc().spawn(spawn).await;
    started.map(|_| ()).map_err(|error| format!("could not start the step daemon: {error}"))
}

/// Something of an attempt that has a step daemon of its own: its batch script, or a step.
pub(crate) struct Part {
    /// The step's number; `None` for the batch script.
    pub step: Option<u32>,
    /// Its folder.
    pub folder: AttemptFolder,
    /// Its container's name.
    pub container: String,
}

impl Part {
    /// A step.
    pub(crate) fn of_step<E: Env>(
        daemon: &NodeDaemon<E>,
        job: JobId,
        attempt: AttemptId,
        step: u32,
    ) -> Self {
        let folder = daemon.spool().attempt(job, attempt).step(step);
        let container = own_container(daemon, job, attempt);
        Self { step: Some(step), folder, container: step_container(&container, step) }
    }

    /// The batch script.
    fn of_script<E: Env>(daemon: &NodeDaemon<E>, job: JobId, attempt: AttemptId) -> Self {
        let folder = daemon.spool().attempt(job, attempt);
        let container = batch_container(&own_container(daemon, job, attempt));
        Self { step: None, folder, container }
    }
}

/// The name of the container of an attempt, in which those of its parts are.
pub(crate) fn own_container<E: Env>(
    daemon: &NodeDaemon<E>,
    job: JobId,
    attempt: AttemptId,
) -> String {
    container_name(&daemon.setup().cluster_realm(), &daemon.conf().name, job, attempt)
}

/// Everything of an attempt that was ordered on this node.
pub(crate) async fn parts<E: Env>(
    daemon: &NodeDaemon<E>,
    job: JobId,
    attempt: AttemptId,
) -> Vec<Part> {
    let folder = daemon.spool().attempt(job, attempt);
    let mut parts = Vec::new();
    let forgets = flurm_base::planted::is("host_loses_orders_with_the_power");
    let came = daemon.ledger().has_script(job, attempt) && !forgets;
    if came || has(daemon, &folder.launch()).await {
        parts.push(Part::of_script(daemon, job, attempt));
    }
    if flurm_base::planted::is("host_leaves_steps_behind") {
        return parts;
    }
    let entries = daemon.env().fs().list(folder.path()).await.unwrap_or_default();
    let steps = entries.iter().filter_map(|entry| AttemptFolder::parse_step(&entry.name));
    parts.extend(steps.map(|step| Part::of_step(daemon, job, attempt, step)));
    parts
}

/// The step daemon finds the keys that were given to the node daemon.
fn daemon_environment(keys: &KeyFiles) -> Vec<String> {
    let mut environment = vec![
        "PATH=/usr/sbin:/usr/bin:/sbin:/bin".into(),
        // It has few threads, and memory for each would cost more than they gain by it.
        "MALLOC_ARENA_MAX=1".into(),
    ];
    for (name, path) in [(KeyFiles::KEY_VARIABLE, &keys.key), (KeyFiles::JWKS_VARIABLE, &keys.jwks)]
    {
        environment.extend(path.as_ref().map(|path| format!("{name}={}", path.display())));
    }
    environment
}

/// Finds again what earlier runs of this daemon started.
pub(crate) async fn recover<E: Env>(daemon: &NodeDaemon<E>) -> Result<(), String> {
    let (fs, spool) = (daemon.env().fs(), daemon.spool());
    let entries = fs.list(spool.root()).await;
    let entries = entries.map_err(|error| format!("could not list the spool: {error}"))?;
    let brief = fs.list(spool.run()).await.unwrap_or_default();
    let names = entries.iter().chain(&brief).filter_map(|entry| Spool::parse(&entry.name));
    for (job, attempt) in names.collect::<BTreeSet<_>>() {
        let phase = daemon.ledger().phase(job, attempt);
        match phase {
            Some(Phase::Launched | Phase::Ending) => {}
            // Written, but never accepted; or ended, with only the folder left.
            Some(Phase::Ended) | None => remove_folder(daemon, job, attempt).await,
        }
    }
    forget_sockets(daemon, &entries).await;
    let live: Vec<_> = daemon.ledger().live().collect();
    for (job, attempt, phase) in live {
        flurm_base::sometimes!("a node daemon found an attempt of an earlier run");
        tracing::info!(target: ATTEMPT, job = job.0, "found attempt {attempt} of an earlier run");
        for part in parts(daemon, job, attempt).await {
            match part.step {
                None if phase == Phase::Launched
                    && prolog::resume_batch(daemon, job, attempt).await => {}
                None => detach::<E>(watch(daemon.clone(), job, attempt, false)),
                Some(step) => {
                    detach::<E>(crate::node::job::steps::watch(daemon.clone(), job, attempt, step));
                }
            }
        }
        if phase == Phase::Ending {
            detach::<E>(end(daemon.clone(), job, None, signals::TERM));
        }
    }
    Ok(())
}

/// Removes what step daemons could not remove any more: sockets for Slurm's own programs.
async fn forget_sockets<E: Env>(daemon: &NodeDaemon<E>, entries: &[flurm_rt::Entry]) {
    let own = format!("{}_", daemon.conf().name);
    let job_of = |name: &str| name.strip_prefix(&own)?.split_once('.')?.0.parse().ok().map(JobId);
    for entry in entries {
        let Some(job) = job_of(&entry.name) else { continue };
        if daemon.ledger().live().any(|(live, ..)| live == job) {
            continue;
        }
        if let Err(error) = daemon.env().fs().remove(&daemon.spool().root().join(&entry.name)).await
        {
            tracing::debug!(target: ATTEMPT, "could not remove {}: {error}", entry.name);
        }
    }
}

/// Watches over an attempt's step daemon; when it is gone without having reported, reports instead.
/// `is_new` says that it was started just now, which may be before this daemon is introduced.
async fn watch<E: Env>(daemon: NodeDaemon<E>, job: JobId, attempt: AttemptId, is_new: bool) {
    let folder = daemon.spool().attempt(job, attempt);
    outlive(&daemon, &folder, (job, attempt), is_new).await;
    if daemon.ledger().phase(job, attempt) == Some(Phase::Launched)
        && !has(&daemon, &folder.reported()).await
    {
        report_for_stepd(&daemon, &folder, job, attempt).await;
    }
}

/// Waits until a step daemon has ended, which may still be starting.
pub(crate) async fn outlive<E: Env>(
    daemon: &NodeDaemon<E>,
    folder: &AttemptFolder,
    (job, attempt): (JobId, AttemptId),
    is_new: bool,
) {
    let clock = daemon.env().clock();
    let deadline = clock.monotonic() + STEPD_START_MAX.get();
    while clock.monotonic() < deadline {
        if outlive_stepd(daemon, folder).await {
            return;
        }
        if has(daemon, &folder.end()).await || !is_new && !is_fresh(daemon, job, attempt) {
            return;
        }
        if !has(daemon, &folder.launch()).await {
            // It was over, and cleared away, before it was looked for.
            return;
        }
        E::Rt::sleep(LOOK_PAUSE.get()).await;
    }
}

/// Waits until a step daemon that may still be starting is there, or has said its last word: before
/// that, an empty container means nothing. Where its order is gone, it was done with and cleared away.
pub(crate) async fn stepd_has_shown_itself<E: Env>(daemon: &NodeDaemon<E>, folder: &AttemptFolder) {
    let clock = daemon.env().clock();
    let deadline = clock.monotonic() + STEPD_START_MAX.get();
    while clock.monotonic() < deadline {
        if has(daemon, &folder.end()).await || has(daemon, &folder.reported()).await {
            return;
        }
        if daemon.env().net().connect(&Addr::Local(folder.socket())).await.is_ok() {
            return;
        }
        if !has(daemon, &folder.launch()).await {
            flurm_base::sometimes!("an attempt was ended while its last step was cleared away");
            return;
        }
        flurm_base::sometimes!("an attempt was ended before its step daemon had started");
        E::Rt::sleep(LOOK_PAUSE.get()).await;
    }
}

/// Waits until the extern step of an attempt has begun, which a prolog may belong to: the batch script may be
/// launched before, and wants its prolog at once.
pub(crate) async fn extern_step_has_begun<E: Env>(
    daemon: &NodeDaemon<E>,
    job: JobId,
    attempt: AttemptId,
) {
    let folder = Part::of_step(daemon, job, attempt, EXTERN_STEP).folder;
    let clock = daemon.env().clock();
    let deadline = clock.monotonic() + EXTERN_STEP_MAX.get();
    while !has(daemon, &folder.launch()).await {
        if daemon.ledger().phase(job, attempt) != Some(Phase::Launched) {
            return;
        }
        if clock.monotonic() >= deadline {
            tracing::warn!(target: ATTEMPT, job = job.0, "it has no extern step, and its prolog runs without");
            return;
        }
        E::Rt::sleep(LOOK_PAUSE.get()).await;
    }
    stepd_has_shown_itself(daemon, &folder).await;
}

/// Only an attempt that this very run launched can have a step daemon that is still starting.
fn is_fresh<E: Env>(daemon: &NodeDaemon<E>, job: JobId, attempt: AttemptId) -> bool {
    daemon.registrar().is_introduced() && daemon.ledger().phase(job, attempt).is_some()
}

/// Connects to a step daemon and returns when it has ended; false when there is none.
async fn outlive_stepd<E: Env>(daemon: &NodeDaemon<E>, folder: &AttemptFolder) -> bool {
    let socket = Addr::Local(folder.socket());
    let Ok(mut stream) = daemon.env().net().connect(&socket).await else { return false };
    let mut byte = [0u8; 1];
    while matches!(stream.read(&mut byte).await, Ok(1)) {}
    true
}

/// Asks every step daemon to read its keys again. One that cannot be reached does so when a report
/// of its is refused.
pub(crate) async fn ring_stepds<E: Env>(daemon: &NodeDaemon<E>) {
    let live: Vec<_> = daemon.ledger().live().collect();
    for (job, attempt, _) in live {
        for part in parts(daemon, job, attempt).await {
            let rung = crate::stepd::socket::ring(daemon.env(), &part.folder.socket()).await;
            if let Err(error) = rung {
                tracing::debug!(target: ATTEMPT, job = job.0, "a step daemon was not told of new keys: {error}");
            }
        }
    }
}

/// One of this node's own records. Much is concluded from one that is not there, so any other failure, of
/// the disk or for want of descriptors, is tried again.
pub(crate) async fn record<E: Env>(daemon: &NodeDaemon<E>, path: &Path) -> io::Result<Vec<u8>> {
    insist::<E, _, _>(|| daemon.env().fs().read(path, RECORD_MAX)).await
}

/// What a [`record`] says; `None` where it is missing or damaged.
pub(crate) async fn decoded<E: Env, T>(
    daemon: &NodeDaemon<E>,
    path: &Path,
    decode: fn(&[u8]) -> Result<T, String>,
) -> Option<T> {
    decode(&record(daemon, path).await.ok()?).ok()
}

/// Does something to a file until it is done or the file is not there, [`FILE_TRIES_MAX`] times at most.
async fn insist<E: Env, T, F: Future<Output = io::Result<T>>>(
    act: impl Fn() -> F,
) -> io::Result<T> {
    for _ in 1..FILE_TRIES_MAX {
        match act().await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {}
            done => return done,
        }
        E::Rt::sleep(LOOK_PAUSE.get()).await;
    }
    act().await
}

/// Whether a file is there.
pub(crate) async fn has<E: Env>(daemon: &NodeDaemon<E>, path: &Path) -> bool {
    record(daemon, path).await.is_ok()
}

/// The step daemon is gone and nobody knows that the attempt ended: tell how, or that it was lost.
async fn report_for_stepd<E: Env>(
    daemon: &NodeDaemon<E>,
    folder: &AttemptFolder,
    job: JobId,
    attempt: AttemptId,
) {
    let end = match record(daemon, &folder.end()).await {
        Ok(end) => Some(end),
        Err(_) => record(daemon, &folder.lasting_end()).await.ok(),
    };
    let end = end.and_then(|bytes| BatchEnd::decode(&bytes).ok());
    let end = match end {
        Some(end) => end,
        None => {
            flurm_base::sometimes!("an attempt was lost with its machine or step daemon");
            tracing::warn!(target: ATTEMPT, job = job.0, "attempt {attempt} was lost");
            let part = Part::of_script(daemon, job, attempt);
            kill_all(daemon, (job, attempt), part.step, &part.container).await;
            lost(daemon)
        }
    };
    let order = decoded(daemon, &folder.launch(), BatchOrder::decode).await;
    let order = order.unwrap_or_else(|| unknown_order(daemon, job, attempt));
    report_end(daemon.setup(), folder, &order, &end).await;
}

fn lost<E: Env>(daemon: &NodeDaemon<E>) -> BatchEnd {
    BatchEnd {
        status: KILLED,
        slurm_rc: Errno::ESLURMD_STEP_NOTRUNNING.0,
        ended_at: daemon.env().clock().wall(),
        user_us: 0,
        system_us: 0,
        max_rss_kib: 0,
    }
}

/// Enough of an order to report the end of an attempt whose record cannot be read any more.
fn unknown_order<E: Env>(daemon: &NodeDaemon<E>, job: JobId, attempt: AttemptId) -> BatchOrder {
    BatchOrder {
        job,
        attempt,
        restart_count: 0,
        uid: 0,
        gid: 0,
        user_name: String::new(),
        groups: Vec::new(),
        nodes: String::new(),
        node_name: daemon.conf().name.clone(),
        cpus_per_node: Vec::new(),
        ntasks: 0,
        cpus_per_task: 0,
        pn_min_memory: 0,
        partition: String::new(),
        account: None,
        qos: None,
        reservation: None,
        array_job_id: None,
        array_task_id: None,
        script: String::new(),
        argv: Vec::new(),
        environment: Vec::new(),
        work_dir: String::new(),
        std_in: None,
        std_out: None,
        std_err: None,
        open_mode: 0,
        tres_per_task: None,
        start_time: daemon.env().clock().wall(),
        end_time: None,
        cpus: flurm_base::BitSet::new(),
        memory_mb: 0,
        holds: flurm_base::CgroupLimits::default(),
        address: daemon.address(),
        container: None,
        ends_together: false,
    }
}

/// An attempt of which nothing is left.
pub(crate) struct Gone {
    job: JobId,
    attempt: AttemptId,
    /// How the epilog went.
    return_code: u32,
}

/// Ends the newest attempt of a job as [`clear_away`] does, and reports that the node is free.
pub(crate) async fn end<E: Env>(
    daemon: NodeDaemon<E>,
    job: JobId,
    ended: Option<Ended>,
    signal: u16,
) {
    if let Some(gone) = clear_away(daemon.clone(), job, ended, signal).await {
        report_gone(&daemon, gone).await;
    }
}

/// The same for whoever can wait a moment: true when it is done by then, and the asker is told so in place of
/// the report.
pub(crate) async fn end_soon<E: Env>(
    daemon: &NodeDaemon<E>,
    job: JobId,
    ended: Option<Ended>,
    signal: u16,
) -> bool {
    let mut ending = Box::pin(E::Rt::spawn(clear_away(daemon.clone(), job, ended, signal)));
    let daemon = daemon.clone();
    match E::Rt::timeout(GONE_SOON.get(), ending.as_mut()).await {
        Ok(Ok(Some(gone))) if gone.return_code == 0 => {
            flurm_base::sometimes!("an attempt was gone before the order to end it was answered");
            return true;
        }
        Ok(Ok(Some(gone))) => detach::<E>(async move { report_gone(&daemon, gone).await }),
        Ok(Ok(None) | Err(_)) => {}
        Err(_) => detach::<E>(async move {
            if let Ok(Some(gone)) = ending.await {
                report_gone(&daemon, gone).await;
            }
        }),
    }
    false
}

/// Ends the newest attempt of a job: SIGTERM, `KillWait`, SIGKILL until nothing is left; then the
/// epilog. `signal` tells the user why.
async fn clear_away<E: Env>(
    daemon: NodeDaemon<E>,
    job: JobId,
    ended: Option<Ended>,
    signal: u16,
) -> Option<Gone> {
    let found = daemon.ledger().live().find(|(id, ..)| *id == job);
    let (_, attempt, _) = found?;
    let may_have_started = prolog::outlive(&daemon, job, attempt).await;
    let parts = parts(&daemon, job, attempt).await;
    for part in &parts {
        if may_have_started && has(&daemon, &part.folder.launch()).await {
            stepd_has_shown_itself(&daemon, &part.folder).await;
        }
    }
    for part in &parts {
        crate::stepd::socket::foretell(daemon.env(), &part.folder.socket(), signal).await;
    }
    ask_to_end(&daemon, job, &parts).await;
    // The step daemons write their ends now; their folders go when they are done with them.
    for part in &parts {
        put_down(&daemon, (job, attempt), part).await;
    }
    let return_code = prolog::epilog(&daemon, job, attempt, ended).await;
    crate::node::job::bcast::forget(&daemon, job).await;
    daemon.note_ended(job, attempt).await;
    remove_folder(&daemon, job, attempt).await;
    tracing::info!(target: ATTEMPT, job = job.0, "attempt {attempt} is gone from this node");
    Some(Gone { job, attempt, return_code })
}

/// Returns when a part has neither processes nor a step daemon, and never will.
///
/// Its order is taken away before its socket is tried, and a step daemon listens before it looks whether its
/// order is still there. So however late one is, it is either found here or starts nothing. One that was
/// just about to start its job starts it into a container that is emptied again.
pub(crate) async fn put_down<E: Env>(daemon: &NodeDaemon<E>, of: (JobId, AttemptId), part: &Part) {
    withdraw(daemon, &part.folder).await;
    loop {
        kill_all(daemon, of, part.step, &part.container).await;
        let gone = E::Rt::timeout(KILL_PAUSE.get(), outlive_stepd(daemon, &part.folder)).await;
        if matches!(gone, Ok(false)) || planted_once() {
            return;
        }
    }
}

/// Takes an order away: no step daemon is waited for, and one that comes starts nothing.
pub(crate) async fn withdraw<E: Env>(daemon: &NodeDaemon<E>, folder: &AttemptFolder) {
    let order = folder.launch();
    if let Err(error) = insist::<E, _, _>(|| daemon.env().fs().remove(&order)).await
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::error!(target: ATTEMPT, "could not remove {}: {error}", order.display());
    }
}

/// Tells the controllers that nothing of an attempt is left on this node.
async fn report_gone<E: Env>(daemon: &NodeDaemon<E>, Gone { job, attempt, return_code }: Gone) {
    let step = StepId { step_id: NO_VAL, ..StepId::job(job.0).with_sluid(attempt.0) };
    let message = Message::MessageEpilogComplete(EpilogComplete {
        job: JobRef(step),
        return_code,
        node_name: Some(daemon.conf().name.clone()),
    });
    let errno = tell_until_answered(daemon.setup(), &message).await;
    tracing::debug!(target: ATTEMPT, job = job.0, "the controllers were told that {attempt} is gone ({errno})");
}

/// SIGTERM to everything of an attempt, and `KillWait` for it to obey.
async fn ask_to_end<E: Env>(daemon: &NodeDaemon<E>, job: JobId, parts: &[Part]) {
    let mut containers = Vec::new();
    for part in parts {
        containers.extend(container(daemon, job, &part.container).await);
    }
    for container in &containers {
        for signal in [SIGCONT, SIGTERM] {
            if let Err(error) = container.signal(signal).await {
                tracing::warn!(target: ATTEMPT, job = job.0, "could not signal: {error}");
            }
        }
    }
    let clock = daemon.env().clock();
    let deadline = clock.monotonic() + daemon.setup().conf().times.kill_wait;
    for container in &containers {
        while clock.monotonic() < deadline && !is_empty(container).await {
            E::Rt::sleep(LOOK_PAUSE.get()).await;
        }
    }
}

/// Opens a container.
pub(crate) async fn container<E: Env>(
    daemon: &NodeDaemon<E>,
    job: JobId,
    name: &str,
) -> Option<<E::Proc as Proc>::Container> {
    match daemon.env().proc().container(name).await {
        Ok(container) => Some(container),
        Err(error) => {
            tracing::error!(target: ATTEMPT, job = job.0, "could not open the container: {error}");
            None
        }
    }
}

async fn is_empty<C: Container>(container: &C) -> bool {
    container.pids().await.is_ok_and(|pids| pids.is_empty())
}

/// Kills until nothing is left. What the kernel cannot kill holds its node: it must not be given to
/// another job.
pub(crate) async fn kill_all<E: Env>(
    daemon: &NodeDaemon<E>,
    (job, attempt): (JobId, AttemptId),
    step: Option<u32>,
    name: &str,
) {
    let clock = daemon.env().clock();
    let patience = daemon.setup().conf().times.unkillable_step_timeout;
    let began = clock.monotonic();
    let mut complained = false;
    loop {
        if let Some(container) = container(daemon, job, name).await
            && (matches!(container.kill().await, Ok(false)) || planted_once())
            && (is_empty(&container).await || planted_once())
        {
            if let Err(error) = container.remove().await {
                tracing::debug!(target: ATTEMPT, job = job.0, "could not remove the container: {error}");
            }
            return;
        }
        if !complained && clock.monotonic() - began > patience {
            complained = true;
            tracing::error!(target: ATTEMPT, job = job.0, "processes in {name} cannot be killed");
            detach::<E>(unkillable::tell(daemon.clone(), job, attempt, step));
        }
        E::Rt::sleep(if complained { KILL_PAUSE.get() * 5 } else { KILL_PAUSE.get() / 10 }).await;
    }
}

fn planted_once() -> bool {
    flurm_base::planted::is("host_kills_once")
}

async fn remove_folder<E: Env>(daemon: &NodeDaemon<E>, job: JobId, attempt: AttemptId) {
    let folder = daemon.spool().attempt(job, attempt);
    for part in [folder.path(), folder.lasting()] {
        if let Err(error) = daemon.env().fs().remove_tree(part).await
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(target: ATTEMPT, job = job.0, "could not remove {}: {error}", part.display());
        }
    }
}
