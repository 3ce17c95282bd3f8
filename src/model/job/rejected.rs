//! Jobs that are refused because no nodes can be selected for them, from cluster version 22.
//!
//! As in Slurm, such a job gets an ID and a FAILED record, so that `sacct` shows the attempt.

use flurm_base::{JobId, RequestKey};

use crate::cluster::apply::Context;
use crate::sentinels::NOT_ACCRUING;
use crate::{CLUSTER_VERSION_DETAILS, Cluster, Errno, JobBase, JobSpec, Reason, Refusal};

/// The errors of node selection. Any other refusal precedes the job's record.
pub(crate) const ERRNOS: [Errno; 3] = [
    Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE,
    Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE,
    Errno::ESLURM_REQUESTED_TOPO_CONFIG_UNAVAILABLE,
];

impl JobSpec {
    /// Makes the submission of this job leave a record and return `refusal`, and returns whether
    /// that refusal is one that does.
    pub fn reject(&mut self, refusal: &Refusal) -> bool {
        let is_recorded = ERRNOS.contains(&refusal.errno);
        self.requests.details.set_rejection(is_recorded.then(|| refusal.clone().into()));
        is_recorded
    }

    /// The refusal given to [`Self::reject`].
    pub fn rejection(&self) -> Option<Refusal> {
        self.requests.details.rejection.as_deref().cloned()
    }
}

impl crate::Job {
    /// Whether its client got a refusal.
    pub fn was_rejected(&self) -> bool {
        self.base.is_terminal()
            && self.allocation.is_none()
            && (self.spec.rejection().is_some()
                || self.spec.immediate && self.base == JobBase::Failed)
    }
}

impl Cluster {
    /// The refusal of an earlier submission with this key, if that left a record.
    pub fn recorded_rejection(&self, key: &RequestKey) -> Option<Refusal> {
        self.repeat_outcome(self.requests.get(key)?).err()
    }

    /// Ends a pending job whose client gets a refusal.
    pub(crate) fn reject_job(&mut self, cx: &mut Context<'_>, id: JobId) {
        let (at, is_current) = (cx.at, self.version() >= CLUSTER_VERSION_DETAILS);
        self.store_choice_priorities(at, id);
        let job = &self.jobs[&id];
        if let Some(depends) =
            job.depends.as_ref().filter(|_| job.array.is_none() && job.hold == crate::Hold::None)
        {
            let open =
                Some(self.current_conditions(job, depends)).filter(|it| it.reason(at).is_some());
            self.change_job(at, id, |job, _| job.depends = open);
        }
        let accrues_always = self.accrues_always();
        self.change_job(at, id, |job, _| {
            job.accrue = None;
            // Slurm selects no nodes for an immediate job that is not the first.
            if job.spec.immediate && job.reason == Reason::Priority {
                job.details_mut().set_unselected(true);
                if is_current {
                    job.details_mut().set_last_tried(None);
                    job.accrue = accrues_always.then_some(NOT_ACCRUING);
                }
            }
            (job.reason, job.exit_status) = (Reason::BadConstraints, 1);
            job.reason_text = Box::default();
            if job.spec.rejection().is_some() {
                // The record names the last partition and QOS that were tried.
                let (partition, qos) = job.last_tried();
                let (partition, qos) = (partition.clone(), qos.map(str::to_owned));
                (job.partition, job.spec_mut().qos) = (partition, qos);
            }
            job.eligible
                .take_if(|since| *since <= at && (job.array.is_some() || job.depends.is_some()));
        });
        self.cancel_pending(cx, id, JobBase::Failed);
    }
}
