//! Expedited requeue (`--requeue=expedite`).
//!
//! A job whose script fails or that loses a node is requeued. If a node was at fault, it goes to the
//! head of the queue, and otherwise it is held. Each restart therefore costs a node, which bounds
//! their number.

use std::sync::Arc;

use flurm_base::{JobId, Time};

use crate::job::control::mark_requeue_hold;
use crate::{Annotation, Cluster, Extension, Job, JobBase, JobFlags, JobSpec, RequeueFlags};

/// The value of [`Annotation::Expediting`] once a node has failed.
const NODE_FAULT: &str = "node_fault";

impl JobSpec {
    /// The bit of `--requeue=expedite` in [`Requests::bitflags`](crate::Requests::bitflags) (slurm.h).
    pub const EXPEDITED_REQUEUE: u64 = 1 << 45;

    /// Whether the job has `--requeue=expedite`.
    pub fn requests_expediting(&self) -> bool {
        self.requests.bitflags & Self::EXPEDITED_REQUEUE != 0
    }

    /// Whether the job is between an expedited requeue and its next start.
    pub fn is_expediting(&self) -> bool {
        self.requests_expediting() && self.requests.annotation(Annotation::Expediting).is_some()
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
        self.applied_extension(Extension::ExpeditedRequeue).is_some()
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
            self.annotate(at, id, Annotation::Expediting, "");
        }
    }

    /// Records that a node of an expediting job has failed, or its epilog.
    pub(super) fn note_node_fault(&mut self, at: Time, id: JobId) {
        if self.jobs[&id].spec.is_expediting() {
            self.annotate(at, id, Annotation::Expediting, NODE_FAULT);
        }
    }

    /// Holds an expediting job that is cleaned up, unless a node was at fault (`batch_requeue_fini`).
    pub(super) fn hold_unless_node_failed(&mut self, at: Time, id: JobId) {
        let spec = &self.jobs[&id].spec;
        let has_fault = spec.requests.annotation(Annotation::Expediting) == Some(NODE_FAULT);
        if !spec.is_expediting() || has_fault {
            flurm_base::sometimes!(has_fault, "a requeued job went to the head of the queue");
            return;
        }
        self.end_expediting(at, id);
        self.change_job(at, id, |job, _| {
            mark_requeue_hold(job, RequeueFlags { hold: true, ..RequeueFlags::default() });
            job.flags.set(JobFlags::REQUEUE_HOLD, true);
        });
    }

    pub(super) fn end_expediting(&mut self, at: Time, id: JobId) {
        if self.jobs[&id].spec.is_expediting() {
            self.change_job(at, id, |job, _| {
                Arc::make_mut(&mut job.spec).requests.annotate(Annotation::Expediting, None);
            });
        }
    }
}
