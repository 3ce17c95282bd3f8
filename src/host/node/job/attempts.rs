//! Lifecycle of attempts on this node: launch, recovery after a restart, termination.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::spank::Plugin;
use flurm_base::{AttemptId, JobId, Span};
use flurm_node::batch::{BatchEnd, BatchOrder};
use flurm_node::launch::{SpankOrder, is_unallocated};
use flurm_node::ledger::{Pause, Phase};
use flurm_node::termination::{self, signals};
use flurm_rt::{Addr, AsyncRuntime, Clock, Container, Env, Fs, Net, Proc};
use flurm_wire::messages::EpilogComplete;
use flurm_wire::{EXTERN_STEP, Errno, JobRef, Message, NO_VAL, StepId};
use tokio::io::AsyncReadExt;

use super::error::PrepareError;

use crate::log_target::ATTEMPT;
use crate::node::error::NodeError;
use crate::node::job::trace::OpenSpan;
use crate::node::job::{
    cgroup_paths, namespace, prolog, resume, stepd_process, steps, unallocated, unkillable,
};

use crate::node::state::NodeDaemon;
use crate::node::trial::{failure, slurmctld};
use crate::node::{lease, spank};
use crate::spool::plugins::{PLUGIN_FAILED, died_in_callback, was_in_callback};
use crate::spool::report::{Subject, report_end, send_until_acknowledged};
use crate::spool::{
    AttemptDir, RECORD_MAX, Spool, batch_container, container_name, epilog_container,
    step_container, stepd_client,
};
use crate::task::detach;
use crate::trace;

/// How long a prolog waits for its job's extern step before running without it.
static EXTERN_STEP_MAX: Knob<Span> =
    Knob::new("host.node_attempts.extern_step_max", Span::secs(30), Span::secs(5), Span::secs(60));
/// How long a new step daemon may take to listen on its socket.
static STEPD_START_MAX: Knob<Span> =
    Knob::new("host.node_attempts.stepd_start_max", Span::secs(20), Span::secs(15), Span::secs(60));
/// Polling interval.
static POLL_INTERVAL: Knob<Duration> = Knob::new(
    "host.node_attempts.look_pause",
    Duration::from_millis(20),
    Duration::from_millis(1),
    Duration::from_millis(500),
);
/// How long the reply to a termination order waits for the cleanup to finish.
static CLEANUP_WAIT: Knob<Duration> = Knob::new(
    "host.node_attempts.gone_soon",
    Duration::from_millis(200),
    Duration::from_millis(1),
    Duration::from_secs(2),
);
/// Base interval between repeated SIGKILLs.
static KILL_PAUSE: Knob<Duration> = Knob::new(
    "host.node_attempts.kill_pause",
    Duration::from_millis(200),
    Duration::from_millis(10),
    Duration::from_secs(2),
);
/// Maximum tries to read or remove a record.
const FILE_TRIES_MAX: u32 = 50;
/// Wait status of a process that SIGKILL ended.
const KILLED: u32 = 9;

/// Writes an attempt's launch record and script. Nothing starts before the ledger has the attempt.
/// The files are not synced: a power loss ends the processes too, and the ledger shows what was
/// lost.
pub(crate) async fn write_order<E: Env>(
    daemon: &NodeDaemon<E>,
    order: &BatchOrder,
    user: &flurm_wire::records::Identity,
    plugins: impl FnOnce(Vec<Plugin>) -> SpankOrder,
) -> Result<(), PrepareError> {
    let plugins = spank::order(daemon, plugins).await?;
    let fs = daemon.env().fs();
    let dir = daemon.spool().attempt(order.job, order.attempt);
    let failed =
        |what: &str, error: io::Error| PrepareError::Write { what: what.to_owned(), source: error };
    for part in [dir.durable(), dir.path()] {
        fs.create_folder(part, 0o751).await.map_err(|e| failed("the attempt's directory", e))?;
    }
    crate::spool::passwd::save(daemon.env(), dir.path(), flurm_wire::BATCH_STEP, user).await;
    let script = flurm_base::text::to_bytes(&order.script);
    fs.put(&dir.script(), &script, 0o700).await.map_err(|e| failed("the script", e))?;
    let owned = fs.set_owner(&dir.script(), order.uid, order.gid).await;
    owned.map_err(|e| failed("the script's owner", e))?;
    spank::write(daemon, &dir, plugins.as_ref())
        .await
        .map_err(|e| failed("the list of plugins", e))?;
    let written = fs.put(&dir.launch(), &order.encode(), 0o600).await;
    written.map_err(|e| failed("the launch record", e))
}

/// Starts and monitors the step daemon of a batch script that the ledger has accepted.
///
/// # Errors
/// The step daemon could not be spawned.
pub(crate) async fn start<E: Env>(
    daemon: &NodeDaemon<E>,
    order: &BatchOrder,
) -> Result<(), PrepareError> {
    let attempt = daemon.attempt(order.job, order.attempt);
    if let Err(error) =
        stepd_process::spawn(&attempt, (flurm_wire::BATCH_STEP, order.uid), &order.holds, None)
            .await
    {
        flurm_base::sometimes!("a node could not make a step daemon");
        return Err(error);
    }
    detach::<E>(watch(attempt, true));
    Ok(())
}

/// A batch script or step of an attempt. Each has its own step daemon.
pub(crate) struct Part {
    /// Step ID; `None` for the batch script.
    pub step: Option<u32>,
    /// Its directory.
    pub dir: AttemptDir,
    /// Its container's name.
    pub container: String,
}

/// An attempt of a job, as this node sees it. The ledger need not have it.
#[derive(Clone)]
pub(crate) struct Attempt<E: Env> {
    pub daemon: NodeDaemon<E>,
    pub job: JobId,
    pub id: AttemptId,
}

impl<E: Env> Attempt<E> {
    pub(crate) fn dir(&self) -> AttemptDir {
        self.daemon.spool().attempt(self.job, self.id)
    }

    pub(crate) fn phase(&self) -> Option<Phase> {
        self.daemon.ledger().phase(self.job, self.id)
    }

    pub(crate) fn is_launched(&self) -> bool {
        self.phase() == Some(Phase::Launched)
    }

    pub(crate) fn pause(&self) -> Option<Pause> {
        self.daemon.ledger().pause(self.job, self.id)
    }

    /// Returns the name of the attempt's container, the parent of its parts' containers.
    pub(crate) fn container(&self) -> String {
        let Self { daemon, job, id } = self;
        container_name(&daemon.setup().cluster_realm(), &daemon.conf().name, *job, *id)
    }

    /// A step.
    pub(crate) fn step(&self, step: u32) -> Part {
        let container = step_container(&self.container(), step);
        Part { step: Some(step), dir: self.dir().step(step), container }
    }

    /// The batch script.
    pub(crate) fn script(&self) -> Part {
        Part { step: None, dir: self.dir(), container: batch_container(&self.container()) }
    }

    /// Lists the attempt's batch script and steps on this node.
    pub(crate) async fn parts(&self) -> Vec<Part> {
        let (daemon, dir) = (&self.daemon, self.dir());
        let mut parts = Vec::new();
        let forgets = flurm_base::planted::is("host_loses_orders_with_the_power");
        let has_arrived = daemon.ledger().has_script(self.job, self.id) && !forgets;
        if has_arrived || has(daemon, &dir.launch()).await {
            parts.push(self.script());
        }
        if flurm_base::planted::is("host_leaves_steps_behind") {
            return parts;
        }
        let entries = daemon.env().fs().list(dir.path()).await.unwrap_or_default();
        let steps = entries.iter().filter_map(|entry| AttemptDir::parse_step(&entry.name));
        parts.extend(steps.map(|step| self.step(step)));
        parts
    }

    /// Waits until a step daemon, which may still be starting, has exited.
    pub(crate) async fn wait_for_stepd_exit(&self, dir: &AttemptDir, is_new: bool) {
        let daemon = &self.daemon;
        let clock = daemon.env().clock();
        let deadline = clock.monotonic() + STEPD_START_MAX.get();
        while clock.monotonic() < deadline {
            if wait_on_socket(daemon, dir).await {
                return;
            }
            if has(daemon, &dir.end()).await || !is_new && !self.is_fresh() {
                return;
            }
            if has_aborted(daemon, dir).await {
                return;
            }
            if !has(daemon, &dir.launch()).await {
                // It has already finished and been cleaned up.
                return;
            }
            E::Rt::sleep(POLL_INTERVAL.get()).await;
        }
    }

    /// Only an attempt launched by this run can have a step daemon that is still starting.
    fn is_fresh(&self) -> bool {
        self.daemon.registrar().is_registered() && self.phase().is_some()
    }
}

/// Resumes monitoring the attempts that earlier runs of this daemon started.
pub(crate) async fn recover<E: Env>(daemon: &NodeDaemon<E>) -> Result<(), NodeError> {
    let (fs, spool) = (daemon.env().fs(), daemon.spool());
    let entries = fs.list(spool.root()).await;
    let entries = entries.map_err(NodeError::ListSpool)?;
    let volatile = fs.list(spool.run()).await.unwrap_or_default();
    let names = entries.iter().chain(&volatile).filter_map(|entry| Spool::parse(&entry.name));
    for (job, attempt) in names.collect::<BTreeSet<_>>() {
        let attempt = daemon.attempt(job, attempt);
        match attempt.phase() {
            Some(Phase::Launched | Phase::Ending) => {}
            // Written but never accepted, or ended but not yet removed.
            Some(Phase::Ended) | None => remove_dirs(&attempt).await,
        }
    }
    remove_stale_sockets(daemon, &entries).await;
    let live: Vec<_> = daemon.ledger().live().collect();
    for (job, attempt, phase) in live {
        flurm_base::sometimes!("a node daemon found an attempt of an earlier run");
        tracing::info!(target: ATTEMPT, job = job.0, "found attempt {attempt} of an earlier run");
        let attempt = daemon.attempt(job, attempt);
        cgroup_paths::settle(&attempt);
        let parts = attempt.parts().await;
        if parts.is_empty() && is_unallocated(job) {
            unallocated::forget(&attempt).await;
        }
        for part in parts {
            match part.step {
                None if phase == Phase::Launched => resume::script(&attempt).await,
                None => detach::<E>(watch(attempt.clone(), false)),
                Some(step) => detach::<E>(steps::watch(attempt.clone(), step, false)),
            }
        }
        if phase == Phase::Ending {
            detach::<E>(end(daemon.clone(), job, None, signals::TERM));
        }
    }
    Ok(())
}

/// Removes the stepd API sockets that dead step daemons left behind.
async fn remove_stale_sockets<E: Env>(daemon: &NodeDaemon<E>, entries: &[flurm_rt::Entry]) {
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

/// Monitors a batch step daemon and reports for it if it dies first. `is_new` means that it was
/// just spawned, possibly before this daemon registered.
pub(super) async fn watch<E: Env>(attempt: Attempt<E>, is_new: bool) {
    let dir = attempt.dir();
    let span = OpenSpan::of_stepd(&attempt, &dir, is_new).await;
    attempt.wait_for_stepd_exit(&dir, is_new).await;
    if let Some(span) = span {
        span.end_batch(&attempt.daemon, &dir).await;
    }
    if attempt.is_launched() && !has(&attempt.daemon, &dir.reported()).await {
        report_for_stepd(&attempt).await;
    }
}

/// Repeats the completion reports that no termination order has followed: a recovered cluster may
/// have lost them, and would consider those jobs running forever.
pub(crate) async fn repeat_completions<E: Env>(daemon: NodeDaemon<E>) {
    if flurm_base::planted::is("host_reports_once")
        || flurm_base::planted::is("host_gives_up_a_refused_report")
        || slurmctld(&daemon).is_some()
    {
        return;
    }
    for attempt in daemon.live_attempts() {
        if has(&daemon, &attempt.dir().reported()).await && attempt.is_launched() {
            report_for_stepd(&attempt).await;
        }
    }
}

/// Waits until a step daemon listens, has finished, or has been cleaned up. Until then an empty
/// container proves nothing.
pub(crate) async fn wait_for_stepd_start<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) {
    let clock = daemon.env().clock();
    let deadline = clock.monotonic() + STEPD_START_MAX.get();
    while clock.monotonic() < deadline {
        if has(daemon, &dir.end()).await || has(daemon, &dir.reported()).await {
            return;
        }
        if daemon.env().net().connect(&Addr::Local(dir.socket())).await.is_ok() {
            return;
        }
        if has_aborted(daemon, dir).await {
            return;
        }
        if !has(daemon, &dir.launch()).await {
            flurm_base::sometimes!("an attempt was ended while its last step was cleared away");
            return;
        }
        flurm_base::sometimes!("an attempt was ended before its step daemon had started");
        E::Rt::sleep(POLL_INTERVAL.get()).await;
    }
}

/// Whether a step daemon has started, and exits without an exit record.
async fn has_aborted<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) -> bool {
    died_in_callback(daemon.env(), dir).await || has(daemon, &dir.expired()).await
}

/// Waits until the extern step has started, for a prolog that runs inside it. The batch launch that
/// triggers the prolog may arrive first.
pub(crate) async fn wait_for_extern_step<E: Env>(attempt: &Attempt<E>) {
    let (daemon, dir) = (&attempt.daemon, attempt.step(EXTERN_STEP).dir);
    let clock = daemon.env().clock();
    let deadline = clock.monotonic() + EXTERN_STEP_MAX.get();
    while !has(daemon, &dir.launch()).await {
        if !attempt.is_launched() {
            return;
        }
        if clock.monotonic() >= deadline {
            tracing::warn!(target: ATTEMPT, job = attempt.job.0, "timed out waiting for the extern step; running the prolog without it");
            return;
        }
        E::Rt::sleep(POLL_INTERVAL.get()).await;
    }
    wait_for_stepd_start(daemon, &dir).await;
}

/// Connects to a step daemon and waits for it to exit; `false` if none is listening.
async fn wait_on_socket<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) -> bool {
    let socket = Addr::Local(dir.socket());
    let Ok(mut stream) = daemon.env().net().connect(&socket).await else { return false };
    let mut byte = [0u8; 1];
    while matches!(stream.read(&mut byte).await, Ok(1)) {}
    true
}

/// Asks every step daemon to reload its keys. One that misses this reloads them when a report fails
/// authentication.
pub(crate) async fn reload_stepd_keys<E: Env>(daemon: &NodeDaemon<E>) {
    for attempt in daemon.live_attempts() {
        for part in attempt.parts().await {
            let sent = stepd_client::reload_keys(daemon.env(), &part.dir.socket()).await;
            if let Err(error) = sent {
                tracing::debug!(target: ATTEMPT, job = attempt.job.0, "could not ask a step daemon to reload its keys: {error}");
            }
        }
    }
}

/// Reads a spool record. Callers draw conclusions from a missing file, so other errors (disk, out
/// of descriptors) are retried.
pub(crate) async fn record<E: Env>(daemon: &NodeDaemon<E>, path: &Path) -> io::Result<Vec<u8>> {
    retry::<E, _, _>(|| daemon.env().fs().read(path, RECORD_MAX)).await
}

/// Reads and decodes a [`record`]; `None` if it is missing or corrupt.
pub(crate) async fn decoded<E: Env, T>(
    daemon: &NodeDaemon<E>,
    path: &Path,
    decode: fn(&[u8]) -> Result<T, flurm_node::record::Error>,
) -> Option<T> {
    decode(&record(daemon, path).await.ok()?).ok()
}

/// Retries a file operation until it succeeds or finds no file, at most [`FILE_TRIES_MAX`] times.
async fn retry<E: Env, T, F: Future<Output = io::Result<T>>>(
    action: impl Fn() -> F,
) -> io::Result<T> {
    for _ in 1..FILE_TRIES_MAX {
        match action().await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {}
            done => return done,
        }
        E::Rt::sleep(POLL_INTERVAL.get()).await;
    }
    action().await
}

/// Returns whether a record exists.
pub(crate) async fn has<E: Env>(daemon: &NodeDaemon<E>, path: &Path) -> bool {
    record(daemon, path).await.is_ok()
}

/// Reports for a dead step daemon: the recorded exit status, or else that the attempt was lost.
pub(super) async fn report_for_stepd<E: Env>(attempt: &Attempt<E>) {
    let (daemon, job, dir) = (&attempt.daemon, attempt.job, &attempt.dir());
    // A power loss can tear the unsynced record, if `RunDir` is on a disk.
    let end = match decoded(daemon, &dir.end(), BatchEnd::decode).await {
        Some(end) => Some(end),
        None => decoded(daemon, &dir.durable_end(), BatchEnd::decode).await,
    };
    let end = match end {
        Some(end) => end,
        None => {
            let (status, errno) = if was_in_callback(daemon.env(), dir).await {
                // Not as lost: that would requeue the job, to crash again.
                tracing::error!(target: ATTEMPT, job = job.0, "spank: a plugin crashed the batch step");
                (PLUGIN_FAILED, Errno::SLURM_SUCCESS)
            } else {
                flurm_base::sometimes!("an attempt was lost with its machine or step daemon");
                tracing::warn!(target: ATTEMPT, job = job.0, "attempt {} was lost", attempt.id);
                (KILLED, Errno::ESLURMD_STEP_NOTRUNNING)
            };
            let part = attempt.script();
            kill_all(attempt, part.step, &part.container).await;
            end_now(daemon, status, errno)
        }
    };
    let is_lost = end.slurm_rc == Errno::ESLURMD_STEP_NOTRUNNING.0;
    if is_lost && Box::pin(failure::give_up(attempt, Errno(end.slurm_rc))).await {
        return;
    }
    let order = decoded(daemon, &dir.launch(), BatchOrder::decode).await;
    // An attempt is reported even if its launch record is unreadable.
    let unknown = Subject { job, attempt: attempt.id, uid: 0, node_name: &daemon.conf().name };
    report_end(daemon.setup(), dir, order.as_ref().map_or(unknown, Subject::of), &end).await;
}

/// Returns the exit record of a batch script whose step daemon has left none.
pub(super) fn end_now<E: Env>(daemon: &NodeDaemon<E>, status: u32, errno: Errno) -> BatchEnd {
    let ended_at = daemon.env().clock().wall();
    BatchEnd { status, slurm_rc: errno.0, ended_at, user_us: 0, system_us: 0, max_rss_kib: 0 }
}

/// An attempt that has been cleaned up.
pub(crate) struct CleanedUp {
    job: JobId,
    attempt: AttemptId,
    /// Wait status of the epilog.
    return_code: u32,
}

/// Runs [`clean_up`], then sends `MESSAGE_EPILOG_COMPLETE`.
pub(crate) async fn end<E: Env>(
    daemon: NodeDaemon<E>,
    job: JobId,
    ended: Option<prolog::JobEnd>,
    signal: u16,
) {
    if let Some(gone) = daemon.counted(clean_up(daemon.clone(), job, ended, signal)).await {
        report_epilog_complete(&daemon, gone).await;
    }
}

/// Like [`end`], but returns `true` and sends no report if the cleanup succeeds within
/// [`CLEANUP_WAIT`]. The caller's reply then serves as the report.
pub(crate) async fn end_soon<E: Env>(
    daemon: &NodeDaemon<E>,
    job: JobId,
    ended: Option<prolog::JobEnd>,
    signal: u16,
) -> bool {
    let mut ending =
        Box::pin(E::Rt::spawn(daemon.counted(clean_up(daemon.clone(), job, ended, signal))));
    let daemon = daemon.clone();
    match E::Rt::timeout(CLEANUP_WAIT.get(), ending.as_mut()).await {
        Ok(Ok(Some(gone))) if gone.return_code == 0 => {
            flurm_base::sometimes!("an attempt was gone before the order to end it was answered");
            return true;
        }
        Ok(Ok(Some(gone))) => {
            detach::<E>(async move { report_epilog_complete(&daemon, gone).await })
        }
        Ok(Ok(None) | Err(_)) => {}
        Err(_) => detach::<E>(async move {
            if let Ok(Some(gone)) = ending.await {
                report_epilog_complete(&daemon, gone).await;
            }
        }),
    }
    false
}

/// Terminates the job's newest attempt (SIGTERM, `KillWait`, repeated SIGKILL) and runs the epilog.
/// `signal` selects the reason shown to the user.
async fn clean_up<E: Env>(
    daemon: NodeDaemon<E>,
    job: JobId,
    ended: Option<prolog::JobEnd>,
    signal: u16,
) -> Option<CleanedUp> {
    let found = daemon.ledger().live().find(|(id, ..)| *id == job);
    let (_, id, _) = found?;
    let attempt = daemon.attempt(job, id);
    let span = OpenSpan::begin(&attempt);
    let may_have_started = prolog::wait_until_finished(&attempt).await;
    let parts = attempt.parts().await;
    for part in &parts {
        if may_have_started && has(&daemon, &part.dir.launch()).await {
            wait_for_stepd_start(&daemon, &part.dir).await;
        }
    }
    let message = ended.as_ref().and_then(|ended| ended.message.as_deref());
    if let Some(text) = message.filter(|_| signal != signals::FAILURE) {
        Box::pin(notify(&attempt, &attempt.dir(), text)).await;
    }
    let is_abrupt = ended.as_ref().is_some_and(|ended| ended.is_abrupt);
    // The steps come first: an srun in the script must print their messages before it is killed.
    for part in parts.iter().rev().filter(|_| !is_abrupt || signal != signals::TERM) {
        stepd_client::announce_termination(daemon.env(), &part.dir.socket(), signal).await;
        if let Some(text) = message.filter(|_| signal == signals::FAILURE && part.step.is_some()) {
            Box::pin(notify(&attempt, &part.dir, &format!("*** REASON: {text} ***"))).await;
        }
    }
    if !is_abrupt {
        terminate_gracefully(&daemon, job, &parts, signal).await;
    }
    // Step daemons write their exit records here; remove the directories only afterwards.
    for part in &parts {
        destroy_part(&attempt, part).await;
    }
    Box::pin(lease::end_enforcement(&daemon, (job, id))).await;
    // Before the epilog, which may remove the files.
    daemon.broadcasts().abort(job, id);
    namespace::destroy(&attempt).await;
    if let Some(span) = span {
        span.end(&daemon, trace::Phase::Terminate, None);
    }
    let return_code = prolog::epilog(&attempt, ended).await;
    if return_code != 0 {
        // Once the attempt has ended, the reply to a repeated order counts as a successful epilog.
        // The caller reports again, without a time limit.
        let report = report_epilog_complete(&daemon, CleanedUp { job, attempt: id, return_code });
        let limit = daemon.setup().conf().times.message_timeout.duration();
        let _late = E::Rt::timeout(limit, Box::pin(report)).await;
    }
    daemon.note_ended(job, id).await;
    remove_dirs(&attempt).await;
    tracing::info!(target: ATTEMPT, job = job.0, "attempt {id} is cleaned up");
    Some(CleanedUp { job, attempt: id, return_code })
}

/// Adds a line to the output of the batch script or step in `dir`. Best effort.
async fn notify<E: Env>(attempt: &Attempt<E>, dir: &AttemptDir, text: &str) {
    if let Err(error) = stepd_client::notify(attempt.daemon.env(), &dir.socket(), text).await {
        tracing::debug!(target: ATTEMPT, job = attempt.job.0, "could not deliver a message: {error}");
    }
}

/// Returns once a part has no processes and no step daemon, and cannot get any.
///
/// This removes the launch record before probing the socket, while a step daemon listens before it
/// checks the record. A late step daemon is therefore either found or starts nothing. Processes
/// that it starts meanwhile are killed in the next iteration. Task epilogs may run for
/// `UnkillableStepTimeout`.
pub(crate) async fn destroy_part<E: Env>(attempt: &Attempt<E>, part: &Part) {
    let daemon = &attempt.daemon;
    withdraw(daemon, &part.dir).await;
    let (clock, epilogs) = (daemon.env().clock(), epilog_container(&part.container));
    let deadline = clock.monotonic() + daemon.setup().conf().times.unkillable_step_timeout;
    let emptied = loop {
        let emptied = empty(attempt, part.step, &part.container).await;
        let gone = E::Rt::timeout(KILL_PAUSE.get(), wait_on_socket(daemon, &part.dir)).await;
        if matches!(gone, Ok(false)) || planted_once() {
            break emptied;
        }
        if clock.monotonic() >= deadline {
            kill_all(attempt, part.step, &epilogs).await;
        }
    };
    // Only now: the step daemon reads the usage after the task epilogs.
    remove_container(attempt.job, &emptied).await;
    if !has(daemon, &part.dir.end()).await {
        kill_all(attempt, part.step, &epilogs).await;
    }
    // The step daemon may have died before it could do this.
    crate::spool::cpu_frequency::restore(daemon.env(), &part.dir).await;
    if let Some(step) = part.step {
        let _ = daemon.env().fs().remove_tree(&part.dir.pmix(attempt.job, step)).await;
    }
}

/// Removes the launch record, so no step daemon is awaited and a late one starts nothing.
pub(crate) async fn withdraw<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) {
    let order = dir.launch();
    if let Err(error) = retry::<E, _, _>(|| daemon.env().fs().remove(&order)).await
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::error!(target: ATTEMPT, "could not remove {}: {error}", order.display());
    }
}

/// Sends `MESSAGE_EPILOG_COMPLETE` to the controllers.
async fn report_epilog_complete<E: Env>(
    daemon: &NodeDaemon<E>,
    CleanedUp { job, attempt, return_code }: CleanedUp,
) {
    let step = StepId { step_id: NO_VAL, ..StepId::job(job.0).with_sluid(attempt.0) };
    let message = Message::MessageEpilogComplete(EpilogComplete {
        job: JobRef(step),
        return_code,
        node_name: Some(daemon.conf().name.clone()),
    });
    let errno = send_until_acknowledged(daemon.setup(), &message).await;
    tracing::debug!(target: ATTEMPT, job = job.0, "reported epilog completion of attempt {attempt} ({errno})");
}

/// Sends SIGTERM to all parts and waits up to `KillWait` for them to exit.
async fn terminate_gracefully<E: Env>(
    daemon: &NodeDaemon<E>,
    job: JobId,
    parts: &[Part],
    reason: u16,
) {
    let mut containers = Vec::new();
    for part in parts {
        let opened = container(daemon, job, &part.container).await;
        containers.extend(opened.map(|container| (part.step.is_none(), container)));
    }
    // The script comes last: an srun that gets SIGTERM has its step killed.
    containers.sort_by_key(|(is_script, _)| *is_script);
    for round in termination::rounds(reason) {
        for (is_script, container) in &containers {
            if (round.has_script || !is_script)
                && let Err(error) = container.signal(round.signal.into()).await
            {
                tracing::warn!(target: ATTEMPT, job = job.0, "could not signal the job: {error}");
            }
        }
    }
    let clock = daemon.env().clock();
    let deadline = clock.monotonic() + daemon.setup().conf().times.kill_wait;
    for (_, container) in &containers {
        while clock.monotonic() < deadline && !is_empty(container).await {
            E::Rt::sleep(POLL_INTERVAL.get()).await;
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

/// Empties and removes a container.
pub(crate) async fn kill_all<E: Env>(attempt: &Attempt<E>, step: Option<u32>, name: &str) {
    let emptied = empty(attempt, step, name).await;
    remove_container(attempt.job, &emptied).await;
}

async fn remove_container<C: Container>(job: JobId, container: &C) {
    if let Err(error) = container.remove().await {
        tracing::debug!(target: ATTEMPT, job = job.0, "could not remove the container: {error}");
    }
}

/// Sends SIGKILL until the container is empty. An unkillable process blocks this on purpose: its
/// resources must not go to another job.
async fn empty<E: Env>(
    attempt: &Attempt<E>,
    step: Option<u32>,
    name: &str,
) -> <E::Proc as Proc>::Container {
    let (daemon, job) = (&attempt.daemon, attempt.job);
    let clock = daemon.env().clock();
    let timeout = daemon.setup().conf().times.unkillable_step_timeout;
    let began = clock.monotonic();
    let mut is_logged = false;
    loop {
        if let Some(container) = container(daemon, job, name).await
            && (matches!(container.kill().await, Ok(false)) || planted_once())
            && (is_empty(&container).await || planted_once())
        {
            return container;
        }
        if !is_logged && clock.monotonic() - began > timeout {
            is_logged = true;
            tracing::error!(target: ATTEMPT, job = job.0, "processes in {name} cannot be killed");
            detach::<E>(unkillable::drain_node(attempt.clone(), step));
        }
        E::Rt::sleep(if is_logged { KILL_PAUSE.get() * 5 } else { KILL_PAUSE.get() / 10 }).await;
    }
}

fn planted_once() -> bool {
    flurm_base::planted::is("host_kills_once")
}

pub(super) async fn remove_dirs<E: Env>(attempt: &Attempt<E>) {
    cgroup_paths::release(attempt).await;
    let dir = attempt.dir();
    for part in [dir.path(), dir.durable()] {
        if let Err(error) = attempt.daemon.env().fs().remove_tree(part).await
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(target: ATTEMPT, job = attempt.job.0, "could not remove {}: {error}", part.display());
        }
    }
}
