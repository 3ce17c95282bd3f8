//! `scontrol top`: reordering one user's pending jobs.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};

use crate::cluster::apply::{Context, Outcome};
use crate::{Actor, Cluster, Errno, Event, Hold, Job, JobBase, Refusal, Reply};

/// The jobs to move up, the other pending jobs like them, and the priorities of both.
pub(crate) struct Queue {
    pub(crate) jobs: Vec<JobId>,
    pub(crate) others: Vec<JobId>,
    pub(crate) before: BTreeMap<JobId, i64>,
}

/// Gives `jobs` the highest priorities, distinct ones where possible.
pub(crate) fn top_priorities(
    jobs: &[JobId],
    others: &[JobId],
    before: &BTreeMap<JobId, i64>,
) -> Vec<(JobId, i64)> {
    let mut priorities = Vec::from_iter(jobs.iter().chain(others).map(|id| before[id]));
    priorities.sort_unstable_by(|one, other| other.cmp(one));
    let mut last = None;
    let next = |highest: i64| {
        let is_taken = last == Some(highest) && highest > 2;
        *last.insert(highest - i64::from(is_taken))
    };
    jobs.iter().copied().zip(priorities.into_iter().map(next)).collect()
}

impl Cluster {
    /// Gives jobs the highest priorities among those of their user, partition, account and QOS; the
    /// others come after them (`_set_top` in slurmctld).
    pub(crate) fn top(&mut self, cx: &mut Context<'_>, by: Actor, wanted: &[JobId]) -> Outcome {
        let Queue { jobs, mut others, before } = self.queue_of(cx.at, by, wanted)?;
        others.retain(|id| before[id] > 1);
        let (mut owed, mut last) = (0, 0);
        for (id, next) in top_priorities(&jobs, &others, &before) {
            let gain = next - before[&id];
            self.move_in_queue(cx, id, next, -gain);
            (owed, last) = (owed + gain, next);
        }
        // As in Slurm, these jobs may share a priority.
        for (id, left) in others.iter().zip((1..=others.len() as i64).rev()) {
            let next = (before[id] - owed / left).min(last - 1).max(1);
            owed -= before[id] - next;
            self.move_in_queue(cx, *id, next, before[id] - next);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn queue_of(&self, at: Time, by: Actor, wanted: &[JobId]) -> Result<Queue, Refusal> {
        let (jobs, skipped) = self.movable_jobs(by, wanted)?;
        let first =
            &self.jobs[jobs.first().ok_or(skipped.unwrap_or(Errno::ESLURM_INVALID_JOB_ID))?];
        let beside = |job: &&Job| {
            let (spec, own) = (&job.spec, &first.spec);
            (spec.uid, &spec.account, &spec.qos) == (own.uid, &own.account, &own.qos)
                && job.partitions == first.partitions
                && job.base == JobBase::Pending
                && !jobs.contains(&job.id)
        };
        let others = Vec::from_iter(self.jobs.values().filter(beside).map(|job| job.id));
        let calculator = crate::PriorityCalculator::new(self, at);
        let priority = |id: &JobId| (*id, calculator.priority(&self.jobs[id]).into());
        Ok(Queue { before: jobs.iter().chain(&others).map(priority).collect(), jobs, others })
    }

    /// The jobs that can be moved, and the errno of the last one skipped.
    fn movable_jobs(
        &self,
        by: Actor,
        wanted: &[JobId],
    ) -> Result<(Vec<JobId>, Option<Errno>), Refusal> {
        let (mut jobs, mut skipped) = (Vec::new(), None);
        for id in wanted {
            let job = self.find_job(*id)?;
            if !by.privileged && job.spec.uid != by.uid {
                return Err(Refusal::from(Errno::ESLURM_ACCESS_DENIED));
            }
            if job.base != JobBase::Pending {
                skipped = Some(Errno::ESLURM_JOB_NOT_PENDING);
            } else if job.partitions.len() > 1 {
                return Err(Refusal::from(Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE));
            } else if job.hold != Hold::None {
                skipped = Some(Errno::ESLURM_JOB_HELD);
            } else if !jobs.contains(id) {
                jobs.push(*id);
            }
        }
        Ok((jobs, skipped))
    }

    pub(crate) fn move_in_queue(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        priority: i64,
        nice: i64,
    ) {
        self.change_job(cx.at, id, |job, _| {
            job.priority = u32::try_from(priority).unwrap_or(1).max(1);
            let spec = job.spec_mut();
            spec.nice = i32::try_from(i64::from(spec.nice) + nice).unwrap_or(spec.nice);
        });
        cx.events.push(Event::JobChanged(id));
    }
}
