//! Tracks a cluster's jobs across commands and derives the transition of each changed job.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{
    Cluster, ClusterAct, Command, IdleGpuChange, Job, JobChanges, JobFlags, NodeName,
    NodeStateChange, Operation, PowerStep, PriorityChange, RequeueFlags, Start, TaskAct, origin_of,
};

use crate::job_view::JobView;
use crate::step::{CommandView, Step};

const SIGKILL: u16 = 9;
/// `KILL_JOB_BATCH` and `KILL_STEPS_ONLY`: not the whole job.
const KILL_PARTS: u16 = 0b101;

/// A job as it was after the last command.
#[derive(Clone, Debug)]
struct Known {
    view: JobView,
    attempt: AttemptId,
    array: Option<JobId>,
    /// The leader of its heterogeneous job.
    leader: Option<JobId>,
    depends: bool,
    /// Nothing was launched yet: its nodes boot, or PrologSlurmctld runs.
    configuring: bool,
    /// PrologSlurmctld has yet to succeed.
    in_prolog: bool,
    /// It is being preempted.
    in_grace_time: bool,
    /// The reservation that it is to run in.
    reservation: Option<String>,
}

impl Known {
    fn of(job: &Job) -> Self {
        let array = job.array.as_ref().map(|array| array.job);
        Self {
            view: JobView::of(job),
            attempt: job.attempt,
            array,
            leader: leader_of(job),
            depends: job.depends.is_some(),
            configuring: job.flags.has(JobFlags::CONFIGURING),
            in_prolog: job.programs.prolog.is_some(),
            in_grace_time: job.preempt_grace.is_some(),
            reservation: job.spec.requests.reservation.clone(),
        }
    }

    /// Refreshes the fields that can change without a transition.
    fn look(&mut self, job: &Job) {
        self.depends = job.depends.is_some();
        self.configuring = job.flags.has(JobFlags::CONFIGURING);
        self.in_prolog = job.programs.prolog.is_some();
        self.in_grace_time = job.preempt_grace.is_some();
        self.reservation.clone_from(&job.spec.requests.reservation);
    }

    fn is_of(&self, job: &Job) -> bool {
        self.attempt == job.attempt && self.view.is_of(job)
    }
}

/// Whether a command about a lost node has grounds to release jobs that will run again.
fn is_fence(command: &Command, cluster: &Cluster) -> bool {
    let (Operation::NodeLost { node, .. } | Operation::NodeFenced { node, .. }) =
        &command.operation
    else {
        return false;
    };
    // A completed power-down ends the outage, and a removed node goes with its last job.
    cluster.node(node).is_none_or(|node| node.loss.is_none() || cluster.allows_requeue_from(node))
}

fn leader_of(job: &Job) -> Option<JobId> {
    job.het.as_ref().map(|het| het.leader)
}

/// All jobs as they were after the last command.
#[derive(Clone, Debug, Default)]
pub struct Steps {
    known: BTreeMap<JobId, Known>,
    highest: u32,
    /// When each node had booted, by its last registration.
    boots: BTreeMap<NodeName, Option<Time>>,
}

/// Which jobs may have changed since the last command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanScope {
    /// Those that this command touched: the cluster is the same as last time.
    Touched,
    /// Any: the cluster is another member's, or was restored meanwhile.
    All,
}

/// The job for which a command is being described.
struct Subject<'a> {
    id: JobId,
    array: Option<JobId>,
    leader: Option<JobId>,
    before: Option<&'a Known>,
    after: Option<&'a Job>,
}

/// Whether the command drains a node that has yet to boot, which fails its jobs.
fn drains_booting_node(command: &Command, cluster: &Cluster) -> bool {
    let Operation::UpdateNode { node, changes, .. } = &command.operation else { return false };
    matches!(changes.state, Some(NodeStateChange::Drain | NodeStateChange::Fail))
        && cluster.node(node).is_some_and(flurm_model::Node::boots_for_jobs)
}

impl Steps {
    /// Returns the transitions caused by `command`, which was just applied to `cluster`.
    pub fn after(
        &mut self,
        command: &Command,
        cluster: &Cluster,
        look: ScanScope,
    ) -> Vec<(JobId, Step)> {
        let changed = self.changed(cluster, look);
        let mut steps = Vec::new();
        // The specification has no cron jobs, which are pending again once they have ended.
        let is_cron = |id: JobId| cluster.job(id).is_some_and(|job| job.spec.cron.is_some());
        // `Federation.tla` covers the changes that peers cause, and copies, which come and go.
        let is_federation_step = |id: JobId| {
            let stays = self.known.contains_key(&id) && cluster.job(id).is_some();
            matches!(&command.operation, Operation::OfFederation { .. })
                || origin_of(id) != 0 && !stays
        };
        for id in changed.iter().filter(|id| !is_cron(**id) && !is_federation_step(**id)) {
            self.steps_of(*id, command, cluster, &mut steps);
        }
        for id in changed {
            match cluster.job(id) {
                Some(job) => drop(self.known.insert(id, Known::of(job))),
                None => drop(self.known.remove(&id)),
            }
            if origin_of(id) == 0 {
                self.highest = self.highest.max(id.0);
            }
        }
        if let Operation::NodeRegistered { node, facts, .. } = &command.operation {
            self.boots.insert(node.clone(), facts.boot);
        }
        steps
    }

    fn changed(&mut self, cluster: &Cluster, look: ScanScope) -> BTreeSet<JobId> {
        let candidates: BTreeSet<JobId> = match look {
            ScanScope::Touched => cluster.touched().iter().copied().collect(),
            ScanScope::All => {
                self.known.keys().copied().chain(cluster.jobs().map(|job| job.id)).collect()
            }
        };
        let mut differs = |id: &JobId| match (cluster.job(*id), self.known.get_mut(id)) {
            (Some(job), Some(known)) if known.is_of(job) => {
                known.look(job);
                false
            }
            (Some(_), Some(_)) => true,
            (None, None) => false,
            (Some(_), None) | (None, Some(_)) => true,
        };
        candidates.into_iter().filter(|id| differs(id)).collect()
    }

    fn steps_of(
        &self,
        id: JobId,
        command: &Command,
        cluster: &Cluster,
        steps: &mut Vec<(JobId, Step)>,
    ) {
        let after = cluster.job(id);
        let array = after.and_then(|job| job.array.as_ref()).map(|array| array.job);
        let mut before = self.known.get(&id);
        let submits = matches!(
            &command.operation,
            Operation::Submit { .. } | Operation::Allocate { .. } | Operation::SubmitHet { .. }
        );
        let mut copy = None;
        if before.is_none() && !submits {
            // A task split from its array takes two steps: the copy, then the command's effect.
            copy = array.and_then(|array| self.undivided(array)).cloned();
            if let Some(known) = &copy {
                let subject = Subject { id, array, leader: None, before: None, after };
                let mut about = self.about(command, &subject, cluster);
                (about.kind, about.current) = ("divide", false);
                let view = Some(known.view.clone());
                steps.push((id, Step { before: None, about, after: view, again: false }));
                before = copy.as_ref();
            }
        }
        let subject = Subject {
            array: array.or(before.and_then(|known| known.array)),
            ..self.subject(id, before, after)
        };
        let mut about = self.about(command, &subject, cluster);
        if after.is_some_and(|job| self.goes_with_others(job, command, cluster)) {
            about.marks.insert("together");
        }
        let again = match (before, after) {
            (Some(known), Some(job)) => copy.is_none() && known.attempt != job.attempt,
            _ => false,
        };
        let before = before.map(|known| known.view.clone());
        let after = after.map(JobView::of);
        if before != after || again {
            steps.push((id, Step { before, about, after, again }));
        }
    }

    fn subject<'a>(
        &self,
        id: JobId,
        before: Option<&'a Known>,
        after: Option<&'a Job>,
    ) -> Subject<'a> {
        let leader = before.and_then(|known| known.leader).or(after.and_then(leader_of));
        Subject { id, array: None, leader, before, after }
    }

    /// Whether another component of the same heterogeneous job became what this one is, by a command
    /// that is about one of them.
    fn goes_with_others(&self, job: &Job, command: &Command, cluster: &Cluster) -> bool {
        let Some(het) = &job.het else { return false };
        let members = || het.members.iter().filter_map(|id| cluster.job(*id));
        let became = |other: &Job| {
            let known = self.known.get(&other.id);
            other.base == job.base && known.is_some_and(|known| !known.is_of(other))
        };
        let concerned = |other: &Job| {
            let known = self.known.get(&other.id);
            let about = self.about(command, &self.subject(other.id, known, Some(other)), cluster);
            let holds = |node: &NodeName| {
                known.is_some_and(|known| known.view.nodes().any(|held| held == node))
            };
            about.named
                || about.node.as_ref().is_some_and(holds)
                || !about.places.is_empty()
                || about.marks.contains("depends")
        };
        members().any(|other| other.id != job.id && became(other)) && members().any(concerned)
    }

    /// The first pending record of an array, which holds its unsplit tasks.
    fn undivided(&self, array: JobId) -> Option<&Known> {
        let mut records = self.known.values().filter(|known| known.array == Some(array));
        records.find(|known| known.view.is_pending() && known.view.nodes().next().is_none())
    }

    fn about(&self, command: &Command, subject: &Subject<'_>, cluster: &Cluster) -> CommandView {
        let mut about = CommandView {
            kind: "other",
            named: false,
            current: false,
            node: None,
            places: Vec::new(),
            answered: Vec::new(),
            marks: BTreeSet::new(),
        };
        let gone = |node: &NodeName| {
            cluster.node(node).is_none_or(|node| {
                node.removed
                    || node.conf.initial == flurm_model::InitialState::Down && node.is_down()
            })
        };
        let answered =
            |node: &NodeName| cluster.node(node).is_none_or(flurm_model::Node::is_answered_for);
        let nodes = || subject.before.iter().flat_map(|known| known.view.nodes());
        // A CONFIGURING job that ends needs no confirmation, but one that shrinks does.
        let configuring = subject.before.is_some_and(|known| known.configuring)
            && subject.after.is_none_or(|job| job.base != flurm_model::JobBase::Running);
        // So do its nodes that are up, if they run an `Epilog`.
        let runs_epilog = |node: &NodeName| {
            cluster.setting_details().has_epilog
                && subject.before.is_some_and(|known| !known.in_prolog)
                && cluster.node(node).is_some_and(|node| !node.is_down() && !node.boots_for_jobs())
        };
        let is_freed = |node: &NodeName| configuring && !runs_epilog(node) || answered(node);
        about.answered = nodes().filter(|node| is_freed(node)).cloned().collect();
        let depends = subject.before.is_some_and(|known| known.depends)
            || subject
                .after
                .is_some_and(|job| has_dependency(job, subject.before.is_none(), cluster));
        let homeless = subject.after.is_some_and(|job| {
            !job.partitions.iter().any(|name| cluster.partition(name).is_some())
        });
        let cleans = subject.after.is_some_and(|job| job.programs.epilog.is_some());
        let grace = subject.before.is_some_and(|known| known.in_grace_time);
        let is_rejected = |job: &Job| job.spec.immediate || job.spec.rejection().is_some();
        let fresh = self.highest < subject.id.0;
        let marks = [
            ("depends", depends),
            ("rejected", subject.after.is_some_and(is_rejected)),
            ("homeless", homeless),
            ("expedited", subject.after.is_some_and(|job| job.spec.requests_expediting())),
            ("cleans", cleans),
            ("fresh", fresh),
            ("grace", grace),
            ("configuring", configuring),
        ];
        let marks = marks.into_iter().chain(requeue_marks(command, cluster));
        about.marks.extend(marks.filter_map(|(mark, holds)| holds.then_some(mark)));
        if matches!(&command.operation, Operation::Configure { .. }) {
            about.places = nodes().filter(|node| gone(node)).cloned().collect();
        }
        if let Operation::NodeRegistered { node, facts, .. } = &command.operation {
            let down = cluster.node(node).is_some_and(flurm_model::Node::is_down);
            let booted = self.boots.get(node).is_some_and(|before| *before < facts.boot);
            about
                .marks
                .extend(down.then_some("down").into_iter().chain(booted.then_some("booted")));
        }
        about.marks.extend(drains_booting_node(command, cluster).then_some("down"));
        about.marks.extend(is_fence(command, cluster).then_some("fenced"));
        subject.describe(command, &mut about);
        about
    }
}

impl Subject<'_> {
    fn is_named(&self, id: JobId) -> bool {
        id == self.id || Some(id) == self.array
    }

    fn is_current(&self, attempt: AttemptId) -> bool {
        self.before.is_some_and(|known| known.attempt == attempt)
    }

    /// Fills `about` from the command.
    fn describe(&self, command: &Command, about: &mut CommandView) {
        match &command.operation {
            Operation::Submit { .. } | Operation::Allocate { .. } | Operation::SubmitHet { .. } => {
                about.kind = "submit";
            }
            Operation::Update { job, changes, .. } => {
                about.named = self.is_named(*job);
                self.describe_changes(changes, about);
            }
            Operation::Requeue { job, flags, .. } => {
                about.named = self.is_named(*job);
                describe_requeue(*flags, about);
            }
            Operation::OfIdleGpus { job, change, requeues, .. } => {
                about.named = self.is_named(*job);
                match change {
                    IdleGpuChange::End(..) if *requeues => {
                        describe_requeue(Default::default(), about)
                    }
                    IdleGpuChange::End(..) => self.describe_kill(
                        flurm_base::slurm::signal::SIGKILL,
                        flurm_model::KILL_CRON,
                        about,
                    ),
                    _ => self.describe_changes(&Default::default(), about),
                }
            }
            Operation::Kill { job, signal, flags, .. }
            | Operation::KillComponent { job, signal, flags, .. } => {
                about.named = self.is_named(*job);
                self.describe_kill(*signal, *flags, about);
            }
            Operation::Suspend { job, .. } => {
                about.named = self.is_named(*job);
                about.kind = "suspend";
            }
            Operation::RotateTimeSlices { stop, go, .. } => {
                about.named = stop.iter().chain(go).any(|(job, _)| *job == self.id);
                about.kind = "suspend";
            }
            Operation::OfTasks { array, act, .. } => {
                about.named = self.is_named(*array);
                self.describe_act(act, about);
            }
            Operation::OfHet { leader, act, .. } => {
                about.named = self.leader == Some(*leader);
                self.describe_act(act, about);
            }
            Operation::AllocationOver { job, .. } => {
                about.named = self.is_named(*job);
                about.kind = "over";
                if self.before.is_some_and(|known| known.view.is_pending()) {
                    about.marks.insert("kills");
                }
            }
            Operation::Schedule { starts, .. } => self.describe_start(starts, about),
            Operation::TimeLimitReached { job, attempt, .. }
            | Operation::ClientSilent { job, attempt, .. } => {
                about.kind = "time-limit";
                about.named = *job == self.id;
                about.current = self.is_current(*attempt);
            }
            Operation::Preempt { victims, .. } => {
                let reported = victims.iter().find(|(job, _)| *job == self.id);
                about.kind = "preempt";
                about.named = reported.is_some();
                about.current = reported.is_some_and(|(_, attempt)| self.is_current(*attempt));
            }
            Operation::ProgramRan { job, attempt, .. } => {
                about.kind = "program";
                about.named = *job == self.id;
                about.current = self.is_current(*attempt);
            }
            _ => self.describe_cluster_change(command, about),
        }
    }

    /// Describes the leader's own commands and cluster-level ones that affect jobs indirectly.
    fn describe_cluster_change(&self, command: &Command, about: &mut CommandView) {
        match &command.operation {
            Operation::Configure { .. } => about.kind = "configure",
            Operation::Quarantine { job, attempt, .. } => {
                about.kind = "update";
                about.named = *job == self.id && self.is_current(*attempt);
                about.marks.insert("hold");
            }
            Operation::OfBurst { job, act, .. }
                if matches!(**act, flurm_model::BurstAct::Done { error: Some(_), .. }) =>
            {
                // A failed stage holds the job, and requeues it if it has nodes but no script yet.
                let waits = self.before.is_some_and(|known| known.view.is_pending());
                about.kind = if waits { "update" } else { "requeue" };
                about.named = *job == self.id;
                about.marks.insert("hold");
            }
            Operation::Purge | Operation::OfCluster { act: ClusterAct::PurgeJob(_), .. } => {
                about.kind = "purge"
            }
            Operation::ReservationOver { name, .. } | Operation::DeleteReservation { name, .. } => {
                about.kind = "unreserve";
                about.named =
                    self.before.is_some_and(|known| known.reservation.as_ref() == Some(name));
            }
            Operation::Power { step: PowerStep::Late, nodes, .. } => {
                let mut own = self.before.iter().flat_map(|known| known.view.nodes());
                about.kind = "down";
                about.node = own.find(|node| nodes.contains(node)).cloned();
                about.marks.insert("down");
            }
            _ => self.describe_report(command, about),
        }
    }

    /// Describes node reports and node state changes.
    fn describe_report(&self, command: &Command, about: &mut CommandView) {
        if let Operation::LaunchFailed { errno, .. }
        | Operation::NodePrepared { errno, .. }
        | Operation::BatchComplete { end: flurm_model::BatchEnd { errno, .. }, .. } =
            &command.operation
            && *errno == ESLURMD_PROLOG_FAILED
        {
            about.marks.insert("prolog");
        }
        let (kind, job, attempt, node) = match &command.operation {
            Operation::LaunchConfirmed { job, attempt, node, .. } => {
                ("confirmed", Some(*job), Some(*attempt), node)
            }
            Operation::LaunchFailed { job, attempt, node, .. } => {
                ("refused", Some(*job), Some(*attempt), node)
            }
            Operation::NodePrepared { errno: 0, .. } => return,
            Operation::NodePrepared { job, attempt, node, .. } => {
                about.marks.insert("unready");
                ("refused", Some(*job), Some(*attempt), node)
            }
            Operation::BatchComplete { end, .. } => {
                about.marks.extend(ends_of(end));
                ("complete", Some(end.job), Some(end.attempt), &end.node)
            }
            Operation::EpilogComplete { job, attempt, node, .. } => {
                ("epilog", Some(*job), Some(*attempt), node)
            }
            Operation::NodeRegistered { node, running, .. } => {
                let known = self.before.map(|known| (self.id, known.attempt));
                if known.is_some_and(|known| running.contains(&known)) {
                    about.marks.insert("listed");
                }
                ("registered", None, None, node)
            }
            Operation::NodeNotResponding { node, .. } => ("silent", None, None, node),
            Operation::NodeLost { node, .. } | Operation::NodeFenced { node, .. } => {
                ("lost", None, None, node)
            }
            Operation::OfCluster { act: ClusterAct::LeaseLost(holder), .. } => {
                about.marks.insert("down");
                ("down", Some(holder.job), Some(holder.attempt), &holder.node)
            }
            Operation::OfCluster { act: ClusterAct::LeaseFenced(holder), .. } => {
                about.marks.insert("fenced");
                ("lost", Some(holder.job), Some(holder.attempt), &holder.node)
            }
            Operation::NodeDown { node, .. } => {
                about.marks.insert("down");
                ("down", None, None, node)
            }
            Operation::UpdateNode { node, changes, .. } => {
                if let Some(NodeStateChange::Down | NodeStateChange::Future) = changes.state {
                    about.marks.insert("down");
                }
                ("down", None, None, node)
            }
            _ => return,
        };
        about.kind = kind;
        about.node = Some(node.clone());
        about.named = job.is_some_and(|job| job == self.id);
        about.current = attempt.is_some_and(|attempt| self.is_current(attempt));
    }

    fn describe_act(&self, act: &TaskAct, about: &mut CommandView) {
        match act {
            TaskAct::Update(changes) => self.describe_changes(changes, about),
            TaskAct::Requeue(flags) => describe_requeue(*flags, about),
            TaskAct::Kill { signal, flags } => self.describe_kill(*signal, *flags, about),
            TaskAct::Suspend { .. } => about.kind = "suspend",
        }
    }

    fn describe_changes(&self, changes: &JobChanges, about: &mut CommandView) {
        about.kind = "update";
        match changes.priority {
            Some(PriorityChange::Hold { .. }) => drop(about.marks.insert("hold")),
            Some(PriorityChange::Release) => drop(about.marks.insert("release")),
            Some(PriorityChange::Set(_)) | None => {}
        }
        match changes.requeue {
            Some(true) => drop(about.marks.insert("requeue")),
            Some(false) => drop(about.marks.insert("norequeue")),
            None => {}
        }
    }

    fn describe_kill(&self, signal: u16, flags: u16, about: &mut CommandView) {
        about.kind = "kill";
        // Only a job that runs has parts that can be killed alone (`job_signal`).
        let runs = |it: &Known| it.view.is_running() && !it.configuring;
        if signal == SIGKILL && (flags & KILL_PARTS == 0 || !self.before.is_none_or(runs)) {
            about.marks.insert("kills");
        }
    }

    /// Describes the job's start; among several tasks of an array, the one with the same nodes.
    fn describe_start(&self, starts: &[Start], about: &mut CommandView) {
        about.kind = "schedule";
        let mine = |start: &&Start| self.is_named(start.job) || self.was_copied(start);
        let has = |start: &&Start| {
            let shares =
                self.after.iter().flat_map(|job| &job.allocation).flat_map(|all| &all.shares);
            shares.map(|share| &share.node).eq(start.placements.iter().map(|part| &part.node))
        };
        // A task that was requeued may start on the same node as a new one of its array.
        let fit = |start: &&Start| (has(start), self.is_current(start.attempt));
        let start = starts.iter().filter(mine).rev().max_by_key(fit);
        let Some(start) = start else { return };
        about.named = true;
        about.current = self.is_current(start.attempt);
        about.places = start.placements.iter().map(|part| part.node.clone()).collect();
        // `--batch` may choose any node of the start as the batch host.
        let chosen = self.after.iter().find_map(|job| job.allocation.as_ref()?.batch_on.as_ref());
        let host = chosen.filter(|node| about.places.contains(node));
        about.node = host.or(about.places.first()).cloned();
    }

    /// Whether the start names the record that this task was copied from.
    fn was_copied(&self, start: &Start) -> bool {
        self.before.is_some_and(|known| known.attempt == start.attempt)
    }
}

fn describe_requeue(flags: RequeueFlags, about: &mut CommandView) {
    about.kind = "requeue";
    if flags.hold || flags.special_exit {
        about.marks.insert("hold");
    }
}

const ESLURMD_PROLOG_FAILED: u32 = 4022;

/// A new component of a hetjob shares the fate of the others.
fn has_dependency(job: &Job, is_new: bool, cluster: &Cluster) -> bool {
    let members = job.het.iter().filter(|_| is_new).flat_map(|het| &het.members);
    members.filter_map(|id| cluster.job(*id)).chain([job]).any(|it| it.depends.is_some())
}

/// The marks of the settings that can requeue a job.
fn requeue_marks(command: &Command, cluster: &Cluster) -> Vec<(&'static str, bool)> {
    let settings = cluster.settings();
    let forced = ("forced", settings.programs.has(flurm_model::prolog_flags::FORCE_REQUEUE));
    let Operation::BatchComplete { end, .. } = &command.operation else {
        return vec![forced];
    };
    let code = (end.status >> 8 & 0xff) as usize;
    let (again, holds) =
        (settings.requeue_exit.contains(code), settings.requeue_exit_hold.contains(code));
    vec![forced, ("requeue-exit", again || holds), ("hold", holds && !again)]
}

/// The outcomes that a batch completion permits.
fn ends_of(end: &flurm_model::BatchEnd) -> Vec<&'static str> {
    let mut marks = Vec::new();
    if end.node_restarted {
        return vec!["restarted"];
    }
    if end.errno != 0 {
        marks.push("refused");
    }
    if (end.errno, end.status) == flurm_model::LOGIN_FAILURE {
        marks.push("nologin");
    }
    match end.status {
        _ if end.out_of_memory => marks.push("oom"),
        0 => marks.push("well"),
        _ => marks.extend(["badly", "oom"]),
    }
    marks
}
