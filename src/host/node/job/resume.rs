//! Takes over the batch launches of an earlier run, and completes those that it left unstarted.
//!
//! That run's step daemon may merely be slow, so there can be two. Only the one that creates
//! [`AttemptDir::started`] runs the script.

use std::io::ErrorKind;
use std::time::Duration;

use flurm_node::batch::BatchOrder;
use flurm_node::ledger::Phase;
use flurm_rt::{AsyncRuntime, Env, Fs};

use crate::log_target::ATTEMPT;
use crate::node::job::attempts::{self, Attempt};
use crate::node::job::{prolog, steps, suspend};
use crate::node::state::NodeDaemon;
use crate::node::trial::slurmctld;
use crate::spool::AttemptDir;
use crate::task::detach;

/// Delay before the controllers are asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Monitors or starts the script of an attempt that the ledger has as launched.
pub(super) async fn script<E: Env>(attempt: &Attempt<E>) {
    let daemon = &attempt.daemon;
    // The launch record was written but not accepted. The controllers repeat the launch.
    if daemon.ledger().awaits_script(attempt.job, attempt.id) {
        return;
    }
    let is_intact = !daemon.boot().record.is_interrupted(attempt.job, attempt.id);
    if is_intact && prolog::resume_batch(attempt).await {
        return;
    }
    let may_start = is_intact
        && daemon.boot().is_restart
        && !flurm_base::planted::is("host_requeues_unstarted_scripts");
    if may_start && is_unstarted(daemon, &attempt.dir()).await {
        detach::<E>(start(attempt.clone()));
    } else {
        detach::<E>(attempts::watch(attempt.clone(), false));
    }
}

/// Returns whether no step daemon has left a trace. Those of older releases do not create
/// [`AttemptDir::started`], but listen before they start anything.
async fn is_unstarted<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) -> bool {
    for path in [dir.started(), dir.socket(), dir.end(), dir.reported()] {
        let found = daemon.env().fs().access(&path).await;
        if !found.is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            return false;
        }
    }
    true
}

/// Starts the script once the controllers confirm the attempt: while this daemon was down, they may
/// have ended the job or started it elsewhere.
async fn start<E: Env>(attempt: Attempt<E>) {
    let (daemon, job, dir) = (&attempt.daemon, attempt.job, attempt.dir());
    let mut is_wanted = None;
    while is_wanted.is_none() && attempt.is_launched() {
        if daemon.registrar().is_registered() {
            is_wanted = steps::is_allocated(&attempt).await;
        }
        if is_wanted.is_none() {
            E::Rt::sleep(RETRY_PAUSE).await;
        }
    }
    if is_unstarted(daemon, &dir).await {
        let order = attempts::decoded(daemon, &dir.launch(), BatchOrder::decode).await;
        if let Some(order) = order.filter(|_| is_wanted == Some(true) && attempt.is_launched()) {
            tracing::info!(target: ATTEMPT, job = job.0, "resuming the launch of attempt {}", attempt.id);
            match attempts::start(daemon, &order).await {
                Ok(()) => return suspend::suspend_new_step(attempt.clone()).await,
                Err(text) => tracing::error!(target: ATTEMPT, job = job.0, "{text}"),
            }
        }
        attempts::withdraw(daemon, &dir).await;
    }
    attempts::watch(attempt.clone(), false).await;
}

/// Reports the scripts that had exited when the node went down. That must precede the registration,
/// which shows the reboot and so requeues every job that the controllers take to be running.
pub(crate) async fn report_exits_before_boot<E: Env>(daemon: &NodeDaemon<E>) {
    let live: Vec<_> = daemon.ledger().live().collect();
    for (job, attempt, phase) in live {
        let dir = daemon.spool().attempt(job, attempt);
        if phase == Phase::Launched
            && slurmctld(daemon).is_none()
            && daemon.boot().record.is_interrupted(job, attempt)
            && attempts::has(daemon, &dir.durable_end()).await
        {
            flurm_base::sometimes!("an exit from before a boot was reported");
            attempts::report_for_stepd(&daemon.attempt(job, attempt)).await;
        }
    }
}
