//! Node lifecycle: registration, failure, state updates and return to service.

use flurm_base::{AttemptId, JobId, Span, Time};

use crate::cluster::apply::{Context, Outcome};
use crate::node::BOOT_TIME_JITTER;
use crate::node::power::transitions::change_power;
use crate::node::resume::resume_at;
use crate::{
    Actor, Cluster, DownCause, Errno, Event, Launch, Node, NodeAllocationState, NodeBase,
    NodeChanges, NodeConf, NodeFacts, NodeFlags, NodeName, NodeStateChange, PowerUse, Refusal,
    Reply, ReturnToService, extension,
};

/// How long after a launch confirmation an older registration, which lacks the attempt, may still
/// arrive.
pub(crate) const REGISTRATION_DELAY_MAX: Span = Span::secs(60);
/// The reason of a node that exceeded `SlurmdTimeout`.
pub const NOT_RESPONDING: &str = "Not responding";
/// The reason of a node that rebooted unexpectedly.
pub(crate) const REBOOTED: &str = "Node unexpectedly rebooted";

impl Cluster {
    pub(crate) fn node_registered(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        facts: &NodeFacts,
        running: &[(JobId, AttemptId)],
    ) -> Outcome {
        let at = cx.at;
        let node = self.find_node(name)?;
        if node.is_stale_registration(facts) {
            return Ok(Reply::Registered { orphans: Vec::new() });
        }
        let awaited = NodeFlags::POWERING_UP | NodeFlags::REBOOT_ISSUED;
        let awaited = node.flags.0 & awaited != 0;
        let rebooted = !awaited && has_rebooted(node, facts);
        let restarted = rebooted || !awaited && has_restarted(node, facts);
        if node.is_away() {
            self.finish_boot(cx, name);
        }
        let node = &self.nodes[name];
        let shortage = self.shortage(&node.conf, facts);
        let slurm_uid = self.settings.slurm_uid;
        let returns = self.settings.return_to_service;
        let stored = self.with_shard_types(name, facts);
        self.change_node(cx, name, |node| {
            node.facts = Some(stored);
            node.registered = Some(at);
            node.flags.set(NodeFlags::NO_RESPOND, false);
            node.operator_down = false;
            node.loss = None;
            node.flags.set(NodeFlags::INVALID_REG, !shortage.is_empty());
            if node.removed {
                return;
            }
            if shortage.is_empty() {
                accept_registration(at, node, returns, rebooted, slurm_uid);
            } else {
                drain_for_shortage(at, node, &shortage, slurm_uid);
            }
        });
        if rebooted && self.nodes[name].base == NodeBase::Down {
            self.fail_jobs_on(cx, name);
        }
        self.reconcile_attempts(cx, name, running, rebooted, restarted);
        let leaves = flurm_base::planted::is("model_leaves_orphans_alone");
        let orphan = |(job, attempt): &(JobId, AttemptId)| {
            !leaves && !self.is_allocated_on(*job, *attempt, name)
        };
        let orphans: Vec<_> = running.iter().copied().filter(orphan).collect();
        self.note_orphans(cx, name, &orphans);
        self.configure_jobs_on(cx, name);
        Ok(Reply::Registered { orphans })
    }

    /// The part of its `RealMemory` that a node must report (`node_reg_mem_percent`).
    fn memory_percent(&self, conf: &NodeConf) -> u128 {
        let is_cloud = conf.initial == crate::InitialState::Cloud
            && self.version() >= crate::CLUSTER_VERSION_FABRIC;
        let configured = self.applied_setting::<extension::MemoryPercent>();
        configured.unwrap_or(if is_cloud { 90 } else { 100 }).into()
    }

    /// Records attempts that may be alive on a node without an allocation. The node gets no new
    /// jobs until they are terminated.
    pub(crate) fn note_orphans(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        orphans: &[(JobId, AttemptId)],
    ) {
        if orphans.is_empty() || !self.nodes.contains_key(name) {
            return;
        }
        flurm_base::sometimes!("a node may have an attempt that nobody wants");
        self.change_node(cx, name, |node| node.orphans.extend(orphans));
    }

    /// Removes an attempt from a node's orphans and returns whether it was one.
    pub(crate) fn remove_orphan(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        orphan: (JobId, AttemptId),
    ) -> bool {
        let known = self.nodes.get(name).is_some_and(|node| node.orphans.contains(&orphan));
        if known {
            self.change_node(cx, name, |node| node.orphans.remove(&orphan));
            self.confirm_orphan(cx, name, orphan);
        }
        known
    }

    /// Records the attempt as an orphan on nodes that were just freed without confirmation, so that
    /// it is terminated when they respond again. `open` lists the nodes allocated before the
    /// change.
    pub(crate) fn orphan_unconfirmed(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        open: &[NodeName],
    ) {
        let job = &self.jobs[&id];
        let orphan = (id, job.attempt);
        let shares = job.allocation.iter().flat_map(|all| all.all());
        let freed = shares.filter(|share| !share.is_open() && open.contains(&share.node));
        let names: Vec<NodeName> = freed.map(|share| share.node.clone()).collect();
        for name in names {
            if self.nodes.get(&name).is_some_and(Node::is_answered_for) {
                self.note_orphans(cx, &name, &[orphan]);
            }
        }
    }

    /// Whether an attempt is allocated on a node, running or terminating.
    fn is_allocated_on(&self, id: JobId, attempt: AttemptId, node: &NodeName) -> bool {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        let share = job.and_then(|job| job.allocation.as_ref()).and_then(|all| all.share(node));
        share.is_some_and(crate::NodeAllocation::is_open)
    }

    /// Compares a registration with the node's allocations: fails lost attempts and confirms
    /// launches that the node reports.
    fn reconcile_attempts(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        running: &[(JobId, AttemptId)],
        rebooted: bool,
        restarted: bool,
    ) {
        let at = cx.at;
        let ids: Vec<JobId> = self.jobs_on(name).map(|job| job.id).collect();
        for id in ids {
            let job = &self.jobs[&id];
            let share = job.allocation.as_ref().and_then(|all| all.share(name));
            let held = share.is_some_and(|share| share.state == NodeAllocationState::Held);
            if !held {
                continue;
            }
            if !job.is_batch() || crate::job::lifecycle::batch_host(job) != Some(name) {
                if rebooted {
                    self.fail_on_node(cx, id, name);
                }
                continue;
            }
            let there = running.contains(&(id, job.attempt));
            match job.launch {
                Launch::Needed { .. } if there => {
                    self.change_job(at, id, |job, _| job.launch = Launch::Confirmed { at });
                    cx.events.push(Event::JobChanged(id));
                }
                Launch::Confirmed { at: confirmed } if !there => {
                    let anew = restarted
                        && !self.may_start_unlisted(name, confirmed)
                        && !flurm_base::planted::is("model_trusts_daemons_that_restarted");
                    let early = flurm_base::planted::is("model_believes_early_registrations");
                    if anew || confirmed + REGISTRATION_DELAY_MAX < at || early {
                        flurm_base::sometimes!("a registration showed that an attempt was lost");
                        self.fail_on_node(cx, id, name);
                    }
                }
                Launch::Needed { .. } | Launch::Confirmed { .. } | Launch::None => {}
            }
        }
    }

    /// Whether a launch may have reached the node's new daemon and still be missing from its first
    /// registration. Unlike flurmd, slurmd accepts launches before it has registered.
    fn may_start_unlisted(&self, name: &NodeName, confirmed: Time) -> bool {
        let Some(facts) = &self.nodes[name].facts else { return false };
        self.version() >= crate::CLUSTER_VERSION_LIMITS
            && facts.version.as_deref().is_some_and(is_slurm_version)
            && facts.boot.is_none_or(|boot| boot <= confirmed)
    }

    /// Describes, with Slurm's texts, the resources reported below the configuration; empty if
    /// none.
    fn shortage(&self, conf: &NodeConf, facts: &NodeFacts) -> String {
        if self.settings.config_overrides {
            return String::new();
        }
        let mut found: Vec<String> = Vec::new();
        let threads = |sockets: u16, cores: u16, threads: u16| {
            u64::from(sockets) * u64::from(cores) * u64::from(threads)
        };
        let has = threads(facts.sockets, facts.cores_per_socket, facts.threads_per_core);
        let configured = threads(conf.sockets, conf.cores_per_socket, conf.threads_per_core);
        if has < configured {
            found.push(format!(
                "Low socket*core*thread count (reported:{has} < configured:{configured})"
            ));
        }
        if facts.cpus < conf.cpus {
            found.push(format!("Low CPUs (reported:{} < configured:{})", facts.cpus, conf.cpus));
        }
        let percent = self.memory_percent(conf);
        if u128::from(facts.real_memory_mb) * 100 < u128::from(conf.real_memory_mb) * percent {
            found.push(format!(
                "Low RealMemory (reported:{} < {percent}.00% of configured:{})",
                facts.real_memory_mb, conf.real_memory_mb
            ));
        }
        if facts.tmp_disk_mb < conf.tmp_disk_mb {
            found.push(String::from("Low TmpDisk"));
        }
        found.extend(self.gpu_core_shortage(conf, facts));
        // A node that does not report GRES is assumed to match the configuration.
        if let Some(has) = &facts.gres {
            let has = crate::found_counts(has);
            let configured = crate::found_counts(conf.gres.as_deref().unwrap_or_default());
            for (name, count) in configured {
                let has = has.get(&name).copied().unwrap_or(0);
                if has < count {
                    found.push(format!(
                        "gres/{name} count reported lower than configured ({has} < {count})"
                    ));
                }
            }
        }
        found.join(", ")
    }

    pub(crate) fn node_not_responding(&mut self, cx: &mut Context<'_>, name: &NodeName) -> Outcome {
        self.find_node(name)?;
        self.change_node(cx, name, |node| node.flags.set(NodeFlags::NO_RESPOND, true));
        if flurm_base::planted::is("model_requeues_on_suspicion") {
            self.fail_jobs_on(cx, name);
            let ids: Vec<JobId> = self.jobs_on(name).map(|job| job.id).collect();
            for id in ids {
                self.free_share(cx, id, name);
            }
        }
        self.free_on_operator_down(cx, name);
        Ok(Reply::Done)
    }

    pub(crate) fn node_responding(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        cpu_load: Option<u32>,
        free_memory_mb: Option<u64>,
    ) -> Outcome {
        self.find_node(name)?;
        self.change_node(cx, name, |node| {
            node.flags.set(NodeFlags::NO_RESPOND, false);
            node.operator_down = false;
            // A reply that was in flight does not end the outage of a node that is powering down.
            node.loss = node.loss.filter(|_| node.is_away());
            let Some(facts) = &mut node.facts else { return };
            facts.cpu_load = cpu_load.or(facts.cpu_load);
            facts.free_memory_mb = free_memory_mb.or(facts.free_memory_mb);
        });
        Ok(Reply::Done)
    }

    pub(crate) fn energy_used(
        &mut self,
        cx: &mut Context<'_>,
        readings: &[(NodeName, PowerUse)],
    ) -> Reply {
        for (name, used) in readings {
            // The node may have been deleted since the reading.
            if self.nodes.contains_key(name) {
                self.change_node(cx, name, |node| node.energy = Some(*used));
            }
        }
        Reply::Done
    }

    pub(crate) fn node_down(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        cause: DownCause,
    ) -> Outcome {
        let at = cx.at;
        self.find_node(name)?;
        let uid = self.settings.slurm_uid;
        self.change_node(cx, name, |node| {
            let reason = match cause {
                DownCause::Silence => {
                    node.flags.set(NodeFlags::NO_RESPOND, true);
                    NOT_RESPONDING
                }
                DownCause::Reboot => REBOOTED,
            };
            if node.base != NodeBase::Future {
                node.base = NodeBase::Down;
            }
            if node.reason.is_empty() {
                node.set_reason(at, uid, reason);
            }
        });
        if !flurm_base::planted::is("model_leaves_jobs_on_lost_nodes") {
            self.fail_jobs_on(cx, name);
        }
        self.free_on_operator_down(cx, name);
        Ok(Reply::Done)
    }

    /// Fails all attempts on a node. Their resources stay allocated until termination is confirmed.
    pub(crate) fn fail_jobs_on(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        let ids: Vec<JobId> = self.jobs_on(name).map(|job| job.id).collect();
        for id in ids {
            self.fail_on_node(cx, id, name);
        }
    }

    /// Frees the terminating allocations of a node that an operator set DOWN while it was not
    /// responding.
    pub(crate) fn free_on_operator_down(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        if !self.nodes.get(name).is_some_and(Node::is_answered_for) {
            return;
        }
        self.confirm_orphans(cx, name);
        let ending = |job: &&crate::Job| {
            let share = job.allocation.as_ref().and_then(|all| all.share(name));
            share.is_some_and(|share| share.state != NodeAllocationState::Held)
        };
        let ids: Vec<JobId> = self.jobs_on(name).filter(ending).map(|job| job.id).collect();
        for id in ids {
            flurm_base::sometimes!("an operator answered for a silent node");
            self.note_orphans(cx, name, &[(id, self.jobs[&id].attempt)]);
            self.free_share(cx, id, name);
        }
    }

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
            put.map_err(|text| Refusal::new(Errno::RequestedTopoConfigUnavailable, text))?;
            self.reindex_tables();
        }
        let idle = self.is_vacant(name);

        self.change_node(cx, name, |node| {
            change_fields(node, changes);
            if let Some(reason) = changes.reason.as_ref().filter(|_| !is_repeated) {
                match reason.as_str() {
                    "" => node.clear_reason(),
                    text => node.set_reason(at, by.uid, text),
                }
            }
            if let Some(state) = changes.state {
                node.resume_at = resume_at(at, node, state, changes.resume_after);
                change_state(at, node, by.uid, state, idle);
            }
            // As in Slurm, a node in service has no reason, even when one was given.
            if !node.is_barred() && node.base == NodeBase::Up {
                node.clear_reason();
            }
        });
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
        self.note_reconfiguration(at);
        Ok(Reply::Done)
    }

    fn check_state_change(
        &self,
        at: Time,
        node: &Node,
        state: NodeStateChange,
    ) -> Result<(), Refusal> {
        let invalid = node.flags.has(NodeFlags::INVALID_REG);
        let idle = self.is_vacant(&node.conf.name);
        let barred = node.flags.has(NodeFlags::DRAIN) || node.flags.has(NodeFlags::FAIL);
        let leaves = NodeFlags::REBOOT_REQUESTED | NodeFlags::POWERING_DOWN;
        let barred = barred || node.flags.0 & leaves != 0;
        let allowed = match state {
            NodeStateChange::RebootCancel
            | NodeStateChange::PowerUp
            | NodeStateChange::PowerDown
            | NodeStateChange::PowerDownAsap
            | NodeStateChange::PowerDownForce => {
                self.check_power_change(node, state)?;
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
        if allowed && known { Ok(()) } else { Err(Refusal::from(Errno::InvalidNodeState)) }
    }
}

/// Whether the node daemon restarted since its last registration. A daemon accepts no launch before
/// its first registration is accepted, so that registration's list of attempts is complete.
fn has_restarted(node: &Node, facts: &NodeFacts) -> bool {
    let before = node.facts.as_ref().and_then(|before| before.daemon_start);
    before.is_some_and(|before| facts.daemon_start.is_some_and(|start| before < start))
}

/// Whether a daemon's version has the form `YY.MM.N`, without flurmd's suffix.
fn is_slurm_version(version: &str) -> bool {
    matches!(version.as_bytes(), [_, _, b'.', _, _, b'.', ..]) && !version.contains("flurm")
}

/// Whether the node rebooted since its last registration. A clock step also moves the boot time,
/// but leaves the daemon's start time unchanged.
fn has_rebooted(node: &Node, facts: &NodeFacts) -> bool {
    let Some(before) = &node.facts else { return false };
    if before.daemon_start.is_some() && before.daemon_start == facts.daemon_start {
        return false;
    }
    match (before.boot, facts.boot) {
        _ if flurm_base::planted::is("model_does_not_see_reboots") => false,
        (Some(earlier), Some(boot)) => earlier + BOOT_TIME_JITTER < boot,
        (None, _) | (_, None) => false,
    }
}

/// Updates the node state after a valid registration, according to `ReturnToService`.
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

/// Drains a node that registered with fewer resources than configured.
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
            Err(Refusal::new(Errno::ActiveFeatureNotSubset, text))
        }
    }
}

fn change_fields(node: &mut Node, changes: &NodeChanges) {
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

fn record_operator_down(node: &mut Node) {
    node.operator_down = down_confirms_termination(node);
    if let Some(loss) = &mut node.loss {
        loss.fence = Some(crate::FenceKind::Operator);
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
