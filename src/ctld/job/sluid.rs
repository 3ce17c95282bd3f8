//! Requests that name a job by its SLUID alone, as clients do from 25.11 on (scontrol(1), `show job`).
//!
//! SLUIDs in job ID expressions are parsed by [`crate::job::target`].

use flurm_base::AttemptId;
use flurm_model::{Cluster, Errno, Refusal};
use flurm_wire::{Message, NO_VAL, StepId};

use crate::requests::table;

/// Returns a copy of the request with the job ID filled in; `None` if it needs none.
///
/// # Errors
/// No job has the SLUID. That of an earlier attempt is unknown after a requeue, as in Slurm.
pub(crate) fn with_job_id(
    message: &Message,
    cluster: &Cluster,
) -> Result<Option<Message>, Refusal> {
    let by_sluid = |id: &StepId| id.sluid != 0 && matches!(id.job_id, 0 | NO_VAL);
    let Some(id) = table::job(message).filter(by_sluid) else { return Ok(None) };
    let job = cluster.job_of_attempt(AttemptId(id.sluid)).ok_or(Errno::ESLURM_INVALID_JOB_ID)?;
    let mut message = message.clone();
    table::set_job_id(&mut message, job.id);
    Ok(Some(message))
}
