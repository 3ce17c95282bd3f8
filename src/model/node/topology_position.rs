//! A node's own `Topology=` setting, from slurm.conf or `scontrol update`, which overrides
//! topology.conf.
//!
//! The rules follow `topology_p_add_rm_node` of Slurm's topology plugins.

use crate::{Cluster, Config, NodeName, Switch, Topology};

#[derive(Debug, thiserror::Error)]
enum PathError {
    #[error("{0} is not defined in topology.conf")]
    Undefined(String),
    #[error("{0} is not a leaf switch or base block")]
    NotLeaf(String),
    #[error("cannot add a switch below leaf switch {0}")]
    BelowLeaf(String),
    #[error("too many switches")]
    TooMany,
}

/// The name of the topology that topology.conf defines.
const NAME: &str = "default";

impl Topology {
    /// Moves a node to `place`: `default:LEAF` or `default:SWITCH:…:LEAF`. Unknown switches below a
    /// known one are created. An empty `place` removes the node.
    ///
    /// # Errors
    /// If `place` is invalid; the topology is then unchanged.
    pub fn put(&mut self, node: &NodeName, place: &str) -> Result<(), String> {
        let mut after = self.clone();
        for switch in &mut after.switches {
            switch.nodes.retain(|there| there != node);
        }
        for entry in place.split(',').filter(|entry| !entry.is_empty()) {
            let (name, units) = entry.split_once(':').unwrap_or((entry, ""));
            if name != NAME {
                return Err(format!("unknown topology {name}; topology.conf defines {NAME}"));
            }
            // A flat topology ignores the position.
            if !after.is_flat() && !units.is_empty() {
                let leaf = after.leaf(units).map_err(|error| error.to_string())?;
                after.switches[leaf].nodes.push(node.clone());
            }
        }
        *self = after;
        Ok(())
    }

    /// Resolves a colon-separated switch path to the index of its leaf.
    fn leaf(&mut self, units: &str) -> Result<usize, PathError> {
        let mut last: Option<usize> = None;
        for unit in units.split(':') {
            let known = self.switches.iter().position(|switch| switch.name == unit);
            last = match (known, last) {
                (Some(at), _) => Some(at),
                (None, Some(above)) if self.block_size == 0 => Some(self.add(unit, above)?),
                (None, _) => return Err(PathError::Undefined(unit.to_owned())),
            };
        }
        let found = last.ok_or_else(|| PathError::Undefined(units.to_owned()))?;
        match self.switches[found].level {
            0 => Ok(found),
            _ => Err(PathError::NotLeaf(self.switches[found].name.clone())),
        }
    }

    fn add(&mut self, name: &str, above: usize) -> Result<usize, PathError> {
        let parent = u16::try_from(above).map_err(|_| PathError::TooMany)?;
        let switch = &mut self.switches[above];
        if !switch.nodes.is_empty() {
            return Err(PathError::BelowLeaf(switch.name.clone()));
        }
        switch.level = switch.level.max(1);
        let comma = if switch.children.is_empty() { "" } else { "," };
        switch.children = format!("{}{comma}{name}", switch.children);
        let (name, parent) = (name.to_owned(), Some(parent));
        self.switches.push(Switch { name, parent, ..Switch::default() });
        Ok(self.switches.len() - 1)
    }
}

impl Config {
    /// One message per node with an invalid `Topology=`. Such nodes keep their position from
    /// topology.conf.
    pub fn misplaced(&self) -> Vec<String> {
        let placed = self.nodes.iter().filter(|node| !node.topology.is_empty());
        let tried = placed.filter_map(|node| {
            let wrong = self.settings.topology.clone().put(&node.name, &node.topology).err()?;
            Some(format!("Topology={} of {}: {wrong}", node.topology, node.name))
        });
        tried.collect()
    }
}

impl Cluster {
    /// Applies each node's `Topology=` setting.
    pub(crate) fn place_nodes(&mut self) {
        let topology = &mut self.settings.topology;
        for node in self.nodes.values().filter(|node| !node.conf.topology.is_empty()) {
            // Errors are reported through `Config::misplaced` when the configuration is loaded.
            let _ = topology.put(&node.conf.name, &node.conf.topology);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree() -> Topology {
        let switch = |name: &str, level, parent, nodes: &[&str]| Switch {
            name: name.into(),
            level,
            parent,
            nodes: nodes.iter().map(|node| NodeName::from(*node)).collect(),
            ..Switch::default()
        };
        let switches = vec![
            switch("top", 1, None, &[]),
            switch("s0", 0, Some(0), &["a", "b"]),
            switch("s1", 0, Some(0), &["c"]),
        ];
        Topology { switches, ..Topology::default() }
    }

    /// The switches above a node, the nearest first.
    fn place(topology: &Topology, node: &str) -> Option<String> {
        let ways = topology.ways_up();
        let name = |at: &u16| &*topology.switches[usize::from(*at)].name;
        let way = ways.get(&NodeName::from(node))?;
        Some(way.iter().map(name).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_node_moves_to_an_existing_or_new_leaf() {
        let mut topology = tree();
        let node = NodeName::from("a");
        assert_eq!(place(&topology, "a").as_deref(), Some("s0 top"));
        assert_eq!(topology.put(&node, "default:s1"), Ok(()));
        assert_eq!(place(&topology, "a").as_deref(), Some("s1 top"));
        assert_eq!(topology.put(&node, "default:top:s2"), Ok(()));
        assert_eq!(place(&topology, "a").as_deref(), Some("s2 top"));
        assert_eq!(topology.put(&node, ""), Ok(()));
        assert_eq!(place(&topology, "a"), None);
    }

    #[test]
    fn invalid_positions_change_nothing() {
        let before = tree();
        for wrong in ["other:s1", "default:s7", "default:top", "default:s0:s9", "default:s7:s8"] {
            let mut topology = before.clone();
            assert!(topology.put(&NodeName::from("c"), wrong).is_err(), "{wrong}");
            assert_eq!(topology, before, "{wrong}");
        }
    }
}
