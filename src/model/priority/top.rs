//! `scontrol top`: reordering one user's pending jobs.

use std::collections::BTreeMap;

use flurm_base::JobId;

use crate::cluster::apply::{Context, Outcome};
use crate::{Actor, Cluster, Errno, Event, Hold, Job, JobBase, Refusal, Reply};

impl Cluster {
    /// Gives jobs the highest priorities among those of their user, partition, account and QOS; the
    /// others come after them (`_set_top` in slurmctld).
    pub(crate) fn top(&mut self, cx: &mut Context<'_>, by: Actor, wanted: &[JobId]) -> Outcome {
        let (jobs, skipped) = self.movable_jobs(by, wanted)?;
        let Some(first) = jobs.first().map(|id| &self.jobs[id]) else {
            return Err(Refusal::from(skipped.unwrap_or(Errno::InvalidJobId)));
        };
        let is_revised = self.version() >= crate::CLUSTER_VERSION_LIMITS;
        let beside = |job: &&Job| {
            let spec = &job.spec;
            let mine = spec.uid == first.spec.uid
                && spec.account == first.spec.account
                && spec.qos == first.spec.qos
                && job.partitions == first.partitions;
            let is_movable = is_revised || job.priority > 1;
            mine && job.base == JobBase::Pending && is_movable && !jobs.contains(&job.id)
        };
        let mut others: Vec<&Job> = self.jobs.values().filter(beside).collect();
        let calculator = crate::PriorityCalculator::new(self, cx.at);
        let named = jobs.iter().map(|id| &self.jobs[id]).chain(others.iter().copied());
        let before: BTreeMap<JobId, u32> =
            named.map(|job| (job.id, calculator.priority(job))).collect();
        match is_revised {
            true => others.retain(|job| before[&job.id] > 1),
            false => others.sort_by_key(|job| (std::cmp::Reverse(before[&job.id]), job.submit)),
        }
        let others: Vec<JobId> = others.into_iter().map(|job| job.id).collect();
        let all = jobs.iter().chain(&others);
        let mut priorities: Vec<u32> = all.map(|id| before[id]).collect();
        priorities.sort_unstable_by(|one, other| other.cmp(one));
        let mut last = None;
        let mut owed: i64 = 0;
        for (id, highest) in jobs.iter().zip(priorities) {
            let again = last.filter(|last| *last == highest && *last > 2);
            let next = again.map_or(highest, |last| last - 1);
            last = Some(next);
            let job = &self.jobs[id];
            let gain = i64::from(next) - i64::from(before[id]);
            let nice = if is_revised { gain } else { gain.min(job.spec.nice.into()) };
            owed += nice;
            self.move_in_queue(cx, *id, next, -nice);
        }
        let mut last = i64::from(last.expect("at least one job was given a priority"));
        for (nth, id) in others.iter().enumerate() {
            let left = i64::try_from(others.len() - nth).unwrap_or(i64::MAX);
            let priority = i64::from(before[id]);
            let next = (priority - owed / left).min(last - 1).max(1);
            // As in Slurm, these jobs may share a priority.
            last = if is_revised { last } else { next };
            owed -= priority - next;
            let next = u32::try_from(next).unwrap_or(1);
            self.move_in_queue(cx, *id, next, priority - i64::from(next));
        }
        Ok(Reply::Done)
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
                return Err(Refusal::from(Errno::AccessDenied));
            }
            if job.base != JobBase::Pending {
                skipped = Some(Errno::JobNotPending);
            } else if job.partitions.len() > 1 {
                return Err(Refusal::from(Errno::RequestedPartConfigUnavailable));
            } else if job.hold != Hold::None {
                skipped = Some(Errno::JobHeld);
            } else if !jobs.contains(id) {
                jobs.push(*id);
            }
        }
        Ok((jobs, skipped))
    }

    fn move_in_queue(&mut self, cx: &mut Context<'_>, id: JobId, priority: u32, nice: i64) {
        self.change_job(cx.at, id, |job, _| {
            job.priority = priority.max(1);
            let spec = job.spec_mut();
            spec.nice = i32::try_from(i64::from(spec.nice) + nice).unwrap_or(spec.nice);
        });
        cx.events.push(Event::JobChanged(id));
    }
}
