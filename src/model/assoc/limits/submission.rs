//! The limits that refuse a submission or an update, and the time limit that they impose on a job
//! without one (`acct_policy_validate`).

use std::cmp::Reverse;

use flurm_conf::associations::qos_flags;

use super::LimitUsage;
use super::bounds::Kind::{
    Grp, GrpJobs, GrpMins, GrpRunMins, GrpSubmit, GrpWall, Jobs, JobsPerAccount, MinPerJob,
    MinsPerJob, PerAccount, PerJob, PerNode, PerUser, RunMinsPerAccount, RunMinsPerUser, Submit,
    SubmitPerAccount, Wall,
};
use super::bounds::{Bound, Scope, Stage};
use crate::{
    Amounts, CLUSTER_VERSION_ACCESS, CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster,
    Errno, JobSpec, Limit, Reason, Refusal,
};

const SUBMISSION: Stage = Stage {
    of_qos: &[
        PerAccount,
        PerUser,
        Grp,
        GrpSubmit,
        MinsPerJob,
        GrpMins,
        GrpRunMins,
        RunMinsPerAccount,
        RunMinsPerUser,
        Wall,
        GrpWall,
        PerJob,
        PerNode,
        SubmitPerAccount,
        Submit,
        MinPerJob,
    ],
    of_association: &[
        Grp, GrpSubmit, GrpMins, GrpRunMins, GrpWall, PerJob, PerNode, Submit, MinsPerJob, Wall,
    ],
};

/// The occasion of a validation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// This many jobs or array tasks are submitted.
    Submission(u32),
    /// A user moves this many to another account, QOS or partition.
    Update(u32),
    /// The time limit of a queued job is derived again.
    Refresh,
}

/// The state of one validation, across the job's partitions.
struct Validation<'v> {
    spec: &'v JobSpec,
    occasion: Occasion,
    /// Computed when a limit needs it.
    asked: Option<Amounts>,
    time_limit: Option<Limit>,
    /// Whether the limits choose the time limit.
    is_open: bool,
}

impl Cluster {
    /// Validates a job in each of its partitions, and returns its time limit: `time_limit`, or
    /// without one whatever the limits impose.
    pub(crate) fn validate_limits(
        &self,
        spec: &JobSpec,
        time_limit: Option<Limit>,
        occasion: Occasion,
    ) -> Result<Option<Limit>, Reason> {
        let is_open = time_limit.is_none();
        let mut validation = Validation { spec, occasion, asked: None, time_limit, is_open };
        let mut seen = Vec::new();
        let mut names = Vec::from_iter(spec.partitions.iter().filter(|_| self.enforces_limits()));
        if self.version() >= CLUSTER_VERSION_DETAILS {
            names.sort_by_key(|name| Reverse(self.partition(name).map(|it| it.conf.priority_tier)));
        }
        for name in names {
            let time_max = self.partition(name).map_or(Limit::Unlimited, |it| it.conf.time_max);
            let association = self.association_for(spec.uid, spec.account.as_deref(), name);
            let key = (association, self.applicable_qos(spec, name));
            if seen.contains(&key) {
                continue;
            }
            let absolute = |at: &usize| (*at, self.absolute_limits(&self.qos_all()[*at]));
            let qos: Vec<_> = key.1.iter().map(absolute).collect();
            let qos = qos.iter().map(|(at, limits)| (*at, &**limits)).collect();
            validation.run(&Scope { cluster: self, qos, association }, time_max)?;
            seen.push(key);
        }
        Ok(validation.time_limit)
    }

    /// Refuses a hetjob whose components together exceed a limit even without other jobs.
    pub(crate) fn check_component_limits<'s>(
        &self,
        specs: impl Iterator<Item = &'s JobSpec>,
    ) -> Result<(), Refusal> {
        if self.version() < CLUSTER_VERSION_LIMITS || !self.enforces_limits() {
            return Ok(());
        }
        let mut usage = LimitUsage::idle(self);
        for (offset, spec) in specs.enumerate() {
            let (partition, mut requested) = (&spec.partitions[0], self.estimated_tres(spec));
            let limits = usage.of_job(spec, partition, spec.time_limit);
            let after = || limits.with(|| requested.clone(), |_| true, false);
            if limits.before_selection(false).or_else(after).is_some() {
                return Err(Errno::ESLURM_ACCOUNTING_POLICY.into());
            }
            // Components share no nodes, so any distinct names serve.
            let nodes = 0..requested.nodes.min(self.nodes_listed() as u64);
            requested.places = nodes.map(|nth| format!("{offset}.{nth}").as_str().into()).collect();
            usage.start(spec, partition, requested, spec.time_limit.unwrap_or(Limit::Unlimited));
            if self.version() < CLUSTER_VERSION_ACCESS {
                usage.forget_accounts();
            }
        }
        Ok(())
    }
}

impl Validation<'_> {
    fn run(&mut self, scope: &Scope<'_>, time_max: Limit) -> Result<(), Reason> {
        let is_strict = scope.qos.is_empty() || scope.has_flag(qos_flags::DENY_ON_LIMIT);
        let mut bounds = scope.bounds(&SUBMISSION);
        // Slurm checks these two of a QOS together, one TRES after the other.
        let is_paired = |bound: &Bound<'_>| matches!(bound.kind, PerUser | Grp);
        for pair in bounds.chunk_by_mut(|a, b| a.owner == b.owner && is_paired(a) && is_paired(b)) {
            pair.sort_by_key(|bound| scope.rank(bound.tres));
        }
        for (nth, bound) in bounds.iter().enumerate() {
            // Of the ancestors' budgets, only the nearest is checked here.
            let is_shadowed = matches!(bound.kind, GrpMins | GrpRunMins | GrpWall)
                && bounds[..nth].iter().any(|it| (it.kind, it.tres) == (bound.kind, bound.tres));
            if !is_shadowed && self.violates(scope, bound, is_strict, time_max) {
                return Err(bound.reason());
            }
        }
        Ok(())
    }

    fn violates(
        &mut self,
        scope: &Scope<'_>,
        bound: &Bound<'_>,
        is_strict: bool,
        time_max: Limit,
    ) -> bool {
        let (cluster, spec) = (scope.cluster, self.spec);
        let mut count =
            |tres| self.asked.get_or_insert_with(|| cluster.estimated_tres(spec)).of(tres);
        let is_update = matches!(self.occasion, Occasion::Update(_));
        let checks_size = is_strict && (is_update || !spec.is_granted(bound.tres));
        match bound.kind {
            GrpJobs | Jobs | JobsPerAccount => false,
            GrpSubmit | Submit | SubmitPerAccount => match self.occasion {
                Occasion::Submission(tasks) | Occasion::Update(tasks) => {
                    scope.exceeds_submit_limit(bound, spec, tasks)
                }
                Occasion::Refresh => false,
            },
            Grp | PerAccount | PerUser | PerJob => checks_size && count(bound.tres) > bound.limit,
            PerNode => checks_size && count(bound.tres) / count("node").max(1) > bound.limit,
            MinPerJob => checks_size && count(bound.tres) < bound.limit,
            MinsPerJob | GrpMins | GrpRunMins | RunMinsPerAccount | RunMinsPerUser => {
                if !is_strict || is_update && !bound.is_of_qos() {
                    return false;
                }
                let minutes = bound.limit.checked_div(count(bound.tres));
                minutes.is_some_and(|minutes| self.exceeds_time(minutes, time_max))
            }
            Wall | GrpWall if bound.is_of_qos() => {
                let applies = !is_update || self.time_limit.is_some();
                applies && self.exceeds_time(bound.limit, time_max) && is_strict
            }
            Wall | GrpWall => {
                let applies = !is_update && (is_strict || self.time_limit.is_none());
                applies && self.exceeds_time(bound.limit, time_max)
            }
        }
    }

    /// Imposes `minutes` on a job without a time limit of its own, and returns whether its time
    /// limit is then longer. No job gets zero minutes.
    fn exceeds_time(&mut self, minutes: u64, time_max: Limit) -> bool {
        let most = u32::try_from(minutes).map_or(Limit::Unlimited, Limit::Max);
        let limit = match (self.time_limit, minutes) {
            (None, 0) => time_max,
            (None, _) => most,
            (Some(limit), 1..) if self.is_open => limit.min(most),
            (Some(limit), _) => limit,
        };
        self.time_limit = Some(limit);
        limit > most
    }
}
