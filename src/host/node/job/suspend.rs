//! Suspends and resumes the processes of an attempt.
//!
//! Orders may be handled out of order. After signalling, a handler rereads the ledger and repeats
//! if a newer order has arrived, so the latest one wins.

use std::collections::BTreeSet;
use std::time::Duration;

use flurm_base::JobId;
use flurm_base::knob::Knob;
use flurm_base::slurm::signal::{SIGCONT, SIGSTOP, SIGTSTP};
use flurm_ctld::SuspendOrder;
use flurm_node::ledger::{Pause, PauseVerdict};
use flurm_rt::{AsyncRuntime, Container, Env, Proc};
use flurm_wire::Errno;

use crate::node::job::attempts::{self, Attempt};
use crate::node::state::NodeDaemon;
use crate::spool::cpu_frequency;
use crate::task::detach;

/// Delay between SIGTSTP, which a job can catch, and SIGSTOP; the same as in slurmstepd.
static GRACE: Knob<Duration> = Knob::new(
    "host.node_suspend.grace",
    Duration::from_secs(2),
    Duration::from_millis(10),
    Duration::from_secs(3),
);
/// Maximum rounds of SIGSTOP while new processes keep appearing.
const ROUNDS_MAX: u32 = 50;
/// Polling interval for a step that launches while its job is suspended.
static POLL_INTERVAL: Knob<Duration> = Knob::new(
    "host.node_suspend.look_pause",
    Duration::from_millis(100),
    Duration::from_millis(50),
    Duration::from_millis(500),
);
/// Maximum polls of such a step, far longer than its startup takes.
const POLLS_MAX: u32 = 300;

/// Handles a suspend or resume order. Success means that it has taken effect.
pub(crate) async fn handle<E: Env>(daemon: &NodeDaemon<E>, order: SuspendOrder) -> Errno {
    let SuspendOrder { job, attempt, sequence, resume } = order;
    let verdict = daemon.ledger().on_pause(job, Pause { attempt, sequence, stops: !resume });
    if verdict == PauseVerdict::Stale {
        flurm_base::sometimes!("a late order to suspend a job was not obeyed");
        return Errno::SLURM_SUCCESS;
    }
    if let Err(text) = daemon.save_ledger().await {
        tracing::error!(job = job.0, "{text}");
        return Errno::ESLURMD_KILL_TASK_FAILED;
    }
    if verdict == PauseVerdict::Obey {
        tracing::info!(
            job = job.0,
            "{} attempt {attempt}",
            if resume { "resuming" } else { "suspending" }
        );
    }
    // A repeated order sends SIGTSTP too: the first may have found no process yet.
    match apply_latest(&daemon.attempt(job, attempt), true).await {
        true => Errno::SLURM_SUCCESS,
        false => Errno::EAGAIN,
    }
}

/// Like [`handle`], for a sender that does not repeat the order: a part that is still starting is
/// suspended later.
pub(crate) async fn handle_once<E: Env>(daemon: &NodeDaemon<E>, order: SuspendOrder) -> Errno {
    match handle(daemon, order).await {
        Errno::EAGAIN => {
            detach::<E>(suspend_new_step(daemon.attempt(order.job, order.attempt)));
            Errno::SLURM_SUCCESS
        }
        errno => errno,
    }
}

/// Suspends a newly launched step if its job is suspended.
pub(crate) async fn suspend_new_step<E: Env>(attempt: Attempt<E>) {
    for _ in 0..POLLS_MAX {
        let stops = attempt.pause().is_some_and(|pause| pause.stops);
        if !stops || apply_latest(&attempt, false).await {
            return;
        }
        E::Rt::sleep(POLL_INTERVAL.get()).await;
    }
}

/// Applies the attempt's latest order. Returns `false` while one of its parts is still starting.
async fn apply_latest<E: Env>(attempt: &Attempt<E>, gently: bool) -> bool {
    loop {
        let Some(wanted) = attempt.pause() else { return true };
        let done = match wanted.stops {
            true => stop(attempt, wanted, gently).await,
            false => resume_all(attempt).await,
        };
        if attempt.pause() == Some(wanted) {
            return done;
        }
    }
}

type Contained<E> = <<E as Env>::Proc as Proc>::Container;

/// Returns the attempt's non-empty containers, and `false` if another is about to get processes.
async fn containers<E: Env>(attempt: &Attempt<E>) -> (Vec<Contained<E>>, bool) {
    let (daemon, job) = (&attempt.daemon, attempt.job);
    let mut found = Vec::new();
    let mut complete = true;
    for part in attempt.parts().await {
        if !attempts::has(daemon, &part.dir.launch()).await {
            continue;
        }
        let Some(container) = attempts::container(daemon, job, &part.container).await else {
            complete = false;
            continue;
        };
        if container.pids().await.is_ok_and(|pids| !pids.is_empty()) {
            found.push(container);
        } else {
            complete &= attempts::has(daemon, &part.dir.end()).await;
        }
    }
    (found, complete)
}

async fn stop<E: Env>(attempt: &Attempt<E>, wanted: Pause, gently: bool) -> bool {
    if flurm_base::planted::is("host_stops_no_process") {
        return true;
    }
    let (containers, complete) = containers(attempt).await;
    if gently && !containers.is_empty() {
        for container in &containers {
            signal(container, attempt.job, SIGTSTP.into()).await;
        }
        E::Rt::sleep(GRACE.get()).await;
        if attempt.pause() != Some(wanted) {
            return false;
        }
    }
    let mut done = complete;
    for container in &containers {
        done &= stop_all::<E>(container, attempt.job).await;
    }
    done
}

/// Stops all processes in a container, including those forked meanwhile.
async fn stop_all<E: Env>(container: &Contained<E>, job: JobId) -> bool {
    let mut before = BTreeSet::new();
    for _ in 0..ROUNDS_MAX {
        signal(container, job, SIGSTOP.into()).await;
        let Ok(pids) = container.pids().await else { return false };
        let now: BTreeSet<u32> = pids.into_iter().collect();
        if now.is_subset(&before) {
            return true;
        }
        before = now;
    }
    false
}

async fn resume_all<E: Env>(attempt: &Attempt<E>) -> bool {
    let (containers, _) = containers(attempt).await;
    for container in &containers {
        signal(container, attempt.job, SIGCONT.into()).await;
    }
    for part in attempt.parts().await {
        cpu_frequency::resume(attempt.daemon.env(), &part.dir).await;
    }
    true
}

async fn signal<C: Container>(container: &C, job: JobId, signal: i32) {
    if let Err(error) = container.signal(signal).await {
        tracing::warn!(job = job.0, "could not send signal {signal}: {error}");
    }
}
