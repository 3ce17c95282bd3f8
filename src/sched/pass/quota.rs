//! `MaxCPUsPerNode`: limits the CPUs that a partition's jobs use together on a node
//! (slurm.conf(5)).
//!
//! A job pending only on this limit blocks later jobs of its own partition. The remaining CPUs stay
//! available to other partitions.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_model::{Limit, NodeName};

use crate::backfill::timeline::Placed;
use crate::select::demand::Demand;
use crate::{PartitionView, Snapshot};

/// CPUs allocated to a partition's jobs, per node.
pub(crate) type Taken = BTreeMap<NodeName, u32>;

/// Usage of the limited partitions during one pass.
#[derive(Default)]
pub(crate) struct Quotas<'a> {
    taken: BTreeMap<&'a str, Arc<Taken>>,
    /// Partitions in which a job is pending on the limit.
    spent: BTreeSet<&'a str>,
}

impl<'a> Quotas<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot) -> Self {
        let limited = snapshot.partitions.iter().filter(|one| is_limited(one));
        let taken = limited.map(|one| (one.conf.name.as_str(), Arc::new(one.taken.clone())));
        Self { taken: taken.collect(), spent: BTreeSet::new() }
    }

    /// Attaches the partition's current usage to `demands`.
    pub(crate) fn beside<'d>(
        &self,
        partition: &PartitionView,
        demands: Cow<'d, [Demand]>,
    ) -> Cow<'d, [Demand]> {
        match self.taken.get(partition.conf.name.as_str()) {
            Some(taken) if !taken.is_empty() => {
                Cow::Owned(demands.iter().map(|demand| demand.beside(taken)).collect())
            }
            Some(_) | None => demands,
        }
    }

    /// Whether the limit could be the cause of a failed placement.
    pub(crate) fn may_be_why(&self, partition: &PartitionView) -> bool {
        self.taken.get(partition.conf.name.as_str()).is_some_and(|taken| !taken.is_empty())
    }

    /// Records that a job is pending on the limit.
    pub(crate) fn spend(&mut self, partition: &'a PartitionView) {
        self.spent.insert(partition.conf.name.as_str());
    }

    /// Whether an earlier job is pending on the limit.
    pub(crate) fn is_spent(&self, partition: &PartitionView) -> bool {
        self.spent.contains(partition.conf.name.as_str())
    }

    /// Number of partitions in which a job is pending on the limit.
    pub(crate) fn spent_count(&self) -> usize {
        self.spent.len()
    }

    /// Counts a job that starts.
    pub(crate) fn start(&mut self, partition: &PartitionView, placed: &Placed) {
        let Some(taken) = self.taken.get_mut(partition.conf.name.as_str()) else { return };
        let taken = Arc::make_mut(taken);
        for (_, part) in placed {
            *taken.entry(part.node.clone()).or_default() += part.cpus;
        }
    }
}

/// Whether the partition sets `MaxCPUsPerNode`.
pub(crate) fn is_limited(partition: &PartitionView) -> bool {
    matches!(partition.conf.cpus_per_node_max, Limit::Max(_))
}
