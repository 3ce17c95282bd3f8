//! The index entry of a node: its jobs, and what they use of it.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::JobId;

use super::index::step;
use crate::resources::cores::CoreUse;
use crate::{Job, NodeAllocation, NodeAllocationState, NodeUse};

/// The fields of a job that an [`Occupancy`] depends on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Holder {
    id: JobId,
    tenant: u64,
    pub(super) gives_cpus_away: bool,
    stands_aside: bool,
}

impl Holder {
    pub(crate) fn of(job: &Job) -> Self {
        let (gives_cpus_away, stands_aside) = (job.gives_cpus_away(), job.stands_aside());
        Self { id: job.id, tenant: job.spec.tenant(), gives_cpus_away, stands_aside }
    }
}

/// The open allocations on one node.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Occupancy {
    pub(super) jobs: BTreeSet<JobId>,
    pub(super) used: NodeUse,
    /// Per tenant: the number of jobs that are not suspended, and how many of those are exclusive
    /// to the tenant.
    pub(super) tenants: BTreeMap<u64, (u32, u32)>,
    /// Allocated cores, excluding those of manually suspended jobs.
    pub(super) cores: CoreUse,
    /// The subset of `cores` that cannot be oversubscribed.
    cores_alone: CoreUse,
}

impl Occupancy {
    /// Adds or removes a job's allocation.
    pub(super) fn count(&mut self, job: Holder, share: &NodeAllocation, add: bool) {
        let used = &mut self.used;
        let count_cores = |cores: &mut CoreUse| {
            cores.count(&share.cores, add);
            u32::try_from(cores.taken.len()).unwrap_or(u32::MAX)
        };
        // A manually suspended job keeps its memory but not its CPUs. A job suspended by the
        // scheduler keeps a claim on its cores, which count once even if another job uses them.
        if !job.gives_cpus_away || share.state != NodeAllocationState::Held {
            let claims = job.stands_aside && !share.is_shared();
            step(&mut used.cpus, if claims { 0 } else { share.cpus }, add);
            step(&mut used.shared, if share.is_shared() { share.cpus } else { 0 }, add);
            used.cores = count_cores(&mut self.cores);
            if !share.is_shared() {
                used.alone = count_cores(&mut self.cores_alone);
            }
            step(&mut used.jobs, 1, add);
            step(&mut used.whole_node_jobs, u32::from(share.whole_node), add);
            step(&mut used.ending, u32::from(share.state != NodeAllocationState::Held), add);
            let (jobs, closed) = self.tenants.entry(job.tenant).or_default();
            step(jobs, 1, add);
            step(closed, u32::from(share.user_only), add);
            if *jobs == 0 {
                self.tenants.remove(&job.tenant);
            }
        }
        used.memory_mb = match add {
            true => used.memory_mb.saturating_add(share.memory_mb),
            false => used.memory_mb.saturating_sub(share.memory_mb),
        };
        let changed = if add { self.jobs.insert(job.id) } else { self.jobs.remove(&job.id) };
        assert!(changed, "an index and the state disagree");
    }
}
