//! Enforcement of association and QOS limits at submission and at job start (acct_policy.c).
//!
//! A QOS limit overrides the same association limit. The partition's QOS overrides the job's,
//! unless the job's has the `OverPartQOS` flag. `Grp` limits apply at an association and all its
//! ancestors; other limits come from the nearest association that sets them.

mod exhausted;
pub(crate) mod reasons;
mod submission;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use flurm_base::Time;
use flurm_conf::associations::{Limits, Qos, Tres, qos_flags};

pub(crate) use submission::Incoming;

use crate::assoc::association::enforce;
use crate::assoc::limits::reasons::{
    ASSOC, QOS, RUN_MINS_PER_ACCOUNT, RUN_MINS_PER_USER, ReasonTable, Row, reason_for,
};
use crate::assoc::usage::Rates;
use crate::{Amounts, Cluster, JobSpec, Limit, NodeName, PartitionName, Reason, Usage};

/// Count and resources of a group of running jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Held {
    jobs: u32,
    amounts: Amounts,
    /// TRES-seconds that the jobs can still accrue before their time limits.
    to_come: Usage,
    /// Allocated nodes; tracked only if a limit counts nodes.
    places: BTreeSet<NodeName>,
}

impl Held {
    fn add(&mut self, amounts: &Amounts, to_come: &Usage, counts_nodes: bool) {
        self.jobs += 1;
        self.amounts.join(amounts);
        self.to_come = self.to_come.plus(to_come, flurm_base::Span(0));
        if counts_nodes {
            self.places.extend(amounts.places.iter().cloned());
        }
    }

    /// The total of TRES `name` if `asked` were added. A shared node counts once.
    fn with(&self, asked: &Amounts, name: &str) -> u64 {
        if name != "node" || self.places.is_empty() {
            return asked.of(name).saturating_add(self.amounts.of(name));
        }
        let own = self.places.len() as u64;
        let new = asked.places.iter().filter(|place| !self.places.contains(*place)).count();
        if asked.places.is_empty() { own.max(asked.nodes) } else { own + new as u64 }
    }
}

/// The association, user, account and QOS whose limits apply to a job.
#[derive(Clone, Debug)]
struct LimitScope {
    association: Option<usize>,
    uid: u32,
    account: String,
    /// QOS indexes in order of precedence.
    qos: Vec<usize>,
}

/// The cluster in which limits are looked up.
#[derive(Clone, Debug)]
enum Rules<'a> {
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

/// Usage counted against association and QOS limits.
#[derive(Clone, Debug)]
pub struct LimitUsage<'a> {
    cluster: Rules<'a>,
    now: Time,
    is_enforced: bool,
    is_safe: bool,
    /// Whether any group limit counts nodes.
    counts_nodes: bool,
    used: Vec<Usage>,
    /// Usage by QOS; empty unless a QOS has `GrpWall` or `GrpTRESMins`.
    qos_used: Vec<Usage>,
    /// The absolute limits of each QOS with the `Relative` flag.
    relative: BTreeMap<usize, Limits>,
    associations: Vec<Held>,
    qos: BTreeMap<usize, Held>,
    users: BTreeMap<(usize, u32), Held>,
    accounts: BTreeMap<(usize, String), Held>,
}

/// Limits already checked, by kind and TRES. They override the same limit of lower precedence.
#[derive(Default)]
struct CheckedLimits(BTreeSet<(&'static str, String)>);

impl CheckedLimits {
    /// Records a limit and returns whether it is the first of its kind.
    fn first(&mut self, kind: &'static str, resource: &str) -> bool {
        self.0.insert((kind, resource.to_owned()))
    }

    fn has(&self, kind: &'static str, resource: &str) -> bool {
        self.0.contains(&(kind, resource.to_owned()))
    }
}

/// Inputs for checking one job against one association or QOS.
#[derive(Clone, Copy)]
struct LimitCheck<'l> {
    asked: &'l Amounts,
    /// Time limit in minutes; `None` if unlimited.
    minutes: Option<u64>,
    /// The minutes that count against usage: `minutes`, scaled if the QOS has `UsageFactorSafe`.
    charged: Option<u64>,
    reasons: &'l ReasonTable,
    held: &'l Held,
    used: Option<&'l Usage>,
}

impl LimitCheck<'_> {
    fn minutes_of(&self, resource: &str) -> u64 {
        self.charged.unwrap_or(u64::MAX).saturating_mul(self.asked.of(resource).min(u64::MAX / 2))
    }
}

impl<'a> LimitUsage<'a> {
    /// Computes the current usage; empty if limits are not enforced.
    pub fn new(cluster: &'a Cluster, now: Time) -> Self {
        let mut usage = Self::idle(cluster, now);
        if !usage.is_enforced {
            return usage;
        }
        usage.used = cluster.usage_at(now);
        let counts =
            |qos: &Qos| qos.limits.grp_wall_min.is_some() || !qos.limits.grp_tres_mins.is_empty();
        if cluster.qos_all().iter().any(counts) {
            usage.qos_used = cluster.qos_usage_at(now);
        }
        for job in cluster.holding().filter(|job| job.end.is_none()) {
            let end = job.time_limit_end().unwrap_or(now).max(now);
            usage.add(&job.spec, &job.partition, Amounts::held(job), end);
        }
        usage
    }

    /// Zero usage, for checking a job in isolation.
    pub(crate) fn idle(cluster: &'a Cluster, now: Time) -> Self {
        let enforced = cluster.settings().accounting.enforce;
        let list = cluster.associations();
        let limits = list.iter().map(|one| &one.limits);
        let limits = limits.chain(cluster.qos_all().iter().map(|qos| &qos.limits));
        let counted = limits.flat_map(|limits| {
            let tables =
                [&limits.grp_tres, &limits.max_tres_per_user, &limits.max_tres_per_account];
            tables.into_iter().flatten()
        });
        let absolute = |(at, qos)| match cluster.absolute_limits(qos) {
            Cow::Owned(limits) => Some((at, limits)),
            Cow::Borrowed(_) => None,
        };
        Self {
            relative: cluster.qos_all().iter().enumerate().filter_map(absolute).collect(),
            now,
            is_enforced: enforced & enforce::LIMITS != 0 && !list.is_empty(),
            is_safe: enforced & enforce::SAFE != 0,
            counts_nodes: counted.into_iter().any(|(name, _)| name == "node"),
            used: Vec::new(),
            qos_used: Vec::new(),
            associations: vec![Held::default(); list.len()],
            qos: BTreeMap::new(),
            users: BTreeMap::new(),
            accounts: BTreeMap::new(),
            cluster: Rules::Borrowed(cluster),
        }
    }

    /// Like [`Self::new`], but independent of `cluster`, so the scheduler can use it while the
    /// state changes. `None` if limits are not enforced.
    pub fn apart(cluster: &Cluster, now: Time) -> Option<LimitUsage<'static>> {
        let here = LimitUsage::new(cluster, now);
        here.is_enforced.then(|| LimitUsage {
            cluster: Rules::Owned(Arc::new(cluster.rules_only())),
            now: here.now,
            is_enforced: here.is_enforced,
            is_safe: here.is_safe,
            counts_nodes: here.counts_nodes,
            used: here.used,
            qos_used: here.qos_used,
            relative: here.relative,
            associations: here.associations,
            qos: here.qos,
            users: here.users,
            accounts: here.accounts,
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
        let minutes = match time_limit {
            Limit::Max(minutes) => u64::from(minutes),
            Limit::Unlimited => 0,
        };
        let end = self.now + flurm_base::Span::secs(minutes * 60);
        self.add(spec, partition, amounts, end);
    }

    fn add(&mut self, spec: &JobSpec, partition: &PartitionName, mut amounts: Amounts, end: Time) {
        if !self.is_enforced {
            return;
        }
        let scope = self.scope(spec, partition);
        amounts.billing = self.cluster.billing(partition, &amounts);
        let rates = Rates { amounts, factor: self.cluster.usage_factor(spec) };
        let to_come = Usage::of_run(self.now, end, &rates, flurm_base::Span(0));
        let (amounts, places) = (&rates.amounts, self.counts_nodes);
        if let Some(own) = scope.association {
            let up: Vec<usize> = self.cluster.associations_up(own).collect();
            for at in up {
                self.associations[at].add(amounts, &to_come, places);
            }
        }
        for at in scope.qos {
            self.qos.entry(at).or_default().add(amounts, &to_come, places);
            self.users.entry((at, scope.uid)).or_default().add(amounts, &to_come, places);
            let account = (at, scope.account.clone());
            self.accounts.entry(account).or_default().add(amounts, &to_come, places);
        }
    }

    fn qos_limits(&self, at: usize) -> &Limits {
        self.relative.get(&at).unwrap_or(&self.cluster.qos_all()[at].limits)
    }

    fn scope(&self, spec: &JobSpec, partition: &PartitionName) -> LimitScope {
        let account = spec.account.clone().unwrap_or_default();
        let association =
            self.cluster.association_for(spec.uid, spec.account.as_deref(), partition);
        LimitScope {
            association,
            uid: spec.uid,
            account,
            qos: self.cluster.applicable_qos(spec, partition),
        }
    }

    /// The most nodes that the limits could ever allow a job (`acct_policy_get_max_nodes`).
    pub fn nodes_max(&self, spec: &JobSpec, partition: &PartitionName) -> Option<u64> {
        let scope = Some(self.scope(spec, partition)).filter(|_| self.is_enforced)?;
        let nodes =
            |table: &Tres| table.iter().find(|(name, _)| name == "node").map(|(_, most)| *most);
        let of_qos = |table: fn(&Limits) -> &Tres| {
            scope.qos.iter().find_map(|at| nodes(table(self.qos_limits(*at))))
        };
        let factor = self.limit_factor(&scope);
        let up = scope.association.into_iter().flat_map(|own| self.cluster.associations_up(own));
        let up: Vec<Cow<'_, Limits>> =
            up.map(|at| scaled(&self.cluster.associations()[at].limits, factor)).collect();
        let per_job = || up.iter().find_map(|limits| nodes(&limits.max_tres_per_job));
        let group = || up.iter().filter_map(|limits| nodes(&limits.grp_tres)).min();
        let all = [
            of_qos(|limits| &limits.max_tres_per_job).or_else(per_job),
            of_qos(|limits| &limits.grp_tres).or_else(group),
            of_qos(|limits| &limits.max_tres_per_user),
            of_qos(|limits| &limits.max_tres_per_account),
        ];
        all.into_iter().flatten().min()
    }

    fn limit_factor(&self, scope: &LimitScope) -> Option<u64> {
        scope.qos.iter().find_map(|at| self.cluster.qos_all()[*at].limit_factor_millionths)
    }

    /// The pending reason if starting a job with `asked` would violate a limit.
    pub fn refuses(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        mut asked: Amounts,
        time_limit: Limit,
    ) -> Option<Reason> {
        if !self.is_enforced {
            return None;
        }
        asked.billing = self.cluster.billing(partition, &asked);
        let scope = self.scope(spec, partition);
        let minutes = match time_limit {
            Limit::Max(minutes) => Some(u64::from(minutes)),
            Limit::Unlimited => None,
        };
        let scales =
            self.cluster.flagged_qos(spec).filter(|qos| qos.has(qos_flags::USAGE_FACTOR_SAFE));
        let charged = match scales.map(|qos| u64::from(qos.usage_thousandths)) {
            None => minutes,
            Some(0) => Some(0),
            Some(factor) => minutes.map(|minutes| minutes.saturating_mul(factor) / 1_000),
        };
        let none = Held::default();
        let mut checked = CheckedLimits::default();
        let check =
            LimitCheck { asked: &asked, minutes, charged, reasons: &QOS, held: &none, used: None };
        for at in &scope.qos {
            let held = self.qos.get(at).unwrap_or(&none);
            let check = LimitCheck { held, used: self.qos_used.get(*at), ..check };
            let user = self.users.get(&(*at, scope.uid)).unwrap_or(&none);
            let account = self.accounts.get(&(*at, scope.account.clone())).unwrap_or(&none);
            let reason =
                self.qos_refuses(self.qos_limits(*at), &check, user, account, &mut checked);
            if reason.is_some() {
                return reason;
            }
        }
        let own = scope.association?;
        let factor = self.limit_factor(&scope);
        self.cluster.associations_up(own).find_map(|at| {
            let limits = &*scaled(&self.cluster.associations()[at].limits, factor);
            let (held, used) = (&self.associations[at], self.used.get(at));
            let check = LimitCheck { reasons: &ASSOC, held, used, ..check };
            let group =
                self.group_refuses(limits, &check, &mut CheckedLimits::default(), Some(&checked));
            group.or_else(|| self.own_refuses(limits, &check, own, &mut checked))
        })
    }

    /// Checks the limits of one QOS (`_qos_job_runnable_pre_select`, `…_post_select`).
    fn qos_refuses(
        &self,
        limits: &Limits,
        check: &LimitCheck<'_>,
        user: &Held,
        account: &Held,
        checked: &mut CheckedLimits,
    ) -> Option<Reason> {
        let counts = [
            ("grp_jobs", limits.grp_jobs, check.held.jobs, Reason::QosGrpJobs),
            (
                "jobs_per_account",
                limits.max_jobs_per_account,
                account.jobs,
                Reason::QosMaxJobsPerAccount,
            ),
            ("max_jobs", limits.max_jobs, user.jobs, Reason::QosMaxJobsPerUser),
        ];
        for (kind, limit, jobs, reason) in counts {
            let Some(most) = limit.filter(|_| checked.first(kind, "")) else { continue };
            if jobs >= most {
                return Some(reason);
            }
        }
        if let Some(most) = limits.max_wall_min.filter(|_| checked.first("max_wall", ""))
            && check.minutes.is_none_or(|minutes| minutes > u64::from(most))
        {
            return Some(Reason::QosMaxWall);
        }
        let group = self.group_refuses(limits, check, checked, None);
        let single = || single_refuses(limits, check, checked);
        group
            .or_else(single)
            .or_else(|| {
                let tables = [
                    (
                        "per_account",
                        &limits.max_tres_per_account,
                        account,
                        &check.reasons.per_account,
                    ),
                    ("per_user", &limits.max_tres_per_user, user, &check.reasons.per_user),
                ];
                tables.into_iter().find_map(|(kind, table, held, reasons)| {
                    over(table, kind, reasons, checked, |name| held.with(check.asked, name))
                })
            })
            .or_else(|| {
                let tables = [
                    (
                        "account_run_mins",
                        &limits.max_tres_run_mins_per_account,
                        account,
                        &RUN_MINS_PER_ACCOUNT,
                    ),
                    ("user_run_mins", &limits.max_tres_run_mins, user, &RUN_MINS_PER_USER),
                ];
                tables.into_iter().find_map(|(kind, table, held, reasons)| {
                    let running = |name: &str| (held.to_come.seconds(name) / 60.0) as u64;
                    over(table, kind, reasons, checked, |name| {
                        check.minutes_of(name).saturating_add(running(name))
                    })
                })
            })
    }

    /// Checks the `Grp` limits. For an association, `qos_overrides` holds the limits that a QOS has
    /// already set; for a QOS it is `None`.
    fn group_refuses(
        &self,
        limits: &Limits,
        check: &LimitCheck<'_>,
        checked: &mut CheckedLimits,
        qos_overrides: Option<&CheckedLimits>,
    ) -> Option<Reason> {
        let mut is_open = |kind: &'static str, name: &str| match qos_overrides {
            Some(others) => !others.has(kind, name),
            None => checked.first(kind, name),
        };
        let full = limits.grp_jobs.is_some_and(|most| check.held.jobs >= most);
        if qos_overrides.is_some() && full && is_open("grp_jobs", "") {
            return Some(Reason::AssocGrpJobs);
        }
        if let (Some(most), Some(used)) = (limits.grp_wall_min, check.used)
            && is_open("grp_wall", "")
        {
            let minutes = (used.wall_s() / 60.0) as u64;
            let next = if self.is_safe { check.charged.unwrap_or(u64::MAX) } else { 0 };
            let over = minutes >= u64::from(most) || minutes.saturating_add(next) > u64::from(most);
            if over {
                let of_qos = qos_overrides.is_none();
                return Some(if of_qos { Reason::QosGrpWall } else { Reason::AssocGrpWall });
            }
        }
        for (name, most) in &limits.grp_tres_mins {
            let Some(used) = check.used.filter(|_| is_open("grp_mins", name)) else { continue };
            let used = (used.seconds(name) / 60.0) as u64;
            let running = (check.held.to_come.seconds(name) / 60.0) as u64;
            let wanted = check.minutes_of(name);
            let safe = used.saturating_add(running).saturating_add(wanted) <= *most;
            if used >= *most || wanted > *most || (self.is_safe && !safe) {
                return Some(reason_for(&check.reasons.grp_mins, name));
            }
        }
        let mut open = |kind: &'static str, table: &Tres| -> Tres {
            table.iter().filter(|(name, _)| is_open(kind, name)).cloned().collect()
        };
        let grp = open("grp", &limits.grp_tres);
        let run_mins = open("grp_run_mins", &limits.grp_tres_run_mins);
        let full = grp.iter().find(|(name, most)| check.held.with(check.asked, name) > *most);
        let full = full.map(|(name, _)| reason_for(&check.reasons.grp, name));
        full.or_else(|| {
            let over = run_mins.iter().find(|(name, most)| {
                let running = (check.held.to_come.seconds(name) / 60.0) as u64;
                check.minutes_of(name).saturating_add(running) > *most
            });
            over.map(|(name, _)| reason_for(&check.reasons.grp_run_mins, name))
        })
    }

    /// Checks an association's per-job limits and `MaxJobs`, unless a QOS or a nearer association
    /// has set them.
    fn own_refuses(
        &self,
        limits: &Limits,
        check: &LimitCheck<'_>,
        own: usize,
        checked: &mut CheckedLimits,
    ) -> Option<Reason> {
        let per_account = checked.has("jobs_per_account", "");
        if !per_account
            && let Some(most) = limits.max_jobs.filter(|_| checked.first("max_jobs", ""))
            && self.associations[own].jobs >= most
        {
            return Some(Reason::AssocMaxJobs);
        }
        if let Some(most) = limits.max_wall_min.filter(|_| checked.first("max_wall", ""))
            && check.minutes.is_none_or(|minutes| minutes > u64::from(most))
        {
            return Some(Reason::AssocMaxWall);
        }
        single_refuses(limits, check, checked)
    }
}

/// An association's limits under the `LimitFactor` of a QOS, which scales `GrpTRES` and `MaxTRES`.
fn scaled(limits: &Limits, millionths: Option<u64>) -> Cow<'_, Limits> {
    let Some(factor) = millionths.filter(|factor| *factor > 0) else {
        return Cow::Borrowed(limits);
    };
    let mut limits = limits.clone();
    for (_, most) in limits.grp_tres.iter_mut().chain(&mut limits.max_tres_per_job) {
        *most =
            u64::try_from(u128::from(*most) * u128::from(factor) / 1_000_000).unwrap_or(u64::MAX);
    }
    Cow::Owned(limits)
}

/// Checks the per-job TRES limits.
fn single_refuses(
    limits: &Limits,
    check: &LimitCheck<'_>,
    checked: &mut CheckedLimits,
) -> Option<Reason> {
    let reasons = check.reasons;
    let minutes = &limits.max_tres_mins_per_job;
    let asked = |name: &str| check.asked.of(name);
    let reason = over(minutes, "mins_per_job", &reasons.mins_per_job, checked, |name| {
        check.minutes_of(name)
    });
    let reason = reason
        .or_else(|| over(&limits.max_tres_per_job, "per_job", &reasons.per_job, checked, asked));
    let reason = reason.or_else(|| {
        over(&limits.max_tres_per_node, "per_node", &reasons.per_node, checked, |name| {
            check.asked.of(name) / check.asked.nodes.max(1)
        })
    });
    reason.or_else(|| {
        let first = |(name, _): &&(String, u64)| checked.first("least", name);
        let mut least = limits.min_tres_per_job.iter().filter(first);
        let missed = least.find(|(name, least)| check.asked.of(name) < *least);
        missed.map(|(name, _)| reason_for(&reasons.least, name))
    })
}

/// The reason for the first limit in `table` that `amount` exceeds.
fn over(
    table: &Tres,
    kind: &'static str,
    reasons: &Row,
    checked: &mut CheckedLimits,
    amount: impl Fn(&str) -> u64,
) -> Option<Reason> {
    let mut reason = None;
    for (name, most) in table {
        if checked.first(kind, name) && amount(name) > *most && reason.is_none() {
            reason = Some(reason_for(reasons, name));
        }
    }
    reason
}

impl Cluster {
    /// Indexes of the QOS that apply to a job, in order of precedence
    /// (`acct_policy_set_qos_order`).
    pub(crate) fn applicable_qos(&self, spec: &JobSpec, partition: &PartitionName) -> Vec<usize> {
        let place = |name: &str| self.qos_all().iter().position(|qos| qos.name == name);
        let own = spec.qos.as_deref().and_then(place);
        let conf = self.partition(partition).map(|partition| &partition.conf);
        let of_partition = conf.and_then(|conf| conf.qos.as_deref());
        let of_partition = of_partition.and_then(|name| place(&name.to_ascii_lowercase()));
        let own_first =
            own.is_some_and(|at| self.qos_all()[at].flags.iter().any(|flag| flag == "overpartqos"));
        let order = if own_first { [own, of_partition] } else { [of_partition, own] };
        let mut all: Vec<usize> = order.into_iter().flatten().collect();
        all.dedup();
        all
    }

    /// The effective `MaxWall` in minutes, from the first QOS or association that sets it.
    pub(crate) fn wall_max(&self, spec: &JobSpec, partition: &PartitionName) -> Option<u32> {
        if self.settings.accounting.enforce & enforce::LIMITS == 0 {
            return None;
        }
        self.nearest_limit(spec, partition, |limits| limits.max_wall_min)
    }

    /// A limit from the first QOS or association that sets it.
    pub(crate) fn nearest_limit(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        limit: impl Fn(&Limits) -> Option<u32>,
    ) -> Option<u32> {
        let of_qos = self.applicable_qos(spec, partition).into_iter();
        let of_qos = of_qos.map(|at| &self.qos_all()[at].limits);
        let own = self.association_for(spec.uid, spec.account.as_deref(), partition).into_iter();
        let up = own.flat_map(|own| self.associations_up(own));
        of_qos.chain(up.map(|at| &self.associations()[at].limits)).find_map(limit)
    }
}
