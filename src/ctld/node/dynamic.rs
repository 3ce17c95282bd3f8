//! Dynamic nodes: `scontrol create nodename=…`, `scontrol delete nodename=…` and `slurmd -Z`.

use flurm_base::Time;
use flurm_conf::NodeState;
use flurm_model::{
    Cluster, Command, Errno, InitialState, Node, NodeChanges, NodeConf, NodeFlags, NodeSettings,
    Operation, Refusal,
};
use flurm_wire::records::{NodeRegistration, UpdateNode};

use crate::action::Action;
use crate::node::control;
use crate::node::power::seconds;
use crate::node::selection::select;
use crate::request::{Gather, ReplyKind};

/// Registration type of `slurmd -Z` (slurm_protocol_defs.h, `DYN_NODE_NORM`).
const DYNAMIC_NORM: u8 = 2;

/// Parses a `NodeName=` line in slurm.conf syntax.
fn line(text: &str, cluster: &Cluster) -> Result<(Vec<NodeConf>, NodeSettings), Refusal> {
    let failed = |text: String| Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, text);
    if text.contains('\n') || !text.to_ascii_lowercase().starts_with("nodename=") {
        return Err(failed(format!("Failed to parse nodeline '{text}'")));
    }
    let port = cluster.settings().slurmd_port;
    let file = format!("ClusterName=c\nSlurmctldHost=c\nSlurmdPort={port}\n{text}\n");
    let load = |path: &str| match path {
        "slurm.conf" => Ok(file.clone()),
        _ => Err(std::io::Error::other("Include is not allowed in a node definition")),
    };
    match flurm_conf::parse(&load, "slurm.conf") {
        Ok(conf) => {
            let settings = NodeSettings {
                is_external: conf.nodes.iter().any(|node| node.state == NodeState::External),
                suspend_time_s: conf.suspend_times.values().next().copied().map(seconds),
            };
            Ok((conf.nodes.iter().map(crate::config::node).collect(), settings))
        }
        Err(found) => {
            let words =
                found.iter().map(|each| each.message.as_str()).collect::<Vec<_>>().join("; ");
            Err(failed(format!("Failed to parse nodeline '{text}': {words}")))
        }
    }
}

fn creation(nodes: Vec<NodeConf>, settings: NodeSettings, at: Time) -> Command {
    let settings = (settings != NodeSettings::default()).then_some(settings);
    Operation::CreateNodes { nodes, settings }.at(at)
}

pub(crate) fn create(msg: &UpdateNode, cluster: &Cluster, now: Time) -> Result<Action, Refusal> {
    let (nodes, settings) = line(msg.extra.as_deref().unwrap_or(""), cluster)
        .map_err(|refused| Refusal { errno: Errno::SLURM_ERROR, ..refused })?;
    let comes_later =
        |node: &NodeConf| matches!(node.initial, InitialState::Future | InitialState::Cloud);
    if !settings.is_external && !nodes.iter().all(comes_later) {
        let text = "Only State=FUTURE, CLOUD, or EXTERNAL allowed for nodes created by scontrol";
        return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_STATE, text));
    }
    if let Some(known) = nodes.iter().find(|node| cluster.node(&node.name).is_some()) {
        let text = format!("Node already exists in the node table ({})", known.name);
        return Err(Refusal::new(Errno::ESLURM_NODE_ALREADY_EXISTS, text));
    }
    Ok(Action::Propose(Box::new(creation(nodes, settings, now)), ReplyKind::Code))
}

pub(crate) fn delete(msg: &UpdateNode, cluster: &Cluster, now: Time) -> Result<Action, Refusal> {
    let names = select(cluster, msg.node_names.as_deref().unwrap_or_default(), "NodeName")?;
    if names.is_empty() {
        return Err(Errno::ESLURM_INVALID_NODE_NAME.into());
    }
    let command = |node| Box::new(Operation::DeleteNode { node }.at(now));
    Ok(Action::ProposeMany(names.into_iter().map(command).collect(), Gather::FirstRefusal))
}

/// Returns the command that creates the node of a `slurmd -Z` registration, unless it exists.
pub(crate) fn of_daemon(
    registration: &NodeRegistration,
    peer: &str,
    cluster: &Cluster,
    now: Time,
) -> Result<Option<Command>, Refusal> {
    let name = registration.node_name.as_deref().unwrap_or("");
    if registration.dynamic_type != DYNAMIC_NORM || cluster.node(name).is_some() {
        return Ok(None);
    }
    let (nodes, settings) = defined(registration, peer, cluster)?;
    Ok(Some(creation(nodes, settings, now)))
}

/// Returns the commands that must precede the first registration of a new `flurmd -Z` whose node
/// exists with another address or definition. `is_replaced` tells that the daemon has another spool
/// than its predecessor, and so none of its jobs.
pub(super) fn of_successor(
    registration: &NodeRegistration,
    peer: &str,
    node: &Node,
    is_replaced: bool,
    cluster: &Cluster,
    now: Time,
) -> Result<Vec<Command>, Refusal> {
    let by_scontrol = matches!(node.configured.initial, InitialState::Future | InitialState::Cloud);
    if registration.dynamic_type != DYNAMIC_NORM
        || !node.flags.has(NodeFlags::DYNAMIC_NORM)
        || by_scontrol
    {
        return Ok(Vec::new());
    }
    let (mut nodes, settings) = defined(registration, peer, cluster)?;
    let Some(wanted) = nodes.pop() else { return Ok(Vec::new()) };
    let uid = cluster.settings().slurm_uid;
    if !is_same_machine(&wanted, &node.configured) && !control::is_reserved(cluster, node) {
        let is_vacant = cluster.jobs_on(&node.conf.name).next().is_none();
        if is_vacant && (node.orphans.is_empty() || is_replaced && node.loss.is_some()) {
            return Ok(redefine(node, (wanted, settings), cluster, now));
        }
        if is_replaced {
            return Ok(control::fence(cluster, node, uid, now));
        }
    }
    if (&wanted.address, &wanted.hostname) == (&node.conf.address, &node.conf.hostname) {
        return Ok(Vec::new());
    }
    let (address, hostname) = (Some(wanted.address), Some(wanted.hostname));
    let changes = NodeChanges { address, hostname, ..NodeChanges::default() };
    Ok(vec![control::update(node, changes, uid, now)])
}

/// Whether two definitions differ at most in the address and the state.
fn is_same_machine(one: &NodeConf, other: &NodeConf) -> bool {
    let (address, hostname) = (other.address.clone(), other.hostname.clone());
    let (initial, reason) = (other.initial, other.reason.clone());
    NodeConf { address, hostname, initial, reason, ..one.clone() } == *other
}

/// No command resizes a node, so it is created again with what administrators have set.
fn redefine(
    node: &Node,
    (mut conf, settings): (NodeConf, NodeSettings),
    cluster: &Cluster,
    at: Time,
) -> Vec<Command> {
    let uid = cluster.settings().slurm_uid;
    let is_invalid = node.flags.has(NodeFlags::INVALID_REG) && node.reason.starts_with("Low ");
    conf.initial = match node.flags {
        // That drain concerned the old definition.
        _ if is_invalid => InitialState::Unknown,
        flags if flags.has(NodeFlags::DRAIN) => InitialState::Drain,
        flags if flags.has(NodeFlags::FAIL) => InitialState::Fail,
        _ if node.is_down() && !node.has_automatic_reason() => InitialState::Down,
        _ => InitialState::Unknown,
    };
    conf.reason = (conf.initial != InitialState::Unknown).then(|| node.reason.clone());
    let (comment, extra) = (Some(node.comment.clone()), node.extra.clone());
    vec![
        Operation::DeleteNode { node: node.conf.name.clone() }.at(at),
        creation(vec![conf], settings, at),
        control::update(node, NodeChanges { comment, extra, ..NodeChanges::default() }, uid, at),
    ]
}

/// Returns the node that a `slurmd -Z` registration from `peer` defines.
fn defined(
    registration: &NodeRegistration,
    peer: &str,
    cluster: &Cluster,
) -> Result<(Vec<NodeConf>, NodeSettings), Refusal> {
    let name = registration.node_name.as_deref().unwrap_or("");
    let (mut nodes, mut settings) =
        line(registration.dynamic_conf.as_deref().unwrap_or(""), cluster)?;
    settings.is_external = false;
    nodes.retain(|node| node.name.as_str() == name);
    for node in &mut nodes {
        if !matches!(node.initial, InitialState::Down | InitialState::Drain) {
            node.initial = InitialState::Unknown;
        }
        if let Some(hostname) = &registration.hostname {
            node.hostname.clone_from(hostname);
        }
        // Default to the address that the daemon connected from.
        if node.address == node.name.as_str() && !peer.is_empty() {
            node.address = peer.to_owned();
        }
    }
    Ok((nodes, settings))
}
