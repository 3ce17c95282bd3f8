//! A job's end after `--deadline` or `scontrol update EndTime=`. A time limit has whole minutes, so the
//! rest is kept beside it.

use flurm_base::{Span, Time};

use crate::{Job, JobSpec, Limit};

impl Job {
    /// The end of a run of `minutes` from `start`, with suspensions and `EndTime` updates.
    pub fn end_after(&self, start: Time, minutes: u32) -> Time {
        self.postponed(self.counts_from(start) + Span::secs(u64::from(minutes) * 60))
    }

    /// Moves an `end` that follows from the job's start by what updates have added or removed.
    pub fn postponed(&self, end: Time) -> Time {
        Time::from_micros(
            end.micros().saturating_add(self.spec.requests.details.end_offset.unwrap_or(0)),
        )
    }

    /// Makes the running job end at `end` once it has `spec`.
    pub(super) fn move_end(&self, spec: &mut JobSpec, end: Time) {
        let Some(start) = self.start.map(|start| self.counts_from(start)) else { return };
        let old = self.time_limit_end().unwrap_or(start);
        // As in Slurm, the division truncates, so a shorter limit is rounded up.
        let minutes = i64::from(self.time_limit.or(0)) + (end.secs() - old.secs() + 30) / 60;
        let minutes = u32::try_from(minutes.max(1)).unwrap_or(u32::MAX).min(u32::MAX - 2);
        spec.time_limit = Some(Limit::Max(minutes));
        let offset =
            end.micros().saturating_sub((start + Span::secs(u64::from(minutes) * 60)).micros());
        spec.requests.details.set_end_offset(Some(offset));
    }

    /// Moves an end that a shorter time limit has put before `now`. `OverTimeLimit` counts from there.
    pub(super) fn end_no_sooner(&mut self, now: Time) {
        if self.time_limit_end().is_none_or(|end| end >= now) {
            return;
        }
        self.clear_end_offset();
        let offset = self.time_limit_end().map(|end| now.micros().saturating_sub(end.micros()));
        self.details_mut().set_end_offset(offset);
    }

    /// As in Slurm, a running job whose limit is removed counts its time from `now`, also for a later limit.
    pub(super) fn count_unlimited_from(&mut self, now: Time) {
        let offset = self.start.map(|start| now.micros() - self.counts_from(start).micros());
        self.details_mut().set_end_offset(offset);
    }

    /// Extends the time limit by the time since the job's start.
    pub(crate) fn count_time_limit_from(&mut self, now: Time) {
        let Some(start) = self.start.filter(|start| start.secs() < now.secs()) else { return };
        if self.time_limit_end().is_some() {
            self.details_mut().set_end_offset(Some(now.micros() - start.micros()));
        }
    }

    /// Shortens the time limit of a job that starts at `now` to its deadline. A job that
    /// requested no limit has that one in later attempts too.
    pub(super) fn meet_deadline(&mut self, now: Time) {
        let limit = self.time_limit_from(now);
        if limit < self.time_limit && self.spec.time_limit.is_none() {
            self.spec_mut().time_limit = Some(limit);
        }
        self.time_limit = limit;
    }
}
