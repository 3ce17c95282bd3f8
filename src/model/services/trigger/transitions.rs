//! Registering triggers, recording events and firing the triggers that are due.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Span, Time};

use super::{
    OWN_GROUP, Registration, Trigger, TriggerAct, TriggerArgument, TriggerRun, Watched, node_marks,
    trigger_events as on,
};
use crate::cluster::apply::Outcome;
use crate::{Actor, Cluster, Errno, Event, Job, JobBase, Node, NodeName, Order, Refusal, Reply};

/// How long events are batched before triggers are evaluated.
const BATCH_WINDOW: Span = Span::secs(5);
/// Maximum number of registered triggers.
const TRIGGERS_MAX: usize = 1_000;
/// Maximum outstanding program runs; at the limit, evaluation pauses.
const RUNS_MAX: usize = 1_000;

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
            let all = &mut *self.triggers;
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
                    return Err(Refusal::from(Errno::ESLURM_ALREADY_DONE));
                }
            }
            Watched::Nodes(names) => {
                for name in names {
                    self.find_node(name)?;
                }
            }
            _ => {}
        }
        let all = &mut *self.triggers;
        if all.standing.values().any(|standing| standing.trigger == *trigger) {
            return Err(Refusal::from(Errno::ESLURM_TRIGGER_DUP));
        }
        if all.standing.len() >= TRIGGERS_MAX {
            return Err(Refusal::from(Errno::EAGAIN));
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
            (true, false) => Err(Refusal::from(Errno::ESLURM_ACCESS_DENIED)),
            (true, true) => Err(Refusal::from(Errno::ESRCH)),
        }
    }

    fn note_leader(&mut self, at: Time, leader: u32) -> Reply {
        let all = &mut *self.triggers;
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
        let all = &mut *self.triggers;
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
    pub(crate) fn all_node_marks(&self) -> imbl::OrdMap<NodeName, u32> {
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
                Some((when, reported)) if when <= at => self.fire(at, id, reported, over),
                Some(due) => {
                    let standing = self.triggers.standing.get_mut(&id);
                    standing.expect("looked up above").fires = Some(due);
                }
                None if over && !later => _ = self.triggers.standing.remove(&id),
                None => {}
            }
        }
        let all = &mut *self.triggers;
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
                let reported = TriggerArgument::Job(*id);
                let job = self.jobs.get(id);
                if trigger.events & on::FINI != 0 && job.is_none_or(Job::is_finished) {
                    return Some((after, reported));
                }
                if self.limit_of(standing, job?).is_some_and(|limit| limit <= at) {
                    return Some((at, reported));
                }
                let shares = job?.allocation.iter().flat_map(|all| all.all());
                let concerned = shares.into_iter().any(|share| concerns(&share.node));
                concerned.then_some((after, reported))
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

    fn fire(&mut self, at: Time, id: u32, reported: TriggerArgument, over: bool) {
        let all = &mut *self.triggers;
        let standing = all.standing.get_mut(&id).expect("the trigger to fire exists");
        let trigger = standing.trigger.clone();
        (standing.fires, standing.fired) = (None, Some(at));
        if !trigger.permanent || over {
            all.standing.remove(&id);
        }
        all.until = Some(at + BATCH_WINDOW);
        all.run_last = all.run_last.wrapping_add(1);
        all.runs.insert(all.run_last, TriggerRun { id, trigger, told: reported });
    }

    /// Queues a site program to run as `SlurmUser`, unless it is empty or the queue is full.
    pub(crate) fn run_for_slurm_user(&mut self, program: String, reported: TriggerArgument) {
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
            is_by_sluid: false,
        };
        let all = &mut *self.triggers;
        all.run_last = all.run_last.wrapping_add(1);
        all.runs.insert(all.run_last, TriggerRun { id: 0, trigger, told: reported });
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
