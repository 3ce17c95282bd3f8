//! Permission checks for requests about an existing job.

use flurm_base::JobId;
use flurm_model::{Cluster, Errno, Job, JobBase, Refusal};
use flurm_wire::StepId;
use flurm_wire::records::SbcastBody;

use crate::access::identity::Identity;
use crate::access::visibility::Visibility;
use crate::job::target::{Found, Target};
use crate::view::context::ViewContext;

fn known(cluster: &Cluster, id: u32) -> Result<&Job, Refusal> {
    cluster.job(JobId(id)).ok_or_else(|| Errno::ESLURM_INVALID_JOB_ID.into())
}

/// Returns the job if the caller is its owner or an operator.
pub(crate) fn owned_job(caller: Identity, cluster: &Cluster, id: u32) -> Result<&Job, Refusal> {
    let job = known(cluster, id)?;
    caller.owns(job, cluster.settings()).then_some(job).ok_or(Errno::ESLURM_USER_ID_MISSING.into())
}

/// Returns the job if the caller is its owner, SlurmUser or root.
pub(crate) fn job_to_report(caller: Identity, cluster: &Cluster, id: u32) -> Result<&Job, Refusal> {
    let job = known(cluster, id)?;
    let allowed = caller.uid == job.spec.uid || caller.is_slurm_user(cluster.settings());
    allowed.then_some(job).ok_or(Errno::ESLURM_USER_ID_MISSING.into())
}

/// Returns the job if the caller is its owner. Not even root may start a step in another's job.
pub(crate) fn job_to_run_in(caller: Identity, cluster: &Cluster, id: u32) -> Result<&Job, Refusal> {
    let job = known(cluster, id)?;
    (caller.uid == job.spec.uid).then_some(job).ok_or(Errno::ESLURM_ACCESS_DENIED.into())
}

/// Returns the job if the caller may modify it, and otherwise `denied`.
pub(crate) fn modifiable_job(
    caller: Identity,
    cluster: &Cluster,
    id: u32,
    denied: Errno,
) -> Result<&Job, Refusal> {
    let job = known(cluster, id)?;
    caller.may_change(job, cluster.settings()).then_some(job).ok_or(denied.into())
}

/// Returns the job unless `PrivateData` hides it from the caller (`job_alloc_info`).
pub(crate) fn visible_job<'a>(
    visibility: Visibility<'_>,
    cluster: &'a Cluster,
    id: u32,
) -> Result<&'a Job, Refusal> {
    let job = known(cluster, id)?;
    visibility.job(job).then_some(job).ok_or(Errno::ESLURM_ACCESS_DENIED.into())
}

/// Resolves `target` if the caller may modify it.
pub(crate) fn modifiable_target<'a>(
    caller: Identity,
    cluster: &'a Cluster,
    target: &Target,
) -> Result<(Found, &'a Job), Refusal> {
    let (found, job) = target.find(cluster)?;
    if !caller.owns(job, cluster.settings()) && !coordinates_all(caller, cluster, &found, job) {
        return Err(Errno::ESLURM_ACCESS_DENIED.into());
    }
    Ok((found, job))
}

/// Whether the caller coordinates every record that a request for `found` affects. Those of an array or
/// hetjob have one owner, but may have different accounts.
pub(crate) fn coordinates_all(
    caller: Identity,
    cluster: &Cluster,
    found: &Found,
    job: &Job,
) -> bool {
    let whole = match found {
        Found::First(leader) => Found::Het(*leader),
        _ => found.clone(),
    };
    let records = whole.records(cluster).into_iter().map(|(job, _)| job);
    records.chain([job]).all(|job| caller.coordinates(job, cluster.settings()))
}

/// Returns the unsigned sbcast credential of a running job. Only its owner gets one, not even root.
pub(crate) fn sbcast_credential(
    caller: Identity,
    step: StepId,
    view: &ViewContext<'_>,
) -> Result<SbcastBody, Refusal> {
    let job = known(view.cluster, step.job_id)?;
    if job.spec.uid != caller.uid {
        return Err(Errno::ESLURM_USER_ID_MISSING.into());
    }
    match job.base {
        JobBase::Running => {
            view.sbcast(job, step.number()).ok_or_else(|| Errno::ESLURM_JOB_PENDING.into())
        }
        JobBase::Pending | JobBase::Suspended => Err(Errno::ESLURM_JOB_PENDING.into()),
        _ => Err(Errno::ESLURM_ALREADY_DONE.into()),
    }
}

/// Returns the job for `scontrol notify`, which its owner, root and SlurmUser may use.
pub(crate) fn job_to_notify(caller: Identity, cluster: &Cluster, id: u32) -> Result<&Job, Refusal> {
    let job = job_to_report(caller, cluster, id)?;
    if !matches!(job.base, JobBase::Pending | JobBase::Running) {
        return Err(Errno::ESLURM_ALREADY_DONE.into());
    }
    Ok(job)
}
