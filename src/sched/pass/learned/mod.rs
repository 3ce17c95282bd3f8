//! `bf_learned_times`: backfill in the order of predicted run times.
//!
//! Each level of the queue (expediting, reservations, a `PriorityTier`) is walked three times:
//!
//! 1. In priority order, for the jobs up to each partition's first waiting one, and for protected jobs
//!    until one of them is booked too.
//! 2. Shortest prediction first, for the others. Each starts if it fits around the bookings so far.
//! 3. In priority order again, which books those that are left and gives them their reasons.
//!
//! In the second walk a job only has to fit for its predicted time, provided that even its time limit
//! ends before [`Policy::delay_limit`] of every booked job. So a wrong prediction costs a bounded delay.
//! In all walks, [`limits`] replaces time limits that are far too long.

mod limits;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use flurm_base::{JobId, Span, Time};

use crate::pass::placement::NodeRequest;
use crate::pass::queue::{Entry, is_same_level};
use crate::pass::state::Pass;
use crate::{JobView, PartitionView, Policy};

/// How far a prediction may reach into a booking. The booked job usually starts earlier anyhow,
/// because the jobs that it waits for end before their limits.
const OVERLAP: Span = Span::secs(30 * 60);

impl Policy {
    /// The time until which mispredicted jobs may delay a booked one. Its wait is then still below the
    /// longest that its partition has seen.
    pub(crate) fn delay_limit(&self, job: JobId, partition: &str, now: Time) -> Time {
        let limit = self.cluster().and_then(|cluster| {
            let allowance = Span(cluster.longest_wait(partition, now).0 / 5 * 3);
            Some(cluster.job(job)?.eligible? + allowance)
        });
        match flurm_base::planted::is("sched_trusts_every_prediction") {
            true => Time::MAX,
            false => limit.unwrap_or(now),
        }
    }
}

impl<'a> Pass<'a> {
    pub(super) fn walk_by_prediction(
        &mut self,
        queue: &[Entry<'a>],
        each: &mut impl FnMut(&mut Self, &'a JobView, &'a PartitionView),
    ) {
        let mut levels = queue.chunk_by(is_same_level).peekable();
        while let Some(level) = levels.next() {
            let (mut behind, mut protected) = (Vec::new(), BTreeSet::new());
            for &(job, partition) in level {
                let (name, is_behind) =
                    (&partition.conf.name, self.may_be_reordered((job, partition)));
                if is_behind
                    && (protected.contains(name) || !self.may_set_longest_wait(job, partition))
                {
                    behind.push((job, partition));
                } else if !self.step((job, partition), each) {
                    return;
                } else if is_behind && self.backfill.iter().any(|it| it.start_of(job.id).is_some())
                {
                    protected.insert(name);
                }
            }
            if self.ends_early && levels.peek().is_none() {
                behind.retain(|(job, _)| !self.lacks_cpus(job, Span::secs(1)));
            }
            let mut order = Vec::from_iter(behind.iter().map(|it| (self.prediction(*it), *it)));
            order.sort_by_key(|(predicted, _)| *predicted);
            for (predicted, entry) in order {
                self.predicted = Some(predicted);
                let continues = self.step(entry, each);
                self.predicted = None;
                if !continues {
                    return;
                }
            }
            // Whatever fits has started, so further bookings serve only the levels below.
            let is_last = levels.peek().is_none();
            if is_last && self.ends_early || !self.walk_in_order(&behind, is_last, each) {
                return;
            }
            // No job delays one of a higher level.
            self.backfill.iter_mut().for_each(|backfill| backfill.forbid_delays());
        }
    }

    fn may_be_reordered(&self, (job, partition): Entry<'a>) -> bool {
        self.is_behind(job, partition)
            && job.het.is_none()
            && job.spec.requests.reservation.is_none()
    }

    fn prediction(&self, (job, partition): Entry<'a>) -> Span {
        let limit = job.time_limit_in(partition);
        let predicted =
            self.policy.cluster().and_then(|it| it.predicted_run_time(&job.spec, limit));
        predicted.unwrap_or_else(|| self.full_length(job, partition))
    }

    /// Starts the tasks of a job that fit now. A job that does not is left to the third walk.
    pub(super) fn start_by_prediction(&mut self, (job, partition): Entry<'a>, predicted: Span) {
        let full = self.gap_needed(job, partition);
        let ends_by = self.snapshot.now + self.full_length(job, partition);
        let may_overrun = self.backfill.as_ref().is_some_and(|it| ends_by <= it.delay_limit());
        let length =
            if may_overrun { (predicted - OVERLAP).max(Span::secs(1)).min(full) } else { full };
        let started = self.started.get(&job.id).copied().unwrap_or(0);
        for _ in started..job.tasks_startable.min(job.tasks) {
            if !self.may_start_more()
                || self.lacks_cpus(job, length)
                || self.waits_for(job, partition).is_some()
                || self.is_paused(partition)
                || self.must_follow(job, partition)
                || self.lacks_imex_channels(job, partition)
            {
                return;
            }
            let Ok(bounds) = self.bounds(job, partition) else { return };
            let Some(licenses) = self.choose_licenses(job, full) else { return };
            let demands = self.demands(job, partition);
            let request = NodeRequest { job, partition, demands: &demands, bounds: &bounds };
            let placed = self.place_job(request, length);
            let Some(placed) = placed.filter(|it| self.limited(job, partition, it).is_none())
            else {
                return;
            };
            flurm_base::sometimes!(length < full, "a job was backfilled by its predicted run time");
            self.start_placed(request, placed, full, &licenses);
        }
    }
}
