//! When the jobs of a replay become eligible.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{Span, Time};

use super::RecordedJob;

/// An event of a job on which another depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Milestone {
    /// `after`.
    Start,
    /// `afterok` and the like. A replay has no exit codes.
    End,
}

/// A job's dependencies, which determine its eligible time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prerequisites {
    /// Its submission.
    pub submitted: Time,
    /// Events of other jobs, by their index.
    pub milestones: BTreeSet<(usize, Milestone)>,
    /// The time from the last of these until it is eligible, as for a hold.
    pub lag: Span,
}

pub(super) struct Arrivals<'r> {
    prerequisites: &'r BTreeMap<usize, Prerequisites>,
    pub(super) times: Vec<Time>,
    due: BTreeSet<(Time, usize)>,
    dependents: BTreeMap<(usize, Milestone), Vec<usize>>,
    /// The number of milestones that each dependent job still waits for.
    open: BTreeMap<usize, usize>,
}

impl<'r> Arrivals<'r> {
    pub(super) fn new(
        jobs: &[RecordedJob],
        prerequisites: &'r BTreeMap<usize, Prerequisites>,
    ) -> Self {
        let (mut dependents, mut open) = (BTreeMap::<_, Vec<usize>>::new(), BTreeMap::new());
        for (at, own) in prerequisites.range(..jobs.len()) {
            for milestone in own.milestones.iter().filter(|(other, _)| *other < jobs.len()) {
                dependents.entry(*milestone).or_default().push(*at);
                *open.entry(*at).or_default() += 1;
            }
        }
        let times = Vec::from_iter(jobs.iter().map(|job| job.arrived));
        let due = times.iter().copied().zip(0..).filter(|(_, at)| !open.contains_key(at)).collect();
        Self { prerequisites, times, due, dependents, open }
    }

    pub(super) fn next_time(&self) -> Option<Time> {
        self.due.first().map(|(time, _)| *time)
    }

    /// Takes the next job that is eligible by `now`.
    pub(super) fn pop(&mut self, now: Time) -> Option<usize> {
        self.next_time().filter(|time| *time <= now)?;
        self.due.pop_first().map(|(_, at)| at)
    }

    /// Releases the jobs that have waited for these milestones.
    pub(super) fn reach(&mut self, all: impl Iterator<Item = (usize, Milestone)>, now: Time) {
        for at in all.filter_map(|milestone| self.dependents.remove(&milestone)).flatten() {
            let open = self.open.get_mut(&at).expect("a dependent job has a count");
            *open -= 1;
            if *open == 0 {
                let own = &self.prerequisites[&at];
                self.times[at] = own.submitted.max(now) + own.lag;
                self.due.insert((self.times[at], at));
            }
        }
    }
}
