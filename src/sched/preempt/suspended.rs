//! Accounting for the cores of jobs suspended by preemption or gang scheduling.
//!
//! A node counts a core once, however many jobs claim it. An ending job therefore frees only cores
//! that no suspended job claims; the rest are freed when the suspended job ends.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use flurm_base::{BitSet, JobId};
use flurm_model::{Cluster, CoreMap, Job, NodeAllocation, NodeName, SelectUnit};

/// Suspended jobs and their cores per node, highest tier first.
pub(crate) struct Claims<'c> {
    cluster: &'c Cluster,
    by_node: BTreeMap<&'c NodeName, Vec<(JobId, &'c BitSet)>>,
}

impl<'c> Claims<'c> {
    pub(crate) fn of(cluster: &'c Cluster) -> Self {
        Self::among(cluster, cluster.holding())
    }

    /// Collects the claims of `jobs` only.
    pub(crate) fn among(cluster: &'c Cluster, jobs: impl Iterator<Item = &'c Job>) -> Self {
        let mut suspended: Vec<&Job> = jobs.filter(|job| job.stands_aside()).collect();
        suspended.sort_by_key(|job| (Reverse(tier(cluster, job)), job.id));
        let mut by_node: BTreeMap<&NodeName, Vec<(JobId, &BitSet)>> = BTreeMap::new();
        for job in suspended {
            let shares = job.allocation.iter().flat_map(|all| all.all());
            for share in shares.filter(|share| share.is_open() && !share.is_shared()) {
                by_node.entry(&share.node).or_default().push((job.id, &share.cores));
            }
        }
        Self { cluster, by_node }
    }

    /// CPUs that become free and unclaimed when the job ends.
    pub(crate) fn left_by(&self, job: &Job, share: &NodeAllocation) -> u32 {
        let Some(claims) = self.by_node.get(&share.node).filter(|_| !share.is_shared()) else {
            return cpus_blocked(self.cluster, share);
        };
        let mut cores = share.cores.clone();
        let before = claims.iter().take_while(|(id, _)| *id != job.id);
        before.for_each(|(_, other_share)| cores.subtract(other_share));
        self.cpus_of(share, &cores)
    }

    /// CPUs of a suspended job that are neither in use nor subject to an earlier claim.
    pub(crate) fn unused_by(&self, job: &Job, share: &NodeAllocation) -> u32 {
        if share.is_shared() {
            return share.cpus;
        }
        let mut cores = share.cores.clone();
        let claims = self.by_node.get(&share.node).into_iter().flatten();
        claims
            .take_while(|(id, _)| *id != job.id)
            .for_each(|(_, other_share)| cores.subtract(other_share));
        for other in self.cluster.jobs_on(&share.node) {
            let runs = other.base != flurm_model::JobBase::Suspended;
            let other_share = other.allocation.as_ref().and_then(|all| all.share(&share.node));
            if let Some(other_share) =
                other_share.filter(|other_share| runs && other_share.is_open())
            {
                cores.subtract(&other_share.cores);
            }
        }
        self.cpus_of(share, &cores)
    }

    fn cpus_of(&self, share: &NodeAllocation, cores: &BitSet) -> u32 {
        let node = self.cluster.node(&share.node);
        let each = node.map_or(1, |node| u32::from(CoreMap::of(&node.conf).cpus_per_core));
        let cpus = u32::try_from(cores.len()).unwrap_or(u32::MAX).saturating_mul(each);
        cpus.min(cpus_blocked(self.cluster, share))
    }
}

/// The CPUs that an allocation keeps from other jobs: with `CR_CPU`, also its cores' unused threads.
pub(crate) fn cpus_blocked(cluster: &Cluster, share: &NodeAllocation) -> u32 {
    let is_by_cpu = cluster.settings().select.unit == SelectUnit::Cpu;
    let Some(node) = is_by_cpu.then(|| cluster.node(&share.node)).flatten() else {
        return share.cpus;
    };
    let cores = u32::try_from(share.cores.len()).unwrap_or(u32::MAX);
    share.cpus.max(cores.saturating_mul(CoreMap::of(&node.conf).cpus_per_core.into()))
}

/// `PriorityTier` of the partition in which the job runs.
pub(crate) fn tier(cluster: &Cluster, job: &Job) -> u16 {
    cluster.partition(&job.partition).map_or(0, |partition| partition.conf.priority_tier)
}
