//! The job table.
//!
//! The map is persistent and its records are copy-on-write. Specs are deduplicated by the [`Pool`].

use std::fmt;
use std::ops::Index;
use std::sync::Arc;

use flurm_base::{ArcMap, JobId, Shared};
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::cluster::pool::{Pool, PoolLoader};
use crate::packing::Texts;
use crate::{Job, JobRun, JobSpec};

/// Jobs by ID. Serialized as a map.
#[derive(Clone, Default)]
pub(crate) struct Jobs {
    records: ArcMap<JobId, Job>,
    pool: Pool,
}

impl Jobs {
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn contains_key(&self, id: &JobId) -> bool {
        self.records.contains_key(id)
    }

    pub(crate) fn get(&self, id: &JobId) -> Option<&Job> {
        self.records.get(id)
    }

    /// A caller that changes the spec must call [`Self::reshare`] afterwards.
    pub(crate) fn get_mut(&mut self, id: &JobId) -> Option<&mut Job> {
        self.records.get_mut(id)
    }

    /// Deduplicates the parts of a job that had the spec `before`.
    pub(crate) fn reshare(&mut self, id: &JobId, before: &Arc<JobSpec>) {
        let Some(job) = self.records.get_mut(id) else { return };
        job.run = JobRun::share(job.run.clone());
        if !Arc::ptr_eq(&job.spec, before) {
            job.spec = self.pool.acquire(Arc::clone(&job.spec));
            self.pool.release(before);
        }
    }

    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &Job> {
        self.records.values()
    }

    pub(crate) fn values_from(&self, first: JobId) -> impl Iterator<Item = &Job> {
        self.records.shared().range(first..).map(|(_, job)| &**job)
    }

    /// The caller must not change a spec.
    pub(crate) fn update_all(&mut self, update: impl FnMut(&mut Job)) {
        self.records.update_all(update);
    }

    pub(crate) fn records(&self) -> &ArcMap<JobId, Job> {
        &self.records
    }

    pub(crate) fn pool(&self) -> &Pool {
        &self.pool
    }

    pub(crate) fn texts(&self) -> &Texts {
        &self.pool.texts
    }

    pub(crate) fn texts_mut(&mut self) -> &mut Texts {
        &mut self.pool.texts
    }

    pub(crate) fn last(&self) -> Option<JobId> {
        self.records.keys().next_back().copied()
    }

    /// Inserts a job and returns the previous one with the same ID.
    pub(crate) fn insert(&mut self, mut job: Job) -> Option<Arc<Job>> {
        (job.spec, job.run) = (self.pool.acquire(job.spec), JobRun::share(job.run));
        self.records.insert(job.id, job).inspect(|old| self.pool.release(&old.spec))
    }

    /// Like [`Self::insert`], for a spec that [`Self::load_pool`] adds to the pool later.
    pub(crate) fn insert_unpooled(&mut self, job: Job) -> Option<Arc<Job>> {
        self.records.insert(job.id, job)
    }

    /// Builds the pool after all jobs were added by [`Self::insert_unpooled`].
    pub(crate) fn load_pool(&mut self, loader: PoolLoader) {
        if !loader.fill(&mut self.pool) {
            for job in std::mem::take(&mut self.records).values() {
                self.insert(job.clone());
            }
        }
    }

    pub(crate) fn remove(&mut self, id: &JobId) -> Option<Arc<Job>> {
        self.records.remove(id).inspect(|old| self.pool.release(&old.spec))
    }
}

impl Index<&JobId> for Jobs {
    type Output = Job;
    fn index(&self, id: &JobId) -> &Job {
        &self.records[id]
    }
}

impl PartialEq for Jobs {
    fn eq(&self, other: &Self) -> bool {
        self.records == other.records
    }
}

impl fmt::Debug for Jobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.records.fmt(f)
    }
}

/// Unpacks each job, because this form has no place for the texts.
impl Serialize for Jobs {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(Vec::from_iter(self.records.iter()).into_iter().map(|(id, job)| {
            let spec = JobSpec { batch: self.texts().unpacked(&job.spec), ..(*job.spec).clone() };
            (id, Job { spec: Arc::new(spec), ..job.clone() })
        }))
    }
}

/// Deduplicates each job as it is read: snapshots before format 13 repeat the spec in every record.
impl<'de> Deserialize<'de> for Jobs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Records;

        impl<'de> Visitor<'de> for Records {
            type Value = Jobs;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("jobs by ID")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Jobs, A::Error> {
                let mut jobs = Jobs::default();
                while let Some((_, job)) = map.next_entry::<JobId, Job>()? {
                    jobs.insert(job);
                }
                Ok(jobs)
            }
        }

        deserializer.deserialize_map(Records)
    }
}

/// Jobs that the last command touched, for observers. Not part of the replicated state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Touched(pub(crate) Shared<Vec<JobId>>);

impl PartialEq for Touched {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
