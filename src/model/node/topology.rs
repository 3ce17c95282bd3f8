//! How nodes are connected (`TopologyPlugin=topology/tree`, topology.conf(5)).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::NodeName;

/// A switch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    /// Its name.
    pub name: String,
    /// Its speed, which is only shown.
    pub link_speed: u32,
    /// 0 where nodes are connected.
    pub level: u16,
    /// The switch above, by its place among all.
    pub parent: Option<u16>,
    /// Those right below, as the site wrote them.
    pub children: String,
    /// The nodes right there.
    pub nodes: Vec<NodeName>,
}

/// The switches of a cluster; none where all nodes are equally near.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// In the site's order.
    pub switches: Vec<Switch>,
    /// Only jobs that ask for few switches are placed by them (`TopologyParam=TopoOptional`).
    pub optional: bool,
    /// The longest that a job waits for fewer switches, seconds (`max_switch_wait`).
    pub wait_max_s: u32,
    /// Nodes of a block, where these are blocks (`topology/block`); 0 for switches.
    pub block_size: u32,
}

impl Topology {
    /// Whether there are switches.
    pub fn is_flat(&self) -> bool {
        self.switches.is_empty()
    }

    /// The switches between each node and the top, the nearest first. A node at several switches counts
    /// as at the first.
    pub fn ways_up(&self) -> BTreeMap<&NodeName, Vec<u16>> {
        let mut ways = BTreeMap::new();
        for (at, leaf) in self.switches.iter().enumerate().filter(|(_, one)| !one.nodes.is_empty())
        {
            let mut way = vec![u16::try_from(at).unwrap_or(u16::MAX)];
            let mut next = leaf.parent;
            // What was written by another hand may hold a circle.
            while let Some(above) = next.filter(|_| way.len() <= self.switches.len()) {
                way.push(above);
                next = self.switches.get(usize::from(above)).and_then(|switch| switch.parent);
            }
            for node in &leaf.nodes {
                ways.entry(node).or_insert_with(|| way.clone());
            }
        }
        ways
    }

    /// How many of the lowest switches are below one, itself included.
    pub fn blocks_below(&self, at: u16) -> u32 {
        let own = self.nodes_below(at);
        let leaves = self.switches.iter().filter(|leaf| !leaf.nodes.is_empty());
        let below = leaves.filter(|leaf| leaf.nodes.iter().all(|node| own.contains(node)));
        u32::try_from(below.count()).unwrap_or(u32::MAX)
    }

    /// All nodes below a switch, by its place.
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
    fn ways_lead_from_nodes_to_the_top() {
        let leaf = |parent, node: &str| Switch {
            parent,
            nodes: vec![NodeName::from(node)],
            ..Switch::default()
        };
        let top = Switch { level: 1, ..Switch::default() };
        let switches = vec![leaf(Some(1), "a"), top, leaf(Some(1), "b"), leaf(None, "c")];
        let topology = Topology { switches, ..Topology::default() };
        let ways: Vec<_> = topology.ways_up().into_values().collect();
        assert_eq!(ways, [vec![0, 1], vec![2, 1], vec![3]]);
        assert_eq!(topology.nodes_below(1), [NodeName::from("a"), NodeName::from("b")]);
        assert_eq!(topology.nodes_below(3), [NodeName::from("c")]);
    }
}
