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
mod violation;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use flurm_base::Time;
use flurm_conf::associations::{Limits, Qos, Tres, qos_flags};

pub(crate) use submission::Incoming;
pub use violation::{LimitOwner, LimitViolation};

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
    owner: LimitOwner,
}

impl LimitCheck<'_> {
    fn minutes_of(&self, resource: &str) -> u64 {
        self.charged.unwrap_or(u64::MAX).saturating_mul(self.asked.of(resource).min(u64::MAX / 2))
    }

    /// A violation of a limit on the number of running jobs.
    fn too_many(&self, reason: Reason, name: &'static str, most: u32, jobs: u32) -> LimitViolation {
        let (limit, used, owner) = (most.into(), Some(jobs.into()), self.owner);
        LimitViolation { reason, name, tres: None, limit, used, requested: 1, owner }
    }

    /// A violation of `MaxWall`.
    fn too_long(&self, reason: Reason, most: u32) -> LimitViolation {
        let requested = self.minutes.unwrap_or(u64::MAX);
        LimitViolation { used: None, requested, ..self.too_many(reason, "MaxWall", most, 0) }
    }

    /// A violation of the entry `(tres, limit)` of a TRES limit.
    fn too_much(
        &self,
        (name, reasons): (&'static str, &Row),
        (tres, limit): &(String, u64),
        (used, requested): (Option<u64>, u64),
    ) -> LimitViolation {
        let (reason, tres, owner) = (reason_for(reasons, tres), Some(tres.clone()), self.owner);
        LimitViolation { reason, name, tres, limit: *limit, used, requested, owner }
    }

    /// The use of a TRES by `held`, and what the job would add to it.
    fn beside(&self, held: &Held, tres: &str) -> (Option<u64>, u64) {
        let by_places = tres == "node" && !held.places.is_empty();
        let used = if by_places { held.places.len() as u64 } else { held.amounts.of(tres) };
        (Some(used), held.with(self.asked, tres).saturating_sub(used))
    }

    /// The TRES-minutes that `held` can still accrue, and those of the job.
    fn minutes_beside(&self, held: &Held, tres: &str) -> (Option<u64>, u64) {
        (Some((held.to_come.seconds(tres) / 60.0) as u64), self.minutes_of(tres))
    }

    /// The first limit in `table` that the use and the request from `amount` exceed together.
    fn over(
        &self,
        table: &Tres,
        (kind, name, reasons): (&'static str, &'static str, &Row),
        checked: &mut CheckedLimits,
        amount: impl Fn(&str) -> (Option<u64>, u64),
    ) -> Option<LimitViolation> {
        let mut found = None;
        for entry in table {
            if checked.first(kind, &entry.0) && found.is_none() {
                let amounts = amount(&entry.0);
                found = exceeds(amounts, entry.1)
                    .then(|| self.too_much((name, reasons), entry, amounts));
            }
        }
        found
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
            let mut up: Vec<usize> = self.cluster.associations_up(own).collect();
            if flurm_base::planted::is("model_limits_skip_parents") {
                up.truncate(1);
            }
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
        asked: Amounts,
        time_limit: Limit,
    ) -> Option<Reason> {
        self.violation(spec, partition, asked, time_limit).map(|violation| violation.reason)
    }

    /// The first limit that starting a job with `asked` would violate.
    pub fn violation(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        mut asked: Amounts,
        time_limit: Limit,
    ) -> Option<LimitViolation> {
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
        let check = |owner, reasons, held, used| LimitCheck {
            asked: &asked,
            minutes,
            charged,
            reasons,
            held,
            used,
            owner,
        };
        for at in &scope.qos {
            let held = self.qos.get(at).unwrap_or(&none);
            let check = check(LimitOwner::Qos(*at), &QOS, held, self.qos_used.get(*at));
            let user = self.users.get(&(*at, scope.uid)).unwrap_or(&none);
            let account = self.accounts.get(&(*at, scope.account.clone())).unwrap_or(&none);
            let found = self.qos_refuses(self.qos_limits(*at), &check, user, account, &mut checked);
            if found.is_some() {
                return found;
            }
        }
        let own = scope.association?;
        let factor = self.limit_factor(&scope);
        self.cluster.associations_up(own).find_map(|at| {
            let limits = &*scaled(&self.cluster.associations()[at].limits, factor);
            let (held, used) = (&self.associations[at], self.used.get(at));
            let check = check(LimitOwner::Association(at), &ASSOC, held, used);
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
    ) -> Option<LimitViolation> {
        let counts = [
            ("grp_jobs", "GrpJobs", limits.grp_jobs, check.held.jobs, Reason::QosGrpJobs),
            (
                "jobs_per_account",
                "MaxJobsPerAccount",
                limits.max_jobs_per_account,
                account.jobs,
                Reason::QosMaxJobsPerAccount,
            ),
            ("max_jobs", "MaxJobsPerUser", limits.max_jobs, user.jobs, Reason::QosMaxJobsPerUser),
        ];
        for (kind, name, limit, jobs, reason) in counts {
            let Some(most) = limit.filter(|_| checked.first(kind, "")) else { continue };
            if jobs >= most {
                return Some(check.too_many(reason, name, most, jobs));
            }
        }
        if let Some(most) = limits.max_wall_min.filter(|_| checked.first("max_wall", ""))
            && check.minutes.is_none_or(|minutes| minutes > u64::from(most))
        {
            return Some(check.too_long(Reason::QosMaxWall, most));
        }
        let group = self.group_refuses(limits, check, checked, None);
        let single = || single_refuses(limits, check, checked);
        group
            .or_else(single)
            .or_else(|| {
                let per_account = ("per_account", "MaxTRESPerAccount", &check.reasons.per_account);
                let per_user = ("per_user", "MaxTRESPerUser", &check.reasons.per_user);
                let tables = [
                    (per_account, &limits.max_tres_per_account, account),
                    (per_user, &limits.max_tres_per_user, user),
                ];
                tables.into_iter().find_map(|(kind, table, held)| {
                    check.over(table, kind, checked, |tres| check.beside(held, tres))
                })
            })
            .or_else(|| {
                let per_account =
                    ("account_run_mins", "MaxTRESRunMinsPerAccount", &RUN_MINS_PER_ACCOUNT);
                let per_user = ("user_run_mins", "MaxTRESRunMinsPerUser", &RUN_MINS_PER_USER);
                let tables = [
                    (per_account, &limits.max_tres_run_mins_per_account, account),
                    (per_user, &limits.max_tres_run_mins, user),
                ];
                tables.into_iter().find_map(|(kind, table, held)| {
                    check.over(table, kind, checked, |tres| check.minutes_beside(held, tres))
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
    ) -> Option<LimitViolation> {
        let mut is_open = |kind: &'static str, name: &str| match qos_overrides {
            Some(others) => !others.has(kind, name),
            None => checked.first(kind, name),
        };
        if let Some(most) = limits.grp_jobs.filter(|most| check.held.jobs >= *most)
            && qos_overrides.is_some()
            && is_open("grp_jobs", "")
        {
            return Some(check.too_many(Reason::AssocGrpJobs, "GrpJobs", most, check.held.jobs));
        }
        if let (Some(most), Some(used)) = (limits.grp_wall_min, check.used)
            && is_open("grp_wall", "")
        {
            let minutes = (used.wall_s() / 60.0) as u64;
            let next = if self.is_safe { check.charged.unwrap_or(u64::MAX) } else { 0 };
            let over = minutes >= u64::from(most) || minutes.saturating_add(next) > u64::from(most);
            if over {
                let of_qos = qos_overrides.is_none();
                let reason = if of_qos { Reason::QosGrpWall } else { Reason::AssocGrpWall };
                let (name, used) = ("GrpWall", Some(minutes));
                return Some(LimitViolation { name, used, ..check.too_long(reason, most) });
            }
        }
        for entry @ (name, most) in &limits.grp_tres_mins {
            let Some(used) = check.used.filter(|_| is_open("grp_mins", name)) else { continue };
            let used = (used.seconds(name) / 60.0) as u64;
            let running = (check.held.to_come.seconds(name) / 60.0) as u64;
            let wanted = check.minutes_of(name);
            let safe = used.saturating_add(running).saturating_add(wanted) <= *most;
            if used >= *most || wanted > *most || (self.is_safe && !safe) {
                let used = used.saturating_add(if self.is_safe { running } else { 0 });
                let kind = ("GrpTRESMins", &check.reasons.grp_mins);
                return Some(check.too_much(kind, entry, (Some(used), wanted)));
            }
        }
        let mut open = |kind: &'static str, table: &Tres| -> Tres {
            table.iter().filter(|(name, _)| is_open(kind, name)).cloned().collect()
        };
        let grp = open("grp", &limits.grp_tres);
        let run_mins = open("grp_run_mins", &limits.grp_tres_run_mins);
        let exceeded = |kind, entry: &(String, u64), amounts| {
            exceeds(amounts, entry.1).then(|| check.too_much(kind, entry, amounts))
        };
        let full = grp.iter().find_map(|entry| {
            exceeded(("GrpTRES", &check.reasons.grp), entry, check.beside(check.held, &entry.0))
        });
        full.or_else(|| {
            let kind = ("GrpTRESRunMins", &check.reasons.grp_run_mins);
            let minutes = |entry: &(String, u64)| check.minutes_beside(check.held, &entry.0);
            run_mins.iter().find_map(|entry| exceeded(kind, entry, minutes(entry)))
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
    ) -> Option<LimitViolation> {
        let per_account = checked.has("jobs_per_account", "");
        if !per_account
            && let Some(most) = limits.max_jobs.filter(|_| checked.first("max_jobs", ""))
            && self.associations[own].jobs >= most
        {
            let jobs = self.associations[own].jobs;
            return Some(check.too_many(Reason::AssocMaxJobs, "MaxJobs", most, jobs));
        }
        if let Some(most) = limits.max_wall_min.filter(|_| checked.first("max_wall", ""))
            && check.minutes.is_none_or(|minutes| minutes > u64::from(most))
        {
            return Some(check.too_long(Reason::AssocMaxWall, most));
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
) -> Option<LimitViolation> {
    let (reasons, asked) = (check.reasons, check.asked);
    let kind = ("mins_per_job", "MaxTRESMinsPerJob", &reasons.mins_per_job);
    let minutes = |tres: &str| (None, check.minutes_of(tres));
    let found = check.over(&limits.max_tres_mins_per_job, kind, checked, minutes);
    let found = found.or_else(|| {
        let kind = ("per_job", "MaxTRESPerJob", &reasons.per_job);
        check.over(&limits.max_tres_per_job, kind, checked, |tres| (None, asked.of(tres)))
    });
    let found = found.or_else(|| {
        let kind = ("per_node", "MaxTRESPerNode", &reasons.per_node);
        let each = |tres: &str| (None, asked.of(tres) / asked.nodes.max(1));
        check.over(&limits.max_tres_per_node, kind, checked, each)
    });
    found.or_else(|| {
        let first = |(name, _): &&(String, u64)| checked.first("least", name);
        let mut least = limits.min_tres_per_job.iter().filter(first);
        let missed = least.find(|(name, least)| asked.of(name) < *least)?;
        Some(check.too_much(("MinTRESPerJob", &reasons.least), missed, (None, asked.of(&missed.0))))
    })
}

/// Whether a use and a request together are above `most`.
fn exceeds((used, requested): (Option<u64>, u64), most: u64) -> bool {
    used.unwrap_or(0).saturating_add(requested) > most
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
