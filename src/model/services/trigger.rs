//! Event triggers (`strigger`): programs that run when an event occurs.
//!
//! Node events are batched briefly, so that one run reports all of them and a program that
//! re-registers its trigger misses none. Events are not recorded while no trigger exists.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Outcome;
use crate::{
    Actor, Cluster, Errno, Event, Job, JobBase, Node, NodeBase, NodeFlags, NodeName, Order,
    Refusal, Reply,
};

/// Trigger event types (slurm.h, `TRIGGER_TYPE_*`).
pub mod trigger_events {
    /// A node is back from DOWN.
    pub const UP: u32 = 1 << 0;
    /// A node went DOWN.
    pub const DOWN: u32 = 1 << 1;
    /// A node is failing.
    pub const FAIL: u32 = 1 << 2;
    /// A job's time limit.
    pub const TIME: u32 = 1 << 3;
    /// A job's end.
    pub const FINI: u32 = 1 << 4;
    /// The configuration changed, or an operator updated a node.
    pub const RECONFIG: u32 = 1 << 5;
    /// A node has been idle for a while.
    pub const IDLE: u32 = 1 << 7;
    /// A node is fully drained.
    pub const DRAINED: u32 = 1 << 8;
    /// The primary (first listed) controller failed or lost leadership.
    pub const PRIMARY_FAILED: u32 = 1 << 9;
    /// The primary controller resumed operation.
    pub const PRIMARY_WORKS: u32 = 1 << 10;
    /// The primary controller regained leadership.
    pub const PRIMARY_LEADS: u32 = 1 << 11;
    /// The accounting buffer is full and records are being lost.
    pub const ACCOUNTING_FULL: u32 = 1 << 12;
    /// A backup controller failed.
    pub const BACKUP_FAILED: u32 = 1 << 13;
    /// A backup controller resumed operation.
    pub const BACKUP_WORKS: u32 = 1 << 14;
    /// A backup controller became leader.
    pub const BACKUP_LEADS: u32 = 1 << 15;
    /// The accounting daemon failed.
    pub const SLURMDBD_FAILED: u32 = 1 << 16;
    /// The accounting daemon resumed operation.
    pub const SLURMDBD_WORKS: u32 = 1 << 17;
    /// The accounting database failed.
    pub const DATABASE_FAILED: u32 = 1 << 18;
    /// The accounting database resumed operation.
    pub const DATABASE_WORKS: u32 = 1 << 19;
    /// A burst buffer operation failed.
    pub const BURST_BUFFER: u32 = 1 << 20;
    /// A node started draining.
    pub const DRAINING: u32 = 1 << 21;
    /// A node returned to service.
    pub const RESUME: u32 = 1 << 22;
}
use trigger_events as on;

/// How long events are batched before triggers are evaluated.
const BATCH_WINDOW: Span = Span::secs(5);
/// A GID that stands for the user's primary group.
pub const OWN_GROUP: u32 = u32::MAX;
/// Maximum number of registered triggers.
const TRIGGERS_MAX: usize = 1_000;
/// Maximum outstanding program runs; at the limit, evaluation pauses.
const RUNS_MAX: usize = 1_000;

/// The resource that a trigger watches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Watched {
    /// A job and its nodes.
    Job(JobId),
    /// These nodes; empty means all.
    Nodes(Vec<NodeName>),
    /// The controllers.
    Controllers,
    /// The accounting daemon.
    Slurmdbd,
    /// The accounting daemon's database.
    Database,
    /// Burst buffers.
    BurstBuffers,
}

/// A program to run when an event occurs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    /// The watched resource.
    pub of: Watched,
    /// A mask of [`trigger_events`].
    pub events: u32,
    /// Seconds after the event; negative for before.
    pub offset_s: i32,
    /// Whether it stays registered after firing.
    pub permanent: bool,
    /// The owner, as whom the program runs.
    pub uid: u32,
    /// The owner's GID.
    pub gid: u32,
    /// The program, with its arguments.
    pub program: String,
}

/// The argument passed to a trigger's program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriggerArgument {
    /// A job ID.
    Job(JobId),
    /// Node names.
    Nodes(Vec<NodeName>),
    /// An event or reservation name; omitted if empty.
    Word(String),
}

/// An outstanding run of a trigger's program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerRun {
    /// The trigger ID.
    pub id: u32,
    /// Its trigger.
    pub trigger: Trigger,
    /// The program's argument.
    pub told: TriggerArgument,
}

/// An operation on the triggers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriggerAct {
    /// Register a trigger.
    Set(Trigger),
    /// Remove the triggers that match all given filters.
    Clear {
        /// The requesting user.
        by: Actor,
        /// Filter by trigger ID.
        id: Option<u32>,
        /// Filter by job.
        job: Option<JobId>,
        /// Filter by owner.
        uid: Option<u32>,
    },
    /// Evaluate the triggers and fire those that are due.
    Judge,
    /// The program of this run was started.
    Ran(u32),
    /// The controller at this position in the configuration is the leader.
    Leads(u32),
    /// The IDs of all controllers that do not respond to the leader.
    Silent(BTreeSet<u64>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Standing")]
struct Registration {
    trigger: Trigger,
    /// Once the event has occurred: when the program runs, and its argument.
    fires: Option<(Time, TriggerArgument)>,
    /// When it fired last.
    fired: Option<Time>,
}

/// All triggers and the current batch of events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Triggers {
    standing: BTreeMap<u32, Registration>,
    last: u32,
    runs: BTreeMap<u32, TriggerRun>,
    run_last: u32,
    /// Batched event bits by node.
    news: BTreeMap<NodeName, u32>,
    /// Batched event bits that concern no node.
    other: u32,
    /// When the current batch began.
    since: Option<Time>,
    /// After a trigger fires, events are recorded until this time, since its program may
    /// re-register it.
    until: Option<Time>,
    /// Position of the last reported leader.
    leader: Option<u32>,
    /// The controllers last reported as not responding.
    silent: Option<BTreeSet<u64>>,
    /// The primary controller failed and has not recovered.
    primary_failed: bool,
}

impl Triggers {
    pub(crate) fn is_watching(&self) -> bool {
        !self.standing.is_empty() || self.until.is_some()
    }

    /// Records the primary's state and returns the event if it changed, or else 0.
    fn set_primary_failed(&mut self, failed: bool) -> u32 {
        match (std::mem::replace(&mut self.primary_failed, failed), failed) {
            (false, true) => on::PRIMARY_FAILED,
            (true, false) => on::PRIMARY_WORKS,
            _ => 0,
        }
    }

    fn note(&mut self, at: Time, event: u32) {
        if self.is_watching() && event != 0 {
            self.other |= event;
            self.since.get_or_insert(at);
        }
    }
}

/// A node's state as trigger event bits; 0 for a node in service.
pub(crate) fn node_marks(node: &Node, vacant: bool) -> u32 {
    let drained = if vacant { on::DRAINED } else { 0 };
    let drain = if node.flags.has(NodeFlags::DRAIN) { on::DRAINING | drained } else { 0 };
    let fail = if node.flags.has(NodeFlags::FAIL) { on::FAIL } else { 0 };
    drain | fail | if node.base == NodeBase::Down { on::DOWN } else { 0 }
}

fn shifted(at: Time, offset_s: i32) -> Time {
    let by = Span::secs(u64::from(offset_s.unsigned_abs()));
    if offset_s < 0 { at - by } else { at + by }
}

impl Cluster {
    /// Active triggers, ordered by ID.
    pub fn triggers(&self) -> impl Iterator<Item = (u32, &Trigger)> {
        let waits =
            |standing: &Registration| standing.fires.is_none() || standing.trigger.permanent;
        let standing = self.triggers.standing.iter().filter(move |(_, one)| waits(one));
        standing.map(|(id, one)| (*id, &one.trigger))
    }

    /// Looks up an outstanding program run.
    pub fn trigger_run(&self, run: u32) -> Option<&TriggerRun> {
        self.triggers.runs.get(&run)
    }

    /// Whether [`TriggerAct::Leads`] needs to be proposed for this leader.
    pub fn triggers_miss_leader(&self, leader: u32) -> bool {
        self.triggers.is_watching() && self.triggers.leader != Some(leader)
    }

    /// Whether [`TriggerAct::Silent`] needs to be proposed for this set of controllers.
    pub fn triggers_miss_silence(&self, silent: &BTreeSet<u64>) -> bool {
        self.triggers.is_watching() && self.triggers.silent.as_ref() != Some(silent)
    }

    /// Whether events are being recorded. If not, callers can skip detecting them.
    pub fn is_watched_by_triggers(&self) -> bool {
        self.triggers.is_watching()
    }

    /// The earliest time at which [`TriggerAct::Judge`] has an effect.
    pub fn trigger_next(&self) -> Option<Time> {
        let all = &self.triggers;
        if !all.is_watching() || all.runs.len() >= RUNS_MAX {
            return None;
        }
        let news = all.since.map(|since| since + BATCH_WINDOW);
        let due = all.standing.values().filter_map(|standing| match &standing.fires {
            Some((at, _)) => Some(*at),
            None => self.due_time(standing),
        });
        due.chain(news).chain(all.until).min()
    }

    /// When a trigger fires or expires through time alone.
    fn due_time(&self, standing: &Registration) -> Option<Time> {
        match &standing.trigger.of {
            Watched::Job(id) => {
                let Some(job) = self.jobs.get(id) else { return Some(Time::default()) };
                let ends = standing.trigger.events & on::FINI != 0;
                match (self.limit_of(standing, job), job.is_finished()) {
                    (_, true) if ends => job.end,
                    (None, true) => job.end,
                    (limit, _) => limit,
                }
            }
            Watched::Nodes(names) if standing.trigger.events & on::IDLE != 0 => {
                let idle = self.idle_nodes(standing, names);
                idle.map(|(at, _)| at).min()
            }
            _ => None,
        }
    }

    /// When a `TIME` trigger fires. As in Slurm, the job's end counts as reaching its limit.
    fn limit_of(&self, standing: &Registration, job: &Job) -> Option<Time> {
        let waits = standing.trigger.events & on::TIME != 0 && standing.fired.is_none();
        let end = match job.base {
            JobBase::Pending => None,
            base if base.is_terminal() => job.end,
            _ => job.time_limit_end(),
        };
        end.filter(|_| waits).map(|end| shifted(end, standing.trigger.offset_s))
    }

    /// Idle nodes, each with the time at which it reaches the trigger's offset.
    fn idle_nodes<'a>(
        &'a self,
        standing: &'a Registration,
        names: &'a [NodeName],
    ) -> impl Iterator<Item = (Time, &'a NodeName)> {
        let offset = standing.trigger.offset_s.max(0);
        let named = move |node: &&Node| names.is_empty() || names.contains(&node.conf.name);
        self.nodes().filter(named).filter_map(move |node| {
            let idle = node.is_usable() && self.is_vacant(&node.conf.name);
            let at = shifted(node.last_busy.filter(|_| idle)?, offset);
            standing.fired.is_none_or(|fired| fired < at).then_some((at, &node.conf.name))
        })
    }

    pub(crate) fn act_on_triggers(&mut self, at: Time, act: &TriggerAct) -> Outcome {
        let watched = self.triggers.is_watching();
        let outcome = match act {
            TriggerAct::Set(trigger) => self.set_trigger(trigger),
            TriggerAct::Clear { by, id, job, uid } => self.clear_triggers(*by, *id, *job, *uid),
            TriggerAct::Judge => Ok(self.evaluate_triggers(at)),
            TriggerAct::Ran(run) => match self.triggers.runs.remove(run) {
                Some(_) => Ok(Reply::Done),
                None => Ok(Reply::Stale),
            },
            TriggerAct::Leads(leader) => Ok(self.note_leader(at, *leader)),
            TriggerAct::Silent(silent) => Ok(self.note_silent(at, silent)),
        };
        if watched != self.triggers.is_watching() {
            // Controller changes that occur while no trigger exists must not fire later triggers.
            let all = &mut self.triggers;
            (all.leader, all.silent, all.primary_failed) = (None, None, false);
            self.index.node_marks = self.all_node_marks();
        }
        outcome
    }

    fn set_trigger(&mut self, trigger: &Trigger) -> Outcome {
        match &trigger.of {
            Watched::Job(id) => {
                let job = self.find_job(*id)?;
                if job.base.is_terminal() {
                    return Err(Refusal::from(Errno::AlreadyDone));
                }
            }
            Watched::Nodes(names) => {
                for name in names {
                    self.find_node(name)?;
                }
            }
            _ => {}
        }
        let all = &mut self.triggers;
        if all.standing.values().any(|standing| standing.trigger == *trigger) {
            return Err(Refusal::from(Errno::TriggerDup));
        }
        if all.standing.len() >= TRIGGERS_MAX {
            return Err(Refusal::from(Errno::TryAgain));
        }
        all.last += 1;
        let standing = Registration { trigger: trigger.clone(), fires: None, fired: None };
        all.standing.insert(all.last, standing);
        Ok(Reply::Done)
    }

    fn clear_triggers(
        &mut self,
        by: Actor,
        id: Option<u32>,
        job: Option<JobId>,
        uid: Option<u32>,
    ) -> Outcome {
        let fits = |(number, standing): &(&u32, &Registration)| {
            let of_job = job.is_none_or(|job| standing.trigger.of == Watched::Job(job));
            let of_user = uid.is_none_or(|uid| standing.trigger.uid == uid);
            id.is_none_or(|id| **number == id) && of_job && of_user
        };
        let found = self.triggers.standing.iter().filter(fits);
        let found: Vec<(u32, u32)> = found.map(|(id, one)| (*id, one.trigger.uid)).collect();
        let own = |(_, owner): &&(u32, u32)| *owner == by.uid || by.uid == 0;
        let mine: Vec<u32> = found.iter().filter(own).map(|(id, _)| *id).collect();
        for id in &mine {
            self.triggers.standing.remove(id);
        }
        match (mine.is_empty(), found.is_empty()) {
            (false, _) => Ok(Reply::Done),
            (true, false) => Err(Refusal::from(Errno::AccessDenied)),
            (true, true) => Err(Refusal::from(Errno::NoSuchTrigger)),
        }
    }

    fn note_leader(&mut self, at: Time, leader: u32) -> Reply {
        let all = &mut self.triggers;
        let event = match (all.leader.replace(leader), leader) {
            (None, _) => return Reply::Done,
            (Some(last), now) if last == now => return Reply::Stale,
            (Some(0), _) => on::BACKUP_LEADS | all.set_primary_failed(true),
            (Some(_), 0) => on::PRIMARY_LEADS | all.set_primary_failed(false),
            (Some(_), _) => on::BACKUP_LEADS,
        };
        all.note(at, event);
        Reply::Done
    }

    fn note_silent(&mut self, at: Time, silent: &BTreeSet<u64>) -> Reply {
        let present = self.settings.controllers.iter().filter(|one| !one.left);
        let present: Vec<u64> = present.map(|one| one.id).collect();
        let all = &mut self.triggers;
        let Some(before) = all.silent.replace(silent.clone()) else { return Reply::Done };
        let mut event = 0;
        for id in before.symmetric_difference(silent).filter(|id| present.contains(id)) {
            let fails = silent.contains(id);
            event |= match (present.first() == Some(id), fails) {
                (true, _) => all.set_primary_failed(fails),
                (false, true) => on::BACKUP_FAILED,
                (false, false) => on::BACKUP_WORKS,
            };
        }
        all.note(at, event);
        Reply::Done
    }

    /// Records a reconfiguration or a node update.
    pub(crate) fn note_reconfiguration(&mut self, at: Time) {
        self.triggers.note(at, on::RECONFIG);
    }

    /// Records a burst buffer failure.
    pub(crate) fn note_burst_failure(&mut self, at: Time) {
        self.triggers.note(at, on::BURST_BUFFER);
    }

    /// The non-zero event bits of all nodes; empty unless events are being recorded.
    pub(crate) fn all_node_marks(&self) -> BTreeMap<NodeName, u32> {
        let nodes = self.nodes.iter().filter(|_| self.triggers.is_watching());
        let marks =
            nodes.map(|(name, node)| (name.clone(), node_marks(node, self.is_vacant(name))));
        marks.filter(|(_, marks)| *marks != 0).collect()
    }

    /// Adds the node state changes of one command to the batch.
    pub(crate) fn note_nodes(&mut self, events: &[Event]) {
        if !self.triggers.is_watching() {
            return;
        }
        for event in events {
            let (Event::NodeChanged(name) | Event::NodeRemoved(name)) = event else { continue };
            let node = self.nodes.get(name);
            let now = node.map_or(0, |node| node_marks(node, self.is_vacant(name)));
            let before = self.index.node_marks.remove(name).unwrap_or(0);
            if now != 0 {
                self.index.node_marks.insert(name.clone(), now);
            }
            let ends = |marks: u32| before & marks != 0 && now & marks == 0;
            let up = if ends(on::DOWN) { on::UP } else { 0 };
            let resumes = ends(on::DOWN | on::DRAINING | on::FAIL);
            let news = now & !before | up | if resumes { on::RESUME } else { 0 };
            if news != 0 {
                *self.triggers.news.entry(name.clone()).or_default() |= news;
                self.triggers.since.get_or_insert(self.updated.nodes);
            }
        }
    }

    fn evaluate_triggers(&mut self, at: Time) -> Reply {
        if self.trigger_next().is_none_or(|next| at < next) {
            return Reply::Stale;
        }
        let gathered = self.triggers.since.is_some_and(|since| since + BATCH_WINDOW <= at);
        let ids: Vec<u32> = self.triggers.standing.keys().copied().collect();
        for id in ids {
            let standing = &self.triggers.standing[&id];
            let due = standing.fires.clone().or_else(|| self.match_event(standing, gathered, at));
            let over = match standing.trigger.of {
                Watched::Job(job) => self.jobs.get(&job).is_none_or(Job::is_finished),
                _ => false,
            };
            let later = self.due_time(standing).is_some_and(|moment| at < moment);
            match due {
                Some((when, told)) if when <= at => self.fire(at, id, told, over),
                Some(due) => {
                    let standing = self.triggers.standing.get_mut(&id);
                    standing.expect("looked up above").fires = Some(due);
                }
                None if over && !later => _ = self.triggers.standing.remove(&id),
                None => {}
            }
        }
        let all = &mut self.triggers;
        if gathered {
            (all.news, all.other, all.since) = (BTreeMap::new(), 0, None);
        }
        all.until = all.until.filter(|until| at < *until);
        Reply::Done
    }

    /// If a trigger's event has occurred: when its program runs, and the argument.
    fn match_event(
        &self,
        standing: &Registration,
        gathered: bool,
        at: Time,
    ) -> Option<(Time, TriggerArgument)> {
        let trigger = &standing.trigger;
        let after = shifted(at, trigger.offset_s);
        let news = |name: &NodeName| self.triggers.news.get(name).copied().unwrap_or(0);
        let other = if gathered { self.triggers.other & trigger.events } else { 0 };
        let concerns = |name: &NodeName| gathered && news(name) & trigger.events != 0;
        match &trigger.of {
            Watched::Job(id) => {
                let told = TriggerArgument::Job(*id);
                let job = self.jobs.get(id);
                if trigger.events & on::FINI != 0 && job.is_none_or(Job::is_finished) {
                    return Some((after, told));
                }
                if self.limit_of(standing, job?).is_some_and(|limit| limit <= at) {
                    return Some((at, told));
                }
                let shares = job?.allocation.iter().flat_map(|all| all.all());
                let concerned = shares.into_iter().any(|share| concerns(&share.node));
                concerned.then_some((after, told))
            }
            Watched::Nodes(names) => {
                let fits = |name: &&NodeName| names.is_empty() || names.contains(name);
                let changed = self.triggers.news.keys().filter(fits);
                let changed: Vec<NodeName> =
                    changed.filter(|name| concerns(name)).cloned().collect();
                if !changed.is_empty() {
                    return Some((after, TriggerArgument::Nodes(changed)));
                }
                if trigger.events & on::IDLE != 0 {
                    let idle = self.idle_nodes(standing, names).filter(|(since, _)| *since <= at);
                    let idle: Vec<NodeName> = idle.map(|(_, name)| name.clone()).collect();
                    if !idle.is_empty() {
                        return Some((at, TriggerArgument::Nodes(idle)));
                    }
                }
                (other != 0).then(|| (after, TriggerArgument::Word("reconfig".into())))
            }
            Watched::BurstBuffers => {
                (other != 0).then(|| (at, TriggerArgument::Word(String::new())))
            }
            Watched::Controllers | Watched::Slurmdbd | Watched::Database => {
                (other != 0).then(|| (after, TriggerArgument::Word(event_name(other).into())))
            }
        }
    }

    fn fire(&mut self, at: Time, id: u32, told: TriggerArgument, over: bool) {
        let all = &mut self.triggers;
        let standing = all.standing.get_mut(&id).expect("the trigger to fire exists");
        let trigger = standing.trigger.clone();
        (standing.fires, standing.fired) = (None, Some(at));
        if !trigger.permanent || over {
            all.standing.remove(&id);
        }
        all.until = Some(at + BATCH_WINDOW);
        all.run_last = all.run_last.wrapping_add(1);
        all.runs.insert(all.run_last, TriggerRun { id, trigger, told });
    }

    /// Queues a site program to run as `SlurmUser`, unless it is empty or the queue is full.
    pub(crate) fn run_for_slurm_user(&mut self, program: String, told: TriggerArgument) {
        if program.is_empty() || self.triggers.runs.len() >= RUNS_MAX {
            return;
        }
        let trigger = Trigger {
            of: Watched::Controllers,
            events: 0,
            offset_s: 0,
            permanent: false,
            uid: self.settings.slurm_uid,
            gid: OWN_GROUP,
            program,
        };
        let all = &mut self.triggers;
        all.run_last = all.run_last.wrapping_add(1);
        all.runs.insert(all.run_last, TriggerRun { id: 0, trigger, told });
    }

    /// Orders for the outstanding program runs.
    pub(crate) fn trigger_orders(&self) -> impl Iterator<Item = Order> {
        self.triggers.runs.keys().map(|run| Order::Trigger { run: *run })
    }
}

/// Slurm's name of the first controller event in `events`.
fn event_name(events: u32) -> &'static str {
    match events {
        events if events & on::PRIMARY_FAILED != 0 => "primary_slurmctld_failure",
        events if events & on::PRIMARY_WORKS != 0 => "primary_slurmctld_resumed_operation",
        events if events & on::PRIMARY_LEADS != 0 => "primary_slurmctld_resumed_control",
        events if events & on::BACKUP_FAILED != 0 => "backup_slurmctld_failure",
        events if events & on::BACKUP_WORKS != 0 => "backup_slurmctld_resumed_operation",
        _ => "backup_slurmctld_assumed_control",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{ALICE, Kit, ROOT, name};
    use crate::{Command, NodeStateChange};

    fn acts(kit: &mut Kit, act: TriggerAct) -> Reply {
        let at = kit.now;
        kit.apply(&Command::OfTriggers { at, act: Box::new(act) }).reply
    }

    fn on_event(of: Watched, events: u32, offset_s: i32) -> Trigger {
        let program = String::from("/bin/true");
        Trigger { of, events, offset_s, permanent: false, uid: 1000, gid: 1000, program }
    }

    /// Evaluates triggers until none is due and returns the arguments of the programs run.
    fn run_due(kit: &mut Kit) -> Vec<TriggerArgument> {
        for _ in 0..10 {
            if kit.cluster.trigger_next().is_none_or(|next| kit.now < next) {
                break;
            }
            assert_eq!(acts(kit, TriggerAct::Judge), Reply::Done);
        }
        assert!(kit.cluster.trigger_next().is_none_or(|next| kit.now < next), "never done");
        let runs: Vec<u32> = kit.cluster.triggers.runs.keys().copied().collect();
        let told = runs.iter().map(|run| kit.cluster.trigger_run(*run).unwrap().told.clone());
        let told = told.collect();
        for run in runs {
            assert_eq!(acts(kit, TriggerAct::Ran(run)), Reply::Done);
            assert_eq!(acts(kit, TriggerAct::Ran(run)), Reply::Stale);
        }
        told
    }

    #[test]
    fn node_failures_are_batched_and_reported_once() {
        let mut kit = Kit::new(3);
        let down = on_event(Watched::Nodes(Vec::new()), on::DOWN, 0);
        assert_eq!(acts(&mut kit, TriggerAct::Set(down.clone())), Reply::Done);
        let again = acts(&mut kit, TriggerAct::Set(down.clone()));
        assert_eq!(again, Reply::Refused(Refusal::from(Errno::TriggerDup)));
        kit.times_out("n1");
        kit.passes(1);
        kit.operator("n3", NodeStateChange::Down);
        assert_eq!(run_due(&mut kit), []);
        kit.passes(5);
        assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n1"), name("n3")])]);
        // A program that re-registers its trigger sees the events in between.
        kit.times_out("n2");
        kit.passes(1);
        assert_eq!(acts(&mut kit, TriggerAct::Set(down)), Reply::Done);
        kit.passes(5);
        assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n2")])]);
        kit.passes(5);
        assert_eq!(run_due(&mut kit), []);
        assert_eq!(kit.cluster.trigger_next(), None);
    }

    #[test]
    fn nodes_are_drained_when_their_last_job_is_gone_and_come_back() {
        let mut kit = Kit::new(1);
        let job = kit.runs("n1");
        let n1 = || Watched::Nodes(vec![name("n1")]);
        acts(&mut kit, TriggerAct::Set(on_event(n1(), on::DRAINED, 0)));
        acts(&mut kit, TriggerAct::Set(on_event(n1(), on::RESUME, 60)));
        kit.operator("n1", NodeStateChange::Drain);
        kit.passes(6);
        assert_eq!(run_due(&mut kit), []);
        kit.ends(job, "n1", 0);
        kit.epilog(job, "n1");
        kit.passes(6);
        assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n1")])]);
        kit.operator("n1", NodeStateChange::Resume);
        kit.passes(6);
        assert_eq!(run_due(&mut kit), [], "a minute later");
        kit.passes(60);
        assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n1")])]);
    }

    #[test]
    fn a_job_is_watched_until_it_is_over() {
        let mut kit = Kit::new(1);
        let job = kit.runs("n1");
        for events in [on::FINI, on::TIME, on::DOWN] {
            let offset = if events == on::TIME { -600 } else { 0 };
            let trigger =
                Trigger { permanent: true, ..on_event(Watched::Job(job), events, offset) };
            assert_eq!(acts(&mut kit, TriggerAct::Set(trigger)), Reply::Done);
        }
        assert_eq!(run_due(&mut kit), []);
        kit.passes(49 * 60);
        assert_eq!(run_due(&mut kit), []);
        kit.passes(60);
        assert_eq!(run_due(&mut kit), [TriggerArgument::Job(job)], "ten minutes before its limit");
        kit.ends(job, "n1", 0);
        kit.epilog(job, "n1");
        assert_eq!(run_due(&mut kit), [TriggerArgument::Job(job)]);
        assert_eq!(kit.cluster.triggers().count(), 0);
        let late = acts(&mut kit, TriggerAct::Set(on_event(Watched::Job(job), on::FINI, 0)));
        assert_eq!(late, Reply::Refused(Refusal::from(Errno::AlreadyDone)));
    }

    #[test]
    fn idle_nodes_and_new_leaders_are_noticed() {
        let mut kit = Kit::new(1);
        let idle = on_event(Watched::Nodes(Vec::new()), on::IDLE, 600);
        acts(&mut kit, TriggerAct::Set(Trigger { permanent: true, ..idle }));
        let moved = on_event(Watched::Controllers, on::BACKUP_LEADS, 0);
        acts(&mut kit, TriggerAct::Set(moved));
        assert!(kit.cluster.triggers_miss_leader(0));
        acts(&mut kit, TriggerAct::Leads(0));
        assert!(!kit.cluster.triggers_miss_leader(0));
        acts(&mut kit, TriggerAct::Leads(2));
        kit.passes(6);
        let event_name = TriggerArgument::Word("backup_slurmctld_assumed_control".into());
        assert_eq!(run_due(&mut kit), [event_name]);
        kit.passes(600);
        assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n1")])]);
        kit.passes(600);
        assert_eq!(run_due(&mut kit), [], "once for each time it is idle");
    }

    #[test]
    fn controllers_that_fall_silent_and_return_are_noticed() {
        let mut kit = Kit::new(1);
        let mut config = crate::test_support::config(1);
        let controller = |id, left| crate::ControllerConf {
            id,
            name: format!("c{id}"),
            addr: String::new(),
            left,
        };
        config.settings.controllers = vec![controller(4, false), controller(5, false)];
        config.settings.controllers.push(controller(6, true));
        kit.configure(config);
        let report = |kit: &mut Kit, silent: &[u64]| {
            let silent = silent.iter().copied().collect();
            assert!(kit.cluster.triggers_miss_silence(&silent));
            acts(kit, TriggerAct::Silent(silent));
            kit.passes(6);
            run_due(kit)
        };
        let events = on::BACKUP_FAILED | on::BACKUP_WORKS | on::PRIMARY_FAILED | on::PRIMARY_WORKS;
        let trigger = on_event(Watched::Controllers, events, 0);
        acts(&mut kit, TriggerAct::Set(Trigger { permanent: true, ..trigger }));
        let event_name = |event_name: &str| [TriggerArgument::Word(event_name.into())];
        assert_eq!(report(&mut kit, &[6]), [], "the first report is the baseline");
        assert_eq!(report(&mut kit, &[5]), event_name("backup_slurmctld_failure"));
        assert_eq!(report(&mut kit, &[]), event_name("backup_slurmctld_resumed_operation"));
        // Losing leadership and then not responding counts as one failure of the primary.
        acts(&mut kit, TriggerAct::Leads(0));
        acts(&mut kit, TriggerAct::Leads(1));
        kit.passes(6);
        assert_eq!(run_due(&mut kit), event_name("primary_slurmctld_failure"));
        assert_eq!(report(&mut kit, &[4]), []);
        assert_eq!(report(&mut kit, &[6]), event_name("primary_slurmctld_resumed_operation"));
    }

    #[test]
    fn a_failure_of_a_burst_buffer_is_noticed_and_databases_have_none() {
        let mut kit = Kit::new(1);
        let database = on_event(Watched::Database, on::DATABASE_FAILED, 0);
        acts(&mut kit, TriggerAct::Set(database));
        acts(&mut kit, TriggerAct::Set(on_event(Watched::BurstBuffers, on::BURST_BUFFER, 0)));
        kit.cluster.note_burst_failure(kit.now);
        kit.passes(6);
        assert_eq!(run_due(&mut kit), [TriggerArgument::Word(String::new())]);
        assert_eq!(kit.cluster.triggers().count(), 1);
    }

    #[test]
    fn triggers_are_cleared_by_their_owner_and_root() {
        let mut kit = Kit::new(1);
        let down = || on_event(Watched::Nodes(Vec::new()), on::DOWN, 0);
        acts(&mut kit, TriggerAct::Set(down()));
        let clear = |by: Actor| TriggerAct::Clear { by, id: Some(1), job: None, uid: None };
        let other = Actor { uid: 7, privileged: false };
        let denied = acts(&mut kit, clear(other));
        assert_eq!(denied, Reply::Refused(Refusal::from(Errno::AccessDenied)));
        assert_eq!(acts(&mut kit, clear(ALICE)), Reply::Done);
        let gone = acts(&mut kit, clear(ROOT));
        assert_eq!(gone, Reply::Refused(Refusal::from(Errno::NoSuchTrigger)));
        assert_eq!(kit.cluster.trigger_next(), None);
    }
}
