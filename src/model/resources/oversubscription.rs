//! `OverSubscribe` in overlapping partitions: each counts only its own jobs on a CPU, from cluster
//! version 22 (slurm.conf(5)).

use crate::{CLUSTER_VERSION_LIMITS, Cluster, Job, NodeName, PartitionConf, PreemptType};

impl Cluster {
    /// The shared CPUs of a node that do not count against a partition's `OverSubscribe`. Those of
    /// possible victims and preemptors do count, so that they are not run side by side.
    pub fn cpus_shared_by_others(&self, conf: &PartitionConf, node: &NodeName) -> u32 {
        if conf.rows_max() < 2 || self.version() < CLUSTER_VERSION_LIMITS {
            return 0;
        }
        let is_peer = |job: &&Job| match self.settings.preemption.kind {
            PreemptType::None => true,
            PreemptType::Qos => false,
            PreemptType::Partition => self
                .partition(&job.partition)
                .is_some_and(|it| it.conf.priority_tier == conf.priority_tier),
        };
        let others =
            self.jobs_on(node).filter(|job| job.partition != conf.name && !job.gives_cpus_away());
        let shares = others.filter(is_peer).filter_map(|job| job.allocation.as_ref()?.share(node));
        shares
            .filter(|share| share.is_open() && share.is_shared())
            .map(|share| share.cpus)
            .fold(0, u32::saturating_add)
    }
}
