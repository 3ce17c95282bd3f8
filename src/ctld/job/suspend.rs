//! `scontrol suspend` and `scontrol resume`, and the resulting orders to nodes.
//!
//! A node must ignore an order that a later one has overtaken. The message has no sequence number,
//! so it travels in the step ID's het component field, which batch jobs do not use.

use flurm_base::{AttemptId, JobId};
use flurm_model::{Errno, Refusal, TaskAct};
use flurm_wire::messages::{Suspend, SuspendProcesses};
use flurm_wire::{JobRef, NO_VAL16, Release, StepId};

use crate::access::job::coordinates_all;
use crate::action::Action;
use crate::job::target::Target;
use crate::request::Rpc;

/// Operation code to suspend (slurm.h, `suspend_opts`).
const SUSPEND_JOB: u16 = 0;
/// Operation code to resume.
const RESUME_JOB: u16 = 1;

/// Handles a suspend or resume request, which is not for the job's owner (scontrol(1)).
pub(crate) fn answer(rpc: Rpc<'_>, msg: &Suspend) -> Result<Action, Refusal> {
    let Rpc { request, caller, cluster, now } = rpc;
    let settings = cluster.settings();
    let named = msg.job_id_str.as_deref().filter(|text| !text.is_empty());
    let target = match named {
        Some(text) => Target::parse(text, settings.array_size_max())?,
        None => Target::of(msg.job.0),
    };
    let (found, job) =
        target.find(cluster).map_err(|refused| for_release(refused, request.release))?;
    if !caller.is_operator(settings) && !coordinates_all(caller, cluster, &found, job) {
        return Err(Errno::ESLURM_ACCESS_DENIED.into());
    }
    let resume = match msg.op {
        SUSPEND_JOB => false,
        RESUME_JOB => true,
        _ => return Err(Errno::ESLURM_NOT_SUPPORTED.into()),
    };
    let (command, kind) = found.command(now, caller.actor(settings), TaskAct::Suspend { resume });
    Ok(Action::Propose(Box::new(command), kind))
}

/// slurmctld 26.05 does not answer for an unknown job. Its clients get the same error, and the cause.
fn for_release(refused: Refusal, release: u16) -> Refusal {
    match refused.errno == Errno::ESLURM_INVALID_JOB_ID && release >= Release::V26_05.version() {
        true => Refusal::new(Errno::SLURM_UNEXPECTED_MSG_ERROR, "Invalid job id specified"),
        false => refused,
    }
}

/// An order to a node to suspend or resume all processes of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SuspendOrder {
    /// The job.
    pub job: JobId,
    /// The attempt.
    pub attempt: AttemptId,
    /// Increases with every suspend or resume of the attempt.
    pub sequence: u32,
    /// Resume instead of suspend.
    pub resume: bool,
}

impl SuspendOrder {
    /// Encodes the order as Slurm's message.
    pub fn message(self) -> SuspendProcesses {
        let step = StepId::job(self.job.0).with_sluid(self.attempt.0);
        SuspendProcesses {
            indf_susp: 1,
            job_core_spec: NO_VAL16,
            job: JobRef(StepId { step_het_comp: self.sequence, ..step }),
            op: if self.resume { RESUME_JOB } else { SUSPEND_JOB },
        }
    }

    /// Decodes the message; `None` for an unknown operation.
    pub fn of(message: &SuspendProcesses) -> Option<Self> {
        let step = message.job.0;
        let resume = match message.op {
            SUSPEND_JOB => false,
            RESUME_JOB => true,
            _ => return None,
        };
        let (job, attempt) = (JobId(step.job_id), AttemptId(step.sluid));
        Some(Self { job, attempt, sequence: step.step_het_comp, resume })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_round_trips() {
        for resume in [false, true] {
            let (job, attempt) = (JobId(7), AttemptId(300));
            let order = SuspendOrder { job, attempt, sequence: 5, resume };
            assert_eq!(SuspendOrder::of(&order.message()), Some(order));
        }
        let odd = SuspendProcesses {
            op: 2,
            ..SuspendOrder::message(SuspendOrder {
                job: JobId(7),
                attempt: AttemptId(1),
                sequence: 1,
                resume: false,
            })
        };
        assert_eq!(SuspendOrder::of(&odd), None);
    }
}
