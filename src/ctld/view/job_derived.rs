//! Fields of a job's record that slurmctld stores, and that here follow from the job's state.

use flurm_base::slurm::job_flags;
use flurm_model::{Job, JobBase};
use flurm_wire::records::JobInfo;

use crate::view::assoc::id_of;
use crate::view::context::ViewContext;

// The `flags` of `--json` (slurm.h).
const TRES_STR_CALC: u64 = 1 << 11;

impl ViewContext<'_> {
    /// Fills in the association, the flags and the features in use. Needs the record's times.
    pub(super) fn put_derived(&self, job: &Job, info: &mut JobInfo) {
        let cluster = self.cluster;
        let association = cluster.association_of(job);
        info.assoc_id = association.map_or(0, |at| id_of(cluster.associations()[at].id, at));
        let now = job.end.filter(|_| job.base.is_terminal()).unwrap_or(self.now);
        info.dependency.take_if(|_| job.dependency_reason(now).is_none());
        let has_accrued = cluster.resets_age() && info.accrue_time.0 != 0;
        info.bitflags &= !job_flags::STEP_MANAGER;
        let flags = [
            (job_flags::STEP_MANAGER, cluster.has_step_manager(job)),
            (
                TRES_STR_CALC,
                job.details().has_lost_node
                    || job.base == JobBase::NodeFail
                        && job.allocation.as_ref().is_some_and(|all| all.shares.len() == 1),
            ),
            (job_flags::MAGNETIC, job.spec.requests.is_attracted() && job.allocation.is_some()),
            (job_flags::ACCRUE_OVER, has_accrued && job.base != JobBase::Pending),
            (
                job_flags::WAS_RUNNING,
                matches!(job.base, JobBase::Running | JobBase::Suspended) && job.resized.is_none(),
            ),
            (
                job_flags::DEPENDENT,
                info.dependency.is_some()
                    || job.spec.rejection().is_some()
                        && (job.array.is_some() || job.hold != flurm_model::Hold::None),
            ),
        ];
        for (flag, _) in flags.into_iter().filter(|(_, is_set)| *is_set) {
            info.bitflags |= flag;
        }
        info.resv_name.take_if(|_| self.has_lost_reservation(job));
        info.failed_node.take_if(|_| job.allocation.is_none());
        if job.restarts > 0 {
            info.licenses = info.licenses.as_deref().map(|text| with_counts(text).into());
        }
        // After its end, a job shows the features with which the scheduler has tried it.
        let is_untried = job.base.is_terminal()
            && job.allocation.is_none()
            && job.restarts == 0
            && job.hold != flurm_model::Hold::None
            && job.spec.priority == Some(0);
        info.features.take_if(|_| job.was_rejected() || is_untried);
        let preferred = info.prefer.take_if(|_| job.base != JobBase::Pending);
        if preferred.is_some() && cluster.is_preference_met(job) {
            info.features = preferred;
        }
    }

    /// Whether the job has ended, and its reservations no longer exist.
    pub(super) fn has_lost_reservation(&self, job: &Job) -> bool {
        let mut names = job.spec.requests.reservations().peekable();
        job.base.is_terminal()
            && names.peek().is_some()
            && names.all(|name| self.cluster.reservation(name).is_none())
    }
}

/// A license request as slurmctld rewrites it at a requeue.
pub(crate) fn with_counts(request: &str) -> String {
    let entry = |text: &str| {
        if text.contains([':', '=']) { text.replace('=', ":") } else { format!("{text}:1") }
    };
    let entries: Vec<String> = request.split([',', ';', '|']).map(entry).collect();
    entries.join(if request.contains('|') { "|" } else { ";" })
}
