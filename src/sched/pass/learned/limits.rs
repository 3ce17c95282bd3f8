//! Learned limits: how long backfill expects a job to run at most.
//!
//! Where users keep a default limit, every gap is shorter than every job's limit, and backfill has
//! nothing to work with. So a job is planned with twice the longest time that its user's recent jobs
//! took, plus [`SLACK`]. That is no guarantee, so the time limits apply again for an overdue job.

use flurm_base::{JobId, Span, Time};
use flurm_model::{Cluster, JobBase, JobSpec, Limit};

use crate::pass::state::Pass;
use crate::{JobView, PartitionView, Policy};

/// The least learned limit.
const SLACK: Span = Span::secs(2 * 3_600);
/// A job is overdue once its wait exceeds the longest in its partition by this much.
const OVERDUE: Span = Span::secs(24 * 3_600);

/// The learned limit of a job that has run for `ran`. `None` without a history, and for a time limit
/// that is short or absent.
fn learned_limit(cluster: &Cluster, spec: &JobSpec, limit: Limit, ran: Span) -> Option<Span> {
    (Span::secs(u64::from(limit.or(0)) * 60) > SLACK).then_some(())?;
    let times = cluster.likely_run_times(spec, limit).into_iter().map(|(time, _)| time);
    let longest = times.max()?.max(ran);
    // The prediction is higher for a user whose jobs keep outlasting theirs.
    Some((longest + longest).max(cluster.predicted_run_time(spec, limit)?) + SLACK)
}

impl Policy {
    /// When a running job reaches its learned limit, which grows so that it never does.
    pub(crate) fn learned_end(&self, job: JobId, now: Time) -> Option<Time> {
        let job = self.job(job).filter(|job| job.base == JobBase::Running)?;
        let ran = job.time_run(now);
        Some(now + (learned_limit(self.cluster()?, &job.spec, job.time_limit, ran)? - ran))
    }
}

impl Pass<'_> {
    /// The time for which backfill books a job.
    pub(crate) fn planned_length(&self, job: &JobView, partition: &PartitionView) -> Span {
        match self.backfill.as_ref().is_some_and(|it| it.uses_learned_limits) {
            true => self.learned_length(job, partition),
            false => self.full_length(job, partition),
        }
    }

    fn learned_length(&self, job: &JobView, partition: &PartitionView) -> Span {
        let (limit, full) = (job.time_limit_in(partition), self.full_length(job, partition));
        let learned = |cluster| learned_limit(cluster, &job.spec, limit, Span(0));
        self.policy.cluster().and_then(learned).map_or(full, |learned| learned.min(full))
    }

    /// Whether a job would end only after the partition's longest wait, even if it started now.
    pub(super) fn may_set_longest_wait(&self, job: &JobView, partition: &PartitionView) -> bool {
        let (wait, longest) = self.waits(job, partition);
        wait + self.learned_length(job, partition) > longest.max(SLACK)
    }

    /// Whether a job has waited so long that only time limits may count.
    pub(crate) fn is_overdue(&self, job: &JobView, partition: &PartitionView) -> bool {
        self.policy.learns_run_times && {
            let (wait, longest) = self.waits(job, partition);
            wait > longest + OVERDUE
        }
    }

    /// The time since the job became eligible, and the longest wait in the partition.
    fn waits(&self, job: &JobView, partition: &PartitionView) -> (Span, Span) {
        let (now, name) = (self.snapshot.now, &partition.conf.name);
        let eligible = self.policy.job(job.id).and_then(|record| record.eligible);
        let longest = self.policy.cluster().map_or(Span(0), |it| it.longest_wait(name, now));
        (now.since(eligible.unwrap_or(now)), longest)
    }
}
