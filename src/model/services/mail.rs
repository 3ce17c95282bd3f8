//! Mail about jobs: what there is to tell stands in the job until a leader has handed it to `MailProg`.
//!
//! Letters hold what was true when they were written: a requeued job has forgotten it since.

use flurm_base::{AttemptId, JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Events;
use crate::{Cluster, Event, Job, JobBase, Limit, Order, Reply};

/// What a job tells of (slurm.h, `MAIL_*`).
pub mod mail_types {
    /// It starts.
    pub const BEGIN: u16 = 1 << 0;
    /// It has ended, well or by hand.
    pub const END: u16 = 1 << 1;
    /// It has failed.
    pub const FAIL: u16 = 1 << 2;
    /// It is going to run again.
    pub const REQUEUE: u16 = 1 << 3;
    /// Its time is up.
    pub const TIME_LIMIT: u16 = 1 << 4;
    /// 90% of its time have passed.
    pub const TIME_90: u16 = 1 << 5;
    /// 80%.
    pub const TIME_80: u16 = 1 << 6;
    /// 50%.
    pub const TIME_50: u16 = 1 << 7;
    /// Its data are out of its burst buffer.
    pub const STAGE_OUT: u16 = 1 << 8;
    /// Each task of an array tells for itself.
    pub const ARRAY_TASKS: u16 = 1 << 9;
    /// What it waits for cannot come.
    pub const INVALID_DEPEND: u16 = 1 << 10;
}

/// Letters of a job that are not sent yet; more are dropped.
pub(crate) const LETTERS_MAX: usize = 16;
/// Marks of the time limit, with the tenths of it that are left then.
const TIME_MARKS: [(u16, u64); 4] = [
    (mail_types::TIME_LIMIT, 0),
    (mail_types::TIME_90, 1),
    (mail_types::TIME_80, 2),
    (mail_types::TIME_50, 5),
];

/// Something to tell by mail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailEvent {
    /// One of [`mail_types`].
    pub kind: u16,
    /// When it was written.
    pub at: Time,
    /// How long the job had waited when it began, or had run.
    pub took: Span,
    /// Its state.
    pub base: JobBase,
    /// How its script ended.
    pub exit_status: u32,
    /// It is about a whole array: the lowest and the highest status of its tasks.
    pub of_array: Option<(u32, u32)>,
}

impl Job {
    /// The next mark of the time limit that its user wants to hear of.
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
    /// Attempts that passed a mark of their time limit: each deserves `Command::MarkPassed`.
    pub fn marks_passed(&self, now: Time) -> impl Iterator<Item = (JobId, AttemptId)> {
        let due = self.index.marks.iter().take_while(move |(at, _)| *at <= now);
        due.map(|(_, id)| (*id, self.jobs[id].attempt))
    }

    /// When the next one does.
    pub fn mark_next(&self) -> Option<Time> {
        self.index.marks.first().map(|(at, _)| *at)
    }

    pub(crate) fn mark_passed(&mut self, at: Time, id: JobId, attempt: AttemptId) -> Reply {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        let due = job.and_then(Job::mark_next).filter(|(due, _)| *due <= at);
        let Some((_, mark)) = due else { return Reply::Stale };
        self.change_job(at, id, |job, _| job.marks_told |= mark);
        self.write_letter(at, id, mark);
        Reply::Done
    }

    /// Writes a letter if the job's user wants to hear of this.
    pub(crate) fn write_letter(&mut self, at: Time, id: JobId, kind: u16) {
        let job = &self.jobs[&id];
        let types = job.spec.mail.types;
        let alone = job.array.is_none() || types & mail_types::ARRAY_TASKS != 0;
        if types & kind == 0 || job.letters.len() >= LETTERS_MAX {
            return;
        }
        let of_array = match (alone, self.statuses_of_array(job, kind)) {
            (true, _) => None,
            (false, Some(statuses)) => Some(statuses),
            // Others of the array are to come.
            (false, None) => return,
        };
        let took = match (kind, job.start, job.end) {
            (mail_types::BEGIN, Some(start), _) => start.since(job.submit),
            (_, Some(start), end) => end.unwrap_or(at).since(job.counts_from(start)),
            (_, None, _) => Span(0),
        };
        let (base, exit_status) = (job.base, job.exit_status);
        let letter = MailEvent { kind, at, took, base, exit_status, of_array };
        self.change_job(at, id, |job, _| job.letters.push(letter));
    }

    /// The statuses of an array's tasks, if a task's news is that of the whole: the first start, the last
    /// end.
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

    /// An attempt is over, or a job that waited: what there is to tell of it.
    pub(crate) fn tell_of_end(&mut self, at: Time, id: JobId) {
        let kind = match self.jobs[&id].base {
            JobBase::Pending => mail_types::REQUEUE,
            JobBase::Completed | JobBase::Cancelled => mail_types::END,
            _ => mail_types::FAIL,
        };
        self.write_letter(at, id, kind);
    }

    /// One letter at a time, so that they are sent in their order.
    pub(crate) fn mail_order(&self, id: JobId) -> Option<Order> {
        let letter = self.jobs.get(&id)?.letters.first()?;
        Some(Order::Mail { job: id, kind: letter.kind, written: letter.at })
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
        if first.is_none_or(|letter| (letter.kind, letter.at) != (kind, written)) {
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
        let letter = kit.job(job).letters.first().cloned();
        let written = letter.map_or(at, |letter| letter.at);
        kit.apply(&Command::MailSent { at, job, kind, written }).reply
    }

    #[test]
    fn letters_are_sent_one_after_the_other_and_a_job_stays_until_they_are() {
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
        let letter = kit.job(job).letters[0].clone();
        assert_eq!((letter.kind, letter.base), (mail_types::END, JobBase::Completed));
        assert_eq!(letter.took, Span::secs(5));
        assert_eq!(sent(&mut kit, job, mail_types::END), Reply::Done);
        assert!(kit.cluster.purge_next().is_some());
    }

    #[test]
    fn marks_of_the_time_limit_are_told_once_each() {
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
            assert_eq!(kit.job(job).letters.last().map(|letter| letter.kind), Some(mark));
        }
        assert_eq!(kit.cluster.mark_next(), None);
        kit.cancels(job, ALICE);
        assert_eq!(kit.job(job).letters.len(), 2, "its end was not asked for");
    }
}
