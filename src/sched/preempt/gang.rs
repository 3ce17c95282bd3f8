//! Gang scheduling (slurm.conf(5), `PreemptMode=GANG`) and resumption of jobs suspended by
//! preemption.
//!
//! Higher partition tiers go first. Within a tier, the job suspended longest resumes once all jobs
//! on its cores have used their time slice. Meanwhile idle cores go to any job that fits, unless a
//! job ahead of it has waited a full slice for them.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{AttemptId, BitSet, JobId, Time};
use flurm_model::{Cluster, Command, Job, JobBase, Launch, NodeName, Operation, StopCause};

use crate::preempt::suspended::tier;

/// Jobs to suspend and resume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeSlices {
    /// Jobs to suspend.
    pub stop: BTreeMap<JobId, AttemptId>,
    /// Jobs to resume; their cores are free.
    pub go: BTreeMap<JobId, AttemptId>,
    /// End of the next time slice.
    pub again_at: Option<Time>,
}

impl TimeSlices {
    /// Returns the command, or `None` if nothing changes.
    pub fn command(&self, at: Time) -> Option<Command> {
        if self.stop.is_empty() && self.go.is_empty() {
            return None;
        }
        let list =
            |jobs: &BTreeMap<JobId, AttemptId>| jobs.iter().map(|(id, at)| (*id, *at)).collect();
        Some(Operation::RotateTimeSlices { stop: list(&self.stop), go: list(&self.go) }.at(at))
    }
}

/// Cores of nodes.
#[derive(Default)]
struct Cores<'c>(BTreeMap<&'c NodeName, BitSet>);

impl<'c> Cores<'c> {
    fn meets(&self, job: &Job) -> bool {
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        shares.into_iter().any(|share| {
            self.0.get(&share.node).is_some_and(|taken| taken.intersects(&share.cores))
        })
    }

    fn take(&mut self, job: &'c Job) {
        for share in job.allocation.iter().flat_map(|all| &all.shares) {
            self.0.entry(&share.node).or_default().union_with(&share.cores);
        }
    }
}

/// When a job running on a suspended job's cores will release them.
enum Stops {
    /// It is already being suspended or is ending.
    Soon,
    /// At the end of its time slice.
    At(Time),
    /// It does not yield to this job.
    Never,
}

/// Decides which jobs to suspend and resume. Jobs suspended for a preemptor in `awaited` stay
/// suspended.
pub fn turns(cluster: &Cluster, now: Time, awaited: &BTreeSet<JobId>) -> TimeSlices {
    let mut turns = TimeSlices::default();
    stop_surplus(cluster, &mut turns);
    let mut line: Vec<&Job> = cluster.holding().filter(|job| job.stands_aside()).collect();
    line.sort_by_key(|job| (std::cmp::Reverse(tier(cluster, job)), job.suspend, job.id));
    let slice = cluster.settings().preemption.slice;
    let mut taken = Cores::default();
    for job in line {
        let stays = match job.suspension.as_ref().map(|last| last.cause) {
            Some(StopCause::Room(other)) => awaited.contains(&other),
            Some(StopCause::Turn | StopCause::Asked) | None => false,
        };
        if stays || !job.is_told() || taken.meets(job) {
            continue;
        }
        let others = cluster.in_the_way(job);
        if others.is_empty() {
            if !flurm_base::planted::is("sched_forgets_who_stands_aside") {
                turns.go.insert(job.id, job.attempt);
            }
            taken.take(job);
            continue;
        }
        let stops: Vec<Stops> = others.iter().map(|one| stops(cluster, one, job)).collect();
        let never = stops.iter().any(|stops| matches!(stops, Stops::Never));
        let due = stops.iter().filter_map(|stops| match stops {
            Stops::At(at) => Some(*at),
            Stops::Soon | Stops::Never => None,
        });
        let due = due.max().unwrap_or(now);
        if never {
            continue;
        }
        if due <= now {
            let run = others.iter().zip(&stops).filter(|(_, stops)| matches!(stops, Stops::At(_)));
            turns.stop.extend(run.map(|(one, _)| (one.id, one.attempt)));
            taken.take(job);
            continue;
        }
        turns.again_at = Some(turns.again_at.map_or(due, |at| at.min(due)));
        if job.since_turn(now) >= slice {
            taken.take(job);
        }
    }
    turns
}

/// Determines when `running` yields its cores to the suspended job `waiting`.
fn stops(cluster: &Cluster, running: &Job, waiting: &Job) -> Stops {
    if running.base != JobBase::Running {
        return Stops::Soon;
    }
    let (own, other) = (tier(cluster, running), tier(cluster, waiting));
    if !cluster.is_gang_scheduled(running) || !cluster.is_gang_scheduled(waiting) || own > other {
        return Stops::Never;
    }
    let began = running.suspend.or(running.start).unwrap_or(Time::EPOCH);
    match (own < other, running.launch) {
        // A job cannot be suspended before its launch.
        (_, Launch::Needed { since }) => Stops::At(since + cluster.settings().preemption.slice),
        (true, _) => Stops::At(began),
        (false, _) => Stops::At(began + cluster.settings().preemption.slice),
    }
}

/// Suspends all but the first of the jobs that run on the same cores because they started under
/// another configuration.
fn stop_surplus(cluster: &Cluster, turns: &mut TimeSlices) {
    if !cluster.settings().preemption.gang || flurm_base::planted::is("model_runs_all_at_once") {
        return;
    }
    let runs = |job: &&Job| job.base == JobBase::Running && cluster.is_gang_scheduled(job);
    let mut running: Vec<&Job> = cluster.holding().filter(runs).collect();
    running.sort_by_key(|job| (std::cmp::Reverse(tier(cluster, job)), job.start, job.id));
    let mut taken = Cores::default();
    for job in running {
        match taken.meets(job) {
            true => _ = turns.stop.insert(job.id, job.attempt),
            false => taken.take(job),
        }
    }
}
