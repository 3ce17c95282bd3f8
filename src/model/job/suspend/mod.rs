//! Suspended jobs: stopped on their nodes, where they keep their memory and give away their CPUs.
//!
//! A job that goes on takes its CPUs back whether or not another job has them meanwhile, as Slurm
//! does (scontrol(1), "suspend"). Its time limit does not run while it is stopped. Nodes obey the
//! latest order only, so each carries a number that grows within the attempt. What the cluster itself
//! stops is a matter of `aside.rs`.

#[cfg(test)]
mod tests;

use flurm_base::{AttemptId, JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Events, Outcome};
use crate::{
    Cluster, Errno, Event, Job, JobBase, Launch, NodeAllocationState, NodeName, Order, Refusal,
    Reply,
};

/// That an attempt was suspended, or goes on after it was.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    /// How often the attempt was suspended or continued.
    pub sequence: u32,
    /// How long it had run when it was last suspended.
    pub ran: Span,
    /// Nodes that are still to be told.
    pub untold: Vec<NodeName>,
    /// What it was stopped for.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cause: StopCause,
}

/// What an attempt was stopped for: says who has its CPUs, and when it goes on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopCause {
    /// Somebody suspended it: everybody may have its CPUs until somebody lets it go on.
    #[default]
    Asked,
    /// It made room for this job. It goes on once nobody has its CPUs.
    Room(JobId),
    /// Others that share its CPUs have their turn.
    Turn,
}

impl Job {
    /// From when the time counts that it runs: its start, but for the time it was suspended.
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

    /// All nodes are to be told that the attempt was stopped, or goes on.
    fn tell_nodes(&mut self, at: Time, ran: Span, cause: StopCause) {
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
    /// Suspends a job (`job_suspend` in slurmctld), or lets it go on. One that the cluster stopped goes on
    /// when it is its turn, and not at all once it was suspended by hand too.
    pub(crate) fn suspend(
        &mut self,
        at: Time,
        id: JobId,
        resume: bool,
        events: &mut Events,
    ) -> Outcome {
        let job = self.find_job(id)?;
        let aside = job.stands_aside();
        match (job.base, resume) {
            (JobBase::Running, false) => self.stop(at, id, StopCause::Asked, events),
            (JobBase::Suspended, true) if aside => {}
            (JobBase::Suspended, true) if self.meets_others(job) || self.is_below(job) => {
                self.stand_in_line(at, id, StopCause::Turn, events);
            }
            (JobBase::Suspended, true) => self.go_on(at, id, events),
            (JobBase::Suspended, false) if aside => {
                self.stand_in_line(at, id, StopCause::Asked, events);
            }
            (JobBase::Suspended, false) => {}
            (JobBase::Running, true) => return Err(Refusal::from(Errno::JobNotSuspended)),
            (JobBase::Pending, _) => return Err(Refusal::from(Errno::JobPending)),
            _ => return Err(Refusal::from(Errno::AlreadyDone)),
        }
        Ok(Reply::Done)
    }

    /// A job that is stopped already is stopped for something else.
    fn stand_in_line(&mut self, at: Time, id: JobId, cause: StopCause, events: &mut Events) {
        self.change_job(at, id, |job, _| {
            job.suspension.as_mut().expect("it is stopped").cause = cause;
        });
        self.touch_nodes_of(at, id, events);
        events.push(Event::JobChanged(id));
    }

    /// Stops a job that runs.
    pub(crate) fn stop(&mut self, at: Time, id: JobId, cause: StopCause, events: &mut Events) {
        self.change_job(at, id, |job, _| {
            let start = job.start.expect("a job that runs has started");
            let ran = at.since(job.counts_from(start));
            job.base = JobBase::Suspended;
            job.tell_nodes(at, ran, cause);
        });
        self.pause_steps(at, id, false);
        self.touch_nodes_of(at, id, events);
        events.push(Event::JobSuspended(id, self.jobs[&id].attempt));
        events.push(Event::JobChanged(id));
    }

    /// Lets a job go on.
    pub(crate) fn go_on(&mut self, at: Time, id: JobId, events: &mut Events) {
        self.change_job(at, id, |job, _| {
            job.base = JobBase::Running;
            let begins = job.waits_to_begin();
            job.tell_nodes(at, job.ran_before(), StopCause::Asked);
            if !begins {
                return;
            }
            // No node was ever told to stop it.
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

    /// Time limits of steps do not run while their job is suspended.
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

    /// A node has stopped what it has of an attempt, or lets it go on.
    pub(crate) fn suspension_told(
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
            let suspension = job.suspension.as_mut().expect("it was found just now");
            suspension.untold.retain(|untold| untold != node);
        });
        events.push(Event::JobChanged(id));
        Reply::Done
    }

    /// What nodes are still to be told. A batch script that is still to be launched is stopped once
    /// it was.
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
