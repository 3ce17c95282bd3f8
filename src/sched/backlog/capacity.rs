//! The state that decides whether a job would fit on an idle cluster.

use std::sync::Arc;

use flurm_model::{Cluster, PartitionConf, Reservation};

/// The usable nodes, partitions and reservations that a full pass saw.
#[derive(Debug, Default)]
pub(crate) struct Capacity {
    /// For each node, its active features if it is usable.
    nodes: Vec<Option<Vec<String>>>,
    partitions: Vec<Arc<PartitionConf>>,
    reservations: Vec<Reservation>,
}

fn nodes(cluster: &Cluster) -> impl Iterator<Item = Option<&[String]>> {
    cluster.nodes().map(|node| node.is_usable().then(|| node.features_active()))
}

impl Capacity {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        Self {
            nodes: nodes(cluster).map(|features| features.map(<[String]>::to_vec)).collect(),
            partitions: cluster.partitions().map(|partition| Arc::clone(&partition.conf)).collect(),
            reservations: cluster.reservations().cloned().collect(),
        }
    }

    pub(crate) fn is_current(&self, cluster: &Cluster) -> bool {
        nodes(cluster).eq(self.nodes.iter().map(Option::as_deref))
            && cluster.partitions().map(|partition| &partition.conf).eq(&self.partitions)
            && cluster.reservations().eq(&self.reservations)
    }
}
