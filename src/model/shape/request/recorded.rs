//! `ReqTRES` after an update, from cluster version 22.
//!
//! slurmctld does not derive it again: it replaces the counts that the update names, and keeps the
//! others. Clients, accounting and the TRES priority see those counts. The scheduler and the limits
//! use the real request.

use super::flags::{IMPLICIT_MAX_NODES, PARTITION_ASSIGNED};
use crate::{Amounts, CLUSTER_VERSION_DETAILS, Cluster, Job, JobBase, JobChanges, JobSpec, Memory};

impl JobSpec {
    /// The CPUs, memory and billing that an update has recorded.
    pub fn recorded_tres(&self) -> Option<[u64; 3]> {
        self.requests.details.recorded_tres
    }
}

impl Cluster {
    /// `ReqTRES` with billing.
    pub fn billed_request(&self, job: &Job) -> Amounts {
        let mut requested = self.requested_tres(job);
        let fixed = || Some(job.details().fixed_billing?.requested);
        let known = job.spec.recorded_tres().map(|[.., billing]| billing).or_else(fixed);
        requested.billing =
            known.unwrap_or_else(|| self.billing(self.pricing_partition(job), &requested));
        requested
    }

    /// The partition whose weights price a request: the first that it names.
    fn pricing_partition<'j>(&self, job: &'j Job) -> &'j crate::PartitionName {
        if self.version() < crate::CLUSTER_VERSION_LIMITS {
            return &job.partition;
        }
        job.spec.partitions.first().unwrap_or(&job.partition)
    }

    /// Records `ReqTRES` in `spec`, the request of `job` after `changes`.
    pub(crate) fn record_request(&self, job: &Job, spec: &mut JobSpec, changes: &JobChanges) {
        if job.base != JobBase::Pending || !changes.changes_resources() {
            return;
        }
        let partition = changes.partitions.iter().flatten().next().unwrap_or(job.last_tried().0);
        let node_mb = self.partition(partition).map_or(0, |it| self.first_node_memory_mb(&it.conf));
        let (old, mut new) = (self.billed_request(job), self.tres_with(spec, node_mb));
        let grows = (changes.nodes.is_some() || new.nodes > old.nodes) && new.cpus > old.cpus;
        let tasks = spec.size.tasks.filter(|tasks| job.spec.size.tasks != Some(*tasks));
        // Only the check of a job's GRES multiplies a new task count by the CPUs per task, and only
        // a result that differs from the job's count is kept.
        let is_current = self.version() >= CLUSTER_VERSION_DETAILS;
        let has_gres = is_current && new.cpus != old.cpus && !super::gres_requests(spec).is_empty();
        new.cpus = match (changes.cpus_per_node_min, tasks) {
            (None, Some(_)) if has_gres => new.cpus,
            _ if grows || changes.cpus.is_some() || spec.requests.cpus_per_tres.is_some() => {
                new.cpus
            }
            (Some(each), _) => u64::from(each) * new.nodes,
            (None, tasks) => tasks.map_or(old.cpus, u64::from),
        };
        new.memory_mb = match spec.size.memory {
            _ if !grows && changes.memory.is_none() => old.memory_mb,
            Some(Memory::PerCpu(each @ 1..)) => each.saturating_mul(new.cpus),
            _ => new.memory_mb,
        };
        new.billing = old.billing;
        let mut estimate = job.details().node_estimate;
        if self.tracked_part(&new) != self.tracked_part(&old) {
            (new.billing, estimate) = (self.billing(partition, &new), None);
            spec.requests.details.set_unselected(true);
        }
        spec.requests.details.set_recorded_tres(Some([new.cpus, new.memory_mb, new.billing]));
        spec.requests.details.set_node_estimate(estimate);
        if changes.partitions.is_some() {
            spec.requests.bitflags &= !PARTITION_ASSIGNED;
        }
        let keeps_max =
            is_current && changes.nodes.is_none() && spec.size.nodes_max == spec.size.tasks;
        if spec.size.nodes_max.is_some() && !keeps_max {
            spec.requests.bitflags &= !IMPLICIT_MAX_NODES;
        }
    }

    /// Leaves out the GRES and licenses that are no TRES.
    fn tracked_part(&self, amounts: &Amounts) -> Amounts {
        let (mut amounts, tracked) = (amounts.clone(), &self.settings.accounting.tres);
        if self.version() >= CLUSTER_VERSION_DETAILS {
            amounts
                .others
                .retain(|name, _| tracked.iter().any(|tres| tres.eq_ignore_ascii_case(name)));
        }
        amounts
    }
}
