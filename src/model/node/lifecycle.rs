//! Node lifecycle: registration, failure, and the attempts that they affect.

use flurm_base::{AttemptId, JobId, Span, Time};

use crate::cluster::apply::{Context, Outcome};
use crate::node::BOOT_TIME_JITTER;
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, DownCause, Event, Launch, Node, NodeAllocationState,
    NodeBase, NodeFacts, NodeFlags, NodeName, PowerUse, Reply,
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
        features: Option<&crate::ReportedFeatures>,
    ) -> Outcome {
        let node = self.find_node(name)?;
        if self.has_booted_while_powering_down(node, facts) {
            self.change_node(cx, name, |node| {
                if let Some(known) = &mut node.facts {
                    known.daemon_start = known.daemon_start.max(facts.daemon_start);
                    known.boot = known.boot.max(facts.boot);
                }
            });
            return Ok(Reply::Registered { orphans: Vec::new() });
        }
        if node.is_stale_registration(facts) && !self.completes_rebootless_change(name, features) {
            return Ok(Reply::Registered { orphans: Vec::new() });
        }
        let awaited = NodeFlags::POWERING_UP | NodeFlags::REBOOT_ISSUED;
        let awaited = node.flags.0 & awaited != 0;
        let rebooted = !awaited && has_rebooted(node, facts);
        let restarted = rebooted || !awaited && has_restarted(node, facts);
        self.admit_node(cx, name, facts, rebooted);
        self.reconcile_attempts(cx, name, running, rebooted, restarted);
        let leaves = flurm_base::planted::is("model_leaves_orphans_alone");
        let orphan = |(job, attempt): &(JobId, AttemptId)| {
            !leaves && !self.is_allocated_on(*job, *attempt, name)
        };
        let orphans: Vec<_> = running.iter().copied().filter(orphan).collect();
        self.note_orphans(cx, name, &orphans);
        self.record_features(cx, name, features);
        self.configure_jobs_on(cx, name);
        Ok(Reply::Registered { orphans })
    }

    /// Records attempts that may be alive on a node without an allocation. The node gets no new
    /// jobs until they are terminated.
    pub(crate) fn note_orphans(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        orphans: &[(JobId, AttemptId)],
    ) {
        if orphans.is_empty() || self.nodes.get(name).is_none_or(Node::is_external) {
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
            self.stamp_unconfirmed_node(cx, &name);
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
                        self.count_lost_script(at, id);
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
        if self.is_waiting_for_boot(self.find_node(name)?) {
            return Ok(Reply::Stale);
        }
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

    /// Whether a node's replies prove nothing, because it is about to boot (`waiting_for_node_boot`).
    fn is_waiting_for_boot(&self, node: &Node) -> bool {
        self.version() >= CLUSTER_VERSION_DETAILS && node.flags.has(NodeFlags::POWERING_UP)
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
        if cause == DownCause::Silence {
            self.add_timeout_to_reason(cx, name);
        }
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

    /// Adds the timeout to the reason of a node that is not yet DOWN, such as a drained one.
    fn add_timeout_to_reason(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        let (at, uid, node) = (cx.at, self.settings.slurm_uid, &self.nodes[name]);
        if !node.is_down() && !node.reason.is_empty() {
            self.change_node(cx, name, |node| node.append_reason(at, uid, NOT_RESPONDING));
        }
    }

    /// Fails all attempts on a node. Their resources stay allocated until termination is confirmed.
    pub(crate) fn fail_jobs_on(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        let ids: Vec<JobId> = self.jobs_on(name).map(|job| job.id).collect();
        for &id in &ids {
            self.fail_on_node(cx, id, name);
        }
        if !ids.is_empty() {
            self.stamp_failed_node(cx, name);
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
