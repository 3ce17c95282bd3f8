//! The CPUs that a partition with `OverSubscribe` can share with the jobs of other partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::JobId;
use flurm_model::{Cluster, NodeName, NodeUse, Overlap, PartitionConf, Start};

use crate::NodeView;

type SharedCpus = BTreeMap<NodeName, Vec<(JobId, u32, Overlap)>>;

/// The jobs of other partitions that have shared CPUs on a partition's nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OverlappingJobs {
    by_node: Arc<SharedCpus>,
    /// Those that are assumed to have been preempted.
    gone: BTreeSet<JobId>,
}

impl OverlappingJobs {
    /// Collects the running jobs and the `starts` of this pass; `None` if there are none.
    pub(crate) fn of(cluster: &Cluster, conf: &PartitionConf, starts: &[Start]) -> Option<Self> {
        if conf.rows_max() < 2 {
            return None;
        }
        let mut by_node = SharedCpus::new();
        for node in conf.nodes.iter() {
            for job in cluster.sharing_jobs(conf, node) {
                by_node.entry(node.clone()).or_default().push(job);
            }
        }
        for start in starts {
            let partition =
                cluster.job(start.job).map(|job| job.spec.split_target(&start.partition).0);
            let Some(overlap) = partition.and_then(|name| cluster.overlap(conf, name)) else {
                continue;
            };
            for part in start.placements.iter().filter(|part| part.shared) {
                by_node.entry(part.node.clone()).or_default().push((start.job, part.cpus, overlap));
            }
        }
        (!by_node.is_empty()).then(|| Self { by_node: Arc::new(by_node), gone: BTreeSet::new() })
    }

    /// Leaves out the jobs whose CPUs the caller has released in its nodes.
    pub(crate) fn release(&mut self, jobs: impl Iterator<Item = JobId>) {
        self.gone.extend(jobs);
    }

    /// The CPUs of a node that are available if up to `rows` jobs of the partition may share each.
    pub(crate) fn cpus_free(&self, node: &NodeView, rows: u16) -> u32 {
        let cpus = |kind| {
            let jobs = self.by_node.get(&node.name).into_iter().flatten();
            let jobs =
                jobs.filter(|(job, _, overlap)| *overlap == kind && !self.gone.contains(job));
            jobs.map(|(_, cpus, _)| *cpus).fold(0, u32::saturating_add)
        };
        let (shared, excluded) =
            (node.cpus_used.saturating_sub(node.cpus_alone), cpus(Overlap::Excluded));
        let others = cpus(Overlap::Ignored).saturating_add(excluded);
        let usable = node.cpus.saturating_sub(node.cpus_alone).saturating_sub(excluded);
        NodeUse::free_beside(node.cpus, node.cpus_used, shared, rows, others).min(usable)
    }
}
