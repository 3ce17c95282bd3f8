//! The rare events of a job, which are kept beside its record.

use flurm_base::{AttemptId, JobId, Time};
use serde::{Deserialize, Serialize};

use crate::{CLUSTER_VERSION_DETAILS, Cluster, FailedProlog, IdleGpus, NodeName};

/// The rare events of one job. An array task starts with those of its array's record.
/// Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct History {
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
        self.job_history(id)?.previous_attempt.as_ref()
    }

    /// Records [`Self::previous_attempt`], before a requeue removes the allocation.
    pub(crate) fn remember_batch_host(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        let allocation = job.allocation.as_ref().filter(|it| !it.shares.is_empty());
        if let Some(allocation) = allocation.filter(|_| self.version() >= CLUSTER_VERSION_DETAILS) {
            let previous = (job.attempt, allocation.batch_host().clone());
            self.change_history(at, id, |history| history.previous_attempt = Some(previous));
        }
    }

    /// The history of a job; `None` if nothing has happened.
    pub(crate) fn job_history(&self, id: JobId) -> Option<&History> {
        self.job_histories.get(&id)
    }

    /// Changes the history of a job. The cluster version must be able to store the change.
    pub(crate) fn change_history(
        &mut self,
        at: Time,
        id: JobId,
        change: impl FnOnce(&mut History),
    ) {
        let mut history = self.job_histories.remove(&id).unwrap_or_default();
        change(&mut history);
        if history != History::default() {
            self.job_histories.insert(id, history);
        }
        // Readers find changes by comparing records.
        self.change_job(at, id, |_, _| {});
    }
}
