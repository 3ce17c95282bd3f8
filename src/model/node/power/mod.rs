//! Nodes that are restarted, powered down and powered up again.
//!
//! The leader looks for what is due and commits it; only then, as an order that follows from the state,
//! the site's program runs, and that is committed too. A new leader goes on where the last one stopped:
//! a program runs again only if the last leader was lost between running it and committing that.
//!
//! Invariant: a node that is off, booting or being powered down runs nothing. It is powered down only
//! when all of its jobs have confirmed their end, and a job on a node that still boots is not launched.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Events, Outcome};
use crate::node::lifecycle::BOOT_TIME_JITTER;
use crate::{
    Actor, Cluster, Command, Errno, JobFlags, Limit, Node, NodeBase, NodeFacts, NodeFlags,
    NodeName, NodeStateChange, Order, PartitionName, Refusal, Reply,
};

/// Nodes per minute are counted over this time.
const RATE_PERIOD: Span = Span::secs(60);
/// What a reboot without a word of its own is for (`proc_req.c`).
const REBOOT_REQUESTED: &str = "reboot requested";

/// When idle nodes are powered down, and how long they may take.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerRules {
    /// `SuspendProgram` and `ResumeProgram` are there: nodes can be powered down and up.
    pub saves: bool,
    /// `RebootProgram` is there.
    pub reboots: bool,
    /// `ResumeFailProgram` is there.
    pub tells_failures: bool,
    /// `SuspendTime`, seconds.
    pub suspend_time_s: Limit,
    /// `SuspendTimeout`.
    pub suspend_timeout: Span,
    /// `ResumeTimeout`: also for nodes that reboot.
    pub resume_timeout: Span,
    /// `SuspendRate`, nodes per minute; 0 for any number.
    pub suspend_rate: u32,
    /// `ResumeRate`, nodes per minute; 0 for any number.
    pub resume_rate: u32,
    /// `SuspendExcNodes`: of each of these groups so many stay up.
    pub spared: Vec<(Vec<NodeName>, u32)>,
    /// `SuspendExcParts`.
    pub spared_partitions: Vec<PartitionName>,
    /// `SuspendExcStates`: flags that keep a node up.
    pub spared_flags: u32,
    /// `SuspendExcStates=DOWN`.
    pub spares_down: bool,
    /// `SlurmctldParameters=idle_on_node_suspend`: a node that is powered down is fine again.
    pub heals: bool,
}

impl Default for PowerRules {
    fn default() -> Self {
        Self {
            saves: false,
            reboots: false,
            tells_failures: false,
            suspend_time_s: Limit::Unlimited,
            suspend_timeout: Span::secs(30),
            resume_timeout: Span::secs(60),
            suspend_rate: 60,
            resume_rate: 300,
            spared: Vec::new(),
            spared_partitions: Vec::new(),
            spared_flags: 0,
            spares_down: false,
            heals: false,
        }
    }
}

/// A program that is to be run about nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PowerProgram {
    /// `RebootProgram`, on the node itself.
    Reboot,
    /// `SuspendProgram`.
    Suspend,
    /// `ResumeProgram`.
    Resume,
    /// `ResumeFailProgram`.
    ResumeFail,
}

/// What time, or the end of its jobs, brings to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PowerStep {
    /// It restarts.
    Reboot,
    /// It begins to power down.
    Suspend,
    /// It counts as off.
    Asleep,
    /// It begins to power up.
    Resume,
    /// It has not come back in time.
    Late,
}

/// Where a node stands between on and off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePower {
    /// When it was last told to boot.
    pub boot_asked: Option<Time>,
    /// When it was last told to power down.
    pub down_asked: Option<Time>,
    /// The program that is still to be run, and since when.
    pub untold: Option<(PowerProgram, Time)>,
    /// Its state after a reboot, as Slurm numbers it; `None` for what it was.
    pub next_state: Option<u32>,
}

/// `NextState`s of a reboot, as Slurm numbers them: a base state, and flags.
pub mod next_states {
    /// Out of service.
    pub const DOWN: u32 = 1;
    /// Not drained any more, because it was only for the reboot.
    pub const UNDRAIN: u32 = 1 << 6;
    /// In service, whatever it was before.
    pub const RESUME: u32 = 1 << 8;
}

impl Node {
    /// Whether it is off, or on its way there or back: nobody expects an answer of it.
    pub fn is_away(&self) -> bool {
        let away = NodeFlags::POWERED_DOWN
            | NodeFlags::POWERING_DOWN
            | NodeFlags::POWERING_UP
            | NodeFlags::REBOOT_ISSUED;
        self.flags.0 & away != 0
    }

    /// Whether a job can be given it although it has to boot first.
    pub fn boots_for_jobs(&self) -> bool {
        self.flags.0 & (NodeFlags::POWERED_DOWN | NodeFlags::POWERING_UP) != 0
    }

    /// Whether something may be due of its power.
    pub(crate) fn has_power_due(&self) -> bool {
        let asked = NodeFlags::POWER_UP | NodeFlags::POWER_DOWN | NodeFlags::REBOOT_REQUESTED;
        self.is_away() || self.flags.0 & asked != 0 || self.power.untold.is_some()
    }

    /// Whether a registration is one of the run that was to end: the node has not restarted, or is
    /// still on its way down. Boot times are whole seconds (`waiting_for_node_boot`).
    pub(crate) fn is_not_back(&self, facts: &NodeFacts) -> bool {
        let before = self.facts.as_ref().and_then(|before| before.boot);
        // The node's own clock tells most surely, unless it has just booted before.
        let is_new = |boot| before.is_some_and(|before| before + BOOT_TIME_JITTER < boot);
        let booted_before = |asked: Option<Time>| match (facts.boot, asked) {
            (Some(boot), Some(asked)) => boot.secs() < asked.secs() && !is_new(boot),
            (None, _) | (_, None) => false,
        };
        let boots = self.flags.0 & (NodeFlags::POWERING_UP | NodeFlags::REBOOT_ISSUED) != 0;
        let goes = self.flags.has(NodeFlags::POWERING_DOWN);
        // Whatever clocks say: a daemon does not outlive a boot.
        let run = self.facts.as_ref().and_then(|before| before.daemon_start);
        let same_run = run.is_some() && run == facts.daemon_start;
        // However new a boot is, one before the order to power down is about to end.
        let down_asked = facts.boot.zip(self.power.down_asked);
        let doomed = down_asked.is_some_and(|(boot, asked)| boot.secs() <= asked.secs());
        boots && (same_run || booted_before(self.power.boot_asked)) || goes && (same_run || doomed)
    }

    /// It restarts for a job that has just got it.
    pub(crate) fn restart_for_job(&mut self, at: Time) {
        self.flags.set(NodeFlags::POWERING_UP | NodeFlags::NO_RESPOND, true);
        self.power.boot_asked = Some(at);
        self.power.untold = Some((PowerProgram::Reboot, at));
    }

    /// Adds a word to the reason, as Slurm does about reboots (`set_node_reboot_reason`).
    fn add_reason(&mut self, at: Time, uid: u32, word: &str) {
        let text = match self.reason.is_empty() || self.reason.contains(word) {
            true => word.to_owned(),
            false => format!("{} : {word}", self.reason),
        };
        self.set_reason(at, uid, &text);
    }
}

impl Cluster {
    /// What operators do to nodes, and commands about nodes' power.
    pub(crate) fn dispatch_nodes(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            Command::Reboot { at, node, by, asap, next_state, reason } => {
                let wish = (*asap, *next_state, reason.as_deref());
                self.reboot(*at, node, *by, wish, events)
            }
            Command::Power { at, step, nodes } => Ok(self.power(*at, *step, nodes, events)),
            Command::PowerTold { at, program, since, nodes } => {
                Ok(self.power_told(*at, (*program, *since), nodes, events))
            }
            Command::UpdateNode { at, node, by, changes } => {
                self.update_node(*at, node, *by, changes, events)
            }
            Command::NodeResponding { at, node, cpu_load, free_memory_mb } => {
                self.node_responding(*at, node, *cpu_load, *free_memory_mb, events)
            }
            Command::NodeRegistered { at, node, facts, running } => {
                self.node_registered(*at, node, facts, running, events)
            }
            Command::EnergyUsed { at, readings } => Ok(self.energy_used(*at, readings, events)),
            Command::CreateNodes { at, nodes } => self.create_nodes(*at, nodes, events),
            Command::DeleteNode { at, node } => self.delete_node(*at, node, events),
            _ => unreachable!("only commands about nodes are handed on"),
        }
    }

    /// What is due of nodes' power: each deserves `Command::Power`.
    pub fn power_due(&self, now: Time) -> BTreeMap<PowerStep, Vec<NodeName>> {
        let mut due: BTreeMap<PowerStep, Vec<NodeName>> = BTreeMap::new();
        let saves = self.settings.power.saves;
        if !saves && self.index.powered.is_empty() {
            return due;
        }
        for name in &self.index.powered {
            if let Some(step) = self.power_step(&self.nodes[name], now) {
                due.entry(step).or_default().push(name.clone());
            }
        }
        if saves && self.suspends_idle() {
            let idle = self.idle_too_long(now);
            due.entry(PowerStep::Suspend).or_default().extend(idle);
        }
        let rules = &self.settings.power;
        let asked = |read: fn(&Node) -> Option<Time>| {
            let recent = |node: &&Node| read(node).is_some_and(|at| at + RATE_PERIOD > now);
            self.nodes.values().filter(recent).count()
        };
        let mut throttle = |step, rate: u32, read: fn(&Node) -> Option<Time>| {
            if let (Some(names), true) = (due.get_mut(&step), rate > 0) {
                let rate = usize::try_from(rate).unwrap_or(usize::MAX);
                names.truncate(rate.saturating_sub(asked(read)));
            }
        };
        throttle(PowerStep::Suspend, rules.suspend_rate, |node| node.power.down_asked);
        throttle(PowerStep::Resume, rules.resume_rate, |node| node.power.boot_asked);
        due.retain(|_, names| !names.is_empty());
        due
    }

    /// Whether any node is powered down for being idle.
    fn suspends_idle(&self) -> bool {
        let finite = |time: Limit| time != Limit::Unlimited;
        let own = |partition: &crate::Partition| partition.conf.suspend_time_s.is_some_and(finite);
        finite(self.settings.power.suspend_time_s) || self.partitions.values().any(own)
    }

    /// Nodes that have been idle, or out of service, for their `SuspendTime` and are not spared.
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
        let kept: BTreeSet<&NodeName> =
            rules.spared_partitions.iter().filter_map(members).flatten().collect();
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

    /// What a partition says counts before what the cluster says, and of several the highest.
    fn own_time<T: Ord>(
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

    /// How long a node is idle before it is powered down (`SuspendTime` of its partitions, or of all).
    pub fn suspend_time(&self, name: &NodeName) -> Limit {
        let own = self.own_time(name, |conf| conf.suspend_time_s);
        own.unwrap_or(self.settings.power.suspend_time_s)
    }

    fn resume_timeout(&self, name: &NodeName) -> Span {
        let own = self.own_time(name, |conf| conf.resume_timeout_s);
        own.map_or(self.settings.power.resume_timeout, |seconds| Span::secs(u64::from(seconds)))
    }

    fn suspend_timeout(&self, name: &NodeName) -> Span {
        let own = self.own_time(name, |conf| conf.suspend_timeout_s);
        own.map_or(self.settings.power.suspend_timeout, |seconds| Span::secs(u64::from(seconds)))
    }

    /// Whether nothing is left on a node that its power could take away.
    fn may_power_down(&self, node: &Node) -> bool {
        let known = matches!(node.base, NodeBase::Up | NodeBase::Down);
        let busy = !self.is_vacant(&node.conf.name) || !node.orphans.is_empty();
        let blind = flurm_base::planted::is("model_powers_down_busy_nodes");
        let changes = node.is_away() || node.flags.has(NodeFlags::REBOOT_REQUESTED);
        known && (!busy || blind) && !changes && !node.removed
    }

    /// What is due of a node that is not just idle.
    fn power_step(&self, node: &Node, now: Time) -> Option<PowerStep> {
        let name = &node.conf.name;
        let flags = node.flags;
        let over = |asked: Option<Time>, limit: Span| asked.is_none_or(|at| at + limit < now);
        let vacant = self.is_vacant(name) && node.orphans.is_empty();
        if flags.has(NodeFlags::REBOOT_ISSUED) || flags.has(NodeFlags::POWERING_UP) {
            let late = over(node.power.boot_asked, self.resume_timeout(name));
            late.then_some(PowerStep::Late)
        } else if flags.has(NodeFlags::POWERING_DOWN) {
            let off = over(node.power.down_asked, self.suspend_timeout(name));
            off.then_some(PowerStep::Asleep)
        } else if flags.has(NodeFlags::POWERED_DOWN) {
            if flags.has(NodeFlags::POWER_DOWN) {
                return vacant.then_some(PowerStep::Suspend);
            }
            let wanted = flags.has(NodeFlags::POWER_UP) || !self.is_vacant(name);
            wanted.then_some(PowerStep::Resume)
        } else if flags.has(NodeFlags::REBOOT_REQUESTED) {
            let down = node.base == NodeBase::Down;
            (vacant && (node.is_responding() || down)).then_some(PowerStep::Reboot)
        } else {
            let due = flags.has(NodeFlags::POWER_DOWN) && self.may_power_down(node);
            due.then_some(PowerStep::Suspend)
        }
    }

    /// What the leader saw is done where it still holds.
    pub(crate) fn power(
        &mut self,
        at: Time,
        step: PowerStep,
        names: &[NodeName],
        events: &mut Events,
    ) -> Reply {
        let mut done = false;
        for name in names {
            let Some(node) = self.nodes.get(name) else { continue };
            let idle = step == PowerStep::Suspend && self.may_power_down(node);
            if !idle && self.power_step(node, at) != Some(step) {
                continue;
            }
            done = true;
            match step {
                PowerStep::Reboot => self.reboot_now(at, name, events),
                PowerStep::Suspend => self.power_down_now(at, name, events),
                PowerStep::Asleep => self.is_off(at, name, events),
                PowerStep::Resume => self.power_up_now(at, name, events),
                PowerStep::Late => self.boot_failed(at, name, events),
            }
        }
        if done { Reply::Done } else { Reply::Stale }
    }

    fn reboot_now(&mut self, at: Time, name: &NodeName, events: &mut Events) {
        let uid = self.settings.slurm_uid;
        self.change_node(at, name, events, |node| {
            node.base = NodeBase::Down;
            node.flags.set(NodeFlags::REBOOT_REQUESTED, false);
            node.flags.set(NodeFlags::REBOOT_ISSUED, true);
            node.power.boot_asked = Some(at);
            node.power.untold = Some((PowerProgram::Reboot, at));
            node.add_reason(at, uid, "reboot issued");
        });
    }

    fn power_down_now(&mut self, at: Time, name: &NodeName, events: &mut Events) {
        let heals = self.settings.power.heals;
        self.change_node(at, name, events, |node| {
            // A drain that only kept new jobs off is over.
            if node.flags.has(NodeFlags::POWER_DOWN | NodeFlags::DRAIN) {
                node.flags.set(NodeFlags::DRAIN, false);
                node.clear_reason();
            }
            node.flags.set(
                NodeFlags::POWER_DOWN | NodeFlags::POWERED_DOWN | NodeFlags::NO_RESPOND,
                false,
            );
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

    fn is_off(&mut self, at: Time, name: &NodeName, events: &mut Events) {
        self.change_node(at, name, events, |node| {
            node.flags.set(NodeFlags::POWERING_DOWN | NodeFlags::INVALID_REG, false);
            node.flags.set(NodeFlags::POWERED_DOWN, true);
            node.last_busy = None;
        });
    }

    fn power_up_now(&mut self, at: Time, name: &NodeName, events: &mut Events) {
        self.change_node(at, name, events, |node| {
            node.flags.set(NodeFlags::POWER_UP | NodeFlags::POWERED_DOWN, false);
            node.flags.set(NodeFlags::POWERING_UP | NodeFlags::NO_RESPOND, true);
            node.power.boot_asked = Some(at);
            node.power.untold = Some((PowerProgram::Resume, at));
        });
    }

    /// A node has not come back from a reboot, or did not power up, in `ResumeTimeout`.
    fn boot_failed(&mut self, at: Time, name: &NodeName, events: &mut Events) {
        flurm_base::sometimes!("a node did not boot in time");
        let uid = self.settings.slurm_uid;
        let tells = self.settings.power.tells_failures;
        self.change_node(at, name, events, |node| {
            let powered = node.flags.has(NodeFlags::POWERING_UP);
            node.base = NodeBase::Down;
            node.flags.set(NodeFlags::REBOOT_ISSUED | NodeFlags::POWERING_UP, false);
            node.power.next_state = None;
            if powered {
                let gone = NodeFlags::DRAIN | NodeFlags::POWER_DOWN | NodeFlags::NO_RESPOND;
                node.flags.set(gone, false);
                node.flags.set(NodeFlags::POWERED_DOWN, true);
                node.last_busy = None;
                node.power.untold = tells.then_some((PowerProgram::ResumeFail, at));
                node.set_reason(at, uid, "ResumeTimeout reached");
            } else {
                node.power.untold = None;
                node.add_reason(at, uid, "reboot timed out");
            }
        });
        self.fail_jobs_on(at, name, events);
    }

    /// A node that was away registers again: it is as it shall be after a reboot, or goes on.
    pub(crate) fn is_back(&mut self, at: Time, name: &NodeName, events: &mut Events) {
        let uid = self.settings.slurm_uid;
        self.change_node(at, name, events, |node| {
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
                node.add_reason(at, uid, "reboot complete");
                return;
            }
            node.base = NodeBase::Up;
            if !node.is_barred() {
                node.clear_reason();
            }
        });
    }

    /// Jobs that waited for their nodes to boot go on once all of them are there.
    pub(crate) fn configure_jobs_on(&mut self, at: Time, name: &NodeName, events: &mut Events) {
        let waits = |job: &&crate::Job| job.flags.has(JobFlags::CONFIGURING);
        let ids: Vec<JobId> = self.jobs_on(name).filter(waits).map(|job| job.id).collect();
        for id in ids {
            self.configured(at, id, events);
            let waits = self.jobs[&id].flags.has(JobFlags::CONFIGURING);
            flurm_base::sometimes!(!waits, "a job went on when its nodes had booted");
        }
    }

    /// `scontrol reboot`.
    pub(crate) fn reboot(
        &mut self,
        at: Time,
        name: &NodeName,
        by: Actor,
        (asap, next, reason): (bool, Option<u32>, Option<&str>),
        events: &mut Events,
    ) -> Outcome {
        let node = self.find_node(name)?;
        let busy = NodeFlags::REBOOT_REQUESTED | NodeFlags::POWER_DOWN;
        let changes = node.is_away() || node.flags.0 & busy != 0;
        if changes || node.base == NodeBase::Future || node.removed {
            return Err(Refusal::from(Errno::InvalidNodeState));
        }
        self.change_node(at, name, events, |node| {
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
                let word = if asap { "Reboot ASAP" } else { REBOOT_REQUESTED };
                node.set_reason(at, by.uid, word);
            }
        });
        Ok(Reply::Done)
    }

    /// Whether an operator may change a node's power so.
    pub(crate) fn check_power_change(
        &self,
        node: &Node,
        state: NodeStateChange,
    ) -> Result<(), Refusal> {
        match state {
            NodeStateChange::RebootCancel if node.flags.has(NodeFlags::REBOOT_ISSUED) => {
                Err(Refusal::from(Errno::RebootInProgress))
            }
            NodeStateChange::RebootCancel if node.flags.has(NodeFlags::REBOOT_REQUESTED) => Ok(()),
            NodeStateChange::RebootCancel => Err(Refusal::from(Errno::InvalidNodeState)),
            _ if self.settings.power.saves => Ok(()),
            _ => {
                let text = "there is no SuspendProgram or no ResumeProgram";
                Err(Refusal::new(Errno::InvalidNodeState, text))
            }
        }
    }

    /// The programs that are to be run, each for all nodes that it is due for since then.
    pub(crate) fn power_orders(&self) -> Vec<Order> {
        let mut due: BTreeMap<(PowerProgram, Time, Option<&NodeName>), Vec<NodeName>> =
            BTreeMap::new();
        for name in &self.index.powered {
            let Some((program, since)) = self.nodes[name].power.untold else { continue };
            // Each node runs its own RebootProgram.
            let alone = (program == PowerProgram::Reboot).then_some(name);
            due.entry((program, since, alone)).or_default().push(name.clone());
        }
        let order = |((program, since, _), nodes)| Order::Power { program, since, nodes };
        due.into_iter().map(order).collect()
    }

    pub(crate) fn power_told(
        &mut self,
        at: Time,
        told: (PowerProgram, Time),
        names: &[NodeName],
        events: &mut Events,
    ) -> Reply {
        let mut done = false;
        for name in names {
            let due = self.nodes.get(name).is_some_and(|node| node.power.untold == Some(told));
            if due {
                done = true;
                self.change_node(at, name, events, |node| node.power.untold = None);
            }
        }
        if done { Reply::Done } else { Reply::Stale }
    }
}

/// What an operator wants of a node's power.
pub(crate) fn change_power(at: Time, node: &mut Node, by: u32, state: NodeStateChange) {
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
        _ => unreachable!("only changes of power are handed on"),
    }
}
