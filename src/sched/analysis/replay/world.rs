//! The simulated cluster of a replay: the state machine, with nodes that only report.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{
    Actor, Batch, BatchEnd, Cluster, ClusterAct, Command, Event, FORMAT_VERSION, JobSpec,
    LimitUsage, Node, NodeFacts, Operation, Reason, Refusal, Reply,
};

use super::{Milestone, PASS_EVERY, Replay, ReplayOutcome};
use crate::pass::starts::plan_starts;
use crate::snapshot::incremental::IncrementalSnapshot;
use crate::{STARTS_MAX, Snapshot, plan_under, schedule_command};

/// Maximum passes at one instant; each preemption needs another pass.
const PASSES_MAX: u32 = 64;

/// Attempts by the time at which something happens to them.
type EventQueue = BTreeMap<(Time, JobId), AttemptId>;

pub(crate) struct World<'r> {
    replay: &'r Replay<'r>,
    pub(crate) cluster: Cluster,
    pub(crate) now: Time,
    snapshot: IncrementalSnapshot,
    /// Index of each unfinished job in the recording.
    indexes: BTreeMap<JobId, usize>,
    outcomes: Vec<Option<ReplayOutcome>>,
    pub(crate) running: EventQueue,
    completing: EventQueue,
    /// When the last pass asked for another.
    again_at: Option<Time>,
    pub(super) milestones: Vec<(usize, Milestone)>,
    pub(super) started: Vec<(usize, JobId)>,
    script: Arc<Batch>,
}

impl<'r> World<'r> {
    pub(crate) fn new(replay: &'r Replay<'r>, at: Time) -> Result<Self, Refusal> {
        let mut config = Box::new(replay.config.clone());
        // Nothing would run the site's programs or take its records.
        config.settings.power.saves = false;
        (config.settings.programs, config.settings.recording) = Default::default();
        let mut cluster = Cluster::default();
        cluster.apply(&Operation::OfCluster { act: ClusterAct::Finalize(FORMAT_VERSION) }.at(at));
        if let Reply::Refused(refusal) = cluster.apply(&Operation::configure(config).at(at)).reply {
            return Err(refusal);
        }
        for command in Vec::from_iter(cluster.nodes().map(|node| registration(node, at))) {
            cluster.apply(&command);
        }
        Ok(Self {
            replay,
            snapshot: IncrementalSnapshot::new(&cluster, at),
            cluster,
            now: at,
            indexes: BTreeMap::new(),
            outcomes: vec![None; replay.jobs.len()],
            running: EventQueue::new(),
            completing: EventQueue::new(),
            again_at: None,
            milestones: Vec::new(),
            started: Vec::new(),
            script: Arc::new(Batch { script: String::from("#!/bin/sh\n"), ..Batch::default() }),
        })
    }

    pub(super) fn next_event(&self) -> Option<Time> {
        let first = |queue: &EventQueue| queue.first_key_value().map(|((at, _), _)| *at);
        let timers = [self.cluster.begin_next(self.now), self.cluster.time_limit_next()];
        let own = [first(&self.running), first(&self.completing), self.again_at];
        own.into_iter().chain(timers).flatten().min()
    }

    /// Applies a command, and plans the nodes' reports that follow from it.
    pub(crate) fn apply(&mut self, command: &Command) -> Reply {
        let applied = self.cluster.apply(command);
        self.snapshot.note(&applied.events);
        for event in applied.events {
            if let Event::JobStarted(job, attempt) = event {
                self.start(job, attempt);
            } else if let Event::JobEnding(job, attempt) = event {
                self.completing.insert((self.now + self.replay.cleanup, job), attempt);
            } else if let Event::JobEnded(job, _) = event {
                self.milestones.extend(self.indexes.remove(&job).map(|at| (at, Milestone::End)));
            }
        }
        applied.reply
    }

    /// Submits the job with index `first`, or all components of its hetjob. Returns their indexes and IDs.
    pub(crate) fn submit(&mut self, first: usize) -> Vec<(usize, JobId)> {
        let others = self.replay.hetjobs.get(&first).into_iter().flatten().copied();
        let own = [first].into_iter().chain(others).filter(|at| *at < self.outcomes.len());
        let requests = own.flat_map(|at| self.requests(at).into_iter().map(move |spec| (at, spec)));
        let (all, mut specs): (Vec<usize>, Vec<JobSpec>) = requests.unzip();
        let at = self.replay.submitted.get(first).map_or(self.now, |at| self.now.min(*at));
        specs.iter_mut().for_each(|spec| spec.begin = (at < self.now).then_some(self.now));
        specs[0].batch = Some(Arc::clone(&self.script));
        let (key, by) = (None, Actor { uid: specs[0].uid, privileged: true });
        let command = match specs.len() {
            1 => Operation::submit(key, by, Box::new(specs.remove(0))).at(at),
            _ => Operation::SubmitHet { key, by, specs, client: None, submit_key: None }.at(at),
        };
        let text = match self.apply(&command) {
            Reply::Submitted { job, .. } => {
                let het = self.cluster.job(job).and_then(|job| job.het.as_ref());
                let ids = het.map_or(vec![job], |het| het.members.clone());
                self.indexes.extend(ids.iter().copied().zip(all.iter().copied()));
                return all.into_iter().zip(ids).collect();
            }
            Reply::Refused(refusal) => refusal.text,
            other => format!("{other:?}"),
        };
        for at in all {
            self.outcomes[at] = Some(ReplayOutcome::Refused(text.clone()));
            self.milestones.extend([(at, Milestone::Start), (at, Milestone::End)]);
        }
        Vec::new()
    }

    /// The requests of a job that is already eligible.
    fn requests(&self, at: usize) -> Vec<JobSpec> {
        let mut spec = self.replay.jobs[at].spec.clone();
        (spec.deadline, spec.array, spec.mail, spec.batch) = Default::default();
        if spec.requests.dependency.is_some() || spec.requests.reservation.is_some() {
            spec.requests.dependency = None;
            spec.requests.reserve(None);
        }
        (self.replay.prepare)(&self.cluster, at, spec)
    }

    /// Runs passes until one is complete and preempts nothing.
    pub(crate) fn schedule(&mut self) {
        self.again_at = None;
        for _ in 0..PASSES_MAX {
            if self.cluster.pending_count() == 0 {
                return;
            }
            let (cluster, now) = (&self.cluster, self.now);
            let Some((snapshot, scratch)) = self.snapshot.current(cluster, now) else { return };
            let ledger = LimitUsage::apart(cluster, now);
            let (plan, selected) =
                plan_starts(snapshot, scratch, ledger, &(self.replay.policy)(cluster, now));
            self.again_at = plan.again_at;
            let (preempt, is_cut) = (plan.preempt_command(now), plan.starts.len() >= STARTS_MAX);
            // `apply` may refuse a start, which then has no event.
            let parts = plan.starts.iter().flat_map(|start| &start.placements);
            parts.for_each(|part| self.snapshot.note_node(&part.node));
            if !plan.starts.is_empty() {
                self.apply(&schedule_command(now, plan.starts, selected, Vec::new()));
            }
            match preempt {
                Some(command) => _ = self.apply(&command),
                None if is_cut => {}
                None => return,
            }
            self.clean_up();
        }
    }

    /// The job ends after its recorded run time, or at its limit.
    fn start(&mut self, id: JobId, attempt: AttemptId) {
        let Some((at, job)) = self.indexes.get(&id).copied().zip(self.cluster.job(id)) else {
            return;
        };
        let end = self.now + self.replay.jobs[at].ran.max(PASS_EVERY);
        self.running
            .insert((job.time_limit_end().map_or(end, |limit| limit.min(end)), id), attempt);
        let cpus = job.allocation.as_ref().map_or(0, |allocation| allocation.cpus());
        let others = match self.outcomes[at] {
            Some(ReplayOutcome::Started(start, cpus)) if start == self.now => cpus,
            _ => 0,
        };
        self.outcomes[at] = Some(ReplayOutcome::Started(self.now, others + cpus));
        self.milestones.push((at, Milestone::Start));
        self.started.push((at, id));
    }

    /// Completes and cleans up the jobs that are due.
    pub(crate) fn end_jobs(&mut self) {
        let at = self.now;
        while let Some((job, attempt)) = pop_due(&mut self.running, at) {
            let allocation = self.cluster.job(job).and_then(|job| job.allocation.as_ref());
            let Some(node) = allocation.map(|it| it.batch_host().clone()) else { continue };
            let (out_of_memory, node_restarted) = (false, false);
            let end =
                BatchEnd { job, attempt, node, status: 0, errno: 0, out_of_memory, node_restarted };
            self.apply(&Operation::batch_complete(end).at(at));
        }
        for (job, attempt) in Vec::from_iter(self.cluster.time_limits_reached(at)) {
            self.apply(&Operation::TimeLimitReached { job, attempt }.at(at));
        }
        self.clean_up();
        if self.cluster.purge_next().is_some_and(|due| due <= at) {
            self.apply(&Operation::Purge.at(at));
        }
    }

    fn clean_up(&mut self) {
        while let Some((job, attempt)) = pop_due(&mut self.completing, self.now) {
            let allocation = self.cluster.job(job).and_then(|job| job.allocation.as_ref());
            let shares = allocation.iter().flat_map(|all| &all.shares);
            for node in Vec::from_iter(shares.map(|share| share.node.clone())) {
                self.apply(&Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(self.now));
            }
        }
    }

    /// The outcomes. A whole pass gives the reasons of the jobs that are still pending.
    pub(super) fn outcomes(mut self) -> Vec<ReplayOutcome> {
        let (cluster, now) = (&self.cluster, self.now);
        let (ledger, policy) =
            (LimitUsage::apart(cluster, now), (self.replay.policy)(cluster, now));
        let waits = |reason: Reason| ReplayOutcome::Waits(reason.text().to_owned());
        for why in plan_under(&Snapshot::of(cluster, now), ledger, &policy).waiting {
            if let Some(at) = self.indexes.get(&why.job) {
                self.outcomes[*at].get_or_insert_with(|| waits(why.reason));
            }
        }
        self.outcomes
            .into_iter()
            .map(|it| it.unwrap_or_else(|| waits(Reason::Dependency)))
            .collect()
    }
}

fn pop_due(queue: &mut EventQueue, now: Time) -> Option<(JobId, AttemptId)> {
    let ((_, job), attempt) = queue.first_entry().filter(|it| it.key().0 <= now)?.remove_entry();
    Some((job, attempt))
}

/// A registration that matches the node's configuration.
fn registration(node: &Node, at: Time) -> Command {
    let conf = &node.conf;
    let facts = Box::new(NodeFacts {
        cpus: conf.cpus,
        boards: conf.boards,
        sockets: conf.sockets,
        cores_per_socket: conf.cores_per_socket,
        threads_per_core: conf.threads_per_core,
        real_memory_mb: conf.real_memory_mb,
        tmp_disk_mb: conf.tmp_disk_mb,
        boot: Some(at),
        daemon_start: Some(at),
        gres: conf.gres.clone(),
        ..NodeFacts::default()
    });
    Operation::NodeRegistered {
        node: conf.name.clone(),
        facts,
        running: Vec::new(),
        features: None,
    }
    .at(at)
}
