//! Where a node says itself that it is among the switches or blocks (`Topology=` of its line in slurm.conf,
//! or by `scontrol update`), which counts instead of topology.conf.
//!
//! Source of the rules: `topology_p_add_rm_node` of Slurm's topology plugins.

use crate::{Cluster, Config, NodeName, Switch, Topology};

/// The name of what topology.conf describes.
const NAME: &str = "default";

impl Topology {
    /// Puts a node where `place` says: `default:LEAF`, or `default:SWITCH:…:LEAF`, where switches below a
    /// known one are made. Without a place it is nowhere.
    ///
    /// # Errors
    /// What is not there; then nothing has changed.
    pub fn put(&mut self, node: &NodeName, place: &str) -> Result<(), String> {
        let mut after = self.clone();
        for switch in &mut after.switches {
            switch.nodes.retain(|there| there != node);
        }
        for entry in place.split(',').filter(|entry| !entry.is_empty()) {
            let (name, units) = entry.split_once(':').unwrap_or((entry, ""));
            if name != NAME {
                return Err(format!(
                    "there is no topology {name}: that of topology.conf is {NAME}"
                ));
            }
            // Where all nodes are equally near, every place is as good.
            if !after.is_flat() && !units.is_empty() {
                let leaf = after.leaf(units)?;
                after.switches[leaf].nodes.push(node.clone());
            }
        }
        *self = after;
        Ok(())
    }

    /// The leaf at the end of a way.
    fn leaf(&mut self, units: &str) -> Result<usize, String> {
        let mut last: Option<usize> = None;
        for unit in units.split(':') {
            let known = self.switches.iter().position(|switch| switch.name == unit);
            last = match (known, last) {
                (Some(at), _) => Some(at),
                (None, Some(above)) if self.block_size == 0 => Some(self.add(unit, above)?),
                (None, _) => return Err(format!("there is no {unit} in topology.conf")),
            };
        }
        let found = last.ok_or("no switch is named")?;
        match self.switches[found].level {
            0 => Ok(found),
            _ => Err(format!("{} connects no nodes itself", self.switches[found].name)),
        }
    }

    fn add(&mut self, name: &str, above: usize) -> Result<usize, String> {
        let parent = u16::try_from(above).map_err(|_| "there are too many switches")?;
        let switch = &mut self.switches[above];
        if !switch.nodes.is_empty() {
            return Err(format!("{} connects nodes: no switch can be below it", switch.name));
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
    /// Nodes whose place is not there, and what is wrong: they stay where topology.conf has them.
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
    /// Puts every node where it says itself that it is.
    pub(crate) fn place_nodes(&mut self) {
        let topology = &mut self.settings.topology;
        for node in self.nodes.values().filter(|node| !node.conf.topology.is_empty()) {
            // Whoever reads the configuration says what is wrong with it.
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
    fn a_node_moves_to_a_switch_that_is_there_or_made_below_one() {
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
    fn places_that_are_not_there_change_nothing() {
        let before = tree();
        for wrong in ["other:s1", "default:s7", "default:top", "default:s0:s9", "default:s7:s8"] {
            let mut topology = before.clone();
            assert!(topology.put(&NodeName::from("c"), wrong).is_err(), "{wrong}");
            assert_eq!(topology, before, "{wrong}");
        }
    }
}
