//! The history of finished jobs, from which run times and start times are predicted.
//!
//! A prediction follows the user's recent jobs of the same time limit and size. Short dummy jobs
//! could lower it, so each user also has a balance of the time that was used and the part of it that
//! was predicted. Only run time displaces that balance, and a poor one raises the predictions by
//! more than the dummies have lowered them.

#[cfg(test)]
mod tests;
mod user;

use std::sync::Arc;

use flurm_base::{JobId, Span, Time};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use self::user::{Shape, UserHistory};
use crate::{CLUSTER_VERSION_RUN_TIMES, Cluster, JobBase, JobSpec, Limit, PartitionName, Start};

/// Beyond this many users, the one whose last job ended first is forgotten.
const USERS_MAX: usize = 10_000;
/// A partition's longest wait shrinks by a second in this many.
const WAIT_DECAY: u64 = 120;

/// The stored history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunTimes {
    users: OrdMap<u32, Arc<UserHistory>>,
    /// The shape of each running attempt, and the seconds that were estimated at its start.
    running: OrdMap<JobId, (Shape, u32)>,
    /// The longest wait in each partition, and when it ended.
    waits: OrdMap<PartitionName, (Span, Time)>,
}

impl Cluster {
    /// The run time that the user's history predicts, which is at most `limit`. `None` for a user
    /// without finished jobs.
    pub fn predicted_run_time(&self, spec: &JobSpec, limit: Limit) -> Option<Span> {
        let seconds = self.run_times.users.get(&spec.uid)?.predict(Shape::of(spec, limit))?;
        Some(Span::secs(seconds.into()))
    }

    /// The run times that the user's recent jobs suggest, each with a weight. An unrelated job that
    /// has just ended weighs 1.
    pub fn likely_run_times(&self, spec: &JobSpec, limit: Limit) -> Vec<(Span, f64)> {
        let history = self.run_times.users.get(&spec.uid);
        let all = history.into_iter().flat_map(|it| it.distribution(Shape::of(spec, limit)));
        all.map(|(seconds, weight)| (Span::secs(seconds.into()), weight)).collect()
    }

    /// The longest time from eligibility to start in a partition, less 12 minutes for each day since.
    pub fn longest_wait(&self, partition: &str, now: Time) -> Span {
        let decayed = |(wait, at): &(Span, Time)| *wait - Span(now.since(*at).0 / WAIT_DECAY);
        self.run_times.waits.get(partition).map_or(Span(0), decayed)
    }

    /// Records the wait and the estimate of a job that is about to start.
    pub(crate) fn begin_run_time(&mut self, at: Time, start: &Start) {
        if self.version() < CLUSTER_VERSION_RUN_TIMES {
            return;
        }
        let job = &self.jobs[&start.job];
        let shape = Shape::of(&job.spec, job.time_limit);
        let estimate = self.run_times.users.get(&job.spec.uid).and_then(|it| it.estimate(shape));
        self.run_times.running.insert(job.id, (shape, estimate.unwrap_or(u32::MAX)));
        let wait = at.since(job.eligible.unwrap_or(at));
        if wait > self.longest_wait(&start.partition, at) {
            let earlier = std::mem::take(&mut self.run_times.waits).into_iter();
            let current = earlier.filter(|(name, _)| self.partitions.contains_key(name));
            self.run_times.waits = current.collect();
            self.run_times.waits.insert(start.partition.clone(), (wait, at));
        }
    }

    /// Learns from an attempt that is about to end in the state `end`.
    pub(crate) fn end_run_time(&mut self, at: Time, id: JobId, end: JobBase) {
        let Some((shape, estimate)) = self.run_times.running.remove(&id) else { return };
        let job = &self.jobs[&id];
        let ran = u32::try_from(job.time_run(at).as_secs()).unwrap_or(u32::MAX).max(1);
        let users = &mut self.run_times.users;
        if users.len() >= USERS_MAX && !users.contains_key(&job.spec.uid) {
            let oldest = users.iter().map(|(uid, history)| (history.last_end, *uid)).min();
            oldest.into_iter().for_each(|(_, uid)| _ = users.remove(&uid));
        }
        let history = Arc::make_mut(users.entry(job.spec.uid).or_default());
        history.last_end = at;
        history.settle(shape, estimate, ran);
        let is_interrupted = matches!(
            end,
            JobBase::Pending | JobBase::Preempted | JobBase::NodeFail | JobBase::BootFail
        );
        if !is_interrupted {
            history.add(shape, ran);
        }
    }

    /// Drops the estimate of a job that is removed while it runs.
    pub(crate) fn forget_run_time(&mut self, id: JobId) {
        self.run_times.running.remove(&id);
    }
}

impl crate::Job {
    /// How long the current attempt has run by `now`, without suspensions.
    pub fn time_run(&self, now: Time) -> Span {
        match (self.base, self.suspend.or(self.start)) {
            (JobBase::Running, Some(since)) => self.ran_before() + now.since(since),
            _ => self.ran_before(),
        }
    }
}
