//! Running jobs that have used up `GrpTRESMins`, `GrpWall` or `MaxTRESMinsPerJob`.
//!
//! They time out, unless `AccountingStorageEnforce=safe` admitted them to run to their end
//! (`acct_policy_job_time_out`).

use flurm_base::{AttemptId, JobId, Time};

use super::bounds::Kind::{GrpMins, GrpWall, MinsPerJob};
use super::bounds::Stage;
use super::{LimitOwner, LimitUsage};
use crate::cluster::apply::Context;
use crate::job::lifecycle::Ending;
use crate::{AssociationAct, Cluster, EndCause, Job, JobBase, Reason, enforce};

const RUNNING: Stage = Stage {
    of_qos: &[GrpMins, GrpWall, MinsPerJob],
    of_association: &[GrpMins, GrpWall, MinsPerJob],
};

impl LimitUsage<'_> {
    fn is_exhausted(&self, job: &Job, now: Time) -> bool {
        let held = self.cluster.rates(job).amounts;
        let minutes = job.time_used(now).as_secs() / 60;
        self.scope(&job.spec, &job.partition).bounds_by_owner(&RUNNING).iter().any(|bound| {
            let count = if bound.kind == GrpWall { 1 } else { held.of(bound.tres) };
            let used = match (bound.kind, bound.owner) {
                // Slurm ends no job for these.
                (MinsPerJob, LimitOwner::Association(_)) if bound.tres == "node" => return false,
                (GrpMins | GrpWall, LimitOwner::Association(at))
                    if self.cluster.association_above(at).is_none() =>
                {
                    return false;
                }
                (MinsPerJob, _) => minutes.saturating_mul(count),
                _ => self.used_s(bound) / 60,
            };
            count > 0 && used >= bound.limit
        })
    }
}

impl Cluster {
    /// The action that ends jobs which have used up a limit and reassigns accrual; `None` if it
    /// would change nothing. The leader calls this periodically.
    pub fn review_limits(&self, now: Time) -> Option<AssociationAct> {
        let enforced = self.settings.accounting.enforce;
        let mut exhausted = Vec::new();
        if enforced & (enforce::LIMITS | enforce::SAFE) == enforce::LIMITS
            && self.index.directory.limits_usage
        {
            let usage = LimitUsage::new(self, now);
            let running = self.holding().filter(|job| job.base == JobBase::Running);
            let over = running.filter(|job| usage.is_exhausted(job, now));
            exhausted.extend(over.map(|job| (job.id, job.attempt)));
        }
        let accrual_changes = self.limits_accrual() && !self.accrual_plan(now).is_empty();
        (accrual_changes || !exhausted.is_empty()).then_some(AssociationAct::Review { exhausted })
    }

    pub(crate) fn end_exhausted(&mut self, cx: &mut Context<'_>, jobs: &[(JobId, AttemptId)]) {
        for (id, attempt) in jobs {
            if self
                .job(*id)
                .is_some_and(|job| job.attempt == *attempt && job.base == JobBase::Running)
            {
                let ending = Ending::new(JobBase::Timeout, EndCause::TimeLimit, Reason::TimeLimit);
                self.end_attempt(cx, *id, ending);
            }
        }
    }
}
