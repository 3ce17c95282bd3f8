//! Addresses of nodes that a client's slurm.conf does not have: dynamic and cloud nodes, and those
//! that `scontrol update` moved.

use flurm_model::{Cluster, InitialState, Node, NodeChanges, NodeFlags, NodeName, Refusal};
use flurm_wire::Errno;
use flurm_wire::messages::NodeAddrs;

use crate::job::submit::nodes;

/// Returns the name, host and port of the existing nodes in a `REQUEST_NODE_ALIAS_ADDRS`.
pub(crate) fn endpoints(
    query: &NodeAddrs,
    cluster: &Cluster,
) -> Result<Vec<(NodeName, String, u16)>, Refusal> {
    let names = nodes(&query.node_list, "nodes")?;
    let known = names.iter().filter_map(|name| cluster.node(name));
    let found: Vec<_> = known
        .map(|node| (node.conf.name.clone(), node.conf.address.clone(), node.conf.port))
        .collect();
    match found.is_empty() {
        true => Err(Refusal::from(Errno::SLURM_NO_CHANGE_IN_DATA)),
        false => Ok(found),
    }
}

/// Returns the change that moves a cloud node without a configured address to `peer`, from which it
/// registers. Each power-up can bring another machine.
pub(super) fn of_cloud_node(
    node: &Node,
    peer: &str,
    hostname: Option<&str>,
) -> Option<NodeChanges> {
    let name = node.conf.name.as_str();
    let is_floating =
        node.configured.initial == InitialState::Cloud && node.configured.address == name;
    let is_new = node.is_away() || node.conf.address == name;
    (is_floating && is_new && !peer.is_empty() && node.conf.address != peer).then(|| NodeChanges {
        address: Some(peer.to_owned()),
        hostname: hostname.map(str::to_owned),
        ..NodeChanges::default()
    })
}

/// Returns a node's entry in the alias list that clients before 23.11 read from a step credential,
/// if it needs one. The list has no ports, so these clients use `SlurmdPort`.
pub(crate) fn alias(node: &Node) -> Option<String> {
    let conf = &node.conf;
    let unlisted =
        node.flags.has(NodeFlags::DYNAMIC_NORM) || conf.address != node.configured.address;
    unlisted.then(|| format!("{}:[{}]:{}", conf.name, conf.address, conf.hostname))
}
