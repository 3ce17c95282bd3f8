//! The state of jobs that is newer than [`Job`](crate::Job), which is released and gains no field.

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use crate::{Cluster, FailedProlog};

/// The state of one job from cluster version 27. An array task starts with that of its array's
/// record. Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Details {
    /// The time up to which the job has been charged at earlier prices.
    pub(crate) charged_until: Option<Time>,
    /// Why the attempt was cancelled, for its client or output.
    pub(crate) failed_prolog: Option<FailedProlog>,
    /// In the record with an array's ID: a task has failed, and its record has been purged.
    pub(crate) has_purged_failure: bool,
}

impl Cluster {
    /// The details of a job; `None` if they have their default values.
    pub(crate) fn details(&self, id: JobId) -> Option<&Details> {
        self.job_details.get(&id)
    }

    /// Changes the details of a job. The cluster version must be able to store the change.
    pub(crate) fn change_details(
        &mut self,
        at: Time,
        id: JobId,
        change: impl FnOnce(&mut Details),
    ) {
        let mut details = self.job_details.remove(&id).unwrap_or_default();
        change(&mut details);
        if details != Details::default() {
            self.job_details.insert(id, details);
        }
        // Readers find changes by comparing records.
        self.change_job(at, id, |_, _| {});
    }
}
