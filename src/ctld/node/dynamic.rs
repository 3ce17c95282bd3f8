//! Nodes that are made while the cluster runs: `scontrol create nodename=…`, `scontrol delete nodename=…`,
//! and node daemons that bring their own line (`slurmd -Z`).

use flurm_base::Time;
use flurm_model::{Cluster, Command, Errno, InitialState, NodeConf};
use flurm_wire::records::{NodeRegistration, UpdateNode};

use crate::access::identity::Identity;
use crate::job::submit::nodes;
use crate::refused::Refused;
use crate::request::{Decision, Gather, ReplyKind};

/// A daemon whose node is to be made (slurm_protocol_defs.h, `DYN_NODE_NORM`).
const DYNAMIC_NORM: u8 = 2;

/// Reads a node's line as slurm.conf has it.
fn line(text: &str, cluster: &Cluster) -> Result<Vec<NodeConf>, Refused> {
    let failed = |text: String| Refused::because(Errno::InvalidNodeName.number(), text);
    if text.contains('\n') || !text.to_ascii_lowercase().starts_with("nodename=") {
        return Err(failed(format!("Failed to parse nodeline '{text}'")));
    }
    let port = cluster.settings().slurmd_port;
    let file = format!("ClusterName=c\nSlurmctldHost=c\nSlurmdPort={port}\n{text}\n");
    let load = |path: &str| match path {
        "slurm.conf" => Ok(file.clone()),
        _ => Err(String::from("a node's line includes nothing")),
    };
    match flurm_conf::parse(&load, "slurm.conf") {
        Ok(conf) => Ok(conf.nodes.iter().map(crate::config::node).collect()),
        Err(found) => {
            let words =
                found.iter().map(|each| each.message.as_str()).collect::<Vec<_>>().join("; ");
            Err(failed(format!("Failed to parse nodeline '{text}': {words}")))
        }
    }
}

pub(crate) fn create(
    asker: Identity,
    ask: &UpdateNode,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    if !asker.is_administrator(cluster.settings()) {
        return Err(Errno::UserIdMissing.into());
    }
    let nodes = line(ask.extra.as_deref().unwrap_or(""), cluster)?;
    let comes_later =
        |node: &NodeConf| matches!(node.initial, InitialState::Future | InitialState::Cloud);
    if !nodes.iter().all(comes_later) {
        let text = "Only State=FUTURE and State=CLOUD allowed for nodes created by scontrol";
        return Err(Refused::because(Errno::InvalidNodeState.number(), text));
    }
    Ok(Decision::Propose(Box::new(Command::CreateNodes { at: now, nodes }), ReplyKind::Code))
}

pub(crate) fn delete(
    asker: Identity,
    ask: &UpdateNode,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    if !asker.is_administrator(cluster.settings()) {
        return Err(Errno::UserIdMissing.into());
    }
    let names = nodes(&ask.node_names, "NodeName")?;
    if names.is_empty() || names.iter().any(|name| cluster.node(name).is_none()) {
        return Err(Errno::InvalidNodeName.into());
    }
    let command = |node| Box::new(Command::DeleteNode { at: now, node });
    Ok(Decision::ProposeMany(names.into_iter().map(command).collect(), Gather::FirstRefusal))
}

/// The node of a daemon that brings its own line, if nobody knows it yet.
pub(crate) fn of_daemon(
    registration: &NodeRegistration,
    peer: &str,
    cluster: &Cluster,
    now: Time,
) -> Result<Option<Command>, Refused> {
    let name = registration.node_name.as_deref().unwrap_or("");
    if registration.dynamic_type != DYNAMIC_NORM || cluster.node(name).is_some() {
        return Ok(None);
    }
    let mut nodes = line(registration.dynamic_conf.as_deref().unwrap_or(""), cluster)?;
    nodes.retain(|node| node.name.as_str() == name);
    for node in &mut nodes {
        node.initial = InitialState::Unknown;
        if let Some(hostname) = &registration.hostname {
            node.hostname.clone_from(hostname);
        }
        // Reached where it came from.
        if node.address == node.name.as_str() && !peer.is_empty() {
            node.address = peer.to_owned();
        }
    }
    Ok(Some(Command::CreateNodes { at: now, nodes }))
}
