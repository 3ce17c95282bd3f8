//! Gives a job Slurm's cgroup paths wherever slurmd would create cgroups for it.

use std::collections::BTreeSet;
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_base::{AttemptId, JobId, Span};

use flurm_rt::{AsyncRuntime, Clock, Env, JobCgroup, Mutex as AsyncMutex, Proc};
use futures_util::future::BoxFuture;

use crate::admin::reaches_version;
use crate::conf_files::read_cgroup_conf;
use crate::log_target::ATTEMPT;
use crate::node::job::attempts::Attempt;
use crate::node::state::NodeDaemon;
use crate::node::trial::slurmctld;

/// The first cluster version that refuses the daemons of 0.3.0.
const VERSION_AFTER_0_3_0: u8 = 27;
/// How long a launch waits for the cluster version.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Least time between two requests for it.
const REQUEST_INTERVAL: Span = Span::secs(10);

/// Whether the node may be rolled back to flurmd 0.3.0, which would not find a job in Slurm's paths.
enum Rollback {
    /// It may, as far as is known. The controllers are asked again from this time.
    Possible(Span),
    Impossible,
}

/// The node daemon's state.
pub(crate) struct CgroupPaths<E: Env> {
    /// Held during a placement, so that no step of the attempt starts meanwhile.
    rollback: <E::Rt as AsyncRuntime>::Mutex<Rollback>,
    /// The attempts that may have step daemons. Their cgroups stay where they are.
    settled: Mutex<BTreeSet<(JobId, AttemptId)>>,
}

impl<E: Env> Default for CgroupPaths<E> {
    fn default() -> Self {
        Self { rollback: AsyncMutex::new(Rollback::Possible(Span(0))), settled: Mutex::default() }
    }
}

/// Keeps an attempt's cgroups where they are. Returns whether they could have moved until now.
pub(crate) fn settle<E: Env>(attempt: &Attempt<E>) -> bool {
    attempt.daemon.cgroup_paths().settled.lock().insert((attempt.job, attempt.id))
}

/// Chooses the paths of an attempt before its first step daemon starts. A failure leaves it FLURM's.
pub(crate) fn place<E: Env>(attempt: &Attempt<E>, uid: u32) -> BoxFuture<'_, ()> {
    // The compiler cannot prove the unboxed future `Send` inside an async closure.
    Box::pin(place_once(attempt, uid))
}

async fn place_once<E: Env>(attempt: &Attempt<E>, uid: u32) {
    let (daemon, conf) = (&attempt.daemon, attempt.daemon.setup().conf());
    let Some(cgroups) = daemon.env().proc().job_cgroups() else { return };
    let mut rollback = daemon.cgroup_paths().rollback.lock().await;
    let is_cgroup = |key| conf.text(key).contains("cgroup");
    if !settle(attempt)
        || !["ProctrackType", "TaskPlugin", "JobAcctGatherType"].into_iter().any(is_cgroup)
        || may_roll_back(daemon, &mut rollback).await
    {
        return;
    }
    let file = read_cgroup_conf(daemon.env(), daemon.setup().conf_path()).await;
    let mut job = JobCgroup::default();
    (job.job, job.uid, job.accounts) = (attempt.job.0, uid, is_cgroup("JobAcctGatherType"));
    // slurmctld before 25.11 has no SLUIDs.
    if attempt.id.0 != 0 && !file.is_ok_and(|file| file.has_job_id_paths()) {
        job.sluid = Some(flurm_wire::token::sluid_text(attempt.id.0));
    }
    if let Err(error) = cgroups.place(&attempt.container(), job).await {
        tracing::warn!(target: ATTEMPT, job = attempt.job.0, "could not use Slurm's cgroup paths: {error}");
    }
}

async fn may_roll_back<E: Env>(daemon: &NodeDaemon<E>, rollback: &mut Rollback) -> bool {
    let now = daemon.env().clock().monotonic();
    if matches!(*rollback, Rollback::Possible(due) if due <= now) {
        let is_final = slurmctld(daemon).is_some()
            || reaches_version(daemon.setup(), VERSION_AFTER_0_3_0, ANSWER_MAX).await;
        *rollback = if is_final {
            Rollback::Impossible
        } else {
            Rollback::Possible(now + REQUEST_INTERVAL)
        };
    }
    matches!(rollback, Rollback::Possible(_))
}

/// Frees the paths of an attempt that has no processes left.
pub(crate) async fn release<E: Env>(attempt: &Attempt<E>) {
    attempt.daemon.cgroup_paths().settled.lock().remove(&(attempt.job, attempt.id));
    if let Some(cgroups) = attempt.daemon.env().proc().job_cgroups()
        && let Err(error) = cgroups.release(&attempt.container()).await
    {
        tracing::warn!(target: ATTEMPT, job = attempt.job.0, "could not remove the job's cgroups: {error}");
    }
}
