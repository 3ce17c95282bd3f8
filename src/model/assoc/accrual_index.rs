//! The eligible jobs by their status under the [limits on accrual](super::accrual).
//!
//! Most jobs of a long queue either keep their place or wait behind a full limit, and a plan changes
//! neither. This index counts the former and orders the latter, so that a plan need not read them.

use flurm_base::{JobId, Time, work};
use imbl::{OrdMap, OrdSet};

use crate::sentinels::NOT_ACCRUING;
use crate::{Cluster, Hold, Job, PartitionName};

/// Whether an eligible job has a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    /// Its place has outlasted a pass, and is kept even if the limit is lowered.
    Kept,
    /// As `Kept`, but only from the time at which the delay of a dependency ends.
    KeptAfterDelay,
    /// It accrues, and may still lose its place.
    Provisional,
    /// It waits for a place.
    Waiting,
}

impl Status {
    pub(super) fn of(job: &Job) -> Self {
        if job.accrue == Some(NOT_ACCRUING) {
            Self::Waiting
        } else if job.last_sched <= job.accrue.max(job.eligible) {
            Self::Provisional
        } else if job.depends.is_some() {
            Self::KeptAfterDelay
        } else {
            Self::Kept
        }
    }

    pub(super) const fn is_kept(self) -> bool {
        matches!(self, Self::Kept | Self::KeptAfterDelay)
    }
}

/// UID, account, QOS and partition. Jobs with equal values have the same accrue limits.
type Class = (u32, Option<String>, Option<String>, PartitionName);

/// The jobs of one class that are eligible, or will be as time passes. Never empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ClassJobs {
    /// By status and eligible time.
    jobs: OrdSet<(Status, Time, JobId)>,
    /// The number of [`Status::Kept`] jobs, counting every task of an array.
    kept_tasks: u64,
}

impl ClassJobs {
    /// Any of the jobs.
    pub(super) fn representative<'c>(&self, cluster: &'c Cluster) -> &'c Job {
        work::tick();
        &cluster.jobs[&self.jobs.get_min().expect("a class is never empty").2]
    }

    /// The jobs with a status that are eligible at `now`, longest first.
    pub(super) fn eligible<'c>(
        &'c self,
        cluster: &'c Cluster,
        status: Status,
        now: Time,
    ) -> impl Iterator<Item = &'c Job> {
        let (first, last) = (Time::MIN, JobId(u32::MAX));
        let entries = self.jobs.range((status, first, JobId(0))..=(status, now, last));
        let jobs = entries.inspect(|_| work::tick()).map(|(_, _, id)| &cluster.jobs[id]);
        jobs.filter(move |job| job.dependency_reason(now).is_none())
    }

    /// The number of places that are kept at `now`.
    pub(super) fn kept_places(&self, cluster: &Cluster, now: Time) -> u32 {
        // A job with a place is not yet eligible only if the clock has stepped back.
        let after_now = self.jobs.range((Status::Kept, now, JobId(0))..);
        let kept = after_now.take_while(|(status, ..)| *status == Status::Kept);
        let early = kept.filter(|(_, eligible, _)| *eligible > now);
        let early: u64 = early.map(|(_, _, id)| tasks(&cluster.jobs[id])).sum();
        let delayed: u64 = self.eligible(cluster, Status::KeptAfterDelay, now).map(tasks).sum();
        u32::try_from(self.kept_tasks - early + delayed).unwrap_or(u32::MAX)
    }
}

fn tasks(job: &Job) -> u64 {
    u64::from(job.tasks_waiting().max(1))
}

/// The pending jobs that only time can keep from being eligible, by class.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AccrualIndex(OrdMap<Class, ClassJobs>);

impl AccrualIndex {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let mut index = Self::default();
        cluster.jobs.values().for_each(|job| index.count(job, true));
        index
    }

    pub(super) fn classes(&self) -> impl Iterator<Item = &ClassJobs> {
        self.0.values()
    }

    /// Adds a job, or removes one that was added.
    pub(crate) fn count(&mut self, job: &Job, add: bool) {
        let is_queued = job.is_startable()
            && job.hold == Hold::None
            && job.dependency_reason(Time::MAX).is_none();
        let Some(eligible) = job.eligible.filter(|_| is_queued) else { return };
        let spec = &job.spec;
        let class = (spec.uid, spec.account.clone(), spec.qos.clone(), job.partition.clone());
        let status = Status::of(job);
        let kept = if status == Status::Kept { tasks(job) } else { 0 };
        if add {
            let own = self.0.entry(class).or_default();
            own.jobs.insert((status, eligible, job.id));
            own.kept_tasks += kept;
            return;
        }
        let own = self.0.get_mut(&class).expect("an index and the state agree");
        own.jobs.remove(&(status, eligible, job.id)).expect("an index and the state agree");
        own.kept_tasks -= kept;
        if own.jobs.is_empty() {
            self.0.remove(&class);
        }
    }
}
