//! Job suspension: a suspended job keeps its memory and releases its CPUs.
//!
//! As in Slurm, a resumed job reclaims its CPUs even if another job has them (scontrol(1),
//! "suspend"). Suspended time does not count against the time limit. Orders carry a sequence number
//! because nodes apply only the latest. For suspension by the scheduler, see `priority::gang`.

#[cfg(test)]
mod tests;

use flurm_base::{AttemptId, JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Events, Outcome};
use crate::{
    Cluster, Errno, Event, Job, JobBase, Launch, NodeAllocationState, NodeName, Order, Refusal,
    Reply,
};

/// The suspension state of an attempt; kept after it resumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    /// Number of suspends and resumes so far.
    pub sequence: u32,
    /// How long it had run when it was last suspended.
    pub ran: Span,
    /// Nodes that have not confirmed the latest order.
    pub untold: Vec<NodeName>,
    /// Why it was suspended.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cause: StopCause,
}

/// Why an attempt was suspended. Determines who may use its CPUs and when it resumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopCause {
    /// `scontrol suspend`: any job may use its CPUs until `scontrol resume`.
    #[default]
    Asked,
    /// Preempted by this job. It resumes once its CPUs are free.
    Room(JobId),
    /// Waiting for its next gang time slice.
    Turn,
}

impl Job {
    /// The start time, shifted by the time spent suspended.
    pub(crate) fn counts_from(&self, start: Time) -> Time {
        match (&self.suspension, self.suspend) {
            (Some(suspension), Some(last)) => last - suspension.ran,
            (Some(_) | None, _) => start,
        }
    }

    /// How long the current attempt had run before it was last suspended.
    pub fn ran_before(&self) -> Span {
        self.suspension.as_ref().map_or(Span(0), |suspension| suspension.ran)
    }

    /// Queues a suspend or resume order for every node of the attempt.
    fn queue_suspend_orders(&mut self, at: Time, ran: Span, cause: StopCause) {
        let shares = self.allocation.iter().flat_map(|all| &all.shares);
        let held = shares.filter(|share| share.state == NodeAllocationState::Held);
        let untold = held.map(|share| share.node.clone()).collect();
        let sequence = self.suspension.as_ref().map_or(0, |last| last.sequence);
        let sequence = sequence.saturating_add(1);
        self.suspension = Some(Box::new(Suspension { sequence, ran, untold, cause }));
        self.suspend = Some(at);
    }
}

impl Cluster {
    /// Suspends or resumes a job on request (`job_suspend` in slurmctld). Resuming a job that the
    /// scheduler suspended has no effect; suspending it stops the scheduler from resuming it.
    pub(crate) fn suspend(
        &mut self,
        at: Time,
        id: JobId,
        resume: bool,
        events: &mut Events,
    ) -> Outcome {
        let job = self.find_job(id)?;
        let by_scheduler = job.stands_aside();
        match (job.base, resume) {
            (JobBase::Running, false) => self.stop(at, id, StopCause::Asked, events),
            (JobBase::Suspended, true) if by_scheduler => {}
            (JobBase::Suspended, true)
                if self.needs_time_slice(job) || self.has_running_preemptor(job) =>
            {
                self.set_stop_cause(at, id, StopCause::Turn, events);
            }
            (JobBase::Suspended, true) => self.resume_attempt(at, id, events),
            (JobBase::Suspended, false) if by_scheduler => {
                self.set_stop_cause(at, id, StopCause::Asked, events);
            }
            (JobBase::Suspended, false) => {}
            (JobBase::Running, true) => return Err(Refusal::from(Errno::JobNotSuspended)),
            (JobBase::Pending, _) => return Err(Refusal::from(Errno::JobPending)),
            _ => return Err(Refusal::from(Errno::AlreadyDone)),
        }
        Ok(Reply::Done)
    }

    /// Changes the cause of an existing suspension.
    fn set_stop_cause(&mut self, at: Time, id: JobId, cause: StopCause, events: &mut Events) {
        self.change_job(at, id, |job, _| {
            job.suspension.as_mut().expect("the job is suspended").cause = cause;
        });
        self.touch_nodes_of(at, id, events);
        events.push(Event::JobChanged(id));
    }

    /// Suspends a running job.
    pub(crate) fn stop(&mut self, at: Time, id: JobId, cause: StopCause, events: &mut Events) {
        self.change_job(at, id, |job, _| {
            let start = job.start.expect("a job that runs has started");
            let ran = at.since(job.counts_from(start));
            job.base = JobBase::Suspended;
            job.queue_suspend_orders(at, ran, cause);
        });
        self.pause_steps(at, id, false);
        self.touch_nodes_of(at, id, events);
        events.push(Event::JobSuspended(id, self.jobs[&id].attempt));
        events.push(Event::JobChanged(id));
    }

    /// Resumes a suspended job.
    pub(crate) fn resume_attempt(&mut self, at: Time, id: JobId, events: &mut Events) {
        self.change_job(at, id, |job, _| {
            job.base = JobBase::Running;
            let begins = job.waits_to_begin();
            job.queue_suspend_orders(at, job.ran_before(), StopCause::Asked);
            if !begins {
                return;
            }
            // The job started suspended, so no node received a suspend order.
            if let Some(suspension) = &mut job.suspension {
                (suspension.sequence, suspension.untold) = (0, Vec::new());
            }
            if let Launch::Needed { since } = &mut job.launch {
                *since = at;
            }
        });
        self.pause_steps(at, id, true);
        self.touch_nodes_of(at, id, events);
        events.push(Event::JobResumed(id, self.jobs[&id].attempt));
        events.push(Event::JobChanged(id));
    }

    /// Pauses or resumes the time limits of a job's steps.
    pub(crate) fn pause_steps(&mut self, at: Time, id: JobId, resume: bool) {
        if !self.steps.contains_key(&id) {
            return;
        }
        self.change_steps(at, id, |steps| {
            if !resume {
                steps.paused_at = Some(at);
                return;
            }
            let paused = steps.paused_at.take().map_or(Span(0), |since| at.since(since));
            for step in steps.running.values_mut() {
                step.paused = step.paused + paused;
            }
        });
    }

    /// Handles a node's confirmation of a suspend or resume order.
    pub(crate) fn suspension_confirmed(
        &mut self,
        at: Time,
        id: JobId,
        attempt: AttemptId,
        node: &NodeName,
        sequence: u32,
        events: &mut Events,
    ) -> Reply {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        let suspension = job.and_then(|job| job.suspension.as_ref());
        let awaited = suspension
            .filter(|last| last.sequence == sequence)
            .is_some_and(|last| last.untold.contains(node));
        if !awaited {
            return Reply::Stale;
        }
        self.change_job(at, id, |job, _| {
            let suspension = job.suspension.as_mut().expect("checked above");
            suspension.untold.retain(|untold| untold != node);
        });
        events.push(Event::JobChanged(id));
        Reply::Done
    }

    /// A job's unconfirmed suspend or resume orders. The batch host's order is deferred until the
    /// launch is confirmed.
    pub(crate) fn suspend_orders(&self, id: JobId) -> Vec<Order> {
        let Some(job) = self.jobs.get(&id) else { return Vec::new() };
        let Some(allocation) = &job.allocation else { return Vec::new() };
        let Some(suspension) = &job.suspension else { return Vec::new() };
        let launches = matches!(job.launch, Launch::Needed { .. });
        let early = |node: &NodeName| launches && allocation.batch_host() == node;
        let held = |node: &NodeName| {
            allocation.share(node).is_some_and(|share| share.state == NodeAllocationState::Held)
        };
        let order = |node: &NodeName| Order::Suspend {
            job: id,
            attempt: job.attempt,
            node: node.clone(),
            resume: job.base == JobBase::Running,
            sequence: suspension.sequence,
        };
        suspension.untold.iter().filter(|node| held(node) && !early(node)).map(order).collect()
    }
}
