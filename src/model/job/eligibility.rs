//! `EligibleTime` and `AccrueTime` of a pending job.
//!
//! A job is eligible from its begin time while that is in the future, and otherwise from the moment
//! at which nothing but the scheduler keeps it pending (`job_independent`). Its age counts from the
//! first such time. If limits are enforced, a hold or a dependency resets the age.

use flurm_base::{JobId, Time};

use crate::sentinels::NOT_ACCRUING;
use crate::{
    CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, Hold, Job, Limit, PartitionName,
    Reason, Start, enforce, priority_flags,
};

/// Maximum number of pending jobs that a start searches for one that blocks its partition.
const BLOCKERS_MAX: usize = 100;

impl Job {
    /// Whether a hold or a dependency keeps the job pending.
    pub(crate) fn is_blocked(&self, at: Time) -> bool {
        self.hold != Hold::None || self.dependency_reason(at).is_some()
    }

    /// Whether Slurm would have held the job, because it fits nowhere. It is listed with priority 0,
    /// but needs no release once it fits.
    pub fn is_unsatisfiable(&self) -> bool {
        self.reason == Reason::BadConstraints
            && self.is_startable()
            && self.partitions.len() == 1
            && self.spec.requests.reservation.is_none()
    }

    pub(crate) fn has_void_begin(&self, now: Time) -> bool {
        self.reason == Reason::ArrayTaskLimit && self.eligible.is_some_and(|since| since <= now)
    }

    /// The reason that clients show. A hold stays visible while the job runs and after its end.
    pub fn shown_reason(&self) -> Reason {
        match (self.reason, self.hold) {
            (Reason::None | Reason::Cleaning, Hold::User) => Reason::HeldUser,
            (Reason::None | Reason::Cleaning, Hold::Admin) => Reason::HeldAdmin,
            (reason, _) => reason,
        }
    }
}

impl Cluster {
    /// Whether a job loses its age when it ceases to be eligible.
    pub fn resets_age(&self) -> bool {
        self.settings.accounting.enforce & enforce::LIMITS != 0 && !self.accrues_always()
    }

    pub(super) fn accrues_always(&self) -> bool {
        let rules = self.settings.priority.as_ref();
        rules.is_some_and(|rules| rules.has(priority_flags::ACCRUE_ALWAYS))
    }

    /// `EligibleTime` as clients show it at `now`. A begin time is void if it passes while the job
    /// waits for another.
    pub fn eligible_time(&self, job: &Job, now: Time) -> Option<Time> {
        let now = job.end.unwrap_or(now);
        job.eligible.filter(|since| match job.reason {
            Reason::Dependency => job.spec.begin.is_some() && since.secs() >= now.secs(),
            Reason::ArrayTaskLimit => *since > now,
            _ => true,
        })
    }

    /// The begin time that stays a job's `EligibleTime` when its dependency is evaluated, although
    /// it has come. Slurm clears it only in a later second, while the job waits and is not held.
    pub(crate) fn begin_kept_by_evaluation(
        &self,
        at: Time,
        job: &Job,
        has_failed: bool,
    ) -> Option<Time> {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return None;
        }
        let has_come = |begin: &Time| job.submit < *begin && *begin <= at;
        let begin = job.spec.begin.filter(has_come).filter(|begin| job.eligible == Some(*begin))?;
        let was_tested = job.reason != Reason::DependencyNeverSatisfied && begin.secs() < at.secs();
        (job.hold != Hold::None || has_failed && !was_tested).then_some(begin)
    }

    /// Forgets a begin time that has passed while the job's array was at its throttle.
    pub(super) fn leave_throttle(&mut self, at: Time, id: JobId) {
        if self.jobs[&id].has_void_begin(at) {
            let resets_age = self.resets_age();
            self.change_job(at, id, |job, _| {
                job.eligible = None;
                job.accrue.take_if(|_| resets_age);
            });
        }
    }

    /// `AccrueTime` as clients show it at `now`.
    pub fn accrue_time(&self, job: &Job, now: Time) -> Option<Time> {
        if self.accrues_always() {
            // A refused job has one only if it was counted against limits, which follows selection.
            let is_counted = self.enforces_limits() && job.accrue != Some(NOT_ACCRUING);
            return (is_counted || !job.was_rejected()).then_some(job.submit);
        }
        // The scheduler sets it, and Slurm starts an allocation, or refuses a job, without that.
        let is_prompt = job.start.is_some_and(|start| start.since(job.submit).as_secs() == 0);
        if is_prompt && (!job.is_batch() && job.het.is_none() || job.spec.rejection().is_some()) {
            return None;
        }
        let is_deferred = job.spec.begin.is_some_and(|begin| begin > job.start.unwrap_or(now))
            || job.has_void_begin(now);
        let is_blocked = job.accrue.is_none() && (job.hold != Hold::None || job.depends.is_some())
            || job.reason == Reason::InvalidAccount && job.accrue.is_none();
        job.accrues_since().filter(|_| !(self.resets_age() && (is_deferred || is_blocked)))
    }

    /// Whether an array or a released job is in its first pass, before which the last of its partitions
    /// has kept it from becoming eligible (`set_job_elig_time`). It gets no accrue time in that pass.
    fn is_eligible_late(&self, at: Time, job: &Job) -> bool {
        let has_waited =
            matches!(job.reason, Reason::Resources | Reason::Priority | Reason::ArrayTaskLimit);
        let applies = !has_waited
            && job.accrue.or(job.eligible).is_none_or(|since| since.secs() == at.secs())
            && (job.array.is_some() || job.submit.secs() < at.secs())
            && job.restarts == 0
            && job.spec.begin.is_none()
            && self.version() >= CLUSTER_VERSION_DETAILS;
        applies && job.partitions.last().is_some_and(|last| self.exceeds_own_limits(job, last))
    }

    /// Whether a partition's state, `MaxTime` or node counts exclude a job, regardless of its QOS.
    pub(crate) fn exceeds_own_limits(&self, job: &Job, name: &PartitionName) -> bool {
        self.partition(name).is_some_and(|partition| {
            let (conf, size) = (&partition.conf, &job.spec.size);
            let misses = |max| max < conf.nodes_min || Limit::Max(size.nodes_min) > conf.nodes_max;
            !conf.state.starts()
                || job.spec.time_limit > Some(conf.time_max)
                || size.nodes_max.or(size.tasks).is_some_and(misses)
        })
    }

    /// Whether a job waits for resources in a partition, so that only backfill starts others there.
    pub(crate) fn is_blocked_partition(&self, name: &PartitionName) -> bool {
        let blocks = |job: &Job| job.reason == Reason::Resources && job.partitions.contains(name);
        self.pending().take(BLOCKERS_MAX).any(blocks)
    }

    /// Removes the accrue time of a task of such an array as it starts, unless only backfill could start it.
    /// An allocation that starts at its submission has none either.
    pub(super) fn skip_accrual(&mut self, at: Time, start: &Start) {
        let job = &self.jobs[&start.job];
        let is_prompt = !job.is_batch() && job.het.is_none() && at.since(job.submit).as_secs() == 0;
        if is_prompt && self.version() >= CLUSTER_VERSION_DETAILS && job.reason == Reason::None
            || self.is_eligible_late(at, job) && !self.is_blocked_partition(&start.partition)
        {
            self.change_job(at, start.job, |job, _| job.accrue = Some(NOT_ACCRUING));
        }
    }

    /// The same for the other tasks, if that pass reaches their throttle.
    pub(super) fn skip_accrual_at_throttle(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        if self.array_is_full(job) && self.is_eligible_late(at, job) {
            self.change_job(at, id, |job, _| job.accrue = None);
        }
    }

    /// Brings a pending job's eligible and accrue times up to date.
    pub(crate) fn update_eligibility(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        if self.version() < CLUSTER_VERSION_LIMITS || !job.is_startable() {
            return;
        }
        let is_invalid = matches!(job.reason, Reason::InvalidAccount | Reason::InvalidQos);
        let is_blocked = is_invalid || job.is_blocked(at);
        let eligible = match job.spec.begin.filter(|begin| *begin > at) {
            Some(begin) => Some(begin),
            None if is_invalid && job.hold == Hold::None && self.has_lost_association(job) => {
                job.eligible
            }
            None if is_blocked || self.array_is_full(job) => None,
            None if self.awaits_reservation(at, job) => {
                job.eligible.filter(|since| *since < at || job.spec.begin == Some(*since))
            }
            None => Some(job.eligible.map_or(at, |since| since.min(at))),
        };
        let accrue = match job.accrue {
            _ if is_blocked && self.resets_age() => None,
            // The job has not been eligible at any time since its submission.
            Some(since) if since == at && job.submit == at && !self.array_is_full(job) => eligible,
            since => since.or(eligible),
        };
        if (eligible, accrue) != (job.eligible, job.accrue) {
            self.change_job(at, id, |job, _| (job.eligible, job.accrue) = (eligible, accrue));
        }
    }

    pub(super) fn awaits_reservation(&self, at: Time, job: &Job) -> bool {
        let requests = &job.spec.requests;
        let name = requests.reservation.as_ref().filter(|_| requests.reservations_any.is_empty());
        name.and_then(|name| self.reservations.get(name))
            .is_some_and(|own| own.start > at && own.flags & crate::reservation_flags::FLEX == 0)
    }
}
