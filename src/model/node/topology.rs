//! The network topology (`TopologyPlugin`, topology.conf(5)).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::NodeName;

/// A switch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    /// Its name.
    pub name: String,
    /// `LinkSpeed`; informational only.
    pub link_speed: u32,
    /// Height in the tree; 0 for a leaf switch.
    pub level: u16,
    /// Index of the parent switch.
    pub parent: Option<u16>,
    /// The child switches, as written in the configuration.
    pub children: String,
    /// The directly connected nodes.
    pub nodes: Vec<NodeName>,
}

/// The switches or blocks of a cluster; none in a flat topology.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// Switches in configuration order.
    pub switches: Vec<Switch>,
    /// `TopologyParam=TopoOptional`: only jobs with `--switches` are placed by topology.
    pub optional: bool,
    /// `max_switch_wait`: the longest wait for a `--switches` count, in seconds.
    pub wait_max_s: u32,
    /// Nodes per base block with `topology/block`; 0 for a switch tree.
    pub block_size: u32,
}

impl Topology {
    /// Whether there are no switches.
    pub fn is_flat(&self) -> bool {
        self.switches.is_empty()
    }

    /// Each node's switch at every level, from its leaf to its root. Where a level is skipped, the
    /// switch below stands for it. A node on several leaves uses the first.
    pub fn ways_up(&self) -> BTreeMap<&NodeName, Vec<u16>> {
        self.ways_up_where(|_| true)
    }

    /// Like [`Self::ways_up`], for the nodes that `is_wanted` selects.
    pub fn ways_up_where(
        &self,
        is_wanted: impl Fn(&NodeName) -> bool,
    ) -> BTreeMap<&NodeName, Vec<u16>> {
        let mut paths = BTreeMap::new();
        for (at, leaf) in self.switches.iter().enumerate().filter(|(_, one)| !one.nodes.is_empty())
        {
            let mut path = vec![u16::try_from(at).unwrap_or(u16::MAX)];
            let mut next = leaf.parent;
            // Bounded, because a stored topology is not guaranteed to be acyclic.
            for _ in 0..self.switches.len() {
                let Some(above) = next else { break };
                let switch = self.switches.get(usize::from(above));
                let level = switch.map_or(0, |switch| usize::from(switch.level));
                path.resize(level.max(path.len()), path[path.len() - 1]);
                path.push(above);
                next = switch.and_then(|switch| switch.parent);
            }
            for node in leaf.nodes.iter().filter(|node| is_wanted(node)) {
                paths.entry(node).or_insert_with(|| path.clone());
            }
        }
        paths
    }

    /// All nodes below the switch with index `at`.
    pub fn nodes_below(&self, at: u16) -> Vec<NodeName> {
        let mut below: Vec<NodeName> = Vec::new();
        for (leaf, switch) in self.switches.iter().enumerate() {
            let mut next = u16::try_from(leaf).ok();
            for _ in 0..=self.switches.len() {
                match next {
                    Some(here) if here == at => {
                        below.extend(switch.nodes.iter().cloned());
                        break;
                    }
                    Some(here) => {
                        next = self.switches.get(usize::from(here)).and_then(|one| one.parent);
                    }
                    None => break,
                }
            }
        }
        below
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_lead_from_nodes_to_the_root() {
        let leaf = |parent, node: &str| Switch {
            parent,
            nodes: vec![NodeName::from(node)],
            ..Switch::default()
        };
        let top = Switch { level: 1, ..Switch::default() };
        let switches = vec![leaf(Some(1), "a"), top, leaf(Some(1), "b"), leaf(None, "c")];
        let topology = Topology { switches, ..Topology::default() };
        let paths: Vec<_> = topology.ways_up().into_values().collect();
        assert_eq!(paths, [vec![0, 1], vec![2, 1], vec![3]]);
        assert_eq!(topology.nodes_below(1), [NodeName::from("a"), NodeName::from("b")]);
        assert_eq!(topology.nodes_below(3), [NodeName::from("c")]);
    }

    #[test]
    fn paths_of_an_uneven_tree_meet_at_the_same_level() {
        let switch = |level, parent, nodes: &[&str]| {
            let nodes = nodes.iter().map(|node| NodeName::from(*node)).collect();
            Switch { level, parent, nodes, ..Switch::default() }
        };
        let (top, middle) = (switch(2, None, &[]), switch(1, Some(0), &[]));
        let switches = vec![top, middle, switch(0, Some(1), &["a"]), switch(0, Some(0), &["b"])];
        let topology = Topology { switches, ..Topology::default() };
        let paths: Vec<_> = topology.ways_up().into_values().collect();
        assert_eq!(paths, [vec![2, 1, 0], vec![3, 3, 0]]);
    }
}
