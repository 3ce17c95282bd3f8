//! Queueing job mail and confirming its delivery.

use flurm_base::{AttemptId, JobId, Span, Time, work};

use super::{MAIL_QUEUE_MAX, MailEvent, mail_types};
use crate::cluster::apply::Context;
use crate::{
    CLUSTER_VERSION_LIMITS, Cluster, EndCause, Event, Job, JobBase, Order, Reason, Reply, legacy,
};

impl Cluster {
    /// Attempts that passed a time limit threshold, for `Operation::MarkPassed`.
    pub fn marks_passed(&self, now: Time) -> impl Iterator<Item = (JobId, AttemptId)> {
        let due = self.index.marks.iter().take_while(move |(at, _)| *at <= now);
        due.map(|(_, id)| (*id, self.jobs[id].attempt))
    }

    /// The earliest time limit threshold of any job.
    pub fn mark_next(&self) -> Option<Time> {
        self.index.marks.first().map(|(at, _)| *at)
    }

    pub(crate) fn mark_passed(&mut self, at: Time, id: JobId, attempt: AttemptId) -> Reply {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        let due = job.and_then(Job::mark_next).filter(|(due, _)| *due <= at);
        let Some((_, mark)) = due else { return Reply::Stale };
        self.change_job(at, id, |job, _| job.time_limit_mail_sent |= mark);
        self.queue_mail(at, id, mark);
        Reply::Done
    }

    /// Queues mail if the job's `--mail-type` includes `kind`.
    pub(crate) fn queue_mail(&mut self, at: Time, id: JobId, kind: u16) {
        self.queue_mail_with_state(at, id, kind, self.jobs[&id].base);
    }

    fn queue_mail_with_state(&mut self, at: Time, id: JobId, kind: u16, base: JobBase) {
        let job = &self.jobs[&id];
        let types = job.spec.mail.types;
        let alone = job.array.is_none() || types & mail_types::ARRAY_TASKS != 0;
        if types & kind == 0 || job.pending_mail.len() >= MAIL_QUEUE_MAX {
            return;
        }
        let of_array = if alone { None } else { self.statuses_of_array(job, kind) };
        if !alone && of_array.is_none() {
            // Another task reports for the array.
            return;
        }
        let took = match (kind, job.start, job.end) {
            (mail_types::BEGIN, Some(start), _) => start.since(job.submit),
            (_, Some(start), end) => end.unwrap_or(at).since(job.counts_from(start)),
            (_, None, _) => Span(0),
        };
        let exit_status = job.exit_status;
        let event = MailEvent { kind, at, took, base, exit_status, of_array };
        self.change_job(at, id, |job, _| job.pending_mail.push(event));
    }

    /// The range of the tasks' wait statuses, if this event is the array's first start or last end.
    fn statuses_of_array(&self, job: &Job, kind: u16) -> Option<(u32, u32)> {
        let array = self.index.arrays.get(&job.array.as_ref()?.job)?;
        let is_whole = match kind {
            mail_types::BEGIN => array.tally.started == u32::from(job.start.is_some()),
            _ => array.tally.pending + array.running == u32::from(!job.base.is_terminal()),
        };
        if !is_whole {
            return None;
        }
        let statuses = array.records.iter().map(|id| self.jobs[id].exit_status);
        work::count(array.records.len());
        let widen = |(low, high): (u32, u32), status: u32| (low.min(status), high.max(status));
        Some(statuses.fold((u32::MAX, 0), widen))
    }

    /// Queues `FAIL` for a failure if it is requested, or else `END` (`job_completion_logger`). An
    /// attempt that is requeued after a node failure or a preemption ends too.
    pub(crate) fn queue_end_mail(&mut self, at: Time, id: JobId) {
        if self.version() < CLUSTER_VERSION_LIMITS
            || flurm_base::planted::is("model_omits_end_mail_of_failed_jobs")
        {
            return legacy::rules::queue_end_mail(self, at, id);
        }
        let job = &self.jobs[&id];
        let (types, is_requeued) = (job.spec.mail.types, job.base == JobBase::Pending);
        let is_summary = job.array.is_some() && types & mail_types::ARRAY_TASKS == 0;
        let (base, has_failed) = match job.base {
            _ if types == 0 => return,
            JobBase::Pending if is_summary => return,
            _ if is_summary => {
                let statuses = self.statuses_of_array(job, mail_types::END);
                (job.base, statuses.is_some_and(|(_, highest)| highest >> 8 != 0))
            }
            JobBase::Pending if job.end_cause == Some(EndCause::Preempted) => {
                (JobBase::Preempted, false)
            }
            JobBase::Pending if job.reason == Reason::NodeDown => (JobBase::NodeFail, true),
            base => (base, !matches!(base, JobBase::Completed | JobBase::Cancelled)),
        };
        if is_summary && types & mail_types::REQUEUE != 0 && self.ends_requeued_array(job) {
            self.queue_mail_with_state(at, id, mail_types::REQUEUE, base);
        }
        if base != JobBase::Pending {
            let reports_failure = has_failed && types & mail_types::FAIL != 0;
            let kind = if reports_failure { mail_types::FAIL } else { mail_types::END };
            self.queue_mail_with_state(at, id, kind, base);
        }
        if is_requeued {
            self.queue_mail_with_state(at, id, mail_types::REQUEUE, base);
        }
    }

    /// Whether a task is the last to end in an array of which any task has been requeued.
    fn ends_requeued_array(&self, job: &Job) -> bool {
        let array = job.array.as_ref().and_then(|array| self.index.arrays.get(&array.job));
        self.statuses_of_array(job, mail_types::END).is_some()
            && array.is_some_and(|array| array.records.iter().any(|id| self.jobs[id].restarts > 0))
    }

    /// The order for a job's oldest mail; one at a time preserves their sequence.
    pub(crate) fn mail_order(&self, id: JobId) -> Option<Order> {
        let event = self.jobs.get(&id)?.pending_mail.first()?;
        Some(Order::Mail { job: id, kind: event.kind, written: event.at })
    }

    pub(crate) fn mail_sent(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        kind: u16,
        written: Time,
    ) -> Reply {
        let first = self.jobs.get(&id).and_then(|job| job.pending_mail.first());
        if first.is_none_or(|event| (event.kind, event.at) != (kind, written)) {
            return Reply::Stale;
        }
        self.change_job(cx.at, id, |job, _| job.pending_mail.remove(0));
        cx.events.push(Event::JobChanged(id));
        Reply::Done
    }
}
