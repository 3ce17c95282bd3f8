//! Permission checks for requests about an existing job.

use flurm_base::JobId;
use flurm_model::{Cluster, Errno, Job, JobBase};
use flurm_wire::StepId;
use flurm_wire::records::SbcastBody;

use crate::access::identity::Identity;
use crate::job::target::{Found, Target};
use crate::refused::Refused;
use crate::view::context::ViewContext;

fn known(cluster: &Cluster, id: u32) -> Result<&Job, Refused> {
    cluster.job(JobId(id)).ok_or_else(|| Errno::InvalidJobId.into())
}

/// Returns the job if the caller is its owner or an operator.
pub(crate) fn owned_job(caller: Identity, cluster: &Cluster, id: JobId) -> Result<&Job, Refused> {
    let job = known(cluster, id.0)?;
    if !caller.owns(job, cluster.settings()) {
        return Err(Errno::AccessDenied.into());
    }
    Ok(job)
}

/// Resolves `target` if the caller may modify it.
pub(crate) fn modifiable_target<'a>(
    caller: Identity,
    cluster: &'a Cluster,
    target: &Target,
) -> Result<(Found, &'a Job), Refused> {
    let (found, job) = target.find(cluster)?;
    if !caller.may_change(job, cluster.settings()) {
        return Err(Errno::AccessDenied.into());
    }
    Ok((found, job))
}

/// Returns the unsigned sbcast credential of a running job. Only its owner gets one, not even root.
pub(crate) fn sbcast_credential(
    caller: Identity,
    step: StepId,
    view: &ViewContext<'_>,
) -> Result<SbcastBody, Refused> {
    let job = known(view.cluster, step.job_id)?;
    if job.spec.uid != caller.uid {
        return Err(Errno::UserIdMissing.into());
    }
    match job.base {
        JobBase::Running => view.sbcast(job, step.number()).ok_or_else(|| Errno::JobPending.into()),
        JobBase::Pending | JobBase::Suspended => Err(Errno::JobPending.into()),
        _ => Err(Errno::AlreadyDone.into()),
    }
}

/// Returns the job for `scontrol notify`, which its owner, root and SlurmUser may use.
pub(crate) fn job_to_notify(caller: Identity, cluster: &Cluster, id: u32) -> Result<&Job, Refused> {
    let job = known(cluster, id)?;
    if caller.uid != job.spec.uid && !caller.is_slurm_user(cluster.settings()) {
        return Err(Errno::UserIdMissing.into());
    }
    if !matches!(job.base, JobBase::Pending | JobBase::Running) {
        return Err(Errno::AlreadyDone.into());
    }
    Ok(job)
}
