//! The cluster-wide inputs of the priority factors.

use std::collections::BTreeMap;

use flurm_base::Time;
use serde::{Deserialize, Serialize};

use super::Multifactor;
use super::calculator::threshold;
use crate::{Amounts, CLUSTER_VERSION_LIMITS, Cluster, PartitionConf, PartitionName};

/// Totals, maxima and fair-share factors. Only those that have a weight are computed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inputs {
    /// When they were computed.
    pub(super) at: Time,
    pub(super) nodes: u64,
    pub(super) cpus: u64,
    /// Each partition's TRES, in the order of `PriorityWeightTRES`.
    pub(super) tres: BTreeMap<PartitionName, Vec<u64>>,
    pub(super) job_factor_max: u16,
    pub(super) qos_max: u32,
    pub(super) assoc_max: u32,
    /// [`f64::to_bits`] of each association's fair-share factor.
    pub(super) fairshare: Vec<u64>,
}

impl Inputs {
    pub(super) fn of(cluster: &Cluster, at: Time) -> Self {
        let basic = Multifactor::default();
        let rules = cluster.settings().priority.as_ref().unwrap_or(&basic);
        let mut inputs = Self { at, ..Self::default() };
        if rules.fairshare > 0 || cluster.qos_all().iter().any(|qos| threshold(qos).is_some()) {
            let rows = crate::standings(cluster, rules, at);
            inputs.fairshare = rows.iter().map(|row| row.factor.to_bits()).collect();
        }
        if !rules.has_weights() {
            return inputs;
        }
        if rules.size > 0 {
            let total = Amounts::of_nodes(cluster, cluster.nodes(), false);
            (inputs.nodes, inputs.cpus) = (total.nodes, total.cpus);
        }
        let factors = cluster.partitions().map(|one| one.conf.priority_job_factor);
        inputs.job_factor_max = factors.max().unwrap_or(0);
        inputs.qos_max = cluster.qos_all().iter().map(|qos| qos.priority).max().unwrap_or(0);
        inputs.assoc_max = cluster.associations().iter().map(|one| one.priority).max().unwrap_or(0);
        for partition in cluster.partitions().filter(|_| !rules.tres.is_empty()) {
            let all = partition_tres(cluster, &partition.conf);
            let counts = rules.tres.iter().map(|(name, _)| all.of(name)).collect();
            inputs.tres.insert(partition.conf.name.clone(), counts);
        }
        inputs
    }
}

fn partition_tres(cluster: &Cluster, conf: &PartitionConf) -> Amounts {
    if cluster.version() >= CLUSTER_VERSION_LIMITS {
        return cluster.partition_tres(conf);
    }
    Amounts::of_nodes(cluster, conf.nodes.iter().filter_map(|name| cluster.node(name)), true)
}
