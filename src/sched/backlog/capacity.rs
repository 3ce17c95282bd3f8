//! The state that decides whether a job would fit on an idle cluster.

use std::sync::Arc;

use flurm_model::{Cluster, NodeFlags, PartitionConf, Reservation};

/// The usable nodes, partitions and reservations that a full pass saw.
#[derive(Debug, Default)]
pub(crate) struct Capacity {
    /// For each node, its active features if it is usable.
    nodes: Vec<Option<Vec<String>>>,
    /// All nodes, if their `Extra` or their changeable features decide which jobs they take.
    filtered: Vec<FilteredNode>,
    partitions: Vec<Arc<PartitionConf>>,
    reservations: Vec<Reservation>,
}

fn nodes(cluster: &Cluster) -> impl Iterator<Item = Option<&[String]>> {
    cluster.nodes().map(|node| node.is_usable().then(|| node.features_active()))
}

/// A node's `Extra`, available features and flags.
type FilteredNode = (Option<String>, Vec<String>, NodeFlags);

fn filtered(cluster: &Cluster) -> impl Iterator<Item = FilteredNode> {
    let details = cluster.setting_details();
    let nodes =
        cluster.nodes().take_while(|_| details.has_extra_constraints || details.helpers.is_some());
    nodes.map(|node| (node.extra_text().map(str::to_owned), node.conf.features.clone(), node.flags))
}

impl Capacity {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        Self {
            nodes: nodes(cluster).map(|features| features.map(<[String]>::to_vec)).collect(),
            filtered: filtered(cluster).collect(),
            partitions: cluster.partitions().map(|partition| Arc::clone(&partition.conf)).collect(),
            reservations: cluster.reservations().cloned().collect(),
        }
    }

    pub(crate) fn is_current(&self, cluster: &Cluster) -> bool {
        nodes(cluster).eq(self.nodes.iter().map(Option::as_deref))
            && filtered(cluster).eq(self.filtered.iter().cloned())
            && cluster.partitions().map(|partition| &partition.conf).eq(&self.partitions)
            && cluster.reservations().eq(&self.reservations)
    }
}
