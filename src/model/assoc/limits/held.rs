//! The running jobs that count against limits.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use flurm_base::{Span, Time};
use flurm_conf::associations::{Limits, Qos};

use super::LimitOwner;
use super::bounds::{Bound, Kind, Scope};
use crate::{
    Amounts, Cluster, Job, JobBase, JobSpec, Limit, NodeName, PartitionName, Usage, enforce,
};

/// The default `PriorityCalcPeriod`.
const CALC_PERIOD: Span = Span::secs(300);

/// Seconds, or TRES-seconds, until running jobs reach their time limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Remaining {
    pub(super) exact: u64,
    /// Falls only every `PriorityCalcPeriod`, as in Slurm.
    pub(crate) periodic: u64,
}

impl Remaining {
    fn of(time_limit: Limit) -> Self {
        let seconds = u64::from(time_limit.or(u32::MAX)) * 60;
        Self { exact: seconds, periodic: seconds }
    }
}

/// Count and resources of a group of running jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) jobs: u32,
    pub(super) amounts: Amounts,
    /// Indexed like [`Totals::timed`].
    remaining: Vec<Remaining>,
    /// Allocated nodes; tracked only if a limit counts nodes.
    pub(super) places: BTreeSet<NodeName>,
}

impl Held {
    fn add(&mut self, amounts: &Amounts, remaining: &[Remaining]) {
        self.jobs += 1;
        self.amounts.join(amounts);
        self.remaining.resize(remaining.len(), Remaining::default());
        for (sum, more) in self.remaining.iter_mut().zip(remaining) {
            sum.exact = sum.exact.saturating_add(more.exact);
            sum.periodic = sum.periodic.saturating_add(more.periodic);
        }
        self.places.extend(amounts.places.iter().cloned());
    }
}

/// The cluster in which limits are looked up.
#[derive(Clone, Debug)]
pub(super) enum Rules<'a> {
    /// The live state.
    Borrowed(&'a Cluster),
    /// A copy made by [`Cluster::rules_only`].
    Owned(Arc<Cluster>),
}

impl Deref for Rules<'_> {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        match self {
            Self::Borrowed(cluster) => cluster,
            Self::Owned(cluster) => cluster,
        }
    }
}

/// The sums for each association and QOS.
#[derive(Clone, Debug, Default)]
struct Totals {
    /// Whether any group limit counts nodes.
    counts_nodes: bool,
    /// The TRES whose minutes a group limit counts.
    timed: Vec<String>,
    used: Vec<Usage>,
    /// Usage by QOS; empty unless a QOS has `GrpWall` or `GrpTRESMins`.
    qos_used: Vec<Usage>,
    /// The absolute limits of each QOS with the `Relative` flag.
    relative: BTreeMap<usize, Limits>,
    associations: BTreeMap<usize, Held>,
    qos: BTreeMap<usize, Held>,
    users: BTreeMap<(usize, u32), Held>,
    accounts: BTreeMap<(usize, Option<String>), Held>,
}

/// Usage counted against association and QOS limits.
#[derive(Clone, Debug)]
pub struct LimitUsage<'a> {
    pub(super) cluster: Rules<'a>,
    totals: Totals,
}

impl<'a> LimitUsage<'a> {
    /// Computes the current usage; empty if limits are not enforced.
    pub fn new(cluster: &'a Cluster, now: Time) -> Self {
        let mut usage = Self::idle(cluster);
        if !cluster.enforces_limits() {
            return usage;
        }
        if cluster.index.directory.limits_usage {
            usage.totals.used = cluster.usage_at(now);
        }
        let counts =
            |qos: &Qos| qos.limits.grp_wall_min.is_some() || !qos.limits.grp_tres_mins.is_empty();
        if cluster.qos_all().iter().any(counts) {
            usage.totals.qos_used = cluster.qos_usage_at(now);
        }
        for job in cluster.holding().filter(|job| job.end.is_none()) {
            usage.add(&job.spec, &job.partition, Amounts::held(job), cluster.remaining(job, now));
        }
        usage
    }

    /// Zero usage, for checking jobs in isolation.
    /// No usage, so that only the limits on a single job can apply.
    pub fn idle(cluster: &'a Cluster) -> Self {
        let limits = cluster.associations().iter().map(|one| &one.limits);
        let limits = limits.chain(cluster.qos_all().iter().map(|qos| &qos.limits));
        let counted = limits
            .clone()
            .flat_map(|one| [&one.grp_tres, &one.max_tres_per_user, &one.max_tres_per_account]);
        let timed = limits.flat_map(|one| {
            let per_account = &one.max_tres_run_mins_per_account;
            [&one.grp_tres_mins, &one.grp_tres_run_mins, &one.max_tres_run_mins, per_account]
        });
        let timed: BTreeSet<&String> = timed.flatten().map(|(name, _)| name).collect();
        let absolute = |(at, qos)| match cluster.absolute_limits(qos) {
            Cow::Owned(limits) => Some((at, limits)),
            Cow::Borrowed(_) => None,
        };
        let totals = Totals {
            counts_nodes: counted.flatten().any(|(name, _)| name == "node"),
            timed: timed.into_iter().cloned().collect(),
            relative: cluster.qos_all().iter().enumerate().filter_map(absolute).collect(),
            ..Totals::default()
        };
        Self { cluster: Rules::Borrowed(cluster), totals }
    }

    /// Like [`Self::new`], but independent of `cluster`, so the scheduler can use it while the
    /// state changes. `None` if limits are not enforced.
    pub fn apart(cluster: &Cluster, now: Time) -> Option<LimitUsage<'static>> {
        cluster.enforces_limits().then(|| LimitUsage {
            cluster: Rules::Owned(Arc::new(cluster.rules_only())),
            totals: LimitUsage::new(cluster, now).totals,
        })
    }

    /// Counts a job that starts.
    pub fn start(
        &mut self,
        spec: &JobSpec,
        partition: &PartitionName,
        amounts: Amounts,
        time_limit: Limit,
    ) {
        if self.cluster.enforces_limits() {
            self.add(spec, partition, amounts, Remaining::of(time_limit));
        }
    }

    fn add(&mut self, spec: &JobSpec, name: &PartitionName, mut amounts: Amounts, left: Remaining) {
        let (cluster, totals) = (&*self.cluster, &mut self.totals);
        amounts.billing = cluster.job_billing(spec, name, &amounts) / 1_000 * 1_000;
        if !totals.counts_nodes {
            amounts.places.clear();
        }
        let factor = cluster.usage_factor(spec);
        let remaining = |tres: &String| {
            let scale =
                |time: u64| (time.saturating_mul(factor) / 1_000).saturating_mul(amounts.of(tres));
            Remaining { exact: scale(left.exact), periodic: scale(left.periodic) }
        };
        let remaining: Vec<Remaining> = totals.timed.iter().map(remaining).collect();
        let own = cluster.association_for(spec.uid, spec.account.as_deref(), name);
        for at in own.into_iter().flat_map(|own| cluster.associations_up(own)) {
            totals.associations.entry(at).or_default().add(&amounts, &remaining);
            if flurm_base::planted::is("model_limits_skip_parents") {
                break;
            }
        }
        for at in cluster.applicable_qos(spec, name) {
            totals.qos.entry(at).or_default().add(&amounts, &remaining);
            totals.users.entry((at, spec.uid)).or_default().add(&amounts, &remaining);
            let account = (at, spec.account.clone());
            totals.accounts.entry(account).or_default().add(&amounts, &remaining);
        }
    }

    /// Keeps only the counts of users' associations and of QOS.
    pub(super) fn forget_accounts(&mut self) {
        let all = self.cluster.associations();
        self.totals.associations.retain(|at, _| !all[*at].user.is_empty());
    }

    /// The QOS and the association of a job; none if limits are not enforced.
    pub(crate) fn scope(&self, spec: &JobSpec, partition: &PartitionName) -> Scope<'_> {
        let cluster = &*self.cluster;
        if !cluster.enforces_limits() {
            return Scope { cluster, qos: Vec::new(), association: None };
        }
        let limits =
            |at| (at, self.totals.relative.get(&at).unwrap_or(&cluster.qos_all()[at].limits));
        let qos = cluster.applicable_qos(spec, partition).into_iter().map(limits).collect();
        let association = cluster.association_for(spec.uid, spec.account.as_deref(), partition);
        Scope { cluster, qos, association }
    }

    /// The running jobs that share a limit with a job.
    pub(super) fn held(
        &self,
        bound: &Bound<'_>,
        scope: &Scope<'_>,
        spec: &JobSpec,
    ) -> Option<&Held> {
        let totals = &self.totals;
        match (bound.owner, bound.kind) {
            (LimitOwner::Association(_), Kind::Jobs) => {
                totals.associations.get(&scope.association?)
            }
            (LimitOwner::Association(at), _) => totals.associations.get(&at),
            (LimitOwner::Qos(at), Kind::Jobs | Kind::PerUser | Kind::RunMinsPerUser) => {
                totals.users.get(&(at, spec.uid))
            }
            (
                LimitOwner::Qos(at),
                Kind::JobsPerAccount | Kind::PerAccount | Kind::RunMinsPerAccount,
            ) => totals.accounts.get(&(at, spec.account.clone())),
            (LimitOwner::Qos(at), _) => totals.qos.get(&at),
        }
    }

    /// The TRES-seconds that `held` can still accrue.
    pub(super) fn remaining(&self, held: Option<&Held>, tres: &str) -> Remaining {
        let at = self.totals.timed.iter().position(|name| name == tres);
        held.zip(at).map(|(held, at)| held.remaining[at]).unwrap_or_default()
    }

    /// The seconds that have been charged against a `GrpWall` or `GrpTRESMins`.
    pub(super) fn used_s(&self, bound: &Bound<'_>) -> u64 {
        let used = match bound.owner {
            LimitOwner::Qos(at) => self.totals.qos_used.get(at),
            LimitOwner::Association(at) => self.totals.used.get(at),
        };
        let is_wall = bound.kind == Kind::GrpWall;
        used.map_or(0.0, |used| if is_wall { used.wall_s() } else { used.seconds(bound.tres) })
            as u64
    }
}

impl Job {
    /// The time for which the job has run, without its suspensions.
    pub(super) fn time_used(&self, now: Time) -> Span {
        match self.start.filter(|_| self.base == JobBase::Running) {
            Some(start) => now.since(self.counts_from(start).min(now)),
            None => self.ran_before(),
        }
    }
}

impl Cluster {
    pub(crate) fn enforces_limits(&self) -> bool {
        self.settings.accounting.enforce & enforce::LIMITS != 0 && !self.associations().is_empty()
    }

    /// The seconds until a started job reaches its time limit.
    pub(crate) fn remaining(&self, job: &Job, now: Time) -> Remaining {
        let period = self.settings.priority.as_ref().map_or(CALC_PERIOD, |rules| rules.period);
        let (limit, used) = (Remaining::of(job.time_limit).exact, job.time_used(now));
        let periods = used.as_secs() - used.as_secs() % period.as_secs().max(1);
        let exact = limit.saturating_sub(used.as_secs());
        Remaining { exact, periodic: limit.saturating_sub(periods) }
    }
}
