//! Running jobs whose association or QOS has used up `GrpTRESMins` or `GrpWall`.
//!
//! They time out, unless `AccountingStorageEnforce=safe` admitted them to run to their end
//! (`acct_policy_job_time_out`).

use flurm_base::{AttemptId, JobId, Time};
use flurm_conf::associations::Limits;

use super::{CheckedLimits, LimitUsage};
use crate::cluster::apply::Events;
use crate::job::lifecycle::Ending;
use crate::{Amounts, AssociationAct, Cluster, EndCause, Job, JobBase, Reason, Usage, enforce};

/// Whether a limit for which `applies` holds is used up, among those on TRES that a job has.
fn is_used_up(
    limits: &Limits,
    used: &Usage,
    held: &Amounts,
    mut applies: impl FnMut(&'static str, &str) -> bool,
) -> bool {
    let wall = limits.grp_wall_min.filter(|_| applies("grp_wall", ""));
    let reached = |(name, most): &(String, u64)| {
        applies("grp_mins", name) && held.of(name) > 0 && used.seconds(name) / 60.0 >= *most as f64
    };
    wall.is_some_and(|most| used.wall_s() / 60.0 >= f64::from(most))
        || limits.grp_tres_mins.iter().any(reached)
}

impl LimitUsage<'_> {
    fn is_exhausted(&self, job: &Job) -> bool {
        let scope = self.scope(&job.spec, &job.partition);
        let held = self.cluster.rates(job).amounts;
        let mut checked = CheckedLimits::default();
        for at in scope.qos {
            let Some(used) = self.qos_used.get(at) else { continue };
            if is_used_up(self.qos_limits(at), used, &held, |kind, name| checked.first(kind, name))
            {
                return true;
            }
        }
        let mut up =
            scope.association.into_iter().flat_map(|own| self.cluster.associations_up(own));
        up.any(|at| {
            let limits = &self.cluster.associations()[at].limits;
            is_used_up(limits, &self.used[at], &held, |kind, name| !checked.has(kind, name))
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
            let over = running.filter(|job| usage.is_enforced && usage.is_exhausted(job));
            exhausted.extend(over.map(|job| (job.id, job.attempt)));
        }
        let accrual_changes = self.limits_accrual() && !self.accrual_changes(now).is_empty();
        (accrual_changes || !exhausted.is_empty()).then_some(AssociationAct::Review { exhausted })
    }

    pub(crate) fn end_exhausted(
        &mut self,
        at: Time,
        jobs: &[(JobId, AttemptId)],
        events: &mut Events,
    ) {
        for (id, attempt) in jobs {
            if self
                .job(*id)
                .is_some_and(|job| job.attempt == *attempt && job.base == JobBase::Running)
            {
                let ending = Ending::new(JobBase::Timeout, EndCause::TimeLimit, Reason::TimeLimit);
                self.end_attempt(at, *id, ending, events);
            }
        }
    }
}
