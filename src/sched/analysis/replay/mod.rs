//! Replays a recorded workload under another configuration.
//!
//! Jobs keep their arrival and run times; the real state machine and scheduler place them. Only
//! nodes are approximated: they launch and clean up instantly.

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Span, Time};
use flurm_model::{
    Actor, Batch, BatchEnd, Cluster, Command, Config, Event, JobBase, JobSpec, LimitUsage, Node,
    NodeAllocation, NodeAllocationState, NodeFacts, NodeName, Reply,
};

use crate::{Snapshot, plan_within};

/// A job of a recorded workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedJob {
    /// Eligible time.
    pub arrived: Time,
    /// Actual start time, if known.
    pub started: Option<Time>,
    /// How long it ran.
    pub ran: Span,
    /// The request. Arrays are recorded per task.
    pub spec: JobSpec,
}

/// Outcome of one replayed job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayOutcome {
    /// Started at this time with this many CPUs.
    Started(Time, u32),
    /// Rejected at submission with this message.
    Refused(String),
    /// Never started; holds the last pending reason.
    Waits(String),
}

/// Minimum interval between scheduling passes, as in Slurm.
const PASS_EVERY: Span = Span::secs(1);
/// Maximum passes at one instant; each preemption needs another pass.
const PASSES_MAX: u32 = 64;
/// Consecutive rounds without events after which the remaining jobs count as unschedulable.
const IDLE_MAX: u32 = 3;

/// Replays jobs under `config` and returns their outcomes in input order.
///
/// # Errors
/// The configuration is rejected.
pub fn replay(config: &Config, recorded: &[RecordedJob]) -> Result<Vec<ReplayOutcome>, String> {
    let mut order: Vec<usize> = (0..recorded.len()).collect();
    order.sort_by_key(|at| (recorded[*at].arrived, *at));
    let begin = order.first().map_or(Time(0), |at| recorded[*at].arrived);
    let mut world = World::new(config, begin)?;
    let mut fates: Vec<Option<ReplayOutcome>> = vec![None; recorded.len()];
    let mut arriving = order.into_iter().peekable();
    let mut idle = 0;
    while idle < IDLE_MAX {
        let arrival = arriving.peek().map(|at| recorded[*at].arrived);
        let end = world.running.first_key_value().map(|((at, _), _)| *at);
        let begins = world.cluster.begin_next(world.now);
        let limit = world.cluster.time_limit_next();
        match arrival.into_iter().chain(end).chain(begins).chain(limit).min() {
            Some(next) => (world.now, idle) = (next.max(world.now + PASS_EVERY), 0),
            None if world.cluster.pending_count() == 0 => break,
            // Usage decay may lift association limits.
            None => (world.now, idle) = (world.now + Span::secs(3_600), idle + 1),
        }
        world.end_jobs();
        while let Some(at) = arriving.next_if(|at| recorded[*at].arrived <= world.now) {
            if let Err(text) = world.submit(at, &recorded[at]) {
                fates[at] = Some(ReplayOutcome::Refused(text));
            }
        }
        for (at, start, cpus) in world.plan(recorded) {
            fates[at] = Some(ReplayOutcome::Started(start, cpus));
        }
    }
    let waits = |at: usize| ReplayOutcome::Waits(world.reason_of(at));
    Ok(fates
        .into_iter()
        .enumerate()
        .map(|(at, outcome)| outcome.unwrap_or_else(|| waits(at)))
        .collect())
}

/// The simulated cluster.
pub(crate) struct World {
    pub(crate) cluster: Cluster,
    pub(crate) now: Time,
    /// Index of each job in the recording.
    jobs: BTreeMap<JobId, usize>,
    /// Running jobs by end time.
    pub(crate) running: BTreeMap<(Time, JobId), AttemptId>,
}

impl World {
    pub(crate) fn new(config: &Config, begin: Time) -> Result<Self, String> {
        let mut world = Self {
            cluster: Cluster::default(),
            now: begin,
            jobs: BTreeMap::new(),
            running: BTreeMap::new(),
        };
        let configure = Command::Configure { at: begin, config: Box::new(config.clone()) };
        if let Reply::Refused(refusal) = world.cluster.apply(&configure).reply {
            return Err(refusal.text);
        }
        let nodes: Vec<(NodeName, NodeFacts)> = world
            .cluster
            .nodes()
            .map(|node| (node.conf.name.clone(), facts(node, begin)))
            .collect();
        for (node, facts) in nodes {
            let facts = Box::new(facts);
            world.cluster.apply(&Command::NodeRegistered {
                at: begin,
                node,
                facts,
                running: vec![],
            });
        }
        Ok(world)
    }

    pub(crate) fn submit(&mut self, at: usize, job: &RecordedJob) -> Result<(), String> {
        let mut spec = Box::new(job.spec.clone());
        // The job is already eligible, and its script is irrelevant.
        (spec.begin, spec.deadline, spec.array) = (None, None, None);
        spec.requests.dependency = None;
        spec.requests.reserve(None);
        spec.batch =
            Some(Arc::new(Batch { script: String::from("#!/bin/sh\n"), ..Batch::default() }));
        let by = Actor { uid: spec.uid, privileged: true };
        let submit = Command::Submit { at: self.now, key: None, by, spec };
        match self.cluster.apply(&submit).reply {
            Reply::Submitted { job, .. } => {
                self.jobs.insert(job, at);
                Ok(())
            }
            Reply::Refused(refusal) => Err(refusal.text),
            other => Err(format!("{other:?}")),
        }
    }

    /// Schedules until no preemption remains. Returns index, start time and CPUs of the started
    /// jobs.
    pub(crate) fn plan(&mut self, recorded: &[RecordedJob]) -> Vec<(usize, Time, u32)> {
        let mut summary = Vec::new();
        for _ in 0..PASSES_MAX {
            let snapshot = Snapshot::of(&self.cluster, self.now);
            let plan = plan_within(&snapshot, Some(LimitUsage::new(&self.cluster, self.now)));
            if let Some(command) = plan.command(self.now) {
                let events = self.cluster.apply(&command).events;
                summary.extend(events.into_iter().filter_map(|event| self.start(event, recorded)));
            }
            let Some(preempt) = plan.preempt_command(self.now) else { break };
            self.cluster.apply(&preempt);
            self.clean_up();
        }
        summary
    }

    /// Handles a start event: the job ends after its recorded run time or at its limit.
    pub(crate) fn start(
        &mut self,
        event: Event,
        recorded: &[RecordedJob],
    ) -> Option<(usize, Time, u32)> {
        let Event::JobStarted(job, attempt) = event else { return None };
        let at = *self.jobs.get(&job)?;
        let started = self.cluster.job(job)?;
        let allocation = started.allocation.as_ref()?;
        let limit = started.time_limit_end().unwrap_or(Time(i64::MAX));
        let end = (self.now + recorded[at].ran.max(PASS_EVERY)).min(limit);
        let (node, cpus) = (allocation.batch_host().clone(), allocation.cpus());
        self.running.insert((end, job), attempt);
        self.cluster.apply(&Command::LaunchConfirmed { at: self.now, job, attempt, node });
        Some((at, self.now, cpus))
    }

    /// Completes and cleans up the jobs that are due.
    pub(crate) fn end_jobs(&mut self) {
        while let Some(entry) = self.running.first_entry() {
            if entry.key().0 > self.now {
                break;
            }
            let ((_, job), attempt) = entry.remove_entry();
            let allocation = self.cluster.job(job).and_then(|job| job.allocation.as_ref());
            let Some(allocation) = allocation else { continue };
            let end = BatchEnd {
                job,
                attempt,
                node: allocation.batch_host().clone(),
                status: 0,
                errno: 0,
                out_of_memory: false,
                node_restarted: false,
            };
            self.cluster.apply(&Command::BatchComplete { at: self.now, end });
        }
        let due: Vec<_> = self.cluster.time_limits_reached(self.now).collect();
        for (job, attempt) in due {
            self.cluster.apply(&Command::TimeLimitReached { at: self.now, job, attempt });
        }
        self.clean_up();
        if self.cluster.purge_next().is_some_and(|at| at <= self.now) {
            self.cluster.apply(&Command::Purge { at: self.now });
        }
    }

    /// Completes all outstanding epilogs immediately.
    fn clean_up(&mut self) {
        let ending =
            |share: &&NodeAllocation| matches!(share.state, NodeAllocationState::Ending { .. });
        let mut gone = Vec::new();
        for job in self.cluster.holding() {
            let shares = job.allocation.iter().flat_map(|all| &all.shares).filter(ending);
            gone.extend(shares.map(|share| (job.id, job.attempt, share.node.clone())));
        }
        for (job, attempt, node) in gone {
            let done = Command::EpilogComplete { at: self.now, job, attempt, node, rc: 0 };
            self.cluster.apply(&done);
        }
    }

    fn reason_of(&self, at: usize) -> String {
        let number = self.jobs.iter().find(|(_, job)| **job == at).map(|(number, _)| *number);
        let job = number.and_then(|number| self.cluster.job(number));
        let waits = job.filter(|job| job.base == JobBase::Pending);
        waits.map_or_else(String::new, |job| job.reason.text().to_owned())
    }
}

/// Registration data that matches the node's configuration.
fn facts(node: &Node, begin: Time) -> NodeFacts {
    let conf = &node.conf;
    NodeFacts {
        cpus: conf.cpus,
        boards: conf.boards,
        sockets: conf.sockets,
        cores_per_socket: conf.cores_per_socket,
        threads_per_core: conf.threads_per_core,
        real_memory_mb: conf.real_memory_mb,
        tmp_disk_mb: conf.tmp_disk_mb,
        boot: Some(begin),
        daemon_start: Some(begin),
        gres: conf.gres.clone(),
        ..NodeFacts::default()
    }
}
