//! The rules for the states of nodes before cluster version 27.

use flurm_base::Time;

use crate::cluster::apply::Context;
use crate::config::configure::reconfigure;
use crate::node::admission::{record_registration, thread_counts};
use crate::node::lifecycle::{NOT_RESPONDING, REBOOTED};
use crate::node::resume::resume_at;
use crate::node::update::{change_fields, change_reason, record_operator_down};
use crate::{
    Cluster, Errno, Node, NodeBase, NodeChanges, NodeConf, NodeFacts, NodeFlags, NodeName,
    NodeStateChange, PowerProgram, PowerStep, Refusal, ReturnToService, next_states,
};

pub(crate) fn admit_node(
    cluster: &mut Cluster,
    cx: &mut Context<'_>,
    name: &NodeName,
    facts: &NodeFacts,
    rebooted: bool,
) {
    let at = cx.at;
    if cluster.nodes[name].is_away() {
        finish_boot(cluster, cx, name);
    }
    let shortage = shortage(cluster, &cluster.nodes[name].conf, facts);
    let slurm_uid = cluster.settings.slurm_uid;
    let returns = cluster.settings.return_to_service;
    let stored = cluster.with_shard_types(name, facts);
    cluster.change_node(cx, name, |node| {
        record_registration(at, node, stored, shortage.is_empty());
        if node.removed {
            return;
        }
        if shortage.is_empty() {
            accept_registration(at, node, returns, rebooted, slurm_uid);
        } else {
            drain_for_shortage(at, node, &shortage, slurm_uid);
        }
    });
    if rebooted && cluster.nodes[name].base == NodeBase::Down {
        cluster.fail_jobs_on(cx, name);
    }
}

fn shortage(cluster: &Cluster, conf: &NodeConf, facts: &NodeFacts) -> String {
    if cluster.settings.config_overrides {
        return String::new();
    }
    let mut found: Vec<String> = Vec::new();
    let (has, configured) = thread_counts(conf, facts);
    if has < configured {
        found.push(format!(
            "Low socket*core*thread count (reported:{has} < configured:{configured})"
        ));
    }
    if facts.cpus < conf.cpus {
        found.push(format!("Low CPUs (reported:{} < configured:{})", facts.cpus, conf.cpus));
    }
    found.extend(cluster.storage_shortages(conf, facts));
    found.extend(cluster.gres_shortages(conf, facts));
    found.join(", ")
}

fn accept_registration(
    at: Time,
    node: &mut Node,
    returns: ReturnToService,
    rebooted: bool,
    uid: u32,
) {
    let down = node.base == NodeBase::Down;
    let not_responding = node.reason == NOT_RESPONDING;
    let back = match returns {
        ReturnToService::Always => true,
        ReturnToService::AfterSilence => not_responding && !rebooted,
        ReturnToService::ByHand => false,
    };
    if matches!(node.base, NodeBase::Unknown | NodeBase::Future) || (down && back) {
        let kept = node.flags.has(NodeFlags::DRAIN) || node.flags.has(NodeFlags::FAIL);
        node.base = NodeBase::Up;
        node.last_busy = Some(at);
        if !kept {
            node.clear_reason();
        }
        return;
    }
    let barred = node.flags.has(NodeFlags::DRAIN) || node.flags.has(NodeFlags::MAINT);
    if rebooted && !barred && returns != ReturnToService::Always {
        node.base = NodeBase::Down;
        if node.reason.is_empty() || not_responding {
            node.set_reason(at, uid, REBOOTED);
        }
    }
}

fn drain_for_shortage(at: Time, node: &mut Node, shortage: &str, uid: u32) {
    let barred = node.flags.has(NodeFlags::DRAIN) || node.flags.has(NodeFlags::FAIL);
    if node.base == NodeBase::Unknown {
        node.base = NodeBase::Up;
    }
    if node.base == NodeBase::Down || barred {
        if node.reason.is_empty() {
            node.set_reason(at, uid, shortage);
        }
        return;
    }
    node.flags.set(NodeFlags::DRAIN, true);
    node.set_reason(at, uid, shortage);
}

fn finish_boot(cluster: &mut Cluster, cx: &mut Context<'_>, name: &NodeName) {
    let at = cx.at;
    let uid = cluster.settings.slurm_uid;
    cluster.change_node(cx, name, |node| {
        let rebooted = node.flags.has(NodeFlags::REBOOT_ISSUED);
        let away = NodeFlags::POWERED_DOWN
            | NodeFlags::POWERING_DOWN
            | NodeFlags::POWERING_UP
            | NodeFlags::POWER_UP
            | NodeFlags::REBOOT_ISSUED;
        node.flags.set(away, false);
        node.last_busy = Some(at);
        node.power.untold = None;
        if !rebooted {
            return;
        }
        let next = node.power.next_state.take();
        if next.is_some() {
            node.flags.set(NodeFlags::DRAIN, false);
        }
        if next.is_some_and(|next| next & 0xf == next_states::DOWN) {
            add_reason(node, at, uid, "reboot complete");
            return;
        }
        node.base = NodeBase::Up;
        if !node.is_barred() {
            node.clear_reason();
        }
    });
}

pub(crate) fn apply_node_changes(
    cluster: &mut Cluster,
    cx: &mut Context<'_>,
    name: &NodeName,
    uid: u32,
    changes: &NodeChanges,
    is_repeated: bool,
) {
    let (at, idle) = (cx.at, cluster.is_vacant(name));
    cluster.change_node(cx, name, |node| {
        change_fields(node, changes);
        if !is_repeated {
            change_reason(at, node, uid, changes);
        }
        if let Some(state) = changes.state {
            node.resume_at = resume_at(at, node, state, changes.resume_after);
            change_state(at, node, uid, state, idle);
        }
        if !node.is_barred() && node.base == NodeBase::Up {
            node.clear_reason();
        }
    });
}

pub(crate) fn check_state_change(
    cluster: &Cluster,
    at: Time,
    node: &Node,
    state: NodeStateChange,
) -> Result<(), Refusal> {
    let invalid = node.flags.has(NodeFlags::INVALID_REG);
    let idle = cluster.is_vacant(&node.conf.name);
    let barred = node.flags.has(NodeFlags::DRAIN) || node.flags.has(NodeFlags::FAIL);
    let leaves = NodeFlags::REBOOT_REQUESTED | NodeFlags::POWERING_DOWN;
    let barred = barred || node.flags.0 & leaves != 0;
    let allowed = match state {
        NodeStateChange::RebootCancel
        | NodeStateChange::PowerUp
        | NodeStateChange::PowerDown
        | NodeStateChange::PowerDownAsap
        | NodeStateChange::PowerDownForce => {
            check_power_change(cluster, node, state)?;
            true
        }
        NodeStateChange::Down | NodeStateChange::Drain => true,
        NodeStateChange::Fail | NodeStateChange::NoRespond => true,
        NodeStateChange::Undrain => !invalid,
        NodeStateChange::Resume => !invalid && (node.is_down() || barred),
        NodeStateChange::ResumeDue => !invalid && node.resume_at.is_some_and(|due| due <= at),
        NodeStateChange::Idle => !invalid && (node.base == NodeBase::Down || idle),
        NodeStateChange::Future => node.base == NodeBase::Down || idle,
    };
    // A removed node stays until its jobs are released, so it can still be fenced.
    let known = !node.removed || state == NodeStateChange::Down && node.loss.is_some();
    if allowed && known { Ok(()) } else { Err(Refusal::from(Errno::ESLURM_INVALID_NODE_STATE)) }
}

fn check_power_change(
    cluster: &Cluster,
    node: &Node,
    state: NodeStateChange,
) -> Result<(), Refusal> {
    match state {
        NodeStateChange::RebootCancel if node.flags.has(NodeFlags::REBOOT_ISSUED) => {
            Err(Refusal::from(Errno::ESLURM_REBOOT_IN_PROGRESS))
        }
        NodeStateChange::RebootCancel if node.flags.has(NodeFlags::REBOOT_REQUESTED) => Ok(()),
        NodeStateChange::RebootCancel => Err(Refusal::from(Errno::ESLURM_INVALID_NODE_STATE)),
        _ if cluster.settings.power.saves => Ok(()),
        _ => {
            let text = "power saving needs SuspendProgram and ResumeProgram";
            Err(Refusal::new(Errno::ESLURM_INVALID_NODE_STATE, text))
        }
    }
}

fn change_state(at: Time, node: &mut Node, by: u32, state: NodeStateChange, idle: bool) {
    match state {
        NodeStateChange::RebootCancel
        | NodeStateChange::PowerUp
        | NodeStateChange::PowerDown
        | NodeStateChange::PowerDownAsap
        | NodeStateChange::PowerDownForce => change_power(at, node, by, state),
        NodeStateChange::Down => {
            node.base = NodeBase::Down;
            record_operator_down(node);
        }
        NodeStateChange::Drain => {
            node.flags.set(NodeFlags::FAIL, false);
            node.flags.set(NodeFlags::DRAIN, true);
        }
        NodeStateChange::Fail => {
            node.flags.set(NodeFlags::DRAIN, false);
            node.flags.set(NodeFlags::FAIL, true);
        }
        NodeStateChange::Resume | NodeStateChange::ResumeDue | NodeStateChange::Idle => {
            node.flags.set(NodeFlags::DRAIN | NodeFlags::FAIL, false);
            node.flags.set(NodeFlags::REBOOT_REQUESTED | NodeFlags::REBOOT_ISSUED, false);
            node.power.next_state = None;
            if node.flags.has(NodeFlags::POWERING_DOWN) {
                node.flags.set(NodeFlags::POWERING_DOWN, false);
                node.flags.set(NodeFlags::POWERED_DOWN, true);
            }
            if node.is_down() {
                node.base =
                    if node.registered.is_some() { NodeBase::Up } else { NodeBase::Unknown };
            }
            node.operator_down &= flurm_base::planted::is("model_keeps_an_operators_word");
            node.clear_reason();
        }
        NodeStateChange::Undrain => node.flags.set(NodeFlags::DRAIN, false),
        NodeStateChange::NoRespond => node.flags.set(NodeFlags::NO_RESPOND, true),
        NodeStateChange::Future => {
            assert!(idle || node.base == NodeBase::Down, "checked before");
            node.base = NodeBase::Future;
            record_operator_down(node);
            node.flags = NodeFlags(node.flags.0 & NodeFlags::DYNAMIC_NORM);
        }
    }
}

fn change_power(at: Time, node: &mut Node, by: u32, state: NodeStateChange) {
    match state {
        NodeStateChange::RebootCancel => {
            node.flags.set(NodeFlags::REBOOT_REQUESTED, false);
            let next = node.power.next_state.take();
            if next.is_some_and(|next| next & next_states::UNDRAIN != 0) {
                node.flags.set(NodeFlags::DRAIN, false);
            }
        }
        NodeStateChange::PowerUp => {
            node.flags.set(NodeFlags::POWER_DOWN, false);
            let off = node.flags.0 & (NodeFlags::POWERED_DOWN | NodeFlags::POWERING_DOWN) != 0;
            node.flags.set(NodeFlags::POWER_UP, off);
        }
        NodeStateChange::PowerDown
        | NodeStateChange::PowerDownAsap
        | NodeStateChange::PowerDownForce => {
            if node.flags.has(NodeFlags::POWERING_DOWN) {
                return;
            }
            node.flags.set(NodeFlags::REBOOT_REQUESTED | NodeFlags::POWER_UP, false);
            if state == NodeStateChange::PowerDownAsap && !node.flags.has(NodeFlags::DRAIN) {
                node.flags.set(NodeFlags::DRAIN, true);
                node.set_reason(at, by, "POWER_DOWN_ASAP");
            }
            if node.flags.has(NodeFlags::REBOOT_ISSUED) {
                node.flags.set(NodeFlags::REBOOT_ISSUED, false);
                node.base = NodeBase::Up;
            }
            if state == NodeStateChange::PowerDownForce || node.base == NodeBase::Down {
                let booting = node.flags.has(NodeFlags::POWERING_UP);
                node.flags.set(NodeFlags::POWERING_UP, false);
                node.flags
                    .set(NodeFlags::NO_RESPOND, node.flags.has(NodeFlags::NO_RESPOND) && !booting);
            }
            node.flags.set(NodeFlags::POWER_DOWN, true);
        }
        _ => unreachable!("not a power state change"),
    }
}

pub(crate) fn refuses_reboot(node: &Node) -> bool {
    node.is_away() || node.flags.0 & (NodeFlags::REBOOT_REQUESTED | NodeFlags::POWER_DOWN) != 0
}

pub(crate) fn take_power_step(
    cluster: &mut Cluster,
    cx: &mut Context<'_>,
    step: PowerStep,
    name: &NodeName,
) {
    match step {
        PowerStep::Reboot => reboot_now(cluster, cx, name),
        PowerStep::Suspend => power_down_now(cluster, cx, name),
        PowerStep::Asleep => mark_powered_down(cluster, cx, name),
        PowerStep::Resume => power_up_now(cluster, cx, name),
        PowerStep::Late => boot_failed(cluster, cx, name),
    }
}

fn reboot_now(cluster: &mut Cluster, cx: &mut Context<'_>, name: &NodeName) {
    let at = cx.at;
    let uid = cluster.settings.slurm_uid;
    cluster.change_node(cx, name, |node| {
        node.base = NodeBase::Down;
        node.flags.set(NodeFlags::REBOOT_REQUESTED, false);
        node.flags.set(NodeFlags::REBOOT_ISSUED, true);
        node.power.boot_asked = Some(at);
        node.power.untold = Some((PowerProgram::Reboot, at));
        add_reason(node, at, uid, "reboot issued");
    });
}

fn power_down_now(cluster: &mut Cluster, cx: &mut Context<'_>, name: &NodeName) {
    let at = cx.at;
    let heals = cluster.settings.power.heals;
    cluster.change_node(cx, name, |node| {
        // Clear the DRAIN set by POWER_DOWN_ASAP.
        if node.flags.has(NodeFlags::POWER_DOWN | NodeFlags::DRAIN) {
            node.flags.set(NodeFlags::DRAIN, false);
            node.clear_reason();
        }
        node.flags
            .set(NodeFlags::POWER_DOWN | NodeFlags::POWERED_DOWN | NodeFlags::NO_RESPOND, false);
        node.flags.set(NodeFlags::POWERING_DOWN, true);
        node.power.down_asked = Some(at);
        node.power.untold = Some((PowerProgram::Suspend, at));
        if heals {
            node.base = NodeBase::Up;
            node.flags.set(NodeFlags::DRAIN | NodeFlags::FAIL, false);
            node.clear_reason();
        }
    });
}

fn mark_powered_down(cluster: &mut Cluster, cx: &mut Context<'_>, name: &NodeName) {
    cluster.change_node(cx, name, |node| {
        node.flags.set(NodeFlags::POWERING_DOWN | NodeFlags::INVALID_REG, false);
        node.flags.set(NodeFlags::POWERED_DOWN, true);
        node.last_busy = None;
    });
}

fn power_up_now(cluster: &mut Cluster, cx: &mut Context<'_>, name: &NodeName) {
    let at = cx.at;
    cluster.change_node(cx, name, |node| {
        node.flags.set(NodeFlags::POWER_UP | NodeFlags::POWERED_DOWN, false);
        node.flags.set(NodeFlags::POWERING_UP | NodeFlags::NO_RESPOND, true);
        node.power.boot_asked = Some(at);
        node.power.untold = Some((PowerProgram::Resume, at));
    });
}

fn boot_failed(cluster: &mut Cluster, cx: &mut Context<'_>, name: &NodeName) {
    let at = cx.at;
    let uid = cluster.settings.slurm_uid;
    let has_fail_program = cluster.settings.power.tells_failures;
    cluster.change_node(cx, name, |node| {
        let powered = node.flags.has(NodeFlags::POWERING_UP);
        node.base = NodeBase::Down;
        node.flags.set(NodeFlags::REBOOT_ISSUED | NodeFlags::POWERING_UP, false);
        node.power.next_state = None;
        if powered {
            let gone = NodeFlags::DRAIN | NodeFlags::POWER_DOWN | NodeFlags::NO_RESPOND;
            node.flags.set(gone, false);
            node.flags.set(NodeFlags::POWERED_DOWN, true);
            node.last_busy = None;
            node.power.untold = has_fail_program.then_some((PowerProgram::ResumeFail, at));
            node.set_reason(at, uid, "ResumeTimeout reached");
        } else {
            node.power.untold = None;
            add_reason(node, at, uid, "reboot timed out");
        }
    });
    cluster.fail_jobs_on(cx, name);
}

fn add_reason(node: &mut Node, at: Time, uid: u32, status: &str) {
    let text = match node.reason.is_empty() || node.reason.contains(status) {
        true => status.to_owned(),
        false => format!("{} : {status}", node.reason),
    };
    node.set_reason(at, uid, &text);
}

pub(crate) fn undo_node_updates(cluster: &mut Cluster) {
    cluster.nodes.update_all(|node| {
        node.conf.features.clone_from(&node.configured.features);
        node.features_active = None;
    });
}

pub(crate) fn redefine_node(
    cluster: &mut Cluster,
    cx: &mut Context<'_>,
    conf: &NodeConf,
    index: u32,
) {
    let used = cluster.node_use(&conf.name);
    cluster.change_node(cx, &conf.name, |node| {
        node.index = index;
        reconfigure(node, conf, (used.cpus, used.memory_mb));
    });
}
