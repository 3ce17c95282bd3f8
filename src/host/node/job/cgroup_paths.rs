//! Gives a job Slurm's cgroup paths wherever slurmd would create cgroups for it.

use std::collections::BTreeSet;

use flurm_base::sync::Mutex;
use flurm_base::{AttemptId, JobId};

use flurm_rt::{AsyncRuntime, Env, JobCgroup, Mutex as AsyncMutex, Proc};
use futures_util::future::BoxFuture;

use crate::conf_files::read_cgroup_conf;
use crate::log_target::ATTEMPT;
use crate::node::job::attempts::Attempt;

/// The node daemon's state.
pub(crate) struct CgroupPaths<E: Env> {
    /// Held during a placement, so that no step of the attempt starts meanwhile.
    placing: <E::Rt as AsyncRuntime>::Mutex<()>,
    /// The attempts that may have step daemons. Their cgroups stay where they are.
    settled: Mutex<BTreeSet<(JobId, AttemptId)>>,
}

impl<E: Env> Default for CgroupPaths<E> {
    fn default() -> Self {
        Self { placing: AsyncMutex::new(()), settled: Mutex::default() }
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
    let _placing = daemon.cgroup_paths().placing.lock().await;
    let is_cgroup = |key| conf.text(key).contains("cgroup");
    if !settle(attempt)
        || !["ProctrackType", "TaskPlugin", "JobAcctGatherType"].into_iter().any(is_cgroup)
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

/// Frees the paths of an attempt that has no processes left.
pub(crate) async fn release<E: Env>(attempt: &Attempt<E>) {
    attempt.daemon.cgroup_paths().settled.lock().remove(&(attempt.job, attempt.id));
    if let Some(cgroups) = attempt.daemon.env().proc().job_cgroups()
        && let Err(error) = cgroups.release(&attempt.container()).await
    {
        tracing::warn!(target: ATTEMPT, job = attempt.job.0, "could not remove the job's cgroups: {error}");
    }
}
