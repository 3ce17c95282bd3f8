//! The configuration in force, for readers that cache what they derive from it.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{ArcMap, Shared};
use imbl::OrdMap;

use crate::{Cluster, GresPart, Node, NodeName, Partition, PartitionName, Settings};

/// The settings, partitions, and node parameters, order and GRES of one version of the state.
/// Unlike the version itself, it keeps no job alive.
#[derive(Clone, Debug)]
pub struct ConfigSnapshot {
    settings: Shared<Settings>,
    partitions: Shared<BTreeMap<PartitionName, Partition>>,
    nodes: ArcMap<NodeName, Node>,
    node_order: Shared<Vec<NodeName>>,
    gres: OrdMap<NodeName, Arc<[GresPart]>>,
}

/// Ignores the nodes' states. Skips what the two versions share.
impl PartialEq for ConfigSnapshot {
    fn eq(&self, other: &Self) -> bool {
        let same_conf = |name: &NodeName| {
            let (own, other) = (self.nodes.get(name), other.nodes.get(name));
            own.map(|node| &node.conf) == other.map(|node| &node.conf)
        };
        self.settings == other.settings
            && self.partitions == other.partitions
            && self.node_order == other.node_order
            && self.gres == other.gres
            && self.nodes.changed_since(&other.nodes).all(|(name, ..)| same_conf(name))
    }
}

impl Cluster {
    /// Returns the configuration in force, in constant time.
    pub fn config_snapshot(&self) -> ConfigSnapshot {
        ConfigSnapshot {
            settings: self.settings.clone(),
            partitions: self.partitions.clone(),
            nodes: self.nodes.clone(),
            node_order: self.index.node_order.clone(),
            gres: self.index.gres_parts.clone(),
        }
    }

    /// A node's position in [`Self::nodes`].
    pub fn node_position(&self, name: &str) -> Option<usize> {
        let (order, index) = (&self.index.node_order, self.nodes.get(name)?.index);
        if order.get(index as usize).is_some_and(|at| at.as_str() == name) {
            return Some(index as usize);
        }
        // Removed nodes leave gaps in the indexes.
        let key = |other: &NodeName| (self.nodes[other].index, other.as_str()).cmp(&(index, name));
        order.binary_search_by(key).ok()
    }

    /// Number of nodes in [`Self::nodes`].
    pub fn nodes_listed(&self) -> usize {
        self.index.node_order.len()
    }
}
