//! The findings of the idle GPU policy. The leader measures and decides; `apply` records the warning, and
//! lets no job be ended before its deadline. See docs/decisions/idle-gpus.md.

use flurm_base::{AttemptId, JobId, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Context, Outcome};
use crate::{Cluster, Event, Job, JobBase, Reply};

/// Begins the policy's part of an `AdminComment`.
const COMMENT_PREFIX: &str = "IdleGPUs: ";

/// The finding that all GPUs of an attempt are idle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdleGpus {
    /// The attempt.
    pub attempt: AttemptId,
    /// The earliest time at which it may be ended; `None` if it is only reported.
    pub deadline: Option<Time>,
    /// Whether the policy has ended it.
    pub is_enforced: bool,
    /// The warning or the reason, for the job's owner.
    pub text: String,
}

impl IdleGpus {
    /// A finding about an attempt that goes on.
    pub const fn new(attempt: AttemptId, deadline: Option<Time>, text: String) -> Self {
        Self { attempt, deadline, is_enforced: false, text }
    }

    /// The reason that the policy has added to an `AdminComment`.
    pub fn reason_in(comment: &str) -> Option<&str> {
        Some(comment.split_once(COMMENT_PREFIX)?.1)
    }
}

/// A decision of the policy about a running attempt. Stored: append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdleGpuChange {
    /// Record the finding.
    Idle(IdleGpus),
    /// Withdraw the finding.
    Busy(AttemptId),
    /// End it, with the reason. This is stale before the deadline.
    End(AttemptId, String),
}

impl Cluster {
    /// The finding about the job's attempt. That of a requeued job stays until it starts again.
    pub fn idle_gpus(&self, job: &Job) -> Option<&IdleGpus> {
        let finding = self.job_history(job.id)?.idle_gpus.as_deref()?;
        let is_current = job.attempt == finding.attempt;
        let is_running = matches!(job.base, JobBase::Running | JobBase::Suspended);
        let applies = match finding.is_enforced {
            true => is_current || job.allocation.is_none(),
            false => is_current && is_running,
        };
        applies.then_some(finding)
    }

    /// Whether `scontrol requeue` would succeed.
    pub fn accepts_requeue(&self, job: &Job) -> bool {
        self.check_requeue(job).and_then(|()| self.check_controlled_here(job.id, true)).is_ok()
    }

    pub(crate) fn apply_idle_gpus(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        by: crate::Actor,
        change: &IdleGpuChange,
        requeues: bool,
    ) -> Outcome {
        let (IdleGpuChange::Idle(IdleGpus { attempt, .. })
        | IdleGpuChange::Busy(attempt)
        | IdleGpuChange::End(attempt, _)) = *change;
        let job = self.job(id).filter(|job| job.attempt == attempt && job.base == JobBase::Running);
        let Some(job) = job else { return Ok(Reply::Stale) };
        let finding = match change {
            IdleGpuChange::Idle(finding) => Some(finding.clone()),
            IdleGpuChange::Busy(_) => None,
            IdleGpuChange::End(_, text) => {
                let deadline = self.idle_gpus(job).and_then(|finding| finding.deadline);
                let is_due = deadline.is_some_and(|deadline| deadline <= cx.at);
                if !is_due || requeues && !self.accepts_requeue(job) {
                    return Ok(Reply::Stale);
                }
                flurm_base::sometimes!("a job was ended for its idle GPUs");
                let finding = IdleGpus { attempt, deadline, is_enforced: true, text: text.clone() };
                self.set_idle_gpus(cx.at, id, Some(finding));
                // Before the end, whose accounting record copies it.
                self.change_job(cx.at, id, |job, _| note_reason(job, text));
                return match requeues {
                    true => self.requeue_job(cx, id, crate::RequeueFlags::default()),
                    false => self.kill(cx, id, by, crate::signals::SIGKILL, crate::KILL_CRON),
                };
            }
        };
        self.set_idle_gpus(cx.at, id, finding);
        cx.events.push(Event::JobChanged(id));
        Ok(Reply::Done)
    }

    fn set_idle_gpus(&mut self, at: Time, id: JobId, finding: Option<IdleGpus>) {
        self.change_history(at, id, |history| history.idle_gpus = finding.map(Box::new));
    }
}

/// Appends the reason to the site's own comment, in place of an earlier one.
fn note_reason(job: &mut Job, text: &str) {
    let comment = &mut job.spec_mut().admin_comment;
    let own = comment.as_deref().and_then(|it| it.split(COMMENT_PREFIX).next()).unwrap_or_default();
    *comment = Some(format!("{} {COMMENT_PREFIX}{text}", own.trim_end()).trim_start().to_owned());
}
