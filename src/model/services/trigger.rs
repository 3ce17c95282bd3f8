//! Event triggers (`strigger`): programs that run because something has happened.
//!
//! What happens to nodes is gathered for a moment, so that one run tells of all of them, and a program
//! that sets its trigger anew misses nothing. Without triggers nothing is gathered.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Outcome;
use crate::{
    Actor, Cluster, Errno, Event, Job, JobBase, Node, NodeBase, NodeFlags, NodeName, Order,
    Refusal, Reply,
};

/// What a trigger waits for (slurm.h, `TRIGGER_TYPE_*`).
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
    /// The configuration changed, or a node by hand.
    pub const RECONFIG: u32 = 1 << 5;
    /// A node has been idle for a while.
    pub const IDLE: u32 = 1 << 7;
    /// A node takes no work and has none left.
    pub const DRAINED: u32 = 1 << 8;
    /// The first controller lost the lead.
    pub const PRIMARY_FAILED: u32 = 1 << 9;
    /// The first controller works again.
    pub const PRIMARY_WORKS: u32 = 1 << 10;
    /// The first controller leads again.
    pub const PRIMARY_LEADS: u32 = 1 << 11;
    /// Records for accounting are lost, for lack of room.
    pub const ACCOUNTING_FULL: u32 = 1 << 12;
    /// Another controller than the first failed.
    pub const BACKUP_FAILED: u32 = 1 << 13;
    /// Another controller than the first works again.
    pub const BACKUP_WORKS: u32 = 1 << 14;
    /// Another controller took the lead.
    pub const BACKUP_LEADS: u32 = 1 << 15;
    /// The accounting daemon failed.
    pub const SLURMDBD_FAILED: u32 = 1 << 16;
    /// The accounting daemon works again.
    pub const SLURMDBD_WORKS: u32 = 1 << 17;
    /// Its database failed.
    pub const DATABASE_FAILED: u32 = 1 << 18;
    /// Its database works again.
    pub const DATABASE_WORKS: u32 = 1 << 19;
    /// Something went wrong with a burst buffer.
    pub const BURST_BUFFER: u32 = 1 << 20;
    /// A node takes no more work.
    pub const DRAINING: u32 = 1 << 21;
    /// A node takes work again.
    pub const RESUME: u32 = 1 << 22;
}
use trigger_events as on;

/// How long news is gathered before triggers are compared with it.
const GATHERED: Span = Span::secs(5);
/// For a program that runs with the group that its user has anyhow.
pub const OWN_GROUP: u32 = u32::MAX;
/// Triggers that may wait.
const TRIGGERS_MAX: usize = 1_000;
/// Programs that may be due; further triggers wait until one has been run.
const RUNS_MAX: usize = 1_000;

/// What a trigger watches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Watched {
    /// A job, and the nodes it has.
    Job(JobId),
    /// These nodes; none are named for all.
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

/// A program that is to run when something happens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    /// What it watches.
    pub of: Watched,
    /// For which of [`trigger_events`].
    pub events: u32,
    /// Seconds after the event, or before it.
    pub offset_s: i32,
    /// It stays after it has fired.
    pub permanent: bool,
    /// Who set it: the program runs as this user.
    pub uid: u32,
    /// Their group.
    pub gid: u32,
    /// The program, with its arguments.
    pub program: String,
}

/// What a program is told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriggerArgument {
    /// A job's number.
    Job(JobId),
    /// Names of nodes.
    Nodes(Vec<NodeName>),
    /// Slurm's word for it; an empty one is not told.
    Word(String),
}

/// A program that is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerRun {
    /// Its trigger's number.
    pub id: u32,
    /// Its trigger.
    pub trigger: Trigger,
    /// What it is told.
    pub told: TriggerArgument,
}

/// What is done to triggers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriggerAct {
    /// One is set.
    Set(Trigger),
    /// Those that fit are taken away.
    Clear {
        /// By whom.
        by: Actor,
        /// Its number.
        id: Option<u32>,
        /// Those of a job.
        job: Option<JobId>,
        /// Those of a user.
        uid: Option<u32>,
    },
    /// Time has passed: some may be due.
    Judge,
    /// A program was started.
    Ran(u32),
    /// The controller at this place of the configuration leads.
    Leads(u32),
    /// These controllers, by number, do not answer the leader, and all others do.
    Silent(BTreeSet<u64>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Standing {
    trigger: Trigger,
    /// It has met its event and runs then.
    fires: Option<(Time, TriggerArgument)>,
    /// When it fired last.
    fired: Option<Time>,
}

/// All triggers, and the news they are compared with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Triggers {
    standing: BTreeMap<u32, Standing>,
    last: u32,
    runs: BTreeMap<u32, TriggerRun>,
    run_last: u32,
    /// What happened to nodes, by event.
    news: BTreeMap<NodeName, u32>,
    /// What happened beside that.
    other: u32,
    /// Since when there is news.
    since: Option<Time>,
    /// One has just fired, and its program may set it anew: news is gathered until then.
    until: Option<Time>,
    /// Which controller led last.
    leader: Option<u32>,
    /// Controllers that did not answer last, once a leader has said.
    silent: Option<BTreeSet<u64>>,
    /// The first controller failed, and nothing was heard of it since.
    primary_failed: bool,
}

impl Triggers {
    pub(crate) fn is_watching(&self) -> bool {
        !self.standing.is_empty() || self.until.is_some()
    }

    /// The event that the first controller fails or works again, unless that was told already.
    fn primary_turns(&mut self, failed: bool) -> u32 {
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

/// The states of a node that triggers wait for; none of a node in service.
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
    /// Triggers that wait, by number.
    pub fn triggers(&self) -> impl Iterator<Item = (u32, &Trigger)> {
        let waits = |standing: &Standing| standing.fires.is_none() || standing.trigger.permanent;
        let standing = self.triggers.standing.iter().filter(move |(_, one)| waits(one));
        standing.map(|(id, one)| (*id, &one.trigger))
    }

    /// A program that is due.
    pub fn trigger_run(&self, run: u32) -> Option<&TriggerRun> {
        self.triggers.runs.get(&run)
    }

    /// Whether triggers have to be told that this controller leads.
    pub fn triggers_miss_leader(&self, leader: u32) -> bool {
        self.triggers.is_watching() && self.triggers.leader != Some(leader)
    }

    /// Whether triggers have to be told that these controllers, and no others, do not answer.
    pub fn triggers_miss_silence(&self, silent: &BTreeSet<u64>) -> bool {
        self.triggers.is_watching() && self.triggers.silent.as_ref() != Some(silent)
    }

    /// Whether anybody waits for anything: who looks for events need not otherwise.
    pub fn is_watched_by_triggers(&self) -> bool {
        self.triggers.is_watching()
    }

    /// When `TriggerAct::Judge` makes the next difference.
    pub fn trigger_next(&self) -> Option<Time> {
        let all = &self.triggers;
        if !all.is_watching() || all.runs.len() >= RUNS_MAX {
            return None;
        }
        let news = all.since.map(|since| since + GATHERED);
        let due = all.standing.values().filter_map(|standing| match &standing.fires {
            Some((at, _)) => Some(*at),
            None => self.moment_of(standing),
        });
        due.chain(news).chain(all.until).min()
    }

    /// When the passing of time fires a trigger, or makes it pointless.
    fn moment_of(&self, standing: &Standing) -> Option<Time> {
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

    /// When a job's time is up for a trigger that waits for that: at its end too, as in Slurm.
    fn limit_of(&self, standing: &Standing, job: &Job) -> Option<Time> {
        let waits = standing.trigger.events & on::TIME != 0 && standing.fired.is_none();
        let end = match job.base {
            JobBase::Pending => None,
            base if base.is_terminal() => job.end,
            _ => job.time_limit_end(),
        };
        end.filter(|_| waits).map(|end| shifted(end, standing.trigger.offset_s))
    }

    /// Nodes that have nothing to do, each with the time when that has lasted long enough.
    fn idle_nodes<'a>(
        &'a self,
        standing: &'a Standing,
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

    pub(crate) fn of_triggers(&mut self, at: Time, act: &TriggerAct) -> Outcome {
        let watched = self.triggers.is_watching();
        let outcome = match act {
            TriggerAct::Set(trigger) => self.set_trigger(trigger),
            TriggerAct::Clear { by, id, job, uid } => self.clear_triggers(*by, *id, *job, *uid),
            TriggerAct::Judge => Ok(self.judge_triggers(at)),
            TriggerAct::Ran(run) => match self.triggers.runs.remove(run) {
                Some(_) => Ok(Reply::Done),
                None => Ok(Reply::Stale),
            },
            TriggerAct::Leads(leader) => Ok(self.note_leader(at, *leader)),
            TriggerAct::Silent(silent) => Ok(self.note_silent(at, silent)),
        };
        if watched != self.triggers.is_watching() {
            // What controllers did while nobody watched is no news to the next who does.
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
        let standing = Standing { trigger: trigger.clone(), fires: None, fired: None };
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
        let fits = |(number, standing): &(&u32, &Standing)| {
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
            (Some(0), _) => on::BACKUP_LEADS | all.primary_turns(true),
            (Some(_), 0) => on::PRIMARY_LEADS | all.primary_turns(false),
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
                (true, _) => all.primary_turns(fails),
                (false, true) => on::BACKUP_FAILED,
                (false, false) => on::BACKUP_WORKS,
            };
        }
        all.note(at, event);
        Reply::Done
    }

    /// The configuration changed, or a node by hand.
    pub(crate) fn note_reconfiguration(&mut self, at: Time) {
        self.triggers.note(at, on::RECONFIG);
    }

    /// Something went wrong with a job's burst buffer.
    pub(crate) fn note_burst_failure(&mut self, at: Time) {
        self.triggers.note(at, on::BURST_BUFFER);
    }

    /// What triggers wait for of nodes, where anybody does.
    pub(crate) fn all_node_marks(&self) -> BTreeMap<NodeName, u32> {
        let nodes = self.nodes.iter().filter(|_| self.triggers.is_watching());
        let marks =
            nodes.map(|(name, node)| (name.clone(), node_marks(node, self.is_vacant(name))));
        marks.filter(|(_, marks)| *marks != 0).collect()
    }

    /// Gathers what has just happened to nodes.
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

    fn judge_triggers(&mut self, at: Time) -> Reply {
        if self.trigger_next().is_none_or(|next| at < next) {
            return Reply::Stale;
        }
        let gathered = self.triggers.since.is_some_and(|since| since + GATHERED <= at);
        let ids: Vec<u32> = self.triggers.standing.keys().copied().collect();
        for id in ids {
            let standing = &self.triggers.standing[&id];
            let due = standing.fires.clone().or_else(|| self.met(standing, gathered, at));
            let over = match standing.trigger.of {
                Watched::Job(job) => self.jobs.get(&job).is_none_or(Job::is_finished),
                _ => false,
            };
            let later = self.moment_of(standing).is_some_and(|moment| at < moment);
            match due {
                Some((when, told)) if when <= at => self.fire(at, id, told, over),
                Some(due) => {
                    let standing = self.triggers.standing.get_mut(&id);
                    standing.expect("it was just read").fires = Some(due);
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

    /// When a trigger that has met its event runs its program, and what that is told.
    fn met(
        &self,
        standing: &Standing,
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
                (other != 0).then(|| (after, TriggerArgument::Word(word(other).into())))
            }
        }
    }

    fn fire(&mut self, at: Time, id: u32, told: TriggerArgument, over: bool) {
        let all = &mut self.triggers;
        let standing = all.standing.get_mut(&id).expect("callers fire triggers that they found");
        let trigger = standing.trigger.clone();
        (standing.fires, standing.fired) = (None, Some(at));
        if !trigger.permanent || over {
            all.standing.remove(&id);
        }
        all.until = Some(at + GATHERED);
        all.run_last = all.run_last.wrapping_add(1);
        all.runs.insert(all.run_last, TriggerRun { id, trigger, told });
    }

    /// A program of the site's own is due; without one nothing is.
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

    /// Programs to run.
    pub(crate) fn trigger_orders(&self) -> impl Iterator<Item = Order> {
        self.triggers.runs.keys().map(|run| Order::Trigger { run: *run })
    }
}

/// Slurm's word for what happened to a controller: the first of several.
fn word(events: u32) -> &'static str {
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

    /// Lets the leader do what is due, as long as something is, and gives what programs are told.
    fn told(kit: &mut Kit) -> Vec<TriggerArgument> {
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
    fn nodes_that_went_down_together_are_told_of_together_and_once() {
        let mut kit = Kit::new(3);
        let down = on_event(Watched::Nodes(Vec::new()), on::DOWN, 0);
        assert_eq!(acts(&mut kit, TriggerAct::Set(down.clone())), Reply::Done);
        let again = acts(&mut kit, TriggerAct::Set(down.clone()));
        assert_eq!(again, Reply::Refused(Refusal::from(Errno::TriggerDup)));
        kit.falls_silent("n1");
        kit.passes(1);
        kit.operator("n3", NodeStateChange::Down);
        assert_eq!(told(&mut kit), []);
        kit.passes(5);
        assert_eq!(told(&mut kit), [TriggerArgument::Nodes(vec![name("n1"), name("n3")])]);
        // A program that sets its trigger anew hears of what happened meanwhile.
        kit.falls_silent("n2");
        kit.passes(1);
        assert_eq!(acts(&mut kit, TriggerAct::Set(down)), Reply::Done);
        kit.passes(5);
        assert_eq!(told(&mut kit), [TriggerArgument::Nodes(vec![name("n2")])]);
        kit.passes(5);
        assert_eq!(told(&mut kit), []);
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
        assert_eq!(told(&mut kit), []);
        kit.ends(job, "n1", 0);
        kit.epilog(job, "n1");
        kit.passes(6);
        assert_eq!(told(&mut kit), [TriggerArgument::Nodes(vec![name("n1")])]);
        kit.operator("n1", NodeStateChange::Resume);
        kit.passes(6);
        assert_eq!(told(&mut kit), [], "a minute later");
        kit.passes(60);
        assert_eq!(told(&mut kit), [TriggerArgument::Nodes(vec![name("n1")])]);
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
        assert_eq!(told(&mut kit), []);
        kit.passes(49 * 60);
        assert_eq!(told(&mut kit), []);
        kit.passes(60);
        assert_eq!(told(&mut kit), [TriggerArgument::Job(job)], "ten minutes before its limit");
        kit.ends(job, "n1", 0);
        kit.epilog(job, "n1");
        assert_eq!(told(&mut kit), [TriggerArgument::Job(job)]);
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
        let word = TriggerArgument::Word("backup_slurmctld_assumed_control".into());
        assert_eq!(told(&mut kit), [word]);
        kit.passes(600);
        assert_eq!(told(&mut kit), [TriggerArgument::Nodes(vec![name("n1")])]);
        kit.passes(600);
        assert_eq!(told(&mut kit), [], "once for each time it is idle");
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
        let hears = |kit: &mut Kit, silent: &[u64]| {
            let silent = silent.iter().copied().collect();
            assert!(kit.cluster.triggers_miss_silence(&silent));
            acts(kit, TriggerAct::Silent(silent));
            kit.passes(6);
            told(kit)
        };
        let events = on::BACKUP_FAILED | on::BACKUP_WORKS | on::PRIMARY_FAILED | on::PRIMARY_WORKS;
        let trigger = on_event(Watched::Controllers, events, 0);
        acts(&mut kit, TriggerAct::Set(Trigger { permanent: true, ..trigger }));
        let word = |word: &str| [TriggerArgument::Word(word.into())];
        assert_eq!(hears(&mut kit, &[6]), [], "what was so before is no news");
        assert_eq!(hears(&mut kit, &[5]), word("backup_slurmctld_failure"));
        assert_eq!(hears(&mut kit, &[]), word("backup_slurmctld_resumed_operation"));
        // The first one loses the lead and is found to be silent: that is one failure.
        acts(&mut kit, TriggerAct::Leads(0));
        acts(&mut kit, TriggerAct::Leads(1));
        kit.passes(6);
        assert_eq!(told(&mut kit), word("primary_slurmctld_failure"));
        assert_eq!(hears(&mut kit, &[4]), []);
        assert_eq!(hears(&mut kit, &[6]), word("primary_slurmctld_resumed_operation"));
    }

    #[test]
    fn a_failure_of_a_burst_buffer_is_noticed_and_databases_have_none() {
        let mut kit = Kit::new(1);
        let database = on_event(Watched::Database, on::DATABASE_FAILED, 0);
        acts(&mut kit, TriggerAct::Set(database));
        acts(&mut kit, TriggerAct::Set(on_event(Watched::BurstBuffers, on::BURST_BUFFER, 0)));
        kit.cluster.note_burst_failure(kit.now);
        kit.passes(6);
        assert_eq!(told(&mut kit), [TriggerArgument::Word(String::new())]);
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
