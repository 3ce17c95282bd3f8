//! Updates existing nodes at a reconfiguration.

use flurm_base::Time;

use crate::cluster::apply::Context;
use crate::config::configure::reconfigure;
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, InitialState, Node, NodeBase, NodeConf, NodeFlags, NodeName,
    legacy,
};

impl Cluster {
    /// Reverts what `scontrol update` has changed in the definitions of slurm.conf's nodes.
    pub(super) fn undo_node_updates(&mut self) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::undo_node_updates(self);
        }
        self.nodes.update_all(|node| {
            node.features_active = None;
            if !node.flags.has(NodeFlags::DYNAMIC_NORM) {
                node.conf = with_cloud_location(node, &node.configured);
            }
        });
    }

    /// Applies `conf` to its node. The state in it applies if it is new, or if `by_order`.
    pub(super) fn redefine_node(
        &mut self,
        cx: &mut Context<'_>,
        conf: &NodeConf,
        index: u32,
        by_order: bool,
    ) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::redefine_node(self, cx, conf, index);
        }
        let (at, used) = (cx.at, self.node_use(&conf.name));
        // slurmctld restarts, and counts a node as idle from its next registration, except a cloud node.
        let restarts_idle_time =
            by_order && self.is_vacant(&conf.name) && conf.initial != InitialState::Cloud;
        self.change_node(cx, &conf.name, |node| {
            let before = node.configured.initial;
            let changed = (node.configured != *conf).then(|| with_cloud_location(node, conf));
            node.index = index;
            reconfigure(node, conf, (used.cpus, used.memory_mb));
            if let Some(changed) = changed {
                node.conf = changed;
            }
            if by_order || before != conf.initial {
                apply_configured_state(at, node);
            }
            if restarts_idle_time && node.base == NodeBase::Up && !node.is_away() {
                node.last_busy = Some(at);
            }
        });
    }

    /// Attempts on nodes that the configuration has set DOWN end as on a failed node.
    pub(super) fn end_on_nodes_configured_down(&mut self, cx: &mut Context<'_>) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        let is_down = |node: &&Node| node.conf.initial == InitialState::Down && node.is_down();
        let nodes = self.nodes.values().filter(is_down);
        let names: Vec<NodeName> = nodes.map(|node| node.conf.name.clone()).collect();
        for name in names {
            self.fail_jobs_on(cx, &name);
        }
    }
}

/// Returns `conf`, with the address and topology that a cloud node was given at run time.
fn with_cloud_location(node: &Node, conf: &NodeConf) -> NodeConf {
    let mut new = conf.clone();
    if conf.initial != InitialState::Cloud {
        return new;
    }
    let (now, configured) = (&node.conf, &node.configured);
    if (&now.address, &now.hostname) != (&configured.address, &configured.hostname) {
        new.address.clone_from(&now.address);
        new.hostname.clone_from(&now.hostname);
    }
    let is_off = node.flags.0 & (NodeFlags::POWERED_DOWN | NodeFlags::POWERING_DOWN) != 0;
    if now.topology != configured.topology && !is_off {
        new.topology.clone_from(&now.topology);
    }
    new
}

/// Applies `State=` and `DownNodes=`. They take a node out of service, but only a FUTURE node
/// enters service when they are removed.
fn apply_configured_state(at: Time, node: &mut Node) {
    let state = node.configured.initial;
    node.flags.set(NodeFlags::CLOUD, state == InitialState::Cloud);
    match (node.base, state) {
        (_, InitialState::Future) => {}
        (NodeBase::Future | NodeBase::Unknown, InitialState::Cloud) => {
            node.base = NodeBase::Up;
            node.flags.set(NodeFlags::POWERED_DOWN, true);
        }
        // Nobody has pinged it meanwhile.
        (NodeBase::Future, _) if node.registered.is_some() => {
            node.base = NodeBase::Up;
            node.flags.set(NodeFlags::NO_RESPOND, true);
        }
        (NodeBase::Future, _) => node.base = NodeBase::Unknown,
        (NodeBase::Unknown | NodeBase::Up | NodeBase::Down, _) => {}
    }
    match state {
        InitialState::Unknown | InitialState::Future | InitialState::Cloud => return,
        InitialState::Down => node.base = NodeBase::Down,
        InitialState::Drain => node.flags.set(NodeFlags::DRAIN, true),
        InitialState::Fail => node.flags.set(NodeFlags::FAIL, true),
    }
    if let Some(reason) = node.configured.reason.clone().filter(|reason| *reason != node.reason) {
        node.set_reason(at, 0, &reason);
    }
}
