//! Replays a recorded workload under another configuration.
//!
//! Jobs keep their arrival and run times; the real state machine and scheduler place them. Only
//! nodes are approximated: they launch instantly, and clean up in a fixed time.

mod arrivals;
pub(crate) mod swf;
#[cfg(test)]
pub(crate) mod tests;
mod world;

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Span, Time};
use flurm_model::{Cluster, Config, JobSpec, Refusal};

use self::arrivals::Arrivals;
pub use self::arrivals::{Milestone, Prerequisites};
pub(crate) use self::world::World;
use crate::Policy;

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
/// Consecutive rounds without events after which the remaining jobs count as unschedulable.
const IDLE_MAX: u32 = 3;

/// Replays jobs under `config` and returns their outcomes in input order.
///
/// # Errors
/// The configuration is rejected.
pub fn replay(config: &Config, recorded: &[RecordedJob]) -> Result<Vec<ReplayOutcome>, Refusal> {
    Ok(Replay::new(config, recorded).run(&mut |_| {})?.outcomes)
}

/// The inputs of a replay.
pub struct Replay<'r> {
    /// The cluster.
    pub config: &'r Config,
    /// The workload.
    pub jobs: &'r [RecordedJob],
    /// The dependencies of jobs, by their index.
    pub prerequisites: &'r BTreeMap<usize, Prerequisites>,
    /// Returns the rules of a pass.
    pub policy: &'r dyn Fn(&Cluster, Time) -> Policy,
    /// How long nodes stay `COMPLETING` after a job.
    pub cleanup: Span,
    /// The further components of hetjobs, by the index of the first.
    pub hetjobs: &'r BTreeMap<usize, Vec<usize>>,
    /// When each job was submitted, which orders jobs of equal priority. Its arrival if it is missing.
    pub submitted: &'r [Time],
    /// Adapts the request of the job with an index to the cluster. Several requests start together,
    /// on different nodes.
    pub prepare: &'r dyn Fn(&Cluster, usize, JobSpec) -> Vec<JobSpec>,
}

/// The state of a replay after the scheduling passes of one instant.
pub struct ReplayStep<'s> {
    /// The simulated cluster.
    pub cluster: &'s Cluster,
    /// The simulated time.
    pub now: Time,
    /// The jobs that have just arrived, with their indexes.
    pub arrived: &'s [(usize, JobId)],
    /// The jobs that have just started, with their indexes.
    pub started: &'s [(usize, JobId)],
    /// The number of jobs that have arrived so far.
    pub count: usize,
}

/// The result of a replay, in input order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replayed {
    /// The outcome of each job.
    pub outcomes: Vec<ReplayOutcome>,
    /// When it became eligible, which dependencies can change.
    pub arrivals: Vec<Time>,
}

impl<'r> Replay<'r> {
    /// A replay without dependencies, `SchedulerParameters` and cleanup time.
    pub fn new(config: &'r Config, jobs: &'r [RecordedJob]) -> Self {
        static INDEPENDENT: BTreeMap<usize, Prerequisites> = BTreeMap::new();
        static SINGLE: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        let policy = &|cluster: &Cluster, _| Policy::default().with_state(cluster);
        Self {
            config,
            jobs,
            prerequisites: &INDEPENDENT,
            policy,
            cleanup: Span(0),
            hetjobs: &SINGLE,
            submitted: &[],
            prepare: &|_, _, spec| vec![spec],
        }
    }

    /// Runs until no further job can start.
    ///
    /// # Errors
    /// The configuration is rejected.
    pub fn run(&self, observe: &mut dyn FnMut(&ReplayStep<'_>)) -> Result<Replayed, Refusal> {
        let mut arrivals = Arrivals::new(self.jobs, self.prerequisites);
        let mut world = World::new(self, arrivals.next_time().unwrap_or_default())?;
        let (mut idle, mut count, mut arrived) = (0, 0, Vec::new());
        let followers = BTreeSet::from_iter(self.hetjobs.values().flatten());
        while idle < IDLE_MAX {
            match arrivals.next_time().into_iter().chain(world.next_event()).min() {
                Some(next) => (world.now, idle) = (next.max(world.now + PASS_EVERY), 0),
                None if world.cluster.pending_count() == 0 => break,
                // Usage decay may lift association limits.
                None => (world.now, idle) = (world.now + Span::secs(3_600), idle + 1),
            }
            world.end_jobs();
            arrivals.reach(world.milestones.drain(..), world.now);
            arrived.clear();
            while let Some(at) = arrivals.pop(world.now) {
                if !followers.contains(&at) {
                    arrived.extend(world.submit(at));
                }
                count += 1;
            }
            world.schedule();
            arrivals.reach(world.milestones.drain(..), world.now);
            observe(&ReplayStep {
                cluster: &world.cluster,
                now: world.now,
                arrived: &arrived,
                started: &world.started,
                count,
            });
            world.started.clear();
        }
        for (first, others) in self.hetjobs.range(..self.jobs.len()) {
            for at in others.iter().filter(|at| **at < self.jobs.len()) {
                arrivals.times[*at] = arrivals.times[*first];
            }
        }
        Ok(Replayed { outcomes: world.outcomes(), arrivals: arrivals.times })
    }
}
