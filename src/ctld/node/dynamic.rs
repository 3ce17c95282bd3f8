//! Dynamic nodes: `scontrol create nodename=…`, `scontrol delete nodename=…` and `slurmd -Z`.

use flurm_base::Time;
use flurm_model::{Cluster, Command, Errno, InitialState, NodeConf};
use flurm_wire::records::{NodeRegistration, UpdateNode};

use crate::node::selection::select;
use crate::refused::Refused;
use crate::request::{Decision, Gather, ReplyKind};

/// Registration type of `slurmd -Z` (slurm_protocol_defs.h, `DYN_NODE_NORM`).
const DYNAMIC_NORM: u8 = 2;

/// Parses a `NodeName=` line in slurm.conf syntax.
fn line(text: &str, cluster: &Cluster) -> Result<Vec<NodeConf>, Refused> {
    let failed = |text: String| Refused::because(Errno::InvalidNodeName.number(), text);
    if text.contains('\n') || !text.to_ascii_lowercase().starts_with("nodename=") {
        return Err(failed(format!("Failed to parse nodeline '{text}'")));
    }
    let port = cluster.settings().slurmd_port;
    let file = format!("ClusterName=c\nSlurmctldHost=c\nSlurmdPort={port}\n{text}\n");
    let load = |path: &str| match path {
        "slurm.conf" => Ok(file.clone()),
        _ => Err(String::from("Include is not allowed in a node definition")),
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

pub(crate) fn create(msg: &UpdateNode, cluster: &Cluster, now: Time) -> Result<Decision, Refused> {
    let nodes = line(msg.extra.as_deref().unwrap_or(""), cluster)?;
    let comes_later =
        |node: &NodeConf| matches!(node.initial, InitialState::Future | InitialState::Cloud);
    if !nodes.iter().all(comes_later) {
        let text = "Only State=FUTURE and State=CLOUD allowed for nodes created by scontrol";
        return Err(Refused::because(Errno::InvalidNodeState.number(), text));
    }
    Ok(Decision::Propose(Box::new(Command::CreateNodes { at: now, nodes }), ReplyKind::Code))
}

pub(crate) fn delete(msg: &UpdateNode, cluster: &Cluster, now: Time) -> Result<Decision, Refused> {
    let names = select(cluster, msg.node_names.as_deref().unwrap_or_default(), "NodeName")?;
    if names.is_empty() {
        return Err(Errno::InvalidNodeName.into());
    }
    let command = |node| Box::new(Command::DeleteNode { at: now, node });
    Ok(Decision::ProposeMany(names.into_iter().map(command).collect(), Gather::FirstRefusal))
}

/// Returns the command that creates the node of a `slurmd -Z` registration, unless it exists.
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
        // Default to the address that the daemon connected from.
        if node.address == node.name.as_str() && !peer.is_empty() {
            node.address = peer.to_owned();
        }
    }
    Ok(Some(Command::CreateNodes { at: now, nodes }))
}
