//! The scheduler's start estimates for pending jobs.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};
use flurm_model::{Cluster, Job, JobBase, NodeName};

pub(super) const NODE_SHORTAGE: &str =
    "Nodes required for job are DOWN, DRAINED or reserved for jobs in higher priority partitions";

/// The expected start of a pending job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expected {
    /// Start time.
    pub start: Time,
    /// Planned nodes.
    pub nodes: Vec<NodeName>,
}

/// Estimates from the leader's last scheduling pass. Not replicated: a new leader recomputes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartEstimates {
    /// Time of that pass.
    pub made: Option<Time>,
    /// The jobs for which a start is planned.
    pub jobs: BTreeMap<JobId, Expected>,
    /// Detailed pending reasons: Slurm's, and with `ExplainInQueue` also `Reason: explanation`.
    pub sentences: BTreeMap<JobId, String>,
}

impl StartEstimates {
    /// Gives Slurm's description, which tools match, to [`flurm_sched::FullPass::short_of_nodes`].
    pub fn describe_node_shortage(&mut self, jobs: &[JobId]) {
        for job in jobs {
            self.sentences.entry(*job).or_insert_with(|| NODE_SHORTAGE.to_owned());
        }
    }

    /// Gives Slurm's description to [`flurm_sched::FullPass::without_topology_unit`].
    pub fn describe_topology_misfits(&mut self, jobs: &[JobId], cluster: &Cluster) {
        for job in jobs.iter().filter_map(|id| cluster.job(*id)) {
            let Some(fabric) = cluster.fabrics().of_partition(&job.partition) else { continue };
            let is_split = (1..job.spec.size.nodes_min).contains(&job.spec.requests.segment.into());
            let text = match (fabric.has_blocks(), fabric.groups()) {
                (true, _) if is_split => "No suitable topology unit found for segment",
                (false, None) => "Insufficient resources in topology unit",
                _ => "No suitable topology unit found",
            };
            self.sentences.entry(job.id).or_insert_with(|| text.to_owned());
        }
    }

    /// Takes over the description of a node shortage for the jobs that have been cancelled since an `earlier` pass.
    pub fn describe_cancelled_jobs(&mut self, earlier: &Self, cluster: &Cluster) {
        let is_cancelled = |job: &Job| job.base == JobBase::Cancelled && job.allocation.is_none();
        let kept = earlier.sentences.iter().filter(|(id, text)| {
            *text == NODE_SHORTAGE && cluster.job(**id).is_some_and(is_cancelled)
        });
        self.sentences.extend(kept.map(|(id, text)| (*id, text.clone())));
    }

    pub(crate) fn is_short_of_nodes(&self, job: JobId) -> bool {
        self.sentences.get(&job).is_some_and(|text| text == NODE_SHORTAGE)
    }
}
