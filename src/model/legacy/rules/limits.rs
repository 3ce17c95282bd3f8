//! The limits of a submission below cluster version 22, with which older logs replay.

use flurm_conf::associations::qos_flags;

use crate::assoc::limits::bounds::Kind::{
    Grp, GrpJobs, GrpRunMins, GrpSubmit, Jobs, JobsPerAccount, MinPerJob, MinsPerJob, PerAccount,
    PerJob, PerNode, PerUser, RunMinsPerAccount, RunMinsPerUser, Submit, SubmitPerAccount, Wall,
};
use crate::assoc::limits::bounds::{Bound, Scope, Stage};
use crate::{
    Cluster, Errno, JobSpec, Limit, LimitOwner, LimitUsage, PartitionName, Refusal, enforce,
};

const COUNTS: Stage =
    Stage { of_qos: &[GrpSubmit, SubmitPerAccount, Submit], of_association: &[GrpSubmit, Submit] };
const MINUTES: Stage = Stage { of_qos: &[MinsPerJob], of_association: &[MinsPerJob] };
const ALONE: Stage = Stage {
    of_qos: &[
        GrpJobs,
        JobsPerAccount,
        Jobs,
        Wall,
        Grp,
        GrpRunMins,
        MinsPerJob,
        PerJob,
        PerNode,
        MinPerJob,
        PerAccount,
        PerUser,
        RunMinsPerAccount,
        RunMinsPerUser,
    ],
    of_association: &[GrpJobs, Grp, GrpRunMins, Jobs, Wall, MinsPerJob, PerJob, PerNode, MinPerJob],
};

impl Cluster {
    fn in_scope<T>(
        &self,
        spec: &JobSpec,
        name: &PartitionName,
        read: impl FnOnce(&Scope<'_>) -> T,
    ) -> T {
        let absolute = |at: usize| (at, self.absolute_limits(&self.qos_all()[at]));
        let qos: Vec<_> = self.applicable_qos(spec, name).into_iter().map(absolute).collect();
        let qos = qos.iter().map(|(at, limits)| (*at, &**limits)).collect();
        let association = self.association_for(spec.uid, spec.account.as_deref(), name);
        read(&Scope { cluster: self, qos, association })
    }

    /// The effective `MaxWall` in minutes, from the first QOS or association that sets it.
    pub(super) fn wall_max(&self, spec: &JobSpec, partition: &PartitionName) -> Option<u32> {
        if self.settings.accounting.enforce & enforce::LIMITS == 0 {
            return None;
        }
        self.nearest_limit(spec, partition, |limits| limits.max_wall_min)
    }

    /// The longest time limit that `MaxTRESMinsPerJob` allows a job, if at least a minute.
    pub(super) fn minutes_max(&self, spec: &JobSpec, partition: &PartitionName) -> Option<u32> {
        let accounting = &self.settings.accounting;
        if !accounting.is_current() || accounting.enforce & enforce::LIMITS == 0 {
            return None;
        }
        let mut requested = self.minimum_tres(spec);
        requested.billing = self.billing(partition, &requested);
        let minutes = self.in_scope(spec, partition, |scope| {
            let bounds = scope.bounds_by_owner(&MINUTES).into_iter();
            bounds.filter_map(|bound| bound.limit.checked_div(requested.of(bound.tres))).min()
        });
        u32::try_from(minutes?).ok().filter(|minutes| *minutes > 0)
    }

    /// Checks the limits on pending and running jobs.
    pub(super) fn check_submit_limits(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        tasks: u32,
    ) -> Result<(), Refusal> {
        if !self.enforces_limits() {
            return Ok(());
        }
        self.in_scope(spec, partition, |scope| {
            let mut bounds = scope.bounds_by_owner(&COUNTS).into_iter();
            let Some(bound) = bounds.find(|it| scope.exceeds_submit_limit(it, spec, tasks)) else {
                return Ok(());
            };
            let name = match bound.owner {
                LimitOwner::Qos(at) => &self.qos_all()[at].name,
                LimitOwner::Association(at) => &self.associations()[at].account,
            };
            let text = format!("{name} is limited to {} pending and running jobs", bound.limit);
            Err(Refusal::new(Errno::ESLURM_ACCOUNTING_POLICY, text))
        })
    }

    /// With a `DenyOnLimit` QOS, refuses a job that exceeds a limit on its own.
    pub(super) fn check_limits_alone(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
    ) -> Result<(), Refusal> {
        let denies = |at: usize| self.qos_all()[at].has(qos_flags::DENY_ON_LIMIT);
        if !self.applicable_qos(spec, partition).into_iter().any(denies) {
            return Ok(());
        }
        let (alone, time_limit) =
            (LimitUsage::idle(self), spec.time_limit.unwrap_or(Limit::Unlimited));
        let minutes = alone.of_job(spec, partition, Some(time_limit)).minutes();
        let mut requested = self.minimum_tres(spec);
        requested.billing = self.billing(partition, &requested);
        let is_violated = |bound: &Bound<'_>| {
            let (count, limit) = (requested.of(bound.tres), bound.limit);
            match bound.kind {
                GrpJobs | JobsPerAccount | Jobs => limit == 0,
                Wall => time_limit == Limit::Unlimited || u64::from(time_limit.or(0)) > limit,
                GrpRunMins | MinsPerJob | RunMinsPerAccount | RunMinsPerUser => {
                    minutes.saturating_mul(count.min(u64::MAX / 2)) > limit
                }
                PerNode => count / requested.nodes.max(1) > limit,
                MinPerJob => count < limit,
                _ => count > limit,
            }
        };
        match alone.scope(spec, partition).bounds_by_owner(&ALONE).into_iter().find(is_violated) {
            Some(bound) => {
                Err(Refusal::new(Errno::ESLURM_ACCOUNTING_POLICY, bound.reason().text()))
            }
            None => Ok(()),
        }
    }
}
