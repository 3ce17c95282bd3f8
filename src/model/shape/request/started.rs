//! The request of a started job, which includes its partition's defaults and adjustments.

use std::borrow::Cow;
use std::sync::Arc;

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use super::PartitionMemory;
use crate::{Cluster, Hold, Job, JobSpec, PartitionName, Reason, Size};

/// The submitted values of the fields that a start may replace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SubmittedRequest {
    size: Size,
    tres_per_task: Option<String>,
    cpus_per_tres: Option<String>,
    mem_per_tres: Option<String>,
}

impl SubmittedRequest {
    fn of(spec: &JobSpec) -> Self {
        Self {
            size: spec.size.clone(),
            tres_per_task: spec.requests.tres_per_task.clone(),
            cpus_per_tres: spec.requests.cpus_per_tres.clone(),
            mem_per_tres: spec.requests.mem_per_tres.clone(),
        }
    }

    fn restore(&self, spec: &mut JobSpec) {
        spec.size = self.size.clone();
        spec.requests.tres_per_task.clone_from(&self.tres_per_task);
        spec.requests.cpus_per_tres.clone_from(&self.cpus_per_tres);
        spec.requests.mem_per_tres.clone_from(&self.mem_per_tres);
    }
}

impl Cluster {
    /// Stores the request that a starting job has in `partition`.
    pub(crate) fn fix_request(&mut self, at: Time, id: JobId, partition: &PartitionName) {
        let submitted = &self.jobs[&id].spec;
        let rules = PartitionMemory::of(self, &self.partitions[partition].conf);
        // In Slurm, an allocation with `DefMemPerGPU` still reports the default that it replaces.
        let request = match submitted.batch.is_none() && submitted.requests.mem_per_tres.is_none() {
            true => rules.with_defaults(submitted),
            false => rules.apply(submitted),
        };
        let Some(Cow::Owned(spec)) = request else { return };
        self.submitted_requests.insert(id, SubmittedRequest::of(submitted));
        self.change_job(at, id, |job, _| job.spec = Arc::new(spec));
    }

    /// Undoes [`Self::fix_request`].
    pub(crate) fn restore_request(&mut self, at: Time, id: JobId) {
        if let Some(submitted) = self.submitted_requests.remove(&id) {
            self.change_job(at, id, |job, _| submitted.restore(job.spec_mut()));
        }
    }

    /// A job's request without the changes of its start.
    pub fn submitted_request<'j>(&self, job: &'j Job) -> Cow<'j, JobSpec> {
        let mut spec = Cow::Borrowed(&*job.spec);
        if let Some(submitted) = self.submitted_requests.get(&job.id) {
            submitted.restore(spec.to_mut());
        }
        spec
    }

    /// The partition that was tried last, among those whose limits the job meets.
    fn adjusting_partition(&self, job: &Job) -> Option<&crate::PartitionConf> {
        let last = &*self.partition(job.last_tried().0)?.conf;
        if job.partitions.len() < 2 || job.time_limit_fixed {
            return Some(last);
        }
        let mut all = std::iter::once(last).chain(self.by_tier(&job.partitions).into_iter().rev());
        all.find(|conf| self.reason_in(&job.spec, conf).is_none())
    }

    /// The request with which a job runs, or would run in its first partition. As in Slurm, a held
    /// job has no defaults per GPU yet, and one over a partition limit has no adjustment at all.
    pub fn effective_request<'j>(&self, job: &'j Job) -> Cow<'j, JobSpec> {
        let is_over_limit = matches!(
            job.reason,
            Reason::PartitionConfig | Reason::PartitionNodeLimit | Reason::PartitionTimeLimit
        );
        let rules = (job.allocation.is_none() && !is_over_limit)
            .then(|| self.adjusting_partition(job))
            .flatten()
            .map(|conf| PartitionMemory::of(self, conf));
        let request = rules.and_then(|rules| match job.hold {
            Hold::None => rules.with_defaults(&job.spec),
            Hold::User | Hold::Admin => rules.with_memory(&job.spec),
        });
        request.unwrap_or(Cow::Borrowed(&job.spec))
    }
}
