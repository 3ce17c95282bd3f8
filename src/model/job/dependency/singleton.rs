//! `--dependency=singleton`: a job waits for the earlier jobs of the same name and user.

use flurm_base::{JobId, fnv1a, work};

use crate::{Allocation, Cluster, Job, JobBase};

/// Orders the pending, running and suspended jobs by UID and hash of the name. Within those, pending
/// jobs come last and in order of ID, so the first entry is the one most likely to block a singleton.
pub(crate) type NameKey = (u32, u32, bool, JobId);

impl Job {
    pub(crate) fn name_key(&self) -> Option<NameKey> {
        let is_pending = self.base == JobBase::Pending;
        let key = || (self.spec.uid, fnv1a(self.spec.name.bytes()), is_pending, self.id);
        (!self.base.is_terminal()).then(key)
    }

    /// Whether it is pending, and blocks the singletons of its name that have higher IDs.
    pub(super) fn blocks_later_singletons(&self) -> bool {
        let holds = self.allocation.as_deref().is_some_and(Allocation::is_open);
        self.base == JobBase::Pending && (self.is_startable() || holds)
    }
}

impl Cluster {
    /// A user's running and suspended jobs with a name, and then the pending ones up to ID `last`.
    pub(super) fn jobs_named<'c>(
        &'c self,
        uid: u32,
        name: &'c str,
        last: JobId,
    ) -> impl Iterator<Item = &'c Job> {
        let hash = fnv1a(name.bytes());
        let keys = self.index.names.range((uid, hash, false, JobId(0))..=(uid, hash, true, last));
        let jobs = keys.inspect(|_| work::tick()).map(|(.., id)| &self.jobs[id]);
        jobs.filter(move |job| job.spec.name == name)
    }

    /// Whether another job with the same name and user is running, or pending with a lower ID.
    pub(super) fn blocked_by_singleton(&self, job: &Job) -> bool {
        if self.federation().is_some() {
            return self.blocked_in_federation(job);
        }
        let blocks =
            |other: &Job| other.base != JobBase::Pending || other.blocks_later_singletons();
        let mut others = self.jobs_named(job.spec.uid, &job.spec.name, job.id);
        others.any(|other| other.id != job.id && blocks(other))
    }

    /// Whether only the first waiting singleton of a name is evaluated, and at a constant charge.
    /// A federation orders them by submit time instead of ID.
    pub(super) fn singletons_are_ordered(&self) -> bool {
        self.version() >= crate::CLUSTER_VERSION_LIMITS && self.federation().is_none()
    }

    /// The waiting singletons that a change of `job` may have released.
    pub(super) fn singletons_behind(&self, job: &Job) -> Vec<JobId> {
        let by_name = &self.index.dependents.by_name;
        if by_name.is_empty() {
            return Vec::new();
        }
        let mut found = Vec::new();
        for id in by_name.get(&(job.spec.uid, job.spec.name.clone())).into_iter().flatten() {
            found.push(*id);
            if self.singletons_are_ordered() && self.jobs[id].blocks_later_singletons() {
                break;
            }
        }
        found
    }
}
