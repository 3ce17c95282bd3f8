//! Expedited requeue (`--requeue=expedite`).
//!
//! A job whose script fails or that loses a node is requeued. If a node was at fault, it goes to the
//! head of the queue, and otherwise it is held. From cluster version 25 it has [leases](lease), which
//! fence a lost node within seconds, and [keeps](kept) its other nodes.

mod kept;
pub(crate) mod lease;
#[cfg(test)]
mod tests;

use flurm_base::{JobId, Time};

use crate::job::control::mark_requeue_hold;
use crate::job::details::Expediting;
use crate::{Cluster, Job, JobBase, JobFlags, JobSpec, NodeName, Reason, RequeueFlags};

/// Whether a job failure is attributed to the node on which it occurred.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::job) enum Attribution {
    /// The node is at fault.
    Certain,
    /// A node also loses its lease, and with it its script, if its witnesses have failed.
    Possible,
}

impl JobSpec {
    /// The bit of `--requeue=expedite` in [`Requests::bitflags`](crate::Requests::bitflags) (slurm.h).
    pub const EXPEDITED_REQUEUE: u64 = 1 << 45;

    /// Whether the job has `--requeue=expedite`.
    pub fn requests_expediting(&self) -> bool {
        self.requests.bitflags & Self::EXPEDITED_REQUEUE != 0
    }

    /// Whether the job is between an expedited requeue and its next start.
    pub fn is_expediting(&self) -> bool {
        self.requests_expediting() && self.requests.details.expediting.is_some()
    }
}

impl Job {
    /// Whether the job is pending after an expedited requeue.
    pub fn is_expediting(&self) -> bool {
        self.base == JobBase::Pending && self.spec.is_expediting()
    }
}

impl Cluster {
    /// Whether `enable_expedited_requeue` is in force.
    pub fn expedites(&self) -> bool {
        self.settings.expedited.is_enabled && crate::legacy::rules::heeds_fabric(self)
    }

    /// The expediting jobs that wait for an epilog, each with the indexes of the nodes that it has
    /// freed. These take no other job, so that it can get them back. A DOWN node is not waited for.
    pub fn kept_nodes(&self) -> impl Iterator<Item = (&Job, Vec<u32>)> {
        let jobs = self.expedites().then(|| self.holding()).into_iter().flatten();
        jobs.filter(|job| job.is_expediting()).filter_map(|job| {
            let shares = &job.allocation.as_ref()?.shares;
            let nodes = |is_open: bool| {
                let shares = shares.iter().filter(move |share| share.is_open() == is_open);
                shares.filter_map(|share| self.node(&share.node))
            };
            let waits = nodes(true).any(|node| !node.is_down());
            waits.then(|| (job, nodes(false).map(|node| node.index).collect()))
        })
    }

    pub(super) fn may_expedite(&self, job: &Job) -> bool {
        job.spec.requests_expediting() && self.expedites() && job.het.is_none() && !job.is_cron()
    }

    /// Marks a job that is about to be requeued, if it has asked for expediting.
    pub(super) fn begin_expediting(&mut self, at: Time, id: JobId) {
        if self.may_expedite(&self.jobs[&id]) {
            self.change_details(at, id, |it| it.set_expediting(Some(Expediting::Begun)));
        }
    }

    /// Records that a node of an expediting job has failed, or its epilog.
    pub(super) fn note_node_fault(
        &mut self,
        at: Time,
        id: JobId,
        node: &NodeName,
        fault: Attribution,
    ) {
        let job = &self.jobs[&id];
        if !job.spec.is_expediting() {
            return;
        }
        let is_first = !has_node_fault(&job.spec);
        let is_new = match fault {
            Attribution::Certain => job.failed_node.as_ref() != Some(node),
            Attribution::Possible => job.failed_node.is_none(),
        };
        if is_new && job.is_expediting() && job.lease().is_some() {
            self.change_job(at, id, |job, _| job.failed_node = Some(node.clone()));
            self.record_failed_node(at, id);
        }
        self.change_details(at, id, |it| it.set_expediting(Some(Expediting::NodeFault)));
        if is_first {
            self.keep_nodes(at, id);
        }
    }

    /// Decides the next attempt of a job that is cleaned up. An expediting one is held, unless a node
    /// was at fault (`batch_requeue_fini`).
    pub(super) fn expedite_or_hold(&mut self, at: Time, id: JobId) {
        let (spec, details) = (&self.jobs[&id].spec, self.jobs[&id].details());
        if spec.requests_expediting()
            && (details.lease.is_some() || details.previous_nodes.is_some())
        {
            self.change_job(at, id, |job, _| {
                job.details_mut().set_lease(None);
                job.details_mut().set_previous_nodes(None);
            });
        }
        let job = &self.jobs[&id];
        if !job.spec.is_expediting() {
            return;
        }
        let has_fault = has_node_fault(&job.spec);
        let most =
            self.settings.expedited.restarts_max.filter(|_| crate::legacy::rules::has_leases(self));
        if has_fault && most.is_none_or(|most| job.restarts <= most) {
            flurm_base::sometimes!("a requeued job went to the head of the queue");
            self.remember_nodes(at, id);
            return self.keep_nodes(at, id);
        }
        self.end_expediting(at, id);
        self.change_job(at, id, |job, _| {
            mark_requeue_hold(job, RequeueFlags { hold: true, ..RequeueFlags::default() });
            job.flags.set(JobFlags::REQUEUE_HOLD, true);
            if has_fault {
                job.reason = Reason::MaxRequeue;
                job.reason_text = "expedited requeue limit exceeded requeued held".into();
            }
        });
    }

    pub(super) fn end_expediting(&mut self, at: Time, id: JobId) {
        let (spec, details) = (&self.jobs[&id].spec, self.jobs[&id].details());
        if spec.requests_expediting()
            && (details.expediting.is_some() || details.kept_nodes.is_some())
        {
            self.change_job(at, id, |job, _| {
                job.details_mut().set_expediting(None);
                job.details_mut().set_kept_nodes(None);
            });
        }
    }
}

fn has_node_fault(spec: &JobSpec) -> bool {
    spec.requests.details.expediting == Some(Expediting::NodeFault)
}
