//! Enforces the lease of an attempt, whether or not the node daemon runs.

use std::time::Duration;

use flurm_base::Span;
use flurm_node::lease::{Lease, is_marked};
use flurm_rt::{AsyncRuntime, Clock, Container, Env, Fs, Proc, Select2};

use super::error::StepError;
use super::process::kill_remaining;
use super::socket::Termination;
use crate::spool::{AttemptDir, RECORD_MAX};

/// Timeout of a read of the record. A file system that hangs must not extend the lease.
const READ_MAX: Duration = Duration::from_secs(1);
/// Least time between two reads.
const PAUSE_MIN: Span = Span::millis(100);
/// Wait status of a process that SIGKILL ended.
const KILLED: u32 = 9;

/// The end of the lease according to its record; `None` if that is lost or unreadable.
async fn read_end<E: Env>(env: &E, dir: &AttemptDir, wait: Duration) -> Option<Span> {
    let path = dir.lease();
    let bytes = E::Rt::timeout(wait, Box::pin(env.fs().read(&path, RECORD_MAX))).await;
    Lease::decode(&bytes.ok()?.ok()?)?.holder.expires()
}

/// Returns when the lease that lasts until `end` runs out without an extension.
async fn expiry<E: Env>(env: &E, dir: &AttemptDir, mut end: Span) {
    loop {
        let left = end - env.clock().monotonic();
        env.sleep_through_suspend(Span(left.0 / 2).max(PAUSE_MIN).min(left)).await;
        // After a stall of this process, the record may well have a later end.
        let (now, left) = (env.clock().monotonic(), end - env.clock().monotonic());
        end =
            read_end(env, dir, left.max(PAUSE_MIN).duration()).await.map_or(end, |it| it.max(end));
        if end <= now {
            return;
        }
    }
}

/// Runs `work` for as long as the attempt has a lease here, if `environment` says that it needs one.
///
/// Then `work` is dropped, so that it starts nothing more, and `container` is emptied. The node
/// daemon reports the step as lost, as for any step daemon that has exited.
pub(super) async fn enforce<E: Env>(
    env: &E,
    dir: &AttemptDir,
    (environment, container): (&[String], &str),
    work: impl Future<Output = Result<(), StepError>> + Send,
) -> Result<(), StepError> {
    if !is_marked(environment) || flurm_base::planted::is("host_ignores_lease_expiry") {
        return work.await;
    }
    let end = read_end(env, dir, READ_MAX).await.filter(|end| env.clock().monotonic() < *end);
    if let Some(end) = end
        && let Select2::First(result) =
            E::Rt::select2(Box::pin(work), Box::pin(expiry(env, dir, end))).await
    {
        return result;
    }
    flurm_base::sometimes!("a step daemon enforced the end of a lease");
    let container = env.proc().container(container).await.map_err(StepError::Container)?;
    kill_remaining::<E>(&container).await;
    // Without it, the node daemon may wait some time for this process to start.
    let _failure =
        E::Rt::timeout(READ_MAX, Box::pin(env.fs().put(&dir.expired(), b"", 0o600))).await;
    Err(StepError::LeaseExpired)
}

/// Returns the status from `finish`. After a node failure, a leased step waits only briefly for its
/// srun, which may have been on that node: the job restarts once all step daemons have exited.
pub(super) async fn finish_promptly<E: Env>(
    environment: &[String],
    (termination, container): (&Termination, &<E::Proc as Proc>::Container),
    finish: impl Future<Output = u32> + Send,
) -> u32 {
    if !is_marked(environment) {
        return finish.await;
    }
    let abandon = async {
        while !termination.is_node_failure()
            || !container.pids().await.is_ok_and(|it| it.is_empty())
        {
            E::Rt::sleep(PAUSE_MIN.duration()).await;
        }
        E::Rt::sleep(PAUSE_MIN.duration()).await;
    };
    match E::Rt::select2(Box::pin(finish), Box::pin(abandon)).await {
        Select2::First(status) => status,
        Select2::Second(()) => KILLED,
    }
}

/// Never returns if the script was killed for the end of its lease: that is no result of the job.
pub(super) async fn discard_if_expired<E: Env>(
    env: &E,
    dir: &AttemptDir,
    environment: &[String],
    status: u32,
) {
    if status != KILLED
        || !is_marked(environment)
        || flurm_base::planted::is("host_ignores_lease_expiry")
    {
        return;
    }
    // `enforce` drops this future, unless the record was only unreadable for a moment.
    while read_end(env, dir, READ_MAX).await.is_none_or(|end| end <= env.clock().monotonic()) {
        E::Rt::sleep(PAUSE_MIN.duration()).await;
    }
}
