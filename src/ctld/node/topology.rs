//! Converts a topology to the replicated state, and that to `scontrol show topology`.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Hostlist;
use flurm_conf::{Conf, Geometry, TopologyConf, TorusPlacement};
use flurm_model::{NodeName, Switch, Topology};
use flurm_wire::Message;
use flurm_wire::messages::{
    self, TOPOLOGY_BLOCK, TOPOLOGY_FLAT, TOPOLOGY_RING, TOPOLOGY_TORUS, TOPOLOGY_TREE,
    TopologyResponse,
};

use crate::view::context::ViewContext;

/// Default `max_switch_wait`, in seconds.
const WAIT_MAX_S: u64 = 300;

/// Returns whether `TopologyPlugin` uses topology.conf.
pub fn has_switches(conf: &Conf) -> bool {
    ["tree", "block", "ring"].iter().any(|plugin| conf.text("TopologyPlugin").ends_with(plugin))
}

/// The switches of a cluster.
pub fn topology(conf: &Conf, tree: &TopologyConf) -> Topology {
    let switch = |switch: &flurm_conf::SwitchConf| Switch {
        name: switch.name.clone(),
        link_speed: switch.link_speed,
        level: switch.level,
        parent: switch.parent.and_then(|parent| u16::try_from(parent).ok()),
        children: switch.children.clone(),
        nodes: switch.nodes.iter().map(|node| NodeName::from(node.as_str())).collect(),
    };
    let wait = conf.scheduler_parameters.leading_number("max_switch_wait").unwrap_or(WAIT_MAX_S);
    Topology {
        switches: tree.switches.iter().map(switch).collect(),
        optional: conf.text("TopologyParam").to_ascii_lowercase().contains("topooptional"),
        wait_max_s: u32::try_from(wait).unwrap_or(u32::MAX),
        block_size: tree.block_size,
    }
}

impl ViewContext<'_> {
    /// Returns how long a job that has `requested` to wait for `--switches` does so, in seconds.
    pub(crate) fn switch_wait_s(&self, requested: Option<u32>) -> u32 {
        let topology = &self.cluster.settings().topology;
        // A flat topology keeps no settings.
        let most =
            if topology.switches.is_empty() { WAIT_MAX_S as u32 } else { topology.wait_max_s };
        requested.unwrap_or(most).min(most)
    }

    /// The switches or blocks of the default topology.
    pub(crate) fn switches(&self) -> Message {
        describe(self, &self.cluster.settings().topology)
    }
}

/// Builds the reply that shows `topology`.
pub(crate) fn describe(view: &ViewContext<'_>, topology: &Topology) -> Message {
    let leaves = leaves(topology);
    let nodes = |at: usize| {
        Some(view.host_list(leaves[at].iter().flat_map(|leaf| &topology.switches[*leaf].nodes)))
    };
    let switch = |(at, switch): (usize, &Switch)| messages::Switch {
        level: switch.level,
        link_speed: switch.link_speed,
        name: Some(switch.name.clone()),
        nodes: nodes(at),
        switches: (!switch.children.is_empty()).then(|| switch.children.clone()),
    };
    let block = |(at, block): (usize, &Switch)| {
        // An incomplete aggregate has the size of its level.
        let count = u32::try_from(leaves[at].len().next_power_of_two()).unwrap_or(u32::MAX);
        messages::Block {
            aggregated: block.level > 0,
            block_index: u16::try_from(at).unwrap_or(u16::MAX),
            name: Some(block.name.clone()),
            nodes: nodes(at),
            size: topology.block_size.saturating_mul(count),
        }
    };
    Message::ResponseTopoInfo(TopologyResponse {
        plugin_id: match (topology.is_flat(), topology.block_size) {
            (true, _) => TOPOLOGY_FLAT,
            (false, 0) => TOPOLOGY_TREE,
            (false, _) => TOPOLOGY_BLOCK,
        },
        switches: topology.switches.iter().enumerate().map(switch).collect(),
        blocks: topology.switches.iter().enumerate().map(block).collect(),
        tori: Vec::new(),
        rings: Vec::new(),
    })
}

/// Builds the reply that shows rings or tori.
pub(crate) fn describe_geometry(view: &ViewContext<'_>, geometry: &Geometry) -> Message {
    let mut reply = TopologyResponse { plugin_id: TOPOLOGY_RING, ..TopologyResponse::default() };
    let exists = |name: &&str| view.cluster.node(name).is_some();
    if let Geometry::Tori(tori) = geometry {
        reply.plugin_id = TOPOLOGY_TORUS;
        for torus in tori {
            let placement = |placement: &TorusPlacement| {
                let [x_size, y_size, z_size] = placement.dims;
                let anchor_count = torus.anchors(placement).len().try_into().unwrap_or(u32::MAX);
                messages::Placement { x_size, y_size, z_size, anchor_count }
            };
            let nodes = Vec::from_iter(torus.nodes().filter(exists).map(NodeName::from));
            let (name, nodes) = (Some(torus.name.clone()), Some(view.host_list(&nodes)));
            let ([x_size, y_size, z_size], placements) =
                (torus.dims, torus.placements.iter().map(placement).collect());
            reply.tori.push(messages::Torus { name, nodes, x_size, y_size, z_size, placements });
        }
        return Message::ResponseTopoInfo(reply);
    }
    for ((name, mut nodes), ring_index) in geometry.units().into_iter().zip(0..=u16::MAX) {
        nodes.retain(exists);
        let (name, size) = (Some(name.to_owned()), nodes.len().try_into().unwrap_or(u16::MAX));
        let nodes = Some(flurm_base::hostlist::compress(nodes));
        reply.rings.push(messages::Ring { name, nodes, ring_index, size });
    }
    Message::ResponseTopoInfo(reply)
}

/// Returns the leaves that each switch reaches. It follows the children, because a switch of a fat
/// tree has several parents and the state names only one.
pub(super) fn leaves(topology: &Topology) -> Vec<BTreeSet<usize>> {
    let switches = &topology.switches;
    let indexes: BTreeMap<&str, usize> = switches.iter().map(|one| &*one.name).zip(0..).collect();
    let mut order: Vec<usize> = (0..switches.len()).collect();
    order.sort_by_key(|at| switches[*at].level);
    let mut leaves: Vec<BTreeSet<usize>> = vec![BTreeSet::new(); switches.len()];
    for at in order {
        let children = Hostlist::parse(&switches[at].children).unwrap_or_else(|_| Hostlist::new());
        let children = children.iter().filter_map(|name| indexes.get(name.as_str()).copied());
        let reached = children.flat_map(|child| leaves[child].iter().copied());
        let reached = reached.chain((switches[at].level == 0).then_some(at)).collect();
        leaves[at] = reached;
    }
    leaves
}

/// Returns a node's `SLURM_TOPOLOGY_ADDR` and `SLURM_TOPOLOGY_ADDR_PATTERN`: its switches from the
/// root down, then the node (`topo_get_node_addr`).
pub fn address_of(topology: &Topology, node: &str) -> (String, String) {
    if topology.block_size > 0 {
        return match topology.switches.iter().find(|it| it.nodes.iter().any(|own| **own == *node)) {
            Some(block) => (format!("{}.{node}", block.name), String::from("block.node")),
            None => (node.to_owned(), String::from("node")),
        };
    }
    let ways = topology.ways_up();
    let way = ways.get(&NodeName::from(node)).map_or(&[][..], |way| &way[..]);
    let levels = topology.switches.iter().map(|switch| switch.level).max();
    let (mut address, mut pattern) = (String::new(), String::new());
    for level in (0..=levels.unwrap_or(0)).rev().filter(|_| !topology.is_flat()) {
        let there = way.iter().filter_map(|at| topology.switches.get(usize::from(*at)));
        let name = there.clone().find(|switch| switch.level == level).map(|switch| &*switch.name);
        address.push_str(name.unwrap_or_default());
        address.push('.');
        pattern.push_str("switch.");
    }
    (address + node, pattern + "node")
}

/// Like [`address_of`] for rings and tori. `None` if the node is in none.
pub fn address_in(geometry: &Geometry, node: &str) -> Option<(String, String)> {
    if let Geometry::Tori(tori) = geometry {
        return tori.iter().find_map(|torus| {
            let cell = torus.cells.iter().position(|it| it.as_deref() == Some(node))?;
            let [x, y, z] = torus.coordinates(cell);
            Some((format!("{}:{x}:{y}:{z}.{node}", torus.name), "torus:x:y:z.node".into()))
        });
    }
    geometry.units().into_iter().find_map(|(ring, nodes)| {
        let position = nodes.iter().position(|it| *it == node)?;
        Some((format!("{ring}:{position}.{node}"), "ring:position.node".into()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_names_the_switches_from_the_top() {
        let switch = |name: &str, level, parent, node: &str| Switch {
            name: name.to_owned(),
            level,
            parent,
            nodes: if node.is_empty() { Vec::new() } else { vec![NodeName::from(node)] },
            ..Switch::default()
        };
        let switches = vec![switch("top", 1, None, ""), switch("s0", 0, Some(0), "n1")];
        let topology = Topology { switches, ..Topology::default() };
        let (address, pattern) = address_of(&topology, "n1");
        assert_eq!((&*address, &*pattern), ("top.s0.n1", "switch.switch.node"));
        assert_eq!(address_of(&topology, "n2").0, "..n2");
        assert_eq!(address_of(&Topology::default(), "n1"), ("n1".into(), "node".into()));
    }
}
