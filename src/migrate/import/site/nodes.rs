//! Node states, runtime changes to nodes, and dynamic nodes.

use std::collections::BTreeSet;

use flurm_base::slurm::node_state;
use flurm_base::{BitSet, Hostlist, Time};
use flurm_model::{
    Import, InitialState, Node, NodeBase, NodeConf, NodeFlags, NodeName, Operation, PowerProgram,
};
use flurm_wire::NO_VAL;

use super::{time, words};
use crate::import::Findings;
use crate::slurm_state::{NodeState, NodeStateRecord};

/// The flags that are stored here too. The others derive from jobs and reservations.
const CARRIED: u32 = NodeFlags::CLOUD
    | NodeFlags::DRAIN
    | NodeFlags::FAIL
    | NodeFlags::NO_RESPOND
    | NodeFlags::INVALID_REG
    | NodeFlags::POWERED_DOWN
    | NodeFlags::POWERING_UP
    | NodeFlags::POWERING_DOWN
    | NodeFlags::POWER_DOWN
    | NodeFlags::POWER_UP
    | NodeFlags::REBOOT_REQUESTED
    | NodeFlags::REBOOT_ISSUED;

pub(super) fn import(import: &mut Import, state: &NodeState, findings: &mut Findings) {
    create_dynamic(import, state, findings);
    let at = import.at();
    for saved in &state.nodes {
        let name = name_of(saved);
        let mut has_other_features = false;
        let change = |node: &mut Node| {
            restore_state(node, saved, at);
            restore_power(node, saved, at);
            has_other_features = restore_updates(node, saved);
        };
        if import.change_node(&name, change).is_err() && !is_dynamic(saved) {
            findings.changed(format!("node {name}"), "it is not in slurm.conf and is dropped");
        }
        if has_other_features {
            let difference = "Features differs from slurm.conf; the saved value is kept";
            findings.changed(format!("node {name}"), difference);
        }
    }
    report_exclusions(import, state, findings);
}

fn name_of(saved: &NodeStateRecord) -> NodeName {
    NodeName::from(saved.name.as_deref().unwrap_or_default())
}

const fn is_dynamic(saved: &NodeStateRecord) -> bool {
    saved.node_state & NodeFlags::DYNAMIC_NORM != 0
}

/// Creates the dynamic nodes in one command, because each such command rebuilds the indexes.
fn create_dynamic(import: &mut Import, state: &NodeState, findings: &mut Findings) {
    let cluster = import.cluster();
    let is_new =
        |saved: &&NodeStateRecord| is_dynamic(saved) && cluster.node(&name_of(saved)).is_none();
    let conf = |saved| dynamic_conf(saved, cluster.settings().slurmd_port);
    let nodes: Vec<NodeConf> = state.nodes.iter().filter(is_new).map(conf).collect();
    if nodes.is_empty() {
        return;
    }
    let names: Vec<NodeName> = nodes.iter().map(|conf| conf.name.clone()).collect();
    if let Err(refusal) =
        import.apply(&Operation::CreateNodes { nodes, settings: None }.at(import.at()))
    {
        let cause = crate::import::findings::Loss::from(refusal);
        for name in names {
            findings.lost(format!("dynamic node {name}"), cause.to_string());
        }
    }
}

fn dynamic_conf(saved: &NodeStateRecord, default_port: u16) -> NodeConf {
    let name = name_of(saved);
    let or_name = |text: &Option<String>| text.clone().unwrap_or_else(|| name.to_string());
    let threads = saved.threads.max(1);
    let spec_cpus = saved.cpu_spec_list.as_deref().unwrap_or_default();
    let spec_cpus = BitSet::parse_known(spec_cpus, saved.cpus.into());
    let spec_core_list: BitSet = spec_cpus.iter().map(|cpu| cpu / usize::from(threads)).collect();
    let listed = u16::try_from(spec_core_list.len()).unwrap_or(u16::MAX);
    let is_cloud = saved.node_state & NodeFlags::CLOUD != 0;
    NodeConf {
        hostname: or_name(&saved.node_hostname),
        address: or_name(&saved.comm_name),
        port: if saved.port == 0 { default_port } else { saved.port },
        cpus: saved.cpus.max(1).into(),
        boards: saved.boards.max(1),
        sockets: saved.tot_sockets.max(1),
        cores_per_socket: saved.cores.max(1),
        threads_per_core: threads,
        real_memory_mb: saved.real_memory,
        spec_memory_mb: saved.mem_spec_limit,
        spec_cores: if listed > 0 { listed } else { saved.core_spec_cnt },
        tmp_disk_mb: saved.tmp_disk,
        weight: saved.weight,
        features: words(saved.features.as_deref()),
        gres: saved.gres.as_deref().map(without_sockets),
        initial: if is_cloud { InitialState::Cloud } else { InitialState::Unknown },
        reason: None,
        cpu_bind: saved.cpu_bind,
        spec_core_list,
        topology: saved.topology_str.clone().unwrap_or_default(),
        name,
    }
}

/// Removes the socket affinity that slurmctld adds to `Gres`, as in `gpu:2(S:0,2)`.
fn without_sockets(gres: &str) -> String {
    let mut parts = gres.split('(');
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|part| part.split_once(')').map_or("", |(_, after)| after));
    std::iter::once(first).chain(rest).collect()
}

/// `facts` and `registered` stay unset, so that no job starts before the node has registered.
fn restore_state(node: &mut Node, saved: &NodeStateRecord, at: Time) {
    node.base = match saved.node_state & node_state::BASE {
        node_state::IDLE | node_state::ALLOCATED | node_state::MIXED => NodeBase::Up,
        node_state::DOWN => NodeBase::Down,
        node_state::FUTURE => NodeBase::Future,
        _ => NodeBase::Unknown,
    };
    let configured = node.flags.0 & (NodeFlags::DYNAMIC_NORM | NodeFlags::CLOUD);
    node.flags = NodeFlags(configured | saved.node_state & CARRIED);
    node.reason = saved.reason.clone().unwrap_or_default();
    let has_reason = !node.reason.is_empty();
    node.reason_uid = if has_reason && saved.reason_uid != NO_VAL { saved.reason_uid } else { 0 };
    node.reason_at = has_reason.then(|| time(saved.reason_time).unwrap_or(at));
    node.resume_at = time(saved.resume_after).filter(|_| node.is_barred());
    // As after a restart of slurmctld, `SuspendTime` of an idle node counts from now.
    let is_idle = saved.node_state & node_state::BASE == node_state::IDLE;
    let last_busy = time(saved.last_busy).filter(|_| !is_idle);
    let is_on = matches!(node.base, NodeBase::Up | NodeBase::Down)
        && !node.flags.has(NodeFlags::POWERED_DOWN);
    node.last_busy = last_busy.or((is_on || is_idle).then_some(at));
    node.comment = saved.comment.clone().unwrap_or_default();
    node.extra.clone_from(&saved.extra);
    node.instance =
        [&saved.instance_id, &saved.instance_type].map(|text| text.clone().unwrap_or_default());
}

fn restore_power(node: &mut Node, saved: &NodeStateRecord, at: Time) {
    let has_jobs =
        matches!(saved.node_state & node_state::BASE, node_state::ALLOCATED | node_state::MIXED);
    if has_jobs && node.flags.has(NodeFlags::POWERED_DOWN) {
        // slurmctld allocated the node and stopped before it ran `ResumeProgram`.
        node.flags.0 &= !(NodeFlags::POWERED_DOWN | NodeFlags::POWER_UP);
        node.flags.0 |= NodeFlags::POWERING_UP | NodeFlags::NO_RESPOND;
        node.power.boot_asked = Some(at);
        node.power.untold = Some((PowerProgram::Resume, at));
    } else if node.flags.0 & (NodeFlags::POWERING_UP | NodeFlags::REBOOT_ISSUED) != 0 {
        node.power.boot_asked = Some(time(saved.boot_req_time).unwrap_or(at));
    }
    if node.flags.has(NodeFlags::POWERING_DOWN) {
        node.power.down_asked = Some(time(saved.power_save_req_time).unwrap_or(at));
    }
    node.power.next_state = Some(saved.next_state).filter(|state| *state != NO_VAL);
}

/// Restores what `scontrol update` or a registration has changed, and returns whether the
/// features differ from slurm.conf.
fn restore_updates(node: &mut Node, saved: &NodeStateRecord) -> bool {
    // Only these nodes learn their address at run time; for the others slurm.conf decides.
    if node.flags.has(NodeFlags::CLOUD) || saved.node_state & node_state::DYNAMIC_FUTURE != 0 {
        if let Some(address) = &saved.comm_name {
            node.conf.address.clone_from(address);
        }
        if let Some(hostname) = &saved.node_hostname {
            node.conf.hostname.clone_from(hostname);
        }
    }
    let set = |list: &[String]| list.iter().cloned().collect::<BTreeSet<_>>();
    let features = words(saved.features.as_deref());
    let differ = set(&features) != set(&node.conf.features);
    if differ {
        node.conf.features = features;
    }
    let active = words(saved.features_act.as_deref());
    if set(&active) != set(&node.conf.features) {
        node.features_active = Some(active);
    }
    differ
}

/// Reports power saving exclusions that were changed with `scontrol`.
fn report_exclusions(import: &Import, state: &NodeState, findings: &mut Findings) {
    let (cluster, rules) = (import.cluster(), &import.cluster().settings().power);
    let is_spared = |name: &str| {
        rules.spared.iter().any(|(nodes, _)| nodes.iter().any(|node| node.as_str() == name))
    };
    // A group may end in `:COUNT`, and may be a node set.
    let groups = state.suspend_exc_nodes.as_deref().unwrap_or_default().split(':');
    let mut nodes = groups.filter_map(|group| Hostlist::parse(group).ok());
    let is_new = |name: String| cluster.node(&name).is_some() && !is_spared(&name);
    let partitions = words(state.suspend_exc_parts.as_deref());
    let has_partition =
        |name: &String| rules.spared_partitions.iter().any(|it| it.as_str() == name);
    let has_states = rules.spared_flags != 0 || rules.spares_down;
    for (differs, key) in [
        (nodes.any(|group| group.iter().any(is_new)), "SuspendExcNodes"),
        (!partitions.iter().all(has_partition), "SuspendExcParts"),
        (!words(state.suspend_exc_states.as_deref()).is_empty() && !has_states, "SuspendExcStates"),
    ] {
        if differs {
            findings
                .changed(key, "additions made with scontrol are dropped; add them to slurm.conf");
        }
    }
}
