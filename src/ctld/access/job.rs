//! Permission checks for requests about an existing job.

use flurm_base::JobId;
use flurm_model::{Cluster, Errno, Job};

use crate::access::identity::Identity;
use crate::job::target::{Found, Target};
use crate::refused::Refused;

fn known(cluster: &Cluster, id: u32) -> Result<&Job, Refused> {
    cluster.job(JobId(id)).ok_or_else(|| Errno::InvalidJobId.into())
}

/// The job, provided it is the asker's own, or he is an operator.
pub(crate) fn own(asker: Identity, cluster: &Cluster, id: JobId) -> Result<&Job, Refused> {
    let job = known(cluster, id.0)?;
    if !asker.owns(job, cluster.settings()) {
        return Err(Errno::AccessDenied.into());
    }
    Ok(job)
}

/// What a request is about, provided the asker may change it.
pub(crate) fn own_target<'a>(
    asker: Identity,
    cluster: &'a Cluster,
    target: &Target,
) -> Result<(Found, &'a Job), Refused> {
    let (found, job) = target.find(cluster)?;
    if !asker.may_change(job, cluster.settings()) {
        return Err(Errno::AccessDenied.into());
    }
    Ok((found, job))
}
