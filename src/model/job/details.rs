//! The state of jobs that is newer than [`Job`](crate::Job), which is released and gains no field.

use flurm_base::{AttemptId, JobId, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::version::CLUSTER_VERSION_DETAILS;
use crate::{Cluster, FailedProlog, IdleGpus, NodeName};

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
    /// The last finding of the idle GPU policy.
    pub(crate) idle_gpus: Option<Box<IdleGpus>>,
    /// The attempt before the last requeue, and its batch host, which has its output.
    pub(crate) previous_attempt: Option<(AttemptId, NodeName)>,
}

impl Cluster {
    /// The last attempt of a requeued job that had nodes, and its batch host.
    pub fn previous_attempt(&self, id: JobId) -> Option<&(AttemptId, NodeName)> {
        self.details(id)?.previous_attempt.as_ref()
    }

    /// Records [`Self::previous_attempt`], before a requeue removes the allocation.
    pub(crate) fn remember_batch_host(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        let allocation = job.allocation.as_ref().filter(|it| !it.shares.is_empty());
        if let Some(allocation) = allocation.filter(|_| self.version() >= CLUSTER_VERSION_DETAILS) {
            let previous = (job.attempt, allocation.batch_host().clone());
            self.change_details(at, id, |details| details.previous_attempt = Some(previous));
        }
    }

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
