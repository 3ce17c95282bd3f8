//! `scontrol update node`.

use flurm_base::slurm::node_state;
use flurm_base::{Hostlist, Span};
use flurm_model::{Cluster, Errno, NodeChanges, NodeName, NodeStateChange, Operation, Refusal};
use flurm_wire::records::UpdateNode;
use flurm_wire::{INFINITE, NO_VAL};

use crate::action::Action;
use crate::job::submit::number;
use crate::node::selection::select;
use crate::request::{Gather, Rpc};

/// Handles a node update with one command per node. Administrators only.
pub(crate) fn answer(rpc: Rpc<'_>, change: &UpdateNode) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let settings = cluster.settings();
    let names = select(cluster, change.node_names.as_deref().unwrap_or_default(), "NodeName")?;
    if names.is_empty() {
        return Err(Errno::ESLURM_INVALID_NODE_NAME.into());
    }
    let common = changes(change)?;
    check_state(change.node_state, &names, cluster)?;
    let powers_up = change.node_state != NO_VAL && change.node_state & node_state::POWER_UP != 0;
    let off =
        names.iter().filter_map(|name| cluster.node(name)).filter(|it| !cluster.is_powered(it));
    if powers_up
        && rpc.request.restrictions.power_budget(cluster).is_some_and(|it| it < off.count())
    {
        let text = "the nodes would exceed SlurmctldParameters=max_powered_nodes";
        return Err(Refusal::new(Errno::ESLURM_MAX_POWERED_NODES, text));
    }
    let extra = change.extra.as_deref().filter(|_| cluster.setting_details().has_extra_constraints);
    if extra.is_some_and(|text| !text.is_empty() && flurm_model::NodeExtra::parse(text).is_none()) {
        let text = "with extra_constraints, Extra must be JSON";
        return Err(Refusal::new(Errno::ESLURM_INVALID_EXTRA, text));
    }
    let paired = |list: &Option<String>, key, shared| per_node(list, names.len(), key, shared);
    let addresses = paired(&change.node_addr, "NodeAddr", false)?;
    let hostnames = paired(&change.node_hostname, "NodeHostname", false)?;
    let ids = paired(&change.instance_id, "InstanceId", true)?;
    let types = paired(&change.instance_type, "InstanceType", true)?;
    let by = caller.actor(settings);
    let command = |(at, node): (usize, NodeName)| {
        let own = |values: &[String]| values.get(at).cloned();
        let changes = Box::new(NodeChanges {
            address: own(&addresses),
            hostname: own(&hostnames),
            instance: [own(&ids), own(&types)],
            ..common.clone()
        });
        Box::new(Operation::UpdateNode { node, by, changes }.at(now))
    };
    let commands = names.into_iter().enumerate().map(command).collect();
    Ok(Action::ProposeMany(commands, Gather::FirstRefusal))
}

/// Refuses power states without power saving, and `ALLOCATED` for a node without jobs.
fn check_state(state: u32, names: &[NodeName], cluster: &Cluster) -> Result<(), Refusal> {
    let is_power = state != NO_VAL && state & (node_state::POWER_UP | node_state::POWER_DOWN) != 0;
    if is_power && !cluster.settings().power.saves {
        let text = "power saving needs SuspendProgram and ResumeProgram".to_owned();
        return Err(Refusal::new(Errno::ESLURM_INVALID_POWER_ACTION, text));
    }
    let is_idle = |name: &NodeName| cluster.jobs_on(name).next().is_none();
    if state == node_state::MIXED || state == node_state::ALLOCATED && names.iter().any(is_idle) {
        return Err(Errno::ESLURM_INVALID_NODE_STATE.into());
    }
    Ok(())
}

/// Expands a list that has one value for each of `count` nodes or, if `shared`, one for all.
fn per_node(
    list: &Option<String>,
    count: usize,
    key: &str,
    shared: bool,
) -> Result<Vec<String>, Refusal> {
    let Some(text) = list else { return Ok(Vec::new()) };
    if shared && text.is_empty() {
        return Ok(vec![String::new(); count]);
    }
    let invalid = |cause: String| Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, cause);
    let values =
        Hostlist::parse(text).map_err(|error| invalid(format!("{key}={text}: {error}")))?;
    match values.len() {
        length if length == count || shared && length == 1 => {
            let values: Vec<String> = values.iter().collect();
            Ok(values.into_iter().cycle().take(count).collect())
        }
        length => Err(invalid(format!("{key} has {length} values for {count} nodes"))),
    }
}

/// Returns the changes that are the same for every node.
fn changes(change: &UpdateNode) -> Result<NodeChanges, Refusal> {
    let requested = |value: &Option<String>| value.as_ref().is_some_and(|text| !text.is_empty());
    let unsupported = [
        (requested(&change.power_action_name), "PowerAction"),
        (requested(&change.cert_token), "CertToken"),
    ];
    for (requested, key) in unsupported {
        if requested {
            let text = format!("{key} is not supported by this controller");
            return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
        }
    }
    let split = |list: &String| {
        list.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect()
    };
    Ok(NodeChanges {
        state: state(change.node_state)?,
        reason: change.reason.clone().filter(|text| !text.is_empty()),
        weight: number(change.weight),
        features: change.features.as_ref().map(split),
        features_active: change.features_act.as_ref().map(split),
        extra: change.extra.clone(),
        comment: change.comment.clone(),
        address: None,
        hostname: None,
        cpu_bind: binding(change.cpu_bind),
        gres: change.gres.clone(),
        topology: change.topology_str.clone(),
        instance: [None, None],
        resume_after: match change.resume_after {
            NO_VAL => None,
            INFINITE => Some(None),
            seconds => Some(Some(Span::secs(u64::from(seconds)))),
        },
    })
}

/// Decodes a `CpuBind` update: 0 changes nothing, and `off` clears it (slurm.h, `CPU_BIND_OFF`).
pub(crate) fn binding(bits: u32) -> Option<u32> {
    const OFF: u32 = 0x8_0000;
    (bits != 0).then_some(if bits & OFF == 0 { bits } else { 0 })
}

fn state(value: u32) -> Result<Option<NodeStateChange>, Refusal> {
    if value == NO_VAL {
        return Ok(None);
    }
    let power = [
        (node_state::REBOOT_CANCEL, NodeStateChange::RebootCancel),
        (node_state::POWER_UP, NodeStateChange::PowerUp),
        (node_state::POWER_DOWN, NodeStateChange::PowerDown),
        (node_state::POWER_DOWN | node_state::POWER_DRAIN, NodeStateChange::PowerDownAsap),
        (node_state::POWER_DOWN | node_state::POWERED_DOWN, NodeStateChange::PowerDownForce),
    ];
    if let Some((_, change)) = power.iter().find(|(flags, _)| value == *flags) {
        return Ok(Some(*change));
    }
    let flags = [
        (node_state::RESUME, NodeStateChange::Resume),
        (node_state::UNDRAIN, NodeStateChange::Undrain),
        (node_state::DRAIN, NodeStateChange::Drain),
        (node_state::FAIL, NodeStateChange::Fail),
        (node_state::NO_RESPOND, NodeStateChange::NoRespond),
    ];
    if let Some((_, change)) = flags.iter().find(|(flag, _)| value & flag != 0) {
        return Ok(Some(*change));
    }
    match value & node_state::BASE {
        node_state::DOWN if value == node_state::DOWN => Ok(Some(NodeStateChange::Down)),
        node_state::IDLE if value == node_state::IDLE => Ok(Some(NodeStateChange::Idle)),
        node_state::ALLOCATED | node_state::MIXED if value <= node_state::BASE => Ok(None),
        node_state::FUTURE if value == node_state::FUTURE => Ok(Some(NodeStateChange::Future)),
        _ => {
            let text = format!("node state {value:#x} cannot be set on this controller");
            Err(Refusal::new(Errno::ESLURM_INVALID_NODE_STATE, text))
        }
    }
}
