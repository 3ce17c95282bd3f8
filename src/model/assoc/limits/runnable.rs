//! The limits that keep a pending job from starting, before and after its nodes are selected
//! (`acct_policy_job_runnable_pre_select`, `…_post_select`).

use std::collections::BTreeSet;

use flurm_conf::associations::qos_flags;

use super::bounds::Kind::{
    Grp, GrpJobs, GrpMins, GrpRunMins, GrpSubmit, GrpWall, Jobs, JobsPerAccount, MinPerJob,
    MinsPerJob, PerAccount, PerJob, PerNode, PerUser, RunMinsPerAccount, RunMinsPerUser, Submit,
    SubmitPerAccount, Wall,
};
use super::bounds::{Bound, Scope, Stage};
use super::held::Held;
use super::{LimitUsage, LimitViolation};
use crate::shape::request::gres_requests;
use crate::{
    Amounts, CLUSTER_VERSION_DETAILS, JobSpec, Limit, NodeName, PartitionName, Placement, Reason,
    enforce,
};

const BEFORE_SELECTION: Stage = Stage {
    of_qos: &[GrpJobs, GrpWall, JobsPerAccount, Jobs, Wall],
    of_association: &[GrpJobs, GrpWall, Jobs, Wall],
};
const NODE_COUNT: Stage =
    Stage { of_qos: &[PerAccount, PerJob, PerUser, Grp], of_association: &[Grp, PerJob] };
const AFTER_SELECTION: Stage = Stage {
    of_qos: &[
        GrpMins,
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
    of_association: &[GrpMins, Grp, GrpRunMins, MinsPerJob, PerJob, PerNode],
};

/// The limits of one pending job in one partition, with their current use.
pub struct JobLimits<'l> {
    usage: &'l LimitUsage<'l>,
    scope: Scope<'l>,
    spec: &'l JobSpec,
    partition: &'l PartitionName,
    time_limit: Option<Limit>,
}

impl LimitUsage<'_> {
    /// The limits of a job. `time_limit` is `None` if it gets that of the partition at its start.
    pub fn of_job<'l>(
        &'l self,
        spec: &'l JobSpec,
        partition: &'l PartitionName,
        time_limit: Option<Limit>,
    ) -> JobLimits<'l> {
        JobLimits { usage: self, scope: self.scope(spec, partition), spec, partition, time_limit }
    }

    /// The most nodes that the limits could ever allow a job (`acct_policy_get_max_nodes`).
    pub fn nodes_max(&self, spec: &JobSpec, partition: &PartitionName) -> Option<u64> {
        self.of_job(spec, partition, None).node_bound().map(|bound| bound.limit)
    }

    /// The pending reason if starting a job with `requested` would violate a limit.
    pub fn refuses(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        requested: Amounts,
        time_limit: Limit,
    ) -> Option<Reason> {
        self.violation(spec, partition, requested, time_limit).map(|violation| violation.reason)
    }

    /// The first limit that starting a job with `requested` would violate.
    pub fn violation(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        requested: Amounts,
        time_limit: Limit,
    ) -> Option<LimitViolation> {
        let limits = self.of_job(spec, partition, Some(time_limit));
        limits.before_selection(false).or_else(|| limits.with(|| requested, |_| true, true))
    }
}

impl<'l> JobLimits<'l> {
    /// The first violated limit on jobs or wall time. A time limit that an operator has set is
    /// exempt from the latter.
    pub fn before_selection(&self, is_time_granted: bool) -> Option<LimitViolation> {
        let mut bounds = self.scope.bounds(&BEFORE_SELECTION);
        bounds.retain(|bound| !is_time_granted || !matches!(bound.kind, GrpWall | Wall));
        bounds.iter().find_map(|bound| self.check(bound, &Amounts::default(), true))
    }

    /// The limit that Slurm reports in place of an access list which excludes the job.
    pub fn before_access_lists(&self, is_time_granted: bool) -> Option<LimitViolation> {
        let cluster = self.scope.cluster;
        let waits = cluster.waits_for_list(self.spec, &cluster.partition(self.partition)?.conf);
        waits.then(|| self.before_selection(is_time_granted)).flatten()
    }

    /// The limit that is below the job's minimum node count.
    pub fn on_node_count(&self) -> Option<LimitViolation> {
        let nodes = u64::from(self.spec.size.nodes_min.max(1));
        self.node_bound().filter(|it| it.limit < nodes).map(|it| it.violation(None, nodes))
    }

    /// The first TRES limit that the job violates on whichever nodes it gets.
    pub fn on_any_nodes(&self) -> Option<LimitViolation> {
        let size = &self.spec.size;
        let is_serial = size.cpus_min == 1 && self.spec.requests.tres_per_job.is_none();
        let has_node_count = size.nodes_max.map_or(is_serial, |max| max == size.nodes_min);
        // A larger allocation may reach a minimum, and more nodes may meet a limit per node.
        let applies =
            |it: &Bound<'_>| it.kind != MinPerJob && (it.kind != PerNode || has_node_count);
        let amounts = || {
            let (cluster, all) = (self.scope.cluster, self.scope.cluster.tres_with(self.spec, 0));
            // Memory that is not consumable is not allocated.
            Amounts {
                memory_mb: if cluster.settings.select.memory { all.memory_mb } else { 0 },
                ..all
            }
        };
        self.with(amounts, applies, true)
    }

    /// The first TRES limit that an allocation violates.
    pub fn on_placements<'p>(
        &self,
        parts: impl IntoIterator<Item = &'p Placement> + Clone,
    ) -> Option<LimitViolation> {
        let amounts = || {
            let mut amounts = self.usage.cluster.charged_tres(self.spec, parts.clone());
            if !parts.into_iter().any(|part| part.whole_node) {
                amounts.others.retain(|tres, _| !self.is_unrequested_type(tres));
            }
            amounts
        };
        self.with(amounts, |_| true, false)
    }

    /// The first TRES limit that a job without nodes is expected to violate. `estimate` returns its
    /// CPU count, its node count, and the memory of a node in MB.
    pub fn on_estimate(
        &self,
        estimate: impl FnOnce() -> (u32, u32, u64),
    ) -> Option<LimitViolation> {
        self.on_estimate_with(estimate, &[])
    }

    /// Like [`Self::on_estimate`], for a job that gets `gres` with its exclusive nodes.
    pub fn on_estimate_with(
        &self,
        estimate: impl FnOnce() -> (u32, u32, u64),
        gres: &[&crate::GresPart],
    ) -> Option<LimitViolation> {
        let amounts = || {
            let (mut spec, (cpus, nodes, node_mb)) = (self.spec.clone(), estimate());
            (spec.size.cpus_min, spec.size.nodes_min) = (cpus, nodes);
            let mut amounts = self.scope.cluster.tres_with(&spec, node_mb);
            amounts.others.retain(|tres, _| gres.is_empty() || !tres.starts_with("gres/"));
            gres.iter()
                .for_each(|part| amounts.add_gres(&part.name, part.kind.as_deref(), part.count));
            let is_required = !spec.chooses_among_nodes();
            Amounts {
                places: if is_required {
                    std::mem::take(&mut spec.nodes_required)
                } else {
                    Vec::new()
                },
                ..amounts
            }
        };
        self.with(amounts, |_| true, false)
    }

    /// The limits that the job shares with others while they run: each value, and its current use.
    pub fn shared(&self) -> Vec<(u64, u64)> {
        let bounds = [&BEFORE_SELECTION, &AFTER_SELECTION].map(|stage| self.scope.bounds(stage));
        let with_use = |bound: &Bound<'_>| {
            let held = self.held(bound);
            let used = match bound.kind {
                GrpJobs | Jobs | JobsPerAccount => held.map_or(0, |it| it.jobs.into()),
                Grp | PerAccount | PerUser => held.map_or(0, |it| it.amounts.of(bound.tres)),
                GrpRunMins | RunMinsPerAccount | RunMinsPerUser => {
                    self.usage.remaining(held, bound.tres).exact / 60
                }
                GrpSubmit | Submit | SubmitPerAccount | GrpWall | GrpMins | Wall | MinsPerJob
                | PerJob | PerNode | MinPerJob => return None,
            };
            Some((bound.limit, used))
        };
        bounds.iter().flatten().filter_map(with_use).collect()
    }

    /// The nodes that already count against the job's limits on nodes (`_find_grp_node_bitmap`).
    pub fn counted_nodes(&self) -> BTreeSet<NodeName> {
        let mut has_group = false;
        let mut nodes = BTreeSet::new();
        for bound in self.scope.bounds_by_owner(&NODE_COUNT) {
            let is_shared = bound.tres == "node" && bound.kind != PerJob;
            let Some(held) = self.held(&bound).filter(|_| is_shared) else { continue };
            if bound.kind != Grp || !std::mem::replace(&mut has_group, true) {
                nodes.extend(held.places.iter().cloned());
            }
        }
        nodes
    }

    fn node_bound(&self) -> Option<Bound<'l>> {
        let mut bounds = self.scope.bounds(&NODE_COUNT);
        bounds.retain(|bound| bound.tres == "node");
        let order = |it: &Bound<'_>| NODE_COUNT.of_qos.iter().position(|kind| *kind == it.kind);
        bounds.sort_by_key(|it| (!it.is_of_qos(), order(it).filter(|_| it.is_of_qos())));
        if bounds.iter().any(|bound| bound.is_of_qos() && bound.kind != Grp) {
            bounds.retain(|bound| bound.is_of_qos() || bound.kind == Grp);
        }
        bounds.into_iter().min_by_key(|bound| bound.limit)
    }

    /// A request for any type of a GRES is checked only against the limits without a type.
    fn is_unrequested_type(&self, tres: &str) -> bool {
        let Some((untyped, kind)) = tres.split_once(':') else { return false };
        let names_it = |own: &str| own.eq_ignore_ascii_case(kind);
        self.scope.cluster.settings.accounting.tres.iter().any(|tracked| tracked == untyped)
            && !gres_requests(self.spec).iter().any(|it| it.kind.as_deref().is_some_and(names_it))
    }

    /// Checks the TRES limits for which `applies` holds. With `may_share`, unknown nodes are assumed
    /// to be those that already count.
    pub(crate) fn with(
        &self,
        amounts: impl FnOnce() -> Amounts,
        applies: impl Fn(&Bound<'_>) -> bool,
        may_share: bool,
    ) -> Option<LimitViolation> {
        let mut bounds = self.scope.bounds(&AFTER_SELECTION);
        bounds.retain(|bound| {
            let is_run_mins = matches!(bound.kind, GrpRunMins | RunMinsPerAccount | RunMinsPerUser);
            applies(bound) && (is_run_mins || !self.spec.is_granted(bound.tres))
        });
        if bounds.is_empty() {
            return None;
        }
        let mut amounts = amounts();
        amounts.billing = self.scope.cluster.billing(self.partition, &amounts);
        bounds.iter().find_map(|bound| self.check(bound, &amounts, may_share))
    }

    fn held(&self, bound: &Bound<'_>) -> Option<&'l Held> {
        self.usage.held(bound, &self.scope, self.spec)
    }

    /// The minutes of the time limit, scaled if the QOS has `UsageFactorSafe`.
    pub(crate) fn minutes(&self) -> u64 {
        let cluster = self.scope.cluster;
        let default = || cluster.partition(self.partition)?.conf.time_default;
        let qos = cluster.flagged_qos(self.spec).filter(|it| it.has(qos_flags::USAGE_FACTOR_SAFE));
        match (self.time_limit.or_else(default), qos.map_or(1_000, |qos| qos.usage_thousandths)) {
            (_, 0) => 0,
            (Some(Limit::Max(minutes)), factor) => u64::from(minutes) * u64::from(factor) / 1_000,
            (None | Some(Limit::Unlimited), _) => u64::MAX,
        }
    }

    fn check(&self, bound: &Bound<'_>, asked: &Amounts, may_share: bool) -> Option<LimitViolation> {
        let (usage, cluster, count) = (self.usage, self.scope.cluster, asked.of(bound.tres));
        let is_safe = cluster.settings.accounting.enforce & enforce::SAFE != 0;
        let is_free = || cluster.usage_factor(self.spec) == 0 && bound.kind != RunMinsPerUser;
        let wall = || self.time_limit.map_or(bound.limit, |_| self.minutes());
        let tres_minutes = || self.minutes().saturating_mul(count);
        let remaining = || usage.remaining(self.held(bound), bound.tres);
        let (used, requested) = match bound.kind {
            GrpJobs | Jobs | JobsPerAccount => {
                (Some(self.held(bound).map_or(0, |held| held.jobs.into())), 1)
            }
            GrpSubmit | Submit | SubmitPerAccount => return None,
            // A time limit that another limit has imposed counts only up to this one.
            GrpWall if self.spec.requests.details.has_imposed_time => {
                (Some(usage.used_s(bound) / 60), wall().min(bound.limit))
            }
            GrpWall => (Some(usage.used_s(bound) / 60), wall()),
            Wall if self.spec.requests.details.has_imposed_time
                && bound.limit > 0
                && cluster.version() >= CLUSTER_VERSION_DETAILS =>
            {
                return None;
            }
            Wall => (None, wall()),
            GrpMins | GrpRunMins | RunMinsPerAccount if is_free() => (Some(0), tres_minutes()),
            GrpMins => {
                let promised = if is_safe { remaining().exact.div_ceil(60) } else { 0 };
                (Some((usage.used_s(bound) / 60).saturating_add(promised)), tres_minutes())
            }
            GrpRunMins | RunMinsPerAccount | RunMinsPerUser => {
                (Some(remaining().periodic / 60), tres_minutes())
            }
            Grp | PerAccount | PerUser => match self.held(bound) {
                Some(held) if bound.tres == "node" => {
                    (Some(held.places.len() as u64), new_nodes(held, asked, may_share))
                }
                held => (Some(held.map_or(0, |held| held.amounts.of(bound.tres))), count),
            },
            MinsPerJob => (None, tres_minutes()),
            PerJob => (None, count),
            PerNode => (None, count / asked.nodes.max(1)),
            MinPerJob => return (count < bound.limit).then(|| bound.violation(None, count)),
        };
        // Without `safe`, a job starts as long as anything is left of a budget.
        let needed = match bound.kind {
            GrpWall if is_safe => requested.max(1),
            GrpWall => 1,
            GrpMins if !is_safe => requested.min(1),
            _ => requested,
        };
        let exceeds = needed > bound.limit.saturating_sub(used.unwrap_or(0));
        exceeds.then(|| bound.violation(used, requested))
    }
}

/// The number of nodes of `requested` that `held` does not have yet.
fn new_nodes(held: &Held, requested: &Amounts, may_share: bool) -> u64 {
    let shared = match may_share && requested.places.is_empty() {
        true => held.places.len(),
        false => requested.places.iter().filter(|node| held.places.contains(*node)).count(),
    };
    requested.nodes.saturating_sub(shared as u64)
}
