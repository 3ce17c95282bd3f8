//! Requests that name a job by its SLUID alone, as clients do from 25.11 on (scontrol(1), `show job`).
//!
//! SLUIDs in job ID expressions are parsed by [`crate::job::target`].

use flurm_base::AttemptId;
use flurm_model::{Cluster, Errno};
use flurm_wire::{Message, NO_VAL, StepId};

use crate::refused::Refused;

/// Defines a function that returns the ID of the job or step that a request is about.
macro_rules! subject {
    ($name:ident $(, $mutable:tt)?) => {
        fn $name(message: &$($mutable)? Message) -> Option<&$($mutable)? StepId> {
            Some(match message {
                Message::RequestJobInfoSingle(query)
                | Message::RequestBatchScript(query)
                | Message::RequestResourceLayout(query)
                | Message::RequestJobReady(query) => &$($mutable)? query.job.0,
                Message::RequestJobAllocationInfo(query)
                | Message::RequestHetJobAllocInfo(query)
                | Message::RequestJobEndTime(query) => &$($mutable)? query.job.0,
                Message::RequestCancelJobStep(kill) | Message::RequestKillJob(kill) => {
                    &$($mutable)? kill.step_id
                }
                Message::RequestJobStepInfo(query) => &$($mutable)? query.step_id,
                Message::RequestStepLayout(step) => step,
                Message::RequestJobSbcastCred(query) => &$($mutable)? query.step_id,
                Message::RequestJobNotify(notice) => &$($mutable)? notice.step_id,
                Message::RequestUpdateJobStep(change) => &$($mutable)? change.step_id,
                Message::RequestUpdateJob(desc) => &$($mutable)? desc.step_id,
                Message::RequestSuspend(suspend) => &$($mutable)? suspend.job.0,
                Message::RequestJobRequeue(requeue) => &$($mutable)? requeue.job.0,
                _ => return None,
            })
        }
    };
}
subject!(subject);
subject!(subject_mut, mut);

/// Returns a copy of the request with the job ID filled in; `None` if it needs none.
///
/// # Errors
/// No job has the SLUID. That of an earlier attempt is unknown after a requeue, as in Slurm.
pub(crate) fn with_job_id(
    message: &Message,
    cluster: &Cluster,
) -> Result<Option<Message>, Refused> {
    let by_sluid = |id: &&StepId| id.sluid != 0 && matches!(id.job_id, 0 | NO_VAL);
    let Some(id) = subject(message).filter(by_sluid) else { return Ok(None) };
    let job = cluster.job_of_attempt(AttemptId(id.sluid)).ok_or(Errno::InvalidJobId)?;
    let mut message = message.clone();
    if let Some(id) = subject_mut(&mut message) {
        id.job_id = job.id.0;
    }
    Ok(Some(message))
}
