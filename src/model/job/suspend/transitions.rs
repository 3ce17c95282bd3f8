//! Suspending and resuming jobs, and the resulting orders to nodes.

use flurm_base::{AttemptId, JobId, Span, Time};

use super::StopCause;
use crate::JobFlags;
use crate::cluster::apply::{Context, Outcome};
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, Errno, Event, JobBase, Launch, NodeAllocationState, NodeName,
    Order, Refusal, Reply,
};

impl Cluster {
    /// Suspends or resumes a job on request (`job_suspend` in slurmctld). Resuming a job that the
    /// scheduler suspended has no effect; suspending it stops the scheduler from resuming it.
    pub(crate) fn suspend(&mut self, cx: &mut Context<'_>, id: JobId, resume: bool) -> Outcome {
        let job = self.find_job(id)?;
        let by_scheduler = job.stands_aside();
        match (job.base, resume) {
            (JobBase::Running, false) => self.stop(cx, id, StopCause::Asked),
            (JobBase::Suspended, true) if by_scheduler => {}
            (JobBase::Suspended, true)
                if self.needs_time_slice(job) || self.has_running_preemptor(job) =>
            {
                self.set_stop_cause(cx, id, StopCause::Turn);
            }
            (JobBase::Suspended, true) => {
                self.resume_attempt(cx, id);
                self.recompute_priority(cx.at, id);
            }
            (JobBase::Suspended, false) if by_scheduler => {
                self.set_stop_cause(cx, id, StopCause::Asked);
            }
            (JobBase::Suspended, false) => {}
            (JobBase::Running, true) => return Err(Refusal::from(Errno::ESLURM_JOB_NOT_SUSPENDED)),
            (JobBase::Pending, _) => return Err(Refusal::from(Errno::ESLURM_JOB_PENDING)),
            _ => return Err(Refusal::from(Errno::ESLURM_ALREADY_DONE)),
        }
        Ok(Reply::Done)
    }

    /// Changes the cause of an existing suspension.
    fn set_stop_cause(&mut self, cx: &mut Context<'_>, id: JobId, cause: StopCause) {
        self.change_job(cx.at, id, |job, _| {
            job.suspension.as_mut().expect("the job is suspended").cause = cause;
        });
        self.touch_nodes_of(cx, id);
        cx.events.push(Event::JobChanged(id));
    }

    /// Suspends a running job.
    pub(crate) fn stop(&mut self, cx: &mut Context<'_>, id: JobId, cause: StopCause) {
        let (at, keeps_stopped) = (cx.at, self.version() < CLUSTER_VERSION_DETAILS);
        self.change_job(at, id, |job, _| {
            // The resumption also continues what SIGSTOP has stopped.
            job.flags.set(JobFlags::STOPPED, keeps_stopped && job.flags.has(JobFlags::STOPPED));
            let start = job.start.expect("a job that runs has started");
            let ran = at.since(job.counts_from(start));
            job.base = JobBase::Suspended;
            job.queue_suspend_orders(at, ran, cause);
        });
        self.pause_steps(at, id, false);
        // A job that the scheduler suspends leaves its CPUs to another.
        if cause == StopCause::Asked {
            self.stamp_idle_nodes_of(cx, id);
        }
        self.touch_nodes_of(cx, id);
        cx.events.push(Event::JobSuspended(id, self.jobs[&id].attempt));
        cx.events.push(Event::JobChanged(id));
    }

    /// Resumes a suspended job.
    pub(crate) fn resume_attempt(&mut self, cx: &mut Context<'_>, id: JobId) {
        let at = cx.at;
        self.change_job(at, id, |job, _| {
            job.base = JobBase::Running;
            job.clear_end_offset();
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
        self.touch_nodes_of(cx, id);
        cx.events.push(Event::JobResumed(id, self.jobs[&id].attempt));
        cx.events.push(Event::JobChanged(id));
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
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
        node: &NodeName,
        sequence: u32,
    ) -> Reply {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        let suspension = job.and_then(|job| job.suspension.as_ref());
        let awaited = suspension
            .filter(|last| last.sequence == sequence)
            .is_some_and(|last| last.untold.contains(node));
        if !awaited {
            return Reply::Stale;
        }
        self.change_job(cx.at, id, |job, _| {
            let suspension = job.suspension.as_mut().expect("checked above");
            suspension.untold.retain(|untold| untold != node);
        });
        cx.events.push(Event::JobChanged(id));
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
        suspension
            .untold
            .iter()
            .filter(|node| held(node) && !early(node) && !self.is_external(node))
            .map(order)
            .collect()
    }
}
