//! `scontrol update NodeName=`: the states that a node may be given, and their effects.

use flurm_base::Time;

use crate::cluster::apply::{Context, Outcome};
use crate::node::resume::resume_at;
use crate::{
    Actor, CLUSTER_VERSION_DETAILS, Cluster, Errno, Node, NodeBase, NodeChanges, NodeFlags,
    NodeName, NodeStateChange, Refusal, Reply, legacy,
};

impl Cluster {
    pub(crate) fn update_node(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        by: Actor,
        changes: &NodeChanges,
    ) -> Outcome {
        let at = cx.at;
        let node = self.find_node(name)?;
        if let Some(state) = changes.state {
            self.check_state_change(at, node, state)?;
        }
        check_features(node, changes)?;
        let is_repeated =
            self.version() >= crate::CLUSTER_VERSION_LIMITS && repeats_reason(node, changes);
        if let Some(gres) = &changes.gres {
            self.check_gres_change(node, gres)?;
        }
        if let Some(place) = &changes.topology {
            let put = self.settings.topology.put(name, place);
            put.map_err(|text| {
                Refusal::new(Errno::ESLURM_REQUESTED_TOPO_CONFIG_UNAVAILABLE, text)
            })?;
            self.reindex_tables();
        }
        self.apply_node_changes(cx, name, by.uid, changes, is_repeated);
        let returns = [
            NodeStateChange::Resume,
            NodeStateChange::ResumeDue,
            NodeStateChange::Idle,
            NodeStateChange::Undrain,
        ];
        if changes.state.is_some_and(|state| returns.contains(&state))
            && !self.nodes[name].is_down()
        {
            self.stamp_if_idle(cx, name);
        }
        let ends =
            [NodeStateChange::Down, NodeStateChange::Future, NodeStateChange::PowerDownForce];
        if changes.state.is_some_and(|state| ends.contains(&state)) {
            self.fail_jobs_on(cx, name);
        }
        if self.nodes.get(name).is_some_and(Node::is_fenced) {
            self.confirm_orphans(cx, name);
        }
        self.free_on_operator_down(cx, name);
        self.forget_changed_features(cx, name);
        self.note_reconfiguration(at);
        Ok(Reply::Done)
    }

    /// `is_repeated` tells that the node has this state and reason already.
    fn apply_node_changes(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        uid: u32,
        changes: &NodeChanges,
        is_repeated: bool,
    ) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::apply_node_changes(self, cx, name, uid, changes, is_repeated);
        }
        let is_forced_off = changes.state == Some(NodeStateChange::PowerDownForce);
        if is_forced_off && self.nodes[name].boots_for_jobs() {
            // While it still counts as booting, so that no `Epilog` is awaited there.
            self.fail_jobs_on(cx, name);
        }
        let (at, used) = (cx.at, self.node_use(name));
        self.change_node(cx, name, |node| {
            change_fields(node, changes);
            let is_idle = node.base == NodeBase::Up && used.jobs == used.ending;
            if !is_repeated {
                change_reason(at, node, uid, changes);
            }
            match changes.state {
                Some(state) => {
                    node.resume_at = resume_at(at, node, state, changes.resume_after);
                    // For an idle node, UNDRAIN ends FAIL too.
                    let is_undrained = state == NodeStateChange::Undrain && is_idle;
                    change_state(
                        at,
                        node,
                        uid,
                        if is_undrained { NodeStateChange::Idle } else { state },
                    );
                }
                None if is_repeated => {}
                None => node.clear_reason_if_in_service(),
            }
        });
        // A health check may drain a node while it boots. The jobs that wait for it go elsewhere.
        let drains = matches!(changes.state, Some(NodeStateChange::Drain | NodeStateChange::Fail));
        if drains && self.nodes[name].boots_for_jobs() {
            self.fail_jobs_on(cx, name);
        }
    }

    fn check_state_change(
        &self,
        at: Time,
        node: &Node,
        state: NodeStateChange,
    ) -> Result<(), Refusal> {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::check_state_change(self, at, node, state);
        }
        let (flags, used) = (node.flags, self.node_use(&node.conf.name));
        let is_idle_or_down =
            node.base == NodeBase::Down || node.base == NodeBase::Up && used.jobs == used.ending;
        let allowed = match state {
            NodeStateChange::PowerUp
            | NodeStateChange::PowerDown
            | NodeStateChange::PowerDownAsap
            | NodeStateChange::PowerDownForce => self.settings.power.saves && !node.is_external(),
            NodeStateChange::Down
            | NodeStateChange::Drain
            | NodeStateChange::Fail
            | NodeStateChange::NoRespond => true,
            NodeStateChange::RebootCancel => flags.has(NodeFlags::REBOOT_REQUESTED),
            NodeStateChange::Undrain => !flags.has(NodeFlags::INVALID_REG),
            NodeStateChange::Resume => may_resume(node),
            NodeStateChange::ResumeDue => node.resume_at.is_some_and(|due| due <= at),
            NodeStateChange::Idle => {
                let barred = NodeFlags::INVALID_REG | NodeFlags::REBOOT_ISSUED;
                is_idle_or_down && flags.0 & barred == 0
            }
            NodeStateChange::Future => is_idle_or_down || node.base == NodeBase::Future,
        };
        // A removed node stays until its jobs are released, so it can still be fenced.
        let known = !node.removed || state == NodeStateChange::Down && node.loss.is_some();
        if allowed && known { Ok(()) } else { Err(Refusal::from(Errno::ESLURM_INVALID_NODE_STATE)) }
    }
}

fn may_resume(node: &Node) -> bool {
    let is_out = node.is_barred() || node.flags.has(NodeFlags::REBOOT_REQUESTED);
    node.flags.has(NodeFlags::POWERING_DOWN) || is_out && !node.flags.has(NodeFlags::INVALID_REG)
}

fn change_state(at: Time, node: &mut Node, uid: u32, state: NodeStateChange) {
    let reboots = NodeFlags::REBOOT_REQUESTED | NodeFlags::REBOOT_ISSUED;
    match state {
        // These keep a reason, even on a node that is in service.
        NodeStateChange::PowerUp => return node.request_power_up(at),
        NodeStateChange::PowerDown
        | NodeStateChange::PowerDownAsap
        | NodeStateChange::PowerDownForce => return node.request_power_down(at, uid, state),
        NodeStateChange::RebootCancel => node.cancel_reboot(),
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
        // The timer expires all the same.
        NodeStateChange::ResumeDue if !may_resume(node) => {}
        NodeStateChange::Resume | NodeStateChange::ResumeDue => {
            node.flags.set(reboots, false);
            if node.flags.has(NodeFlags::POWERING_DOWN) {
                node.finish_power_down();
            }
            put_in_service(node);
        }
        NodeStateChange::Idle => put_in_service(node),
        NodeStateChange::Undrain => node.flags.set(NodeFlags::DRAIN, false),
        NodeStateChange::NoRespond => node.flags.set(NodeFlags::NO_RESPOND, true),
        NodeStateChange::Future => {
            node.base = NodeBase::Future;
            record_operator_down(node);
            node.flags = NodeFlags(node.flags.0 & (NodeFlags::DYNAMIC_NORM | NodeFlags::EXTERNAL));
        }
    }
    if node.flags.0 & reboots == 0 {
        node.power.next_state = None;
    }
    node.clear_reason_if_in_service();
}

/// A node that has never registered gets jobs only if they power it up.
fn put_in_service(node: &mut Node) {
    node.flags.set(NodeFlags::DRAIN | NodeFlags::FAIL, false);
    if node.is_down() {
        node.base = NodeBase::Up;
        if node.registered.is_none() && !node.is_away() && !node.is_external() {
            node.flags.set(NodeFlags::NO_RESPOND, true);
        }
    }
    node.operator_down &= flurm_base::planted::is("model_keeps_an_operators_word");
}

pub(crate) fn change_reason(at: Time, node: &mut Node, uid: u32, changes: &NodeChanges) {
    match changes.reason.as_deref() {
        None => {}
        Some("") => node.clear_reason(),
        Some(text) => node.set_reason(at, uid, text),
    }
}

/// Checks that the active features are a subset of the available ones.
fn check_features(node: &Node, changes: &NodeChanges) -> Result<(), Refusal> {
    if changes.features.is_none() && changes.features_active.is_none() {
        return Ok(());
    }
    let available = changes.features.as_ref().unwrap_or(&node.conf.features);
    let active = changes.features_active.as_deref().unwrap_or(node.features_active());
    let stray = active.iter().find(|feature| !available.contains(feature));
    match stray {
        None => Ok(()),
        Some(feature) => {
            let text = format!("{feature} is not among the available features");
            Err(Refusal::new(Errno::ESLURM_ACTIVE_FEATURE_NOT_SUBSET, text))
        }
    }
}

pub(crate) fn change_fields(node: &mut Node, changes: &NodeChanges) {
    if let Some(bits) = changes.cpu_bind {
        node.conf.cpu_bind = bits;
    }
    if let Some(weight) = changes.weight {
        node.conf.weight = weight;
    }
    if let Some(features) = &changes.features {
        node.conf.features = features.clone();
        node.features_active = None;
    }
    if let Some(active) = &changes.features_active {
        node.features_active = Some(active.clone()).filter(|all| *all != node.conf.features);
    }
    if let Some(extra) = &changes.extra {
        node.extra = Some(extra.clone());
    }
    if let Some(gres) = &changes.gres {
        node.conf.gres = (!gres.is_empty()).then(|| gres.clone());
    }
    for (own, change) in node.instance.iter_mut().zip(&changes.instance) {
        if let Some(text) = change {
            own.clone_from(text);
        }
    }
    if let Some(place) = &changes.topology {
        node.conf.topology.clone_from(place);
    }
    if let Some(comment) = &changes.comment {
        node.comment = comment.clone();
    }
    if let Some(address) = &changes.address {
        node.conf.address = address.clone();
    }
    if let Some(hostname) = &changes.hostname {
        node.conf.hostname = hostname.clone();
    }
}

/// Whether an operator's DOWN counts as confirmation that the node's jobs are dead. It does only if
/// the node is not responding at that time; it says nothing about a later outage.
fn down_confirms_termination(node: &Node) -> bool {
    !node.is_responding()
        || flurm_base::planted::is("model_takes_a_word_for_nodes_that_answer")
        || flurm_base::planted::is("model_frees_on_nodes_that_answer")
}

pub(crate) fn record_operator_down(node: &mut Node) {
    node.operator_down = down_confirms_termination(node);
    if let Some(loss) = &mut node.loss {
        loss.fence = Some(crate::FenceKind::Operator);
    }
}

/// Whether the node has this state and reason already, as when a health check drains it again. The
/// reason then keeps its time and user.
fn repeats_reason(node: &Node, changes: &NodeChanges) -> bool {
    let has_state = match changes.state {
        None => true,
        Some(NodeStateChange::Down) => node.is_down(),
        Some(NodeStateChange::Drain) => node.flags.has(NodeFlags::DRAIN),
        Some(NodeStateChange::Fail) => node.flags.has(NodeFlags::FAIL),
        Some(_) => false,
    };
    has_state && changes.reason.as_ref() == Some(&node.reason)
}
