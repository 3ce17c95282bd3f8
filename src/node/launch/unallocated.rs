//! Steps of `srun --no-allocate`, which root and SlurmUser launch without the controllers.

use flurm_base::{CgroupLimits, JobId, Time};
use flurm_wire::records::{CredentialBody, LaunchTasks};
use flurm_wire::{Errno, Release, UnixTime};

use crate::access::Caller;
use crate::binding::Binding;
use crate::step::StepOrder;

/// The job IDs that srun picks from (Slurm's `MIN_NOALLOC_JOBID` and `MAX_NOALLOC_JOBID`). The
/// controllers never assign them.
const JOB_IDS: std::ops::RangeInclusive<u32> = 0xffff_0000..=0xffff_fffd;
/// srun picks a step ID below this. Higher ones are components and special steps.
const STEP_IDS: u32 = 1 << 31;

/// Returns whether a job ID is one of `--no-allocate`, and so unknown to the controllers.
pub fn is_unallocated(job: JobId) -> bool {
    JOB_IDS.contains(&job.0)
}

/// Authorizes a launch with `--no-allocate`, and returns the credential to use for it. srun makes
/// up its own, so the only authority is the authenticated sender, whose UID and `gid` the step gets.
///
/// # Errors
/// The sender is not root or SlurmUser, names another user, or names a job that could be real.
pub fn unallocated_credential(
    launch: &LaunchTasks,
    release: Release,
    (caller, gid): (Caller, u32),
    now: Time,
) -> Result<CredentialBody, Errno> {
    if !caller.is_slurm_user {
        return Err(Errno::ESLURM_ACCESS_DENIED);
    }
    let invalid = Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
    let mut body = launch.cred.credential.body(release).ok_or(invalid)?.into_owned();
    let id = launch.step_id;
    if !is_unallocated(JobId(id.job_id)) || id.number() >= STEP_IDS || body.id.uid != caller.uid {
        return Err(invalid);
    }
    // Older clients send no SLUID. The step ID is random, and tells two uses of a job ID apart.
    body.step_id = if id.sluid == 0 { id.with_sluid(u64::from(id.number()) + 1) } else { id };
    body.id.gid = gid;
    body.id.gids.clear();
    body.id.gr_names.clear();
    body.ctime = UnixTime(now.secs());
    Ok(body)
}

/// Removes the binding and limits that follow from the made-up allocation of one core.
pub fn without_allocation(order: StepOrder) -> StepOrder {
    let (binding, holds) = (Binding::default(), CgroupLimits::default());
    StepOrder { binding, cpus: Vec::new(), memory_mb: 0, holds, ..order }
}
