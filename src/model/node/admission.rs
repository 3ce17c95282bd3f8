//! The state of a node after a registration: the check of its resources, and `ReturnToService`.

use flurm_base::JobId;
use flurm_base::Time;

use crate::cluster::apply::Context;
use crate::node::lifecycle::{NOT_RESPONDING, REBOOTED};
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, Node, NodeBase, NodeConf, NodeFacts, NodeFlags, NodeName,
    ReturnToService, legacy, next_states, reservation_flags,
};
use crate::{Job, JobBase, Launch};

impl Cluster {
    /// Records a registration. `rebooted` tells of a boot that nobody had ordered.
    pub(super) fn admit_node(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        facts: &NodeFacts,
        rebooted: bool,
    ) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::admit_node(self, cx, name, facts, rebooted);
        }
        let (at, uid, node) = (cx.at, self.settings.slurm_uid, &self.nodes[name]);
        let (was_booting, was_rebooting) =
            (node.boots_for_jobs(), node.flags.has(NodeFlags::REBOOT_ISSUED));
        let shortage = self.shortage(&node.conf, facts);
        let returns = self.settings.return_to_service;
        let is_back = match returns {
            ReturnToService::Always => true,
            ReturnToService::AfterSilence => node.reason == NOT_RESPONDING && !rebooted,
            ReturnToService::ByHand => false,
        };
        let is_unexpected = rebooted
            && returns != ReturnToService::Always
            && !self.is_drained_after_boot(name)
            && !self.is_in_maintenance(at, name);
        let jobs = self.jobs_on(name).filter(|job| rebooted && has_script_on(job, name));
        let lost: Vec<JobId> = jobs.map(|job| job.id).collect();

        // slurmctld ends those jobs first, and the others by their IDs. The node is never idle if it is
        // still completing one of the former when the last of the latter ends.
        let others = self.jobs_on(name).map(|job| job.id).filter(|id| !lost.contains(id));
        let stays_busy = others.max().is_some_and(|last| lost.iter().any(|id| last < *id));
        let stored = self.with_shard_types(name, facts);
        self.change_node(cx, name, |node| {
            node.finish_boot(at);
            record_registration(at, node, stored, shortage.is_empty());
            if node.removed {
                return;
            }
            let is_new = matches!(node.base, NodeBase::Unknown | NodeBase::Future);
            // The boot of a node that was powered down has cleared it. A cloud node may never have
            // responded before, and then gets no other.
            let is_cloud = node.flags.has(NodeFlags::CLOUD);
            let lacks_reason = node.base == NodeBase::Down && node.reason.is_empty() && !is_cloud;
            let is_accepted = is_new || node.base == NodeBase::Down && is_back;
            if was_rebooting || is_accepted && shortage.is_empty() {
                return_to_service(at, node, uid);
            } else if (is_unexpected || lacks_reason) && shortage.is_empty() {
                set_down_for_reboot(at, node, uid);
            }
            if !shortage.is_empty() {
                drain_for_shortage(at, node, &shortage, uid);
            }
        });
        let is_down = self.nodes[name].base == NodeBase::Down;
        if rebooted && is_down || was_booting && !shortage.is_empty() {
            let last_busy = self.nodes[name].last_busy;
            lost.iter().for_each(|id| self.count_lost_script(at, *id));
            self.fail_jobs_on(cx, name);
            if stays_busy {
                self.change_node(cx, name, |node| node.last_busy = last_busy);
            }
        }
    }

    /// Whether a node has finished draining once the jobs whose scripts it has lost are gone.
    fn is_drained_after_boot(&self, name: &NodeName) -> bool {
        let goes_on = |job: &Job| job.base == JobBase::Running && !has_script_on(job, name);
        self.nodes[name].flags.has(NodeFlags::DRAIN) && !self.jobs_on(name).any(goes_on)
    }

    /// Counts the loss of a job's script as a failed launch of each component that is not on a cloud
    /// node (`_job_complete`).
    pub(crate) fn count_lost_script(&mut self, at: Time, id: JobId) {
        if self.version() < CLUSTER_VERSION_DETAILS || !self.may_requeue(&self.jobs[&id]) {
            return;
        }
        for id in self.components(&self.jobs[&id]) {
            let host = self.job(id).and_then(crate::job::lifecycle::batch_host);
            let host = host.and_then(|name| self.nodes.get(name));
            if host.is_some_and(|node| !node.flags.has(NodeFlags::CLOUD)) {
                self.change_job(at, id, |job, _| {
                    job.launch_failures = job.launch_failures.saturating_add(1);
                });
            }
        }
    }

    fn is_in_maintenance(&self, at: Time, name: &NodeName) -> bool {
        let mut active = self.reservations().filter(|one| one.is_active(at));
        active.any(|one| one.has(reservation_flags::MAINT) && one.nodes.contains(name))
    }

    /// Describes, with Slurm's texts, the resources reported below the configuration; empty if
    /// none.
    fn shortage(&self, conf: &NodeConf, facts: &NodeFacts) -> String {
        if self.settings.config_overrides {
            return String::new();
        }
        let mut found = self.gres_shortages(conf, facts);
        let (has, configured) = thread_counts(conf, facts);
        found.extend((has < configured).then(|| String::from("Low socket*core*thread count")));
        found.extend((facts.cpus < conf.cpus).then(|| String::from("Low CPUs")));
        found.extend(self.storage_shortages(conf, facts));
        found.join(", ")
    }

    /// The shortages of `RealMemory` and `TmpDisk`.
    pub(crate) fn storage_shortages(&self, conf: &NodeConf, facts: &NodeFacts) -> Vec<String> {
        let mut found = Vec::new();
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
        found
    }

    pub(crate) fn gres_shortages(&self, conf: &NodeConf, facts: &NodeFacts) -> Vec<String> {
        let mut found = Vec::from_iter(self.gpu_core_shortage(conf, facts));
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
        found
    }

    /// The part of its `RealMemory` that a node must report (`node_reg_mem_percent`).
    fn memory_percent(&self, conf: &NodeConf) -> u128 {
        let is_cloud = conf.initial == crate::InitialState::Cloud
            && self.version() >= crate::CLUSTER_VERSION_FABRIC;
        let configured =
            self.settings.node_memory_percent.filter(|_| crate::legacy::rules::heeds_fabric(self));
        configured.unwrap_or(if is_cloud { 90 } else { 100 }).into()
    }
}

fn has_script_on(job: &Job, node: &NodeName) -> bool {
    matches!(job.launch, Launch::Confirmed { .. })
        && crate::job::lifecycle::batch_host(job) == Some(node)
}

/// The hardware threads that a node has reported, and those that are configured.
pub(crate) fn thread_counts(conf: &NodeConf, facts: &NodeFacts) -> (u64, u64) {
    let product = |counts: [u16; 3]| counts.into_iter().map(u64::from).product::<u64>();
    (
        product([facts.sockets, facts.cores_per_socket, facts.threads_per_core]),
        product([conf.sockets, conf.cores_per_socket, conf.threads_per_core]),
    )
}

pub(crate) fn record_registration(at: Time, node: &mut Node, facts: NodeFacts, is_valid: bool) {
    node.facts = Some(facts);
    node.registered = Some(at);
    node.flags.set(NodeFlags::NO_RESPOND, false);
    node.operator_down = false;
    node.loss = None;
    node.flags.set(NodeFlags::INVALID_REG, !is_valid);
}

/// Puts a node into service, or into the `NextState` of its reboot.
fn return_to_service(at: Time, node: &mut Node, uid: u32) {
    if node.base == NodeBase::Down {
        node.resume_at = None;
    }
    // The state that follows a reboot must wait for it.
    let is_pending = node.flags.has(NodeFlags::REBOOT_REQUESTED);
    if let Some(next) = node.power.next_state.take_if(|_| !is_pending) {
        node.flags.set(NodeFlags::DRAIN, false);
        if next & flurm_base::slurm::node_state::BASE == next_states::DOWN {
            node.append_reason(at, uid, "reboot complete");
            return;
        }
    }
    node.base = NodeBase::Up;
    node.last_busy = Some(at);
    node.clear_reason_if_in_service();
}

/// An unexpected reboot also cancels a requested one.
fn set_down_for_reboot(at: Time, node: &mut Node, uid: u32) {
    node.base = NodeBase::Down;
    if node.flags.has(NodeFlags::REBOOT_REQUESTED) {
        node.cancel_reboot();
        node.clear_reason();
    }
    if node.reason.is_empty() || node.reason == NOT_RESPONDING {
        node.set_reason(at, uid, REBOOTED);
    }
}

/// Drains a node that registered with fewer resources than configured. The shortage replaces any
/// other reason.
fn drain_for_shortage(at: Time, node: &mut Node, shortage: &str, uid: u32) {
    if node.base == NodeBase::Unknown {
        node.base = NodeBase::Up;
    }
    if node.base != NodeBase::Down && !node.is_drained() {
        node.flags.set(NodeFlags::DRAIN, true);
    }
    if node.reason != shortage {
        node.set_reason(at, uid, shortage);
    }
}
