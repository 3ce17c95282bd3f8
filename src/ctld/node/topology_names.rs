//! The names of topologies (topology.yaml).
//!
//! Nodes' positions in the replicated state name the default topology `default`, and the leader
//! translates that in requests and replies. The other topologies change only with the files.

use flurm_base::Time;
use flurm_conf::{Conf, NamedTopology, Parameters, Topologies, TopologyKind};
use flurm_model::{Cluster, Config, Errno, NodeName, Refusal};
use flurm_wire::messages::{TOPOLOGY_FLAT, TopologyResponse};
use flurm_wire::records::NodeInfo;
use flurm_wire::{Message, Release};

use crate::node::topology::{describe, describe_geometry, topology};
use crate::view::context::ViewContext;

const STORED: &str = Topologies::DEFAULT_NAME;

/// Sets the topologies of `config`, and its nodes' positions and order.
pub fn configure(config: &mut Config, conf: &Conf, all: &Topologies) {
    let default = all.cluster_default();
    config.settings.topology = topology(conf, &default.conf);
    let is_named = conf.partitions.iter().any(|it| it.topology.is_some()) || all.iter().count() > 1;
    for named in all.iter().filter(|_| is_named) {
        let stored = (named.name != default.name).then(|| with_nodes(conf, named));
        config.settings.fabric.topologies.push((named.name.clone(), stored));
    }
    for node in config.nodes.iter_mut().filter(|node| !node.topology.is_empty()) {
        node.topology = renamed(&node.topology, &default.name, STORED);
    }
    let option =
        if default.kind == TopologyKind::Block { "BlockAsNodeRank" } else { "SwitchAsNodeRank" };
    if Parameters(conf.text("TopologyParam").to_owned()).has(option) {
        let placed = with_nodes(conf, default);
        let ways = placed.ways_up();
        let leaf = |name: &NodeName| ways.get(name).map(|way| way[0]);
        config.nodes.sort_by_key(|node| leaf(&node.name));
        config.partitions.iter_mut().for_each(|partition| partition.nodes.sort_by_key(leaf));
    }
}

/// Returns a topology with the nodes that slurm.conf places in it.
pub(super) fn with_nodes(conf: &Conf, named: &NamedTopology) -> flurm_model::Topology {
    let mut all = topology(conf, &named.conf);
    for node in &conf.nodes {
        let place = renamed(node.topology.as_deref().unwrap_or_default(), &named.name, STORED);
        if !place.is_empty() {
            // An invalid position leaves the node where the file has it.
            let _ = all.put(&NodeName::from(node.name.as_str()), &place);
        }
    }
    all
}

/// Returns the request with the stored name in a node's `Topology=`; `None` if nothing changes.
///
/// # Errors
/// An update names another topology than the default.
pub fn to_stored(message: &Message, all: &Topologies) -> Result<Option<Message>, Refusal> {
    let name = all.cluster_default().name.as_str();
    let in_line = |line: &Option<String>| line.as_deref().map(|line| renamed_in_line(line, name));
    let mut changed = match message {
        Message::RequestUpdateNode(_)
        | Message::RequestCreateNode(_)
        | Message::MessageNodeRegistrationStatus(_)
            if name != STORED =>
        {
            message.clone()
        }
        _ => return Ok(None),
    };
    match &mut changed {
        Message::RequestUpdateNode(update) => {
            let Some(places) = &mut update.topology_str else { return Ok(None) };
            if let Some((other, _)) = entries(places).find(|(other, _)| *other != name) {
                return Err(unavailable(format!(
                    "{other}: only positions in the default topology {name} can be changed at run time"
                )));
            }
            *places = renamed(places, name, STORED);
        }
        Message::RequestCreateNode(create) => create.extra = in_line(&create.extra),
        Message::MessageNodeRegistrationStatus(node) => {
            node.dynamic_conf = in_line(&node.dynamic_conf);
        }
        _ => {}
    }
    Ok(Some(changed))
}

/// Puts the default topology's own name into a listing of nodes.
pub fn to_shown(reply: &mut Message, all: &Topologies) {
    if let Message::ResponseNodeInfo(listing) = reply {
        listing.nodes.iter_mut().for_each(|node| show_in(node, all));
    }
}

/// Like [`to_shown`], for one record.
pub(crate) fn show_in(node: &mut NodeInfo, all: &Topologies) {
    let name = all.cluster_default().name.as_str();
    if let Some(places) = node.topology_str.as_mut().filter(|_| name != STORED) {
        *places = renamed(places, STORED, name).into();
    }
}

/// Answers `scontrol show topology [NAME]` for a client of `release`.
pub fn show(
    name: Option<&str>,
    release: Release,
    (conf, all): (&Conf, &Topologies),
    cluster: &Cluster,
    now: Time,
) -> Message {
    let default = all.cluster_default();
    let name = name.filter(|name| !name.is_empty()).unwrap_or(&default.name);
    let Some(named) = all.named(name) else {
        return unavailable(format!("no topology is named {name}")).into();
    };
    // A client can decode only the plugins that it has loaded. Before 25.05 it does not read
    // topology.yaml, and so has that of `TopologyPlugin`. Before 23.11 all replies are switches.
    let loaded = TopologyKind::of(conf);
    if (Release::V23_11..Release::V25_05).contains(&release) && loaded != named.kind {
        return match loaded {
            TopologyKind::Flat => Message::ResponseTopoInfo(TopologyResponse {
                plugin_id: TOPOLOGY_FLAT,
                ..TopologyResponse::default()
            }),
            _ => unavailable("TopologyPlugin differs from topology.yaml".to_owned()).into(),
        };
    }
    let view = ViewContext::new(cluster, now);
    match &named.geometry {
        Some(geometry) if release >= Release::V26_05 => return describe_geometry(&view, geometry),
        Some(_) => {
            return unavailable(format!("{name}: rings and tori need a client of 26.05")).into();
        }
        None if !named.is_enforced() => {
            return unavailable(format!("{name}: a torus needs topology.yaml")).into();
        }
        None => {}
    }
    match name == default.name {
        true => view.switches(),
        false => describe(&view, &with_nodes(conf, named)),
    }
}

fn unavailable(text: String) -> Refusal {
    Refusal::new(Errno::ESLURM_REQUESTED_TOPO_CONFIG_UNAVAILABLE, text)
}

/// Splits `NAME:UNIT,…` into each name and what follows it.
fn entries(places: &str) -> impl Iterator<Item = (&str, &str)> {
    let entries = places.split(',').filter(|entry| !entry.is_empty());
    entries.map(|entry| entry.split_at(entry.find(':').unwrap_or(entry.len())))
}

/// Keeps the positions in topology `from`, and renames it.
fn renamed(places: &str, from: &str, to: &str) -> String {
    let own = entries(places).filter(|(name, _)| *name == from);
    own.map(|(_, units)| format!("{to}{units}")).collect::<Vec<_>>().join(",")
}

/// Applies [`renamed`] to the `Topology=` of a `NodeName=` line.
fn renamed_in_line(line: &str, from: &str) -> String {
    let word = |word: &str| match word.split_once('=') {
        Some((key, places)) if key.eq_ignore_ascii_case("Topology") => {
            format!("{key}=\"{}\"", renamed(places.trim_matches('"'), from, STORED))
        }
        Some(_) | None => word.to_owned(),
    };
    line.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_position_in_the_default_topology_is_stored() {
        assert_eq!(renamed("gpu:b1,fabric:top:s1", "fabric", STORED), "default:top:s1");
        assert_eq!(renamed("default:s1", "fabric", STORED), "");
        let line = renamed_in_line("NodeName=n topology=fabric:s1 Reason=\"a  b\"", "fabric");
        assert_eq!(line, "NodeName=n topology=\"default:s1\" Reason=\"a  b\"");
    }
}
