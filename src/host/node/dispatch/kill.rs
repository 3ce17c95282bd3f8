//! Requests that signal or terminate a job or its tasks.

use std::time::Duration;

use flurm_base::slurm::job_state;
use flurm_base::{AttemptId, JobId, Time};
use flurm_ctld::Identity;
use flurm_model::JobBase;
use flurm_node::ledger::TerminateVerdict;
use flurm_node::termination::{self, signals};
use flurm_node::trial::adapt_signal;
use flurm_rt::{AsyncRuntime, Clock, Container, Env, Proc};
use flurm_wire::launch_fields::term_of;
use flurm_wire::messages::{SignalTasks, kill_flags};
use flurm_wire::records::KillJob;
use flurm_wire::{Errno, Release};

use crate::log_target::NODE_RPC;
use crate::net::signal_tag;
use crate::node::job::{attempts, prolog, steps};
use crate::node::state::NodeDaemon;
use crate::node::trial::{orders, slurmctld};
use crate::spool::stepd_client;

/// Maximum tries to signal a step whose tasks are about to start.
const SIGNAL_TRIES_MAX: u32 = 30;

const SIGNAL_PAUSE: Duration = Duration::from_millis(100);

/// Calls [`signal_tasks`]. slurmctld repeats no signal, and marks a node as not responding for an
/// error that it does not expect.
pub(super) async fn signal_for_any_sender<E: Env>(
    daemon: &NodeDaemon<E>,
    mut request: SignalTasks,
    caller: Identity,
) -> Errno {
    if slurmctld(daemon).is_none() {
        let is_privileged = daemon.setup().auth().is_slurm_user(caller.uid);
        let key = signal_tag::take(&mut request).filter(|_| is_privileged);
        // A controller's signal was accepted before the suspension.
        if key.is_none() && steps::is_kept_from_suspended_step(daemon, &request) {
            return Errno::ESLURMD_STEP_NOTRUNNING;
        }
        return daemon.signals().once(key, signal_tasks(daemon, &request, caller)).await;
    }
    adapt_signal(&daemon.ledger(), &mut request);
    for _ in 0..SIGNAL_TRIES_MAX {
        match signal_tasks(daemon, &request, caller).await {
            Errno::EAGAIN => E::Rt::sleep(SIGNAL_PAUSE).await,
            Errno::ESLURM_ALREADY_DONE => break,
            errno => return errno,
        }
    }
    Errno::ESLURMD_STEP_NOTRUNNING
}

/// Signals a job's batch script, its steps, or both, for a controller, srun or scancel.
async fn signal_tasks<E: Env>(
    daemon: &NodeDaemon<E>,
    request: &SignalTasks,
    caller: Identity,
) -> Errno {
    let of_job = request.step_id.step_id == flurm_wire::BATCH_STEP;
    let is_privileged = daemon.setup().auth().is_slurm_user(caller.uid);
    let steps = match steps::concerns_steps(request) {
        true => steps::signal(daemon, request, caller).await,
        false if is_privileged => Errno::SLURM_SUCCESS,
        false => Errno::ESLURM_USER_ID_MISSING,
    };
    if of_job && is_privileged { signal_job(daemon, request).await } else { steps }
}

/// Maps the job's state to the pseudo-signal that gives the termination reason.
pub(super) fn reason_of(kill: &KillJob) -> u16 {
    let base = kill.job_state & job_state::BASE;
    if base == JobBase::Pending.number() {
        signals::REQUEUED
    } else if base == JobBase::NodeFail.number() {
        signals::NODE_FAIL
    } else if base == JobBase::Failed.number() {
        signals::FAILURE
    } else {
        signals::TERM
    }
}

pub(super) async fn terminate<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    mut kill: KillJob,
    signal: u16,
) -> Errno {
    if !Box::pin(orders::adapt(daemon, &mut kill.spank_job_env)).await {
        if kill.step_id.sluid == 0 {
            orders::complete_kill(daemon, release, &mut kill);
        }
        return terminate_attempt(daemon, &kill, signal, daemon.env().clock().wall()).await;
    }
    let is_limit = matches!(signal, signals::TIME_LIMIT | signals::PREEMPTED);
    if is_limit && kill.step_id.step_id != flurm_wire::NO_VAL {
        let request = SignalTasks { step_id: kill.step_id, flags: 0, signal };
        let slurm_user = Identity { uid: daemon.setup().slurm_uid(), gid: 0 };
        return signal_for_any_sender(daemon, request, slurm_user).await;
    }
    orders::complete_kill(daemon, release, &mut kill);
    // A tombstone is compared with the times in credentials, so it uses slurmctld's clock.
    terminate_attempt(daemon, &kill, signal, Time::from_secs(kill.time.0)).await
}

async fn terminate_attempt<E: Env>(
    daemon: &NodeDaemon<E>,
    kill: &KillJob,
    signal: u16,
    now: Time,
) -> Errno {
    let (job, attempt) = (JobId(kill.step_id.job_id), AttemptId(kill.step_id.sluid));
    let term = term_of(&kill.spank_job_env);
    let ended = prolog::JobEnd::of(daemon, kill);
    let verdict = match ended.has_facts() {
        true => daemon.ledger().on_terminate_with_epilog(now, term, job, attempt),
        false => daemon.ledger().on_terminate(now, term, job, attempt),
    };
    if verdict == TerminateVerdict::Stale {
        return Errno::ESLURMD_CREDENTIAL_REVOKED;
    }
    // Persist before replying: even an attempt that never arrived must be rejected after a restart.
    if verdict != TerminateVerdict::AlreadyEnding
        && let Err(text) = daemon.save_ledger().await
    {
        flurm_base::sometimes!("a node could not record that an attempt is to end");
        tracing::error!(target: NODE_RPC, job = job.0, "{text}");
        let newest = daemon.ledger().live().find(|(id, ..)| *id == job);
        if let Some((_, ending, _)) = newest.filter(|_| verdict == TerminateVerdict::End) {
            daemon.ledger().on_end_refused(job, ending);
        }
        return Errno::ESLURMD_KILL_TASK_FAILED;
    }
    match verdict {
        TerminateVerdict::NothingHere => {
            // sbcast also reaches nodes where the job has started nothing.
            daemon.broadcasts().abort(job, attempt);
            Errno::ESLURMD_KILL_JOB_ALREADY_COMPLETE
        }
        TerminateVerdict::AlreadyEnding => Errno::SLURM_SUCCESS,
        TerminateVerdict::End => {
            tracing::info!(target: NODE_RPC, job = job.0, "terminating attempt {attempt}");
            match attempts::end_soon(daemon, job, Some(ended), signal).await {
                true => Errno::ESLURMD_KILL_JOB_ALREADY_COMPLETE,
                false => Errno::SLURM_SUCCESS,
            }
        }
        TerminateVerdict::Stale => Errno::ESLURMD_CREDENTIAL_REVOKED,
    }
}

/// Delivers `scancel --signal` to the batch script and, with `--full`, its descendants.
async fn signal_job<E: Env>(daemon: &NodeDaemon<E>, request: &SignalTasks) -> Errno {
    let (job, attempt) = (JobId(request.step_id.job_id), AttemptId(request.step_id.sluid));
    if daemon.ledger().phase(job, attempt).is_none() {
        return Errno::ESLURM_INVALID_JOB_ID;
    }
    if request.flags & (kill_flags::BATCH | kill_flags::FULL_JOB) == 0 {
        return Errno::SLURM_SUCCESS;
    }
    let script = daemon.attempt(job, attempt).script();
    let container = match daemon.env().proc().container(&script.container).await {
        Ok(container) => container,
        Err(error) => {
            tracing::warn!(target: NODE_RPC, job = job.0, "could not open the container: {error}");
            return Errno::ESLURMD_KILL_TASK_FAILED;
        }
    };
    if termination::ends(request.signal) {
        let socket = script.dir.socket();
        stepd_client::announce_termination(daemon.env(), &socket, request.signal).await;
    }
    // `--batch` alone signals only the script's own process.
    let signal = i32::from(request.signal);
    let sent = match request.flags & kill_flags::FULL_JOB {
        0 => container.signal_first(signal).await,
        _ => container.signal(signal).await,
    };
    match sent {
        Ok(true) => Errno::SLURM_SUCCESS,
        Ok(false) => Errno::ESLURM_ALREADY_DONE,
        Err(error) => {
            tracing::warn!(target: NODE_RPC, job = job.0, "could not signal the batch script: {error}");
            Errno::ESLURMD_KILL_TASK_FAILED
        }
    }
}
