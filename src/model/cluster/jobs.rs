//! The job table. Jobs are boxed because a `BTreeMap` leaves nearly half of its leaf slots empty.

use std::collections::BTreeMap;
use std::ops::Index;

use flurm_base::JobId;
use serde::{Deserialize, Serialize};

use crate::Job;

/// Jobs by ID. Serialized as a map.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Jobs(BTreeMap<JobId, Box<Job>>);

impl Jobs {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn contains_key(&self, id: &JobId) -> bool {
        self.0.contains_key(id)
    }

    pub(crate) fn get(&self, id: &JobId) -> Option<&Job> {
        self.0.get(id).map(|job| &**job)
    }

    pub(crate) fn get_mut(&mut self, id: &JobId) -> Option<&mut Job> {
        self.0.get_mut(id).map(|job| &mut **job)
    }

    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &Job> + Clone {
        self.0.values().map(|job| &**job)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Job> {
        self.0.values_mut().map(|job| &mut **job)
    }

    pub(crate) fn last(&self) -> Option<JobId> {
        self.0.last_key_value().map(|(id, _)| *id)
    }

    /// Inserts a job and returns the previous one with the same ID.
    pub(crate) fn insert(&mut self, job: Job) -> Option<Box<Job>> {
        self.0.insert(job.id, Box::new(job))
    }

    pub(crate) fn remove(&mut self, id: &JobId) -> Option<Box<Job>> {
        self.0.remove(id)
    }
}

impl Index<&JobId> for Jobs {
    type Output = Job;
    fn index(&self, id: &JobId) -> &Job {
        &self.0[id]
    }
}

/// Jobs that the last command touched, for observers. Not part of the replicated state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Touched(pub(crate) Vec<JobId>);

impl PartialEq for Touched {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
