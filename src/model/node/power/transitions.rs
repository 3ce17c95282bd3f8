//! Finding and applying due power transitions and reboots.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Span, Time};

use super::{PowerProgram, PowerStep, next_states};
use crate::cluster::apply::{Context, Outcome};
use crate::{
    Actor, CLUSTER_VERSION_DETAILS, Cluster, Errno, JobFlags, Limit, Node, NodeBase, NodeFacts,
    NodeFlags, NodeName, Order, PartitionName, Refusal, Reply, legacy,
};

/// The window for `SuspendRate` and `ResumeRate`.
const RATE_PERIOD: Span = Span::secs(60);
/// The default reason for a reboot (`proc_req.c`).
const REBOOT_REQUESTED: &str = "reboot requested";

impl Cluster {
    /// Power transitions due at `now`, within the rate limits, for [`crate::Operation::Power`].
    pub fn power_due(&self, now: Time) -> BTreeMap<PowerStep, Vec<NodeName>> {
        let mut due: BTreeMap<PowerStep, Vec<NodeName>> = BTreeMap::new();
        let saves = self.settings.power.saves;
        if !saves && self.index.powered.is_empty() {
            return due;
        }
        for name in self.index.powered.iter() {
            if let Some(step) = self.power_step(&self.nodes[name], now) {
                due.entry(step).or_default().push(name.clone());
            }
        }
        if saves && self.suspends_idle() {
            let idle = self.idle_too_long(now);
            due.entry(PowerStep::Suspend).or_default().extend(idle);
        }
        let rules = &self.settings.power;
        let requested = |read: fn(&Node) -> Option<Time>| {
            let recent = |node: &&Node| read(node).is_some_and(|at| at + RATE_PERIOD > now);
            self.nodes.values().filter(recent).count()
        };
        let mut throttle = |step, rate: u32, read: fn(&Node) -> Option<Time>| {
            if let (Some(names), true) = (due.get_mut(&step), rate > 0) {
                let rate = usize::try_from(rate).unwrap_or(usize::MAX);
                names.truncate(rate.saturating_sub(requested(read)));
            }
        };
        throttle(PowerStep::Suspend, rules.suspend_rate, |node| node.power.down_asked);
        throttle(PowerStep::Resume, rules.resume_rate, |node| node.power.boot_asked);
        due.retain(|_, names| !names.is_empty());
        due
    }

    /// Whether the cluster, a partition or a node has a finite `SuspendTime`.
    fn suspends_idle(&self) -> bool {
        let finite = |time: Limit| time != Limit::Unlimited;
        let own = |partition: &crate::Partition| partition.conf.suspend_time_s.is_some_and(finite);
        finite(self.settings.power.suspend_time_s)
            || self.partitions.values().any(own)
            || self.setting_details.suspend_times.values().copied().any(finite)
            || self.node_details.values().filter_map(|it| it.suspend_time_s).any(finite)
    }

    /// Nodes that have been idle or DOWN for their `SuspendTime` and are not excluded.
    fn idle_too_long(&self, now: Time) -> Vec<NodeName> {
        let rules = &self.settings.power;
        let long = |node: &&Node| {
            let spared = node.flags.0 & rules.spared_flags != 0
                || (rules.spares_down && node.base == NodeBase::Down);
            let Limit::Max(seconds) = self.suspend_time(&node.conf.name) else { return false };
            let due = node.last_busy.map(|busy| busy + Span::secs(u64::from(seconds)));
            due.is_some_and(|due| due < now) && !spared && self.may_power_down(node)
        };
        let mut found: Vec<NodeName> =
            self.nodes().filter(long).map(|node| node.conf.name.clone()).collect();
        let members = |name: &PartitionName| self.index.members.get(name);
        let mut kept: BTreeSet<&NodeName> =
            rules.spared_partitions.iter().filter_map(members).flatten().collect();
        // RESERVED and MAINT follow from the reservations; they are not among a node's own flags.
        for one in self.reservations().filter(|one| one.is_active(now)) {
            let maint = if one.has(crate::reservation_flags::MAINT) { NodeFlags::MAINT } else { 0 };
            if rules.spared_flags & (NodeFlags::RESERVED | maint) != 0 {
                kept.extend(&one.nodes);
            }
        }
        found.retain(|name| !kept.contains(name));
        for (group, count) in &rules.spared {
            let count = usize::try_from(*count).unwrap_or(usize::MAX);
            let is_up = |name: &&NodeName| {
                self.nodes.get(*name).is_some_and(|node| !node.is_away()) && !found.contains(name)
            };
            let up = group.iter().filter(is_up).count();
            let mut needed = count.saturating_sub(up);
            found.retain(|name| {
                let stays = needed > 0 && group.contains(name);
                needed -= usize::from(stays);
                !stays
            });
        }
        found
    }

    /// The highest value that the node's partitions set; it overrides the cluster's.
    fn partition_override<T: Ord>(
        &self,
        name: &NodeName,
        read: impl Fn(&crate::PartitionConf) -> Option<T>,
    ) -> Option<T> {
        let of = self.partitions.values().filter_map(|partition| {
            let value = read(&partition.conf)?;
            self.index.members[&partition.conf.name].contains(name).then_some(value)
        });
        of.max()
    }

    /// A node's effective `SuspendTime` in seconds.
    pub fn suspend_time(&self, name: &NodeName) -> Limit {
        let of_partitions = || self.partition_override(name, |conf| conf.suspend_time_s);
        let own = self.own_suspend_time(name).or_else(of_partitions);
        own.unwrap_or(self.settings.power.suspend_time_s)
    }

    fn resume_timeout(&self, name: &NodeName) -> Span {
        let own = self.partition_override(name, |conf| conf.resume_timeout_s);
        own.map_or(self.settings.power.resume_timeout, |seconds| Span::secs(u64::from(seconds)))
    }

    fn suspend_timeout(&self, name: &NodeName) -> Span {
        let own = self.partition_override(name, |conf| conf.suspend_timeout_s);
        own.map_or(self.settings.power.suspend_timeout, |seconds| Span::secs(u64::from(seconds)))
    }

    /// Whether a node reports a boot within `SuspendTimeout`, which `SuspendProgram` may yet end
    /// (`waiting_for_node_power_down`).
    pub(crate) fn has_booted_while_powering_down(&self, node: &Node, facts: &NodeFacts) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return false;
        }
        let timeout = self.settings.power.suspend_timeout;
        let times = facts.boot.zip(node.power.down_asked);
        node.flags.has(NodeFlags::POWERING_DOWN)
            && times.is_some_and(|(boot, requested)| boot < requested + timeout)
    }

    /// Whether a job needs a node to be up. A lost node cannot terminate its jobs, so those do not
    /// count.
    pub(crate) fn is_needed(&self, node: &Node) -> bool {
        let name = &node.conf.name;
        let holds = |job: &crate::Job| {
            let share = job.allocation.as_ref().and_then(|all| all.share(name));
            share.is_some_and(|share| share.state == crate::NodeAllocationState::Held)
        };
        if node.loss.is_some() { self.jobs_on(name).any(holds) } else { !self.is_vacant(name) }
    }

    /// Whether a node has jobs or orphans to finish before it powers down.
    fn is_busy(&self, node: &Node) -> bool {
        self.is_needed(node) || !node.orphans.is_empty() && node.loss.is_none()
    }

    /// Whether a node is neither busy nor in a power transition, and so can power down.
    fn may_power_down(&self, node: &Node) -> bool {
        let known = matches!(node.base, NodeBase::Up | NodeBase::Down);
        let busy = self.is_busy(node);
        let blind = flurm_base::planted::is("model_powers_down_busy_nodes");
        let changes = node.is_away() || node.flags.has(NodeFlags::REBOOT_REQUESTED);
        known && (!busy || blind) && !changes && !node.removed && !node.is_external()
    }

    /// The transition due for a node, other than powering down after `SuspendTime`.
    fn power_step(&self, node: &Node, now: Time) -> Option<PowerStep> {
        let name = &node.conf.name;
        let flags = node.flags;
        let over =
            |requested: Option<Time>, limit: Span| requested.is_none_or(|at| at + limit < now);
        let vacant = self.is_vacant(name) && node.orphans.is_empty();
        if flags.has(NodeFlags::REBOOT_ISSUED) || flags.has(NodeFlags::POWERING_UP) {
            let late = over(node.power.boot_asked, self.resume_timeout(name));
            late.then_some(PowerStep::Late)
        } else if flags.has(NodeFlags::POWERING_DOWN) {
            let off = over(node.power.down_asked, self.suspend_timeout(name));
            off.then_some(PowerStep::Asleep)
        } else if flags.has(NodeFlags::POWERED_DOWN) {
            if flags.has(NodeFlags::POWER_DOWN) {
                return (!self.is_busy(node)).then_some(PowerStep::Suspend);
            }
            if flags.has(NodeFlags::POWER_UP) || self.is_needed(node) {
                return Some(PowerStep::Resume);
            }
            // A reboot that was requested during a power-up is also issued if that has failed.
            let reboots = flags.has(NodeFlags::REBOOT_REQUESTED) && node.base == NodeBase::Down;
            let is_ready = vacant && node.power.untold.is_none();
            (reboots && is_ready && self.version() >= CLUSTER_VERSION_DETAILS)
                .then_some(PowerStep::Reboot)
        } else if flags.has(NodeFlags::REBOOT_REQUESTED) {
            let down = node.base == NodeBase::Down;
            (vacant && (node.is_responding() || down)).then_some(PowerStep::Reboot)
        } else {
            let due = flags.has(NodeFlags::POWER_DOWN) && self.may_power_down(node);
            due.then_some(PowerStep::Suspend)
        }
    }

    /// Applies `step` to the nodes for which it is still valid.
    pub(crate) fn power(
        &mut self,
        cx: &mut Context<'_>,
        step: PowerStep,
        names: &[NodeName],
    ) -> Reply {
        let mut done = false;
        for name in names {
            let Some(node) = self.nodes.get(name) else { continue };
            let idle = step == PowerStep::Suspend && self.may_power_down(node);
            if !idle && self.power_step(node, cx.at) != Some(step) {
                continue;
            }
            done = true;
            self.take_power_step(cx, step, name);
        }
        if done { Reply::Done } else { Reply::Stale }
    }

    fn take_power_step(&mut self, cx: &mut Context<'_>, step: PowerStep, name: &NodeName) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::take_power_step(self, cx, step, name);
        }
        let (at, uid, rules) = (cx.at, self.settings.slurm_uid, &self.settings.power);
        let (idles, has_fail_program) = (rules.heals, rules.tells_failures);
        self.change_node(cx, name, |node| match step {
            PowerStep::Reboot => node.begin_reboot(at, uid),
            PowerStep::Suspend => node.begin_power_down(at, idles),
            PowerStep::Asleep => node.finish_power_down(),
            PowerStep::Resume => node.begin_power_up(at),
            PowerStep::Late => node.fail_boot(at, uid, has_fail_program),
        });
        if step == PowerStep::Late {
            flurm_base::sometimes!("a node did not boot in time");
            self.fail_jobs_on(cx, name);
        }
        if matches!(step, PowerStep::Asleep | PowerStep::Late) {
            self.forget_changed_features(cx, name);
        }
    }

    /// Ends CONFIGURING for the node's jobs whose nodes have all booted.
    pub(crate) fn configure_jobs_on(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        let waits = |job: &&crate::Job| job.flags.has(JobFlags::CONFIGURING);
        let ids: Vec<JobId> = self.jobs_on(name).filter(waits).map(|job| job.id).collect();
        for id in ids {
            self.configured(cx, id, true);
            let waits = self.jobs[&id].flags.has(JobFlags::CONFIGURING);
            flurm_base::sometimes!(!waits, "a job went on when its nodes had booted");
        }
    }

    /// `scontrol reboot`.
    pub(crate) fn reboot(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        by: Actor,
        (asap, next, reason): (bool, Option<u32>, Option<&str>),
    ) -> Outcome {
        let at = cx.at;
        let node = self.find_node(name)?;
        if self.refuses_reboot(node) || node.base == NodeBase::Future || node.removed {
            return Err(Refusal::from(Errno::ESLURM_INVALID_NODE_STATE));
        }
        self.change_node(cx, name, |node| {
            node.flags.set(NodeFlags::REBOOT_REQUESTED, true);
            node.power.next_state = next;
            if let Some(reason) = reason {
                node.set_reason(at, by.uid, reason);
            }
            if asap && !node.flags.has(NodeFlags::DRAIN) {
                node.flags.set(NodeFlags::DRAIN, true);
                let next = node.power.next_state.unwrap_or(0) | next_states::UNDRAIN;
                node.power.next_state = Some(next);
            }
            if node.reason.is_empty() {
                let status = if asap { "Reboot ASAP" } else { REBOOT_REQUESTED };
                node.set_reason(at, by.uid, status);
            }
        });
        Ok(Reply::Done)
    }

    /// Whether a node's power state rules out a reboot. One that is powering up reboots afterwards.
    fn refuses_reboot(&self, node: &Node) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::refuses_reboot(node);
        }
        let reboots = NodeFlags::REBOOT_REQUESTED | NodeFlags::REBOOT_ISSUED;
        let leaves = NodeFlags::POWER_DOWN | NodeFlags::POWERING_DOWN | NodeFlags::POWERED_DOWN;
        node.flags.0 & (reboots | leaves | NodeFlags::EXTERNAL) != 0
    }

    /// Orders for outstanding power programs, grouping nodes by program and due time.
    pub(crate) fn power_orders(&self) -> Vec<Order> {
        let mut due: BTreeMap<(PowerProgram, Time, Option<&NodeName>), Vec<NodeName>> =
            BTreeMap::new();
        for name in self.index.powered.iter() {
            let Some((program, since)) = self.nodes[name].power_program_due() else { continue };
            // Each node runs its own RebootProgram.
            let alone = (program == PowerProgram::Reboot).then_some(name);
            due.entry((program, since, alone)).or_default().push(name.clone());
        }
        let order = |((program, since, _), nodes)| Order::Power { program, since, nodes };
        due.into_iter().map(order).collect()
    }

    pub(crate) fn power_program_ran(
        &mut self,
        cx: &mut Context<'_>,
        confirmed: (PowerProgram, Time),
        names: &[NodeName],
    ) -> Reply {
        let mut done = false;
        for name in names {
            let due = self.nodes.get(name).is_some_and(|node| node.power.untold == Some(confirmed));
            if due {
                done = true;
                self.change_node(cx, name, |node| node.power.untold = None);
            }
        }
        if done { Reply::Done } else { Reply::Stale }
    }
}
