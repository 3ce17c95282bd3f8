//! Job mail. Events are queued in the job record until a leader has run `MailProg`.
//!
//! Each event copies the values it reports, because a requeue resets them in the job.

use flurm_base::{AttemptId, JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Events;
use crate::{Cluster, Event, Job, JobBase, Limit, Order, Reply};

/// The bits of `--mail-type` (slurm.h, `MAIL_*`).
pub mod mail_types {
    /// The job started.
    pub const BEGIN: u16 = 1 << 0;
    /// The job completed or was cancelled.
    pub const END: u16 = 1 << 1;
    /// The job failed.
    pub const FAIL: u16 = 1 << 2;
    /// The job was requeued.
    pub const REQUEUE: u16 = 1 << 3;
    /// The job reached its time limit.
    pub const TIME_LIMIT: u16 = 1 << 4;
    /// The job reached 90% of its time limit.
    pub const TIME_90: u16 = 1 << 5;
    /// The job reached 80% of its time limit.
    pub const TIME_80: u16 = 1 << 6;
    /// The job reached 50% of its time limit.
    pub const TIME_50: u16 = 1 << 7;
    /// Burst buffer stage-out and teardown finished.
    pub const STAGE_OUT: u16 = 1 << 8;
    /// Send mail per array task instead of per array.
    pub const ARRAY_TASKS: u16 = 1 << 9;
    /// A dependency can never be satisfied.
    pub const INVALID_DEPEND: u16 = 1 << 10;
}

/// Maximum unsent mail events per job; further ones are dropped.
pub(crate) const MAIL_QUEUE_MAX: usize = 16;
/// Time limit thresholds, with the tenths of the limit that remain.
const TIME_MARKS: [(u16, u64); 4] = [
    (mail_types::TIME_LIMIT, 0),
    (mail_types::TIME_90, 1),
    (mail_types::TIME_80, 2),
    (mail_types::TIME_50, 5),
];

/// A job event to report by mail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailEvent {
    /// One of [`mail_types`].
    pub kind: u16,
    /// When it was queued.
    pub at: Time,
    /// Time in the queue for `BEGIN`; otherwise run time.
    pub took: Span,
    /// The job's state.
    pub base: JobBase,
    /// Wait status of the batch script.
    pub exit_status: u32,
    /// For mail about a whole array: the lowest and highest wait status of its tasks.
    pub of_array: Option<(u32, u32)>,
}

impl Job {
    /// The time and mail type of the next requested time limit threshold.
    pub(crate) fn mark_next(&self) -> Option<(Time, u16)> {
        let Limit::Max(minutes) = self.time_limit else { return None };
        let end = self.time_limit_end()?;
        let wanted = self.spec.mail.types & !self.marks_told;
        let tenth = Span::secs(u64::from(minutes) * 6);
        let marks = TIME_MARKS.iter().filter(|(mark, _)| wanted & mark != 0);
        marks.map(|(mark, left)| (end - Span(tenth.0 * left), *mark)).min()
    }
}

impl Cluster {
    /// Attempts that passed a time limit threshold, for `Command::MarkPassed`.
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
        self.change_job(at, id, |job, _| job.marks_told |= mark);
        self.queue_mail(at, id, mark);
        Reply::Done
    }

    /// Queues mail if the job's `--mail-type` includes `kind`.
    pub(crate) fn queue_mail(&mut self, at: Time, id: JobId, kind: u16) {
        let job = &self.jobs[&id];
        let types = job.spec.mail.types;
        let alone = job.array.is_none() || types & mail_types::ARRAY_TASKS != 0;
        if types & kind == 0 || job.letters.len() >= MAIL_QUEUE_MAX {
            return;
        }
        let of_array = match (alone, self.statuses_of_array(job, kind)) {
            (true, _) => None,
            (false, Some(statuses)) => Some(statuses),
            // Another task reports for the array.
            (false, None) => return,
        };
        let took = match (kind, job.start, job.end) {
            (mail_types::BEGIN, Some(start), _) => start.since(job.submit),
            (_, Some(start), end) => end.unwrap_or(at).since(job.counts_from(start)),
            (_, None, _) => Span(0),
        };
        let (base, exit_status) = (job.base, job.exit_status);
        let event = MailEvent { kind, at, took, base, exit_status, of_array };
        self.change_job(at, id, |job, _| job.letters.push(event));
    }

    /// The range of the tasks' wait statuses, if this event is the array's first start or last end.
    fn statuses_of_array(&self, job: &Job, kind: u16) -> Option<(u32, u32)> {
        let array = self.index.arrays.get(&job.array.as_ref()?.job)?;
        let records = array.records.iter().filter_map(|id| self.jobs.get(id));
        let others = records.clone().filter(|other| other.id != job.id);
        let whole = match kind {
            mail_types::BEGIN => others.into_iter().all(|other| other.start.is_none()),
            _ => others.into_iter().all(|other| other.base.is_terminal()),
        };
        let statuses = records.map(|record| record.exit_status);
        let (low, high) = (statuses.clone().min()?, statuses.max()?);
        whole.then_some((low, high))
    }

    /// Queues the `END`, `FAIL` or `REQUEUE` mail that matches the job's state.
    pub(crate) fn queue_end_mail(&mut self, at: Time, id: JobId) {
        let kind = match self.jobs[&id].base {
            JobBase::Pending => mail_types::REQUEUE,
            JobBase::Completed | JobBase::Cancelled => mail_types::END,
            _ => mail_types::FAIL,
        };
        self.queue_mail(at, id, kind);
    }

    /// The order for a job's oldest mail; one at a time preserves their sequence.
    pub(crate) fn mail_order(&self, id: JobId) -> Option<Order> {
        let event = self.jobs.get(&id)?.letters.first()?;
        Some(Order::Mail { job: id, kind: event.kind, written: event.at })
    }

    pub(crate) fn mail_sent(
        &mut self,
        at: Time,
        id: JobId,
        kind: u16,
        written: Time,
        events: &mut Events,
    ) -> Reply {
        let first = self.jobs.get(&id).and_then(|job| job.letters.first());
        if first.is_none_or(|event| (event.kind, event.at) != (kind, written)) {
            return Reply::Stale;
        }
        self.change_job(at, id, |job, _| job.letters.remove(0));
        events.push(Event::JobChanged(id));
        Reply::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{ALICE, Kit, spec};
    use crate::{Command, JobSpec, Mail};

    fn submits(kit: &mut Kit, types: u16) -> JobId {
        let time_limit = Some(Limit::Max(10));
        let mail = Mail { types, user: None };
        kit.try_submit(JobSpec { mail: mail.into(), time_limit, ..spec() }).expect("accepted")
    }

    fn sent(kit: &mut Kit, job: JobId, kind: u16) -> Reply {
        let at = kit.now;
        let event = kit.job(job).letters.first().cloned();
        let written = event.map_or(at, |event| event.at);
        kit.apply(&Command::MailSent { at, job, kind, written }).reply
    }

    #[test]
    fn mail_is_sent_in_order_and_delays_the_purge() {
        let mut kit = Kit::new(1);
        let job = submits(&mut kit, mail_types::BEGIN | mail_types::END);
        kit.starts(job, &["n1"]);
        kit.launches(job, "n1");
        kit.passes(5);
        kit.ends(job, "n1", 0);
        kit.epilog(job, "n1");
        assert_eq!(kit.orders(), ["mail 1 1"]);
        assert_eq!(sent(&mut kit, job, mail_types::END), Reply::Stale);
        assert_eq!(kit.cluster.purge_next(), None);
        assert_eq!(sent(&mut kit, job, mail_types::BEGIN), Reply::Done);
        let event = kit.job(job).letters[0].clone();
        assert_eq!((event.kind, event.base), (mail_types::END, JobBase::Completed));
        assert_eq!(event.took, Span::secs(5));
        assert_eq!(sent(&mut kit, job, mail_types::END), Reply::Done);
        assert!(kit.cluster.purge_next().is_some());
    }

    #[test]
    fn each_time_limit_threshold_is_reported_once() {
        let mut kit = Kit::new(1);
        let job = submits(&mut kit, mail_types::TIME_50 | mail_types::TIME_90);
        kit.starts(job, &["n1"]);
        let attempt = kit.attempt(job);
        let begins = kit.now;
        for (mark, seconds) in [(mail_types::TIME_50, 300), (mail_types::TIME_90, 540)] {
            assert_eq!(kit.cluster.mark_next(), Some(begins + Span::secs(seconds)));
            let at = begins + Span::secs(seconds);
            let passed = Command::MarkPassed { at, job, attempt };
            assert_eq!(kit.apply(&passed).reply, Reply::Done);
            assert_eq!(kit.apply(&passed).reply, Reply::Stale);
            assert_eq!(kit.job(job).letters.last().map(|event| event.kind), Some(mark));
        }
        assert_eq!(kit.cluster.mark_next(), None);
        kit.cancels(job, ALICE);
        assert_eq!(kit.job(job).letters.len(), 2, "its end was not asked for");
    }
}
