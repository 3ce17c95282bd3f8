//! Limits of associations and qualities of service: what keeps a job from starting or from being
//! submitted, with Slurm's reasons (acct_policy.c).
//!
//! A limit of a quality of service stands for the same limit of associations, and the partition's
//! quality of service for the job's own, unless that has the flag `OverPartQOS`. `Grp` limits hold for an
//! association and all above it; the others are taken from the nearest association that has them.

pub(crate) mod reasons;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use flurm_base::{JobId, Time};
use flurm_conf::associations::{Limits, Qos, Tres};

use crate::assoc::association::enforce;
use crate::assoc::limits::reasons::{ASSOC, QOS, Row, Words, word};
use crate::assoc::usage::Rates;
use crate::{
    Amounts, Cluster, Errno, Job, JobBase, JobSpec, Limit, NodeName, PartitionName, Reason,
    Refusal, Usage,
};

/// Jobs that run, and what they hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Held {
    jobs: u32,
    amounts: Amounts,
    /// Seconds that running jobs may still run, with what they have.
    to_come: Usage,
    /// The nodes themselves, where a limit counts them.
    places: BTreeSet<NodeName>,
}

impl Held {
    fn add(&mut self, amounts: &Amounts, to_come: &Usage, with_places: bool) {
        self.jobs += 1;
        self.amounts.join(amounts);
        self.to_come = self.to_come.plus(to_come, flurm_base::Span(0));
        if with_places {
            self.places.extend(amounts.places.iter().cloned());
        }
    }

    /// What they would have together with a job: a node that several share counts once.
    fn with(&self, asked: &Amounts, name: &str) -> u64 {
        if name != "node" || self.places.is_empty() {
            return asked.of(name).saturating_add(self.amounts.of(name));
        }
        let own = self.places.len() as u64;
        let new = asked.places.iter().filter(|place| !self.places.contains(*place)).count();
        if asked.places.is_empty() { own.max(asked.nodes) } else { own + new as u64 }
    }
}

/// Whose limits a job is under.
#[derive(Clone, Debug)]
struct Under {
    association: Option<usize>,
    uid: u32,
    account: String,
    /// Positions of qualities of service, the one that counts first.
    qos: Vec<usize>,
}

/// The cluster whose limits count.
#[derive(Clone, Debug)]
enum Rules<'a> {
    /// The very one.
    Here(&'a Cluster),
    /// A copy that has no more than what limits are looked up in.
    Apart(Arc<Cluster>),
}

impl Deref for Rules<'_> {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        match self {
            Self::Here(cluster) => cluster,
            Self::Apart(cluster) => cluster,
        }
    }
}

/// Who runs how much, as limits see it.
#[derive(Clone, Debug)]
pub struct LimitUsage<'a> {
    cluster: Rules<'a>,
    now: Time,
    is_enforced: bool,
    is_safe: bool,
    /// Whether a limit counts the nodes of several jobs.
    with_places: bool,
    used: Vec<Usage>,
    /// Of qualities of service, where one has a limit on it.
    qos_used: Vec<Usage>,
    associations: Vec<Held>,
    qos: BTreeMap<usize, Held>,
    users: BTreeMap<(usize, u32), Held>,
    accounts: BTreeMap<(usize, String), Held>,
}

/// Limits that an earlier one in line has spoken for: later ones of the same kind do not count.
#[derive(Default)]
struct Spoken(BTreeSet<(&'static str, String)>);

impl Spoken {
    /// Whether this is the first of its kind; it has spoken then.
    fn first(&mut self, kind: &'static str, resource: &str) -> bool {
        self.0.insert((kind, resource.to_owned()))
    }

    fn has(&self, kind: &'static str, resource: &str) -> bool {
        self.0.contains(&(kind, resource.to_owned()))
    }
}

/// One job as limits look at it.
#[derive(Clone, Copy)]
struct Look<'l> {
    asked: &'l Amounts,
    /// Minutes that it may run; `None` for no limit.
    minutes: Option<u64>,
    words: &'l Words,
    held: &'l Held,
    used: Option<&'l Usage>,
}

impl Look<'_> {
    fn minutes_of(&self, resource: &str) -> u64 {
        self.minutes.unwrap_or(u64::MAX).saturating_mul(self.asked.of(resource).min(u64::MAX / 2))
    }
}

impl<'a> LimitUsage<'a> {
    /// As a cluster stands; empty where limits are not enforced.
    pub fn new(cluster: &'a Cluster, now: Time) -> Self {
        let mut ledger = Self::idle(cluster, now);
        if !ledger.is_enforced {
            return ledger;
        }
        ledger.used = cluster.usage_at(now);
        let counts =
            |qos: &Qos| qos.limits.grp_wall_min.is_some() || !qos.limits.grp_tres_mins.is_empty();
        if cluster.qos_all().iter().any(counts) {
            ledger.qos_used = cluster.qos_usage_at(now);
        }
        for job in cluster.holding().filter(|job| job.end.is_none()) {
            let end = job.time_limit_end().unwrap_or(now).max(now);
            ledger.add(&job.spec, &job.partition, Amounts::held(job), end);
        }
        ledger
    }

    /// As if nobody had run anything.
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
        Self {
            now,
            is_enforced: enforced & enforce::LIMITS != 0 && !list.is_empty(),
            is_safe: enforced & enforce::SAFE != 0,
            with_places: counted.into_iter().any(|(name, _)| name == "node"),
            used: Vec::new(),
            qos_used: Vec::new(),
            associations: vec![Held::default(); list.len()],
            qos: BTreeMap::new(),
            users: BTreeMap::new(),
            accounts: BTreeMap::new(),
            cluster: Rules::Here(cluster),
        }
    }

    /// The same for a planner that works while the cluster goes on; `None` where limits are not enforced.
    pub fn apart(cluster: &Cluster, now: Time) -> Option<LimitUsage<'static>> {
        let here = LimitUsage::new(cluster, now);
        here.is_enforced.then(|| LimitUsage {
            cluster: Rules::Apart(Arc::new(cluster.rules_only())),
            now: here.now,
            is_enforced: here.is_enforced,
            is_safe: here.is_safe,
            with_places: here.with_places,
            used: here.used,
            qos_used: here.qos_used,
            associations: here.associations,
            qos: here.qos,
            users: here.users,
            accounts: here.accounts,
        })
    }

    /// A job starts.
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
        let under = self.under(spec, partition);
        amounts.billing = self.cluster.billing(partition, &amounts);
        let rates = Rates { amounts, factor: 1_000 };
        let to_come = Usage::of_run(self.now, end, &rates, flurm_base::Span(0));
        let (amounts, places) = (&rates.amounts, self.with_places);
        if let Some(own) = under.association {
            let up: Vec<usize> = self.cluster.associations_up(own).collect();
            for at in up {
                self.associations[at].add(amounts, &to_come, places);
            }
        }
        for at in under.qos {
            self.qos.entry(at).or_default().add(amounts, &to_come, places);
            self.users.entry((at, under.uid)).or_default().add(amounts, &to_come, places);
            let account = (at, under.account.clone());
            self.accounts.entry(account).or_default().add(amounts, &to_come, places);
        }
    }

    fn under(&self, spec: &JobSpec, partition: &PartitionName) -> Under {
        let account = spec.account.clone().unwrap_or_default();
        let association =
            self.cluster.association_for(spec.uid, spec.account.as_deref(), partition);
        Under { association, uid: spec.uid, account, qos: self.cluster.qos_over(spec, partition) }
    }

    /// Why a job must not start now with these resources; `None` when it may.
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
        let under = self.under(spec, partition);
        let minutes = match time_limit {
            Limit::Max(minutes) => Some(u64::from(minutes)),
            Limit::Unlimited => None,
        };
        let none = Held::default();
        let mut spoken = Spoken::default();
        let look = Look { asked: &asked, minutes, words: &QOS, held: &none, used: None };
        for at in &under.qos {
            let held = self.qos.get(at).unwrap_or(&none);
            let look = Look { held, used: self.qos_used.get(*at), ..look };
            let user = self.users.get(&(*at, under.uid)).unwrap_or(&none);
            let account = self.accounts.get(&(*at, under.account.clone())).unwrap_or(&none);
            let qos = &self.cluster.qos_all()[*at];
            let reason = self.qos_refuses(qos, &look, user, account, &mut spoken);
            if reason.is_some() {
                return reason;
            }
        }
        let own = under.association?;
        self.cluster.associations_up(own).find_map(|at| {
            let limits = &self.cluster.associations()[at].limits;
            let (held, used) = (&self.associations[at], self.used.get(at));
            let look = Look { words: &ASSOC, held, used, ..look };
            let group = self.group_refuses(limits, &look, &mut Spoken::default(), Some(&spoken));
            group.or_else(|| self.own_refuses(limits, &look, own, &mut spoken))
        })
    }

    /// Limits of a quality of service (`_qos_job_runnable_pre_select`, `…_post_select`).
    fn qos_refuses(
        &self,
        qos: &Qos,
        look: &Look<'_>,
        user: &Held,
        account: &Held,
        spoken: &mut Spoken,
    ) -> Option<Reason> {
        let limits = &qos.limits;
        let counts = [
            ("grp_jobs", limits.grp_jobs, look.held.jobs, Reason::QosGrpJobs),
            (
                "jobs_per_account",
                limits.max_jobs_per_account,
                account.jobs,
                Reason::QosMaxJobsPerAccount,
            ),
            ("max_jobs", limits.max_jobs, user.jobs, Reason::QosMaxJobsPerUser),
        ];
        for (kind, limit, jobs, reason) in counts {
            let Some(most) = limit.filter(|_| spoken.first(kind, "")) else { continue };
            if jobs >= most {
                return Some(reason);
            }
        }
        if let Some(most) = limits.max_wall_min.filter(|_| spoken.first("max_wall", ""))
            && look.minutes.is_none_or(|minutes| minutes > u64::from(most))
        {
            return Some(Reason::QosMaxWall);
        }
        let group = self.group_refuses(limits, look, spoken, None);
        let single = || single_refuses(limits, look, spoken);
        group.or_else(single).or_else(|| {
            let tables = [
                ("per_account", &limits.max_tres_per_account, account, &look.words.per_account),
                ("per_user", &limits.max_tres_per_user, user, &look.words.per_user),
            ];
            tables.into_iter().find_map(|(kind, table, held, words)| {
                over(table, kind, words, spoken, |name| held.with(look.asked, name))
            })
        })
    }

    /// What all jobs of a group may have together. `over_these` are limits that qualities of service have
    /// spoken for, where it is an association's group.
    fn group_refuses(
        &self,
        limits: &Limits,
        look: &Look<'_>,
        spoken: &mut Spoken,
        over_these: Option<&Spoken>,
    ) -> Option<Reason> {
        let mut is_open = |kind: &'static str, name: &str| match over_these {
            Some(others) => !others.has(kind, name),
            None => spoken.first(kind, name),
        };
        let full = limits.grp_jobs.is_some_and(|most| look.held.jobs >= most);
        if over_these.is_some() && full && is_open("grp_jobs", "") {
            return Some(Reason::AssocGrpJobs);
        }
        if let (Some(most), Some(used)) = (limits.grp_wall_min, look.used)
            && is_open("grp_wall", "")
        {
            let minutes = (used.wall_s() / 60.0) as u64;
            let next = if self.is_safe { look.minutes.unwrap_or(u64::MAX) } else { 0 };
            let over = minutes >= u64::from(most) || minutes.saturating_add(next) > u64::from(most);
            if over {
                let of_qos = over_these.is_none();
                return Some(if of_qos { Reason::QosGrpWall } else { Reason::AssocGrpWall });
            }
        }
        for (name, most) in &limits.grp_tres_mins {
            let Some(used) = look.used.filter(|_| is_open("grp_mins", name)) else { continue };
            let used = (used.seconds(name) / 60.0) as u64;
            let running = (look.held.to_come.seconds(name) / 60.0) as u64;
            let wanted = look.minutes_of(name);
            let safe = used.saturating_add(running).saturating_add(wanted) <= *most;
            if used >= *most || wanted > *most || (self.is_safe && !safe) {
                return Some(word(&look.words.grp_mins, name));
            }
        }
        let mut open = |kind: &'static str, table: &Tres| -> Tres {
            table.iter().filter(|(name, _)| is_open(kind, name)).cloned().collect()
        };
        let grp = open("grp", &limits.grp_tres);
        let run_mins = open("grp_run_mins", &limits.grp_tres_run_mins);
        let full = grp.iter().find(|(name, most)| look.held.with(look.asked, name) > *most);
        let full = full.map(|(name, _)| word(&look.words.grp, name));
        full.or_else(|| {
            let over = run_mins.iter().find(|(name, most)| {
                let running = (look.held.to_come.seconds(name) / 60.0) as u64;
                look.minutes_of(name).saturating_add(running) > *most
            });
            over.map(|(name, _)| word(&look.words.grp_run_mins, name))
        })
    }

    /// Limits of single jobs and of the association's own number of jobs, where it or the nearest
    /// above it has them.
    fn own_refuses(
        &self,
        limits: &Limits,
        look: &Look<'_>,
        own: usize,
        spoken: &mut Spoken,
    ) -> Option<Reason> {
        let per_account = spoken.has("jobs_per_account", "");
        if !per_account
            && let Some(most) = limits.max_jobs.filter(|_| spoken.first("max_jobs", ""))
            && self.associations[own].jobs >= most
        {
            return Some(Reason::AssocMaxJobs);
        }
        if let Some(most) = limits.max_wall_min.filter(|_| spoken.first("max_wall", ""))
            && look.minutes.is_none_or(|minutes| minutes > u64::from(most))
        {
            return Some(Reason::AssocMaxWall);
        }
        single_refuses(limits, look, spoken)
    }
}

/// Limits that look at the job alone.
fn single_refuses(limits: &Limits, look: &Look<'_>, spoken: &mut Spoken) -> Option<Reason> {
    let words = look.words;
    let minutes = &limits.max_tres_mins_per_job;
    let asked = |name: &str| look.asked.of(name);
    let reason =
        over(minutes, "mins_per_job", &words.mins_per_job, spoken, |name| look.minutes_of(name));
    let reason =
        reason.or_else(|| over(&limits.max_tres_per_job, "per_job", &words.per_job, spoken, asked));
    let reason = reason.or_else(|| {
        over(&limits.max_tres_per_node, "per_node", &words.per_node, spoken, |name| {
            look.asked.of(name) / look.asked.nodes.max(1)
        })
    });
    reason.or_else(|| {
        let first = |(name, _): &&(String, u64)| spoken.first("least", name);
        let mut least = limits.min_tres_per_job.iter().filter(first);
        let missed = least.find(|(name, least)| look.asked.of(name) < *least);
        missed.map(|(name, _)| word(&words.least, name))
    })
}

/// The first limit of a list that an amount is over.
fn over(
    table: &Tres,
    kind: &'static str,
    words: &Row,
    spoken: &mut Spoken,
    amount: impl Fn(&str) -> u64,
) -> Option<Reason> {
    let mut reason = None;
    for (name, most) in table {
        if spoken.first(kind, name) && amount(name) > *most && reason.is_none() {
            reason = Some(word(words, name));
        }
    }
    reason
}

/// Jobs about to count against the submit limits of an association or QOS.
#[derive(Clone, Copy)]
pub(crate) enum Incoming<'a> {
    /// This many new jobs or array tasks.
    Submitted(u32),
    /// Existing jobs, with the number of tasks moved from each record.
    Moved(&'a BTreeMap<JobId, u32>),
}

impl Incoming<'_> {
    fn count(self) -> u32 {
        match self {
            Self::Submitted(count) => count,
            Self::Moved(records) => records.values().sum(),
        }
    }

    fn taken_from(self, job: JobId) -> u32 {
        match self {
            Self::Submitted(_) => 0,
            Self::Moved(records) => records.get(&job).copied().unwrap_or(0),
        }
    }
}

impl Cluster {
    /// Positions of the qualities of service that a job is under, the one that counts first
    /// (`acct_policy_set_qos_order`).
    pub(crate) fn qos_over(&self, spec: &JobSpec, partition: &PartitionName) -> Vec<usize> {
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

    /// Minutes that a job may run by its qualities of service and accounts: the first that says so counts.
    pub(crate) fn wall_max(&self, spec: &JobSpec, partition: &PartitionName) -> Option<u32> {
        if self.settings.accounting.enforce & enforce::LIMITS == 0 {
            return None;
        }
        let of_qos = self.qos_over(spec, partition).into_iter();
        let of_qos = of_qos.map(|at| self.qos_all()[at].limits.max_wall_min);
        let own = self.association_for(spec.uid, spec.account.as_deref(), partition).into_iter();
        let up = own.flat_map(|own| self.associations_up(own));
        let of_accounts = up.map(|at| self.associations()[at].limits.max_wall_min);
        of_qos.chain(of_accounts).flatten().next()
    }

    /// Refuses a submission that makes too many jobs (`_acct_policy_validate`): those limits that
    /// count what waits too.
    pub(crate) fn check_submit_limits(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
        new: Incoming<'_>,
    ) -> Result<(), Refusal> {
        let is_enforced = self.settings.accounting.enforce & enforce::LIMITS != 0;
        if !is_enforced || self.associations().is_empty() {
            return Ok(());
        }
        let mut spoken = Spoken::default();
        for at in self.qos_over(spec, partition) {
            let (qos, name) = (&self.qos_all()[at], &self.qos_all()[at].name);
            let of_qos = |job: &Job| self.qos_over(&job.spec, &job.partition).contains(&at);
            let limits = &qos.limits;
            let user = |job: &Job| of_qos(job) && job.spec.uid == spec.uid;
            let account = |job: &Job| of_qos(job) && job.spec.account == spec.account;
            self.too_many(limits.grp_submit, "grp", new, name, &mut spoken, of_qos)?;
            self.too_many(
                limits.max_submit_per_account,
                "account",
                new,
                name,
                &mut spoken,
                account,
            )?;
            self.too_many(limits.max_submit, "own", new, name, &mut spoken, user)?;
        }
        let found = self.association_for(spec.uid, spec.account.as_deref(), partition);
        let Some(own) = found else { return Ok(()) };
        let grp_spoken = spoken.has("grp", "");
        for at in self.associations_up(own) {
            let one = &self.associations()[at];
            let below = |job: &Job| {
                let found = self.association_of(job);
                found.is_some_and(|found| self.associations_up(found).any(|up| up == at))
            };
            if !grp_spoken {
                let mut fresh = Spoken::default();
                self.too_many(one.limits.grp_submit, "grp", new, &one.account, &mut fresh, below)?;
            }
            if !spoken.has("account", "") {
                let mine = |job: &Job| self.association_of(job) == Some(own);
                self.too_many(one.limits.max_submit, "own", new, &one.account, &mut spoken, mine)?;
            }
        }
        Ok(())
    }

    /// Refuses a job that could never start under its limits, where a quality of service says so
    /// (`DenyOnLimit`).
    pub(crate) fn check_limits_alone(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
    ) -> Result<(), Refusal> {
        let denies = |at: usize| self.qos_all()[at].flags.iter().any(|flag| flag == "denyonlimit");
        if !self.qos_over(spec, partition).into_iter().any(denies) {
            return Ok(());
        }
        let limit = spec.time_limit.unwrap_or(Limit::Unlimited);
        let alone = LimitUsage::idle(self, Time::default());
        match alone.refuses(spec, partition, Amounts::asked(spec), limit) {
            Some(reason) => Err(Refusal::new(Errno::AccountingPolicy, reason.text())),
            None => Ok(()),
        }
    }

    fn too_many(
        &self,
        limit: Option<u32>,
        kind: &'static str,
        new: Incoming<'_>,
        name: &str,
        spoken: &mut Spoken,
        counts: impl Fn(&Job) -> bool,
    ) -> Result<(), Refusal> {
        let Some(most) = limit.filter(|_| spoken.first(kind, "")) else { return Ok(()) };
        let live = |job: &&Job| match job.base {
            JobBase::Pending | JobBase::Running | JobBase::Suspended => counts(job),
            _ => false,
        };
        let staying = |job: &Job| job.tasks_waiting().max(1).saturating_sub(new.taken_from(job.id));
        let jobs: u32 = self.jobs.values().filter(live).map(staying).sum();
        if jobs.saturating_add(new.count()) > most {
            let text = format!("{name} may have {most} jobs waiting and running");
            return Err(Refusal::new(Errno::AccountingPolicy, text));
        }
        Ok(())
    }
}
