//! Computation of priority factors from the cluster state.

use std::borrow::Cow;

use flurm_base::{Span, Time};
use flurm_conf::associations::{Qos, qos_flags};

use super::inputs::Inputs;
use super::{Multifactor, priority_flags};
use crate::cluster::apply::PRIORITY_MAX;
use crate::{
    Amounts, CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, Hold, Job, JobBase, Limit,
    PartitionConf, PartitionName, legacy,
};

/// The weighted factors of a job's priority.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Factors {
    /// Age factor.
    pub age: f64,
    /// Association factor.
    pub assoc: f64,
    /// Fair-share factor.
    pub fairshare: f64,
    /// Job size factor.
    pub size: f64,
    /// Partition factor.
    pub partition: f64,
    /// QOS factor.
    pub qos: f64,
    /// TRES factors, in the order of `PriorityWeightTRES`.
    pub tres: Vec<f64>,
    /// The nice value, which is subtracted.
    pub nice: i32,
    /// `SiteFactor`.
    pub site: i32,
}

impl Factors {
    /// The priority: the truncated sum, clamped to the valid range from 1
    /// (`_get_priority_internal`).
    pub fn sum(&self) -> u32 {
        let parts = [self.age, self.assoc, self.fairshare, self.size, self.partition, self.qos];
        let tres: f64 = self.tres.iter().sum();
        let sum = parts.iter().sum::<f64>() + tres + f64::from(self.site) - f64::from(self.nice);
        // The cast saturates.
        (sum as u32).clamp(1, PRIORITY_MAX)
    }
}

/// Computes job priorities at one point in time, caching the cluster-wide inputs.
pub struct PriorityCalculator<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) now: Time,
    rules: Option<&'a Multifactor>,
    inputs: Cow<'a, Inputs>,
}

impl<'a> PriorityCalculator<'a> {
    /// Computes the cluster-wide inputs at `now`.
    pub fn new(cluster: &'a Cluster, now: Time) -> Self {
        let inputs = Cow::Owned(Inputs::of(cluster, now));
        Self { cluster, now, rules: cluster.settings().priority.as_ref(), inputs }
    }

    /// Uses the inputs that `apply` keeps.
    pub(crate) fn cached(cluster: &'a Cluster, now: Time) -> Self {
        let inputs = cluster.priority_inputs.as_deref().map(Cow::Borrowed).unwrap_or_default();
        Self { cluster, now, rules: cluster.settings().priority.as_ref(), inputs }
    }

    /// The settings; `None` with `priority/basic`.
    pub fn rules(&self) -> Option<&'a Multifactor> {
        self.rules
    }

    /// A job's priority: zero if held, the value that an operator set or with which it started, or
    /// else the sum of its factors in its current partition.
    pub fn priority(&self, job: &Job) -> u32 {
        self.priority_in(job, &job.partition)
    }

    /// The priority that orders the queue. In a single partition, all entries of a QOS list have that
    /// of the one that was tried last (`sort_job_queue2`).
    pub fn queue_priority(&self, job: &Job) -> u32 {
        self.priority(&job.under_qos(job.last_tried().1.filter(|_| job.partitions.len() == 1)))
    }

    /// Like [`Self::priority`], for one of the job's partitions.
    pub fn priority_in(&self, job: &Job, partition: &PartitionName) -> u32 {
        if !self.follows_factors(job) {
            return job.priority;
        }
        let sum = self.sum(job, partition);
        if !self.cluster.priorities_only_rise() {
            return sum;
        }
        // The stored priority is that in the current partition, under the highest QOS.
        let first = self.sum(&job.under_qos(job.spec.qos_choices().next()), &job.partition);
        shifted(job.priority, first, sum)
    }

    /// The priority in one of a job's partitions and QOS. For a started job, it is the one that the
    /// job had there at its start.
    pub fn priority_as_choice(
        &self,
        job: &Job,
        partition: &PartitionName,
        qos: Option<&str>,
    ) -> u32 {
        if job.base == JobBase::Pending || !job.has_computed_priority() {
            return self.priority_in(&job.under_qos(qos), partition);
        }
        let pending = Job { base: JobBase::Pending, accrue: None, ..job.clone() };
        let start = job.start.unwrap_or(job.submit);
        let then = PriorityCalculator { now: start, inputs: Cow::Borrowed(&*self.inputs), ..*self };
        let sum = then.sum(&pending.under_qos(qos), partition);
        match self.cluster.stores_priorities() {
            true => shifted(self.priority(job), then.sum(&pending, &job.partition), sum),
            false => sum,
        }
    }

    /// Whether the job's priority still changes with its factors.
    pub(super) fn follows_factors(&self, job: &Job) -> bool {
        let Some(rules) = self.rules.filter(|_| job.has_computed_priority()) else { return false };
        job.base == JobBase::Pending
            || rules.has(priority_flags::CALCULATE_RUNNING)
                && (!job.base.is_terminal()
                    || rules.has(priority_flags::FAIR_TREE) && job.priority > 0)
            || !self.cluster.stores_priorities()
    }

    /// The sum of a job's factors in a partition.
    pub(super) fn sum(&self, job: &Job, partition: &PartitionName) -> u32 {
        self.rules.map_or(job.priority, |rules| self.compute_factors(job, partition, rules).sum())
    }

    /// A job's priority factors in a partition; `None` if its priority is not computed.
    pub fn factors(&self, job: &Job, partition: &PartitionName) -> Option<Factors> {
        let rules = self.rules.filter(|_| !job.priority_fixed)?;
        Some(self.compute_factors(job, partition, rules))
    }

    /// Whether a job's fair-share factor is below the enforced `UsageThreshold` of its QOS.
    pub fn is_below_threshold(&self, job: &Job, partition: &PartitionName) -> bool {
        let Some(least) = self.cluster.flagged_qos(&job.spec).and_then(threshold) else {
            return false;
        };
        // Slurm compares the weighted factor.
        let weight = self.rules.map_or(1, |rules| rules.fairshare.max(1));
        self.fairshare(job, partition).is_some_and(|factor| factor * f64::from(weight) < least)
    }

    fn compute_factors(
        &self,
        job: &Job,
        partition: &PartitionName,
        rules: &Multifactor,
    ) -> Factors {
        let (nice, site) = (job.spec.nice, job.spec.requests.site_factor);
        if !rules.has_weights() {
            return Factors { nice, site, ..Factors::default() };
        }
        let conf = self.cluster.partition(partition).map(|one| &*one.conf);
        let shared = Factors {
            assoc: self.assoc(job, partition, rules) * f64::from(rules.assoc),
            fairshare: self.fairshare(job, partition).unwrap_or(0.0) * f64::from(rules.fairshare),
            partition: self.partition_factor(conf, rules) * f64::from(rules.partition),
            qos: self.qos(job, rules) * f64::from(rules.qos),
            nice,
            site,
            ..Factors::default()
        };
        if self.cluster.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::factors(self, job, partition, rules, shared);
        }
        let requested = || self.weighted_amounts(job, rules);
        // The sum is truncated, so the rounding must be Slurm's.
        let tres =
            self.tres(partition, rules, requested, |share, weight| share * (weight / 1_000.0));
        let age = self.age(job, rules, self.waits_since(job)) * f64::from(rules.age);
        Factors { age, size: self.size(job, conf, rules) * f64::from(rules.size), tres, ..shared }
    }

    /// Accrued age as a fraction of `PriorityMaxAge`.
    pub(crate) fn age(&self, job: &Job, rules: &Multifactor, since: Option<Time>) -> f64 {
        let since = if rules.has(priority_flags::ACCRUE_ALWAYS) { Some(job.submit) } else { since };
        let has_ended = job.base.is_terminal() && !self.follows_factors(job);
        let until = job.end.filter(|_| has_ended).unwrap_or(self.now);
        let waited = since.map_or(Span(0), |since| until.since(since));
        if waited >= rules.age_max {
            return if since.is_some() { 1.0 } else { 0.0 };
        }
        waited.as_secs() as f64 / rules.age_max.as_secs().max(1) as f64
    }

    fn waits_since(&self, job: &Job) -> Option<Time> {
        // A dependency that is added later need not clear `AccrueTime`.
        let accrues = job.accrue.is_some();
        if job.hold != Hold::None || !accrues && job.dependency_reason(self.now).is_some() {
            return None;
        }
        let is_void = accrues && self.cluster.resets_age() && job.has_void_begin(self.now);
        let is_stored = job.base != JobBase::Pending;
        let since =
            if is_stored { self.cluster.accrue_time(job, self.now) } else { job.accrues_since() };
        since.filter(|since| *since <= self.now && !is_void)
    }

    /// The job size factor (`set_priority_factors`).
    fn size(&self, job: &Job, conf: Option<&PartitionConf>, rules: &Multifactor) -> f64 {
        let (nodes_all, cpus_all) = (self.inputs.nodes as f64, self.inputs.cpus as f64);
        if rules.size == 0 || nodes_all == 0.0 || cpus_all == 0.0 {
            return 0.0;
        }
        let size = &job.spec.size;
        let held = job.allocation.as_ref().filter(|_| job.base != JobBase::Pending);
        // The placed CPUs count from the next `PriorityCalcPeriod`.
        let is_placed = job.submit + rules.period <= self.now;
        let held =
            held.map(|all| all.cpus()).or_else(|| job.spec.placed_cpus().filter(|_| is_placed));
        // `MaxMemPerCPU` applies after a new job has got its first priority.
        let is_adjusted = is_placed
            || self.cluster.version() >= CLUSTER_VERSION_DETAILS
                && self.cluster.job(job.id).is_some();
        let adjusted = || is_adjusted.then(|| self.requested_cpus(job));
        let cpus = f64::from(held.or(size.cpus_max).or_else(adjusted).unwrap_or(size.cpus_min));
        let mut nodes = f64::from(size.nodes_min);
        if rules.favors_small && !rules.has(priority_flags::SIZE_RELATIVE) {
            if cpus > cpus_all {
                // Slurm's unsigned difference wraps. Such a job cannot start.
                return 1.0;
            }
            nodes = nodes.min(nodes_all);
        }
        self.size_of(job, conf, rules, nodes, cpus)
    }

    pub(crate) fn size_of(
        &self,
        job: &Job,
        conf: Option<&PartitionConf>,
        rules: &Multifactor,
        nodes: f64,
        cpus: f64,
    ) -> f64 {
        let (nodes_all, cpus_all) = (self.inputs.nodes as f64, self.inputs.cpus as f64);
        let share = if nodes_all == 0.0 || cpus_all == 0.0 {
            0.0
        } else if rules.has(priority_flags::SIZE_RELATIVE) {
            let by_nodes = nodes * cpus_all / nodes_all;
            let limit = match job.time_limit {
                Limit::Unlimited => conf.map_or(Limit::Unlimited, |conf| conf.time_max),
                limited @ Limit::Max(_) => limited,
            };
            let share = by_nodes.max(cpus) / f64::from(limit.or(u32::MAX).max(1)) / cpus_all;
            if rules.favors_small { 1.0 - share } else { share }
        } else if rules.favors_small {
            ((nodes_all - nodes) / nodes_all + (cpus_all - cpus) / cpus_all) / 2.0
        } else {
            (nodes / nodes_all + cpus / cpus_all) / 2.0
        };
        share.clamp(0.0, 1.0)
    }

    /// The CPUs of a request after its updates and its partition's `MaxMemPerCPU`.
    fn requested_cpus(&self, job: &Job) -> u32 {
        let recorded = job.spec.recorded_tres().and_then(|[cpus, ..]| u32::try_from(cpus).ok());
        let (own, size) = (&job.spec.size, &self.cluster.effective_request(job).size);
        recorded
            .filter(|_| (own.memory, own.cpus_per_task) == (size.memory, size.cpus_per_task))
            .unwrap_or(size.cpus_min)
    }

    /// A partition's `PriorityJobFactor`, normalized to the highest.
    fn partition_factor(&self, conf: Option<&PartitionConf>, rules: &Multifactor) -> f64 {
        let own = f64::from(conf.map_or(0, |conf| conf.priority_job_factor));
        if rules.has(priority_flags::NO_NORMAL_PART) || own == 0.0 {
            return own;
        }
        own / f64::from(self.inputs.job_factor_max)
    }

    fn association(&self, job: &Job, partition: &PartitionName) -> Option<usize> {
        self.cluster.association_for(job.spec.uid, job.spec.account.as_deref(), partition)
    }

    pub(super) fn fairshare(&self, job: &Job, partition: &PartitionName) -> Option<f64> {
        if job.base.is_terminal()
            && let Some(last) = job.details().final_fair_share
        {
            return Some(last.0.0);
        }
        let factors = Some(&self.inputs.fairshare).filter(|factors| !factors.is_empty())?;
        factors.get(self.association(job, partition)?).copied().map(f64::from_bits)
    }

    fn assoc(&self, job: &Job, partition: &PartitionName, rules: &Multifactor) -> f64 {
        let at = (rules.assoc > 0).then(|| self.association(job, partition)).flatten();
        let own = at.map_or(0, |at| self.cluster.associations()[at].priority);
        normalize(own, self.inputs.assoc_max, rules.has(priority_flags::NO_NORMAL_ASSOC))
    }

    fn qos(&self, job: &Job, rules: &Multifactor) -> f64 {
        if job.reason == crate::Reason::InvalidQos && self.cluster.stores_priorities() {
            return 0.0;
        }
        let of = |name: Option<&str>| self.cluster.qos(name?).map(|qos| qos.priority);
        let own = match of(job.spec.qos.as_deref()).unwrap_or(0) {
            // Such an entry of a list has the factor of the job's current QOS (`_priority_each_qos`).
            0 => of(job.spec.current_qos()).unwrap_or(0),
            own => own,
        };
        normalize(own, self.inputs.qos_max, rules.has(priority_flags::NO_NORMAL_QOS))
    }

    /// The TRES factors. `weigh` combines a share and its weight in thousandths.
    pub(crate) fn tres(
        &self,
        partition: &PartitionName,
        rules: &Multifactor,
        requested: impl FnOnce() -> Amounts,
        weigh: fn(f64, f64) -> f64,
    ) -> Vec<f64> {
        if rules.tres.is_empty() {
            return Vec::new();
        }
        let requested = requested();
        let all = self.inputs.tres.get(partition);
        let part = |(nth, (name, weight)): (usize, &(String, u64))| {
            let all = all.and_then(|all| all.get(nth)).map_or(0.0, |all| *all as f64);
            let requested = requested.of(name) as f64;
            let share = match (rules.has(priority_flags::NO_NORMAL_TRES), all > 0.0) {
                (true, _) => requested,
                (false, true) => requested / all,
                (false, false) => 0.0,
            };
            weigh(share, *weight as f64)
        };
        rules.tres.iter().enumerate().map(part).collect()
    }

    /// `AllocTRES` of a started job, or else `ReqTRES` (`_get_tres_factors`).
    fn weighted_amounts(&self, job: &Job, rules: &Multifactor) -> Amounts {
        if let Some(last) = job.last_tres().filter(|_| job.allocation.is_none()) {
            return Amounts { billing: self.cluster.billing(&job.partition, &last), ..last };
        }
        let bills = rules.tres.iter().any(|(name, _)| name == "billing");
        if job.base == JobBase::Pending || job.allocation.is_none() {
            return if bills {
                self.cluster.billed_request(job)
            } else {
                self.cluster.requested_tres(job)
            };
        }
        let mut all = Amounts::held(job);
        all.billing = self.cluster.job_billing(&job.spec, &job.partition, &all);
        all
    }
}

/// Moves `priority` by as much as `to` differs from `from`.
fn shifted(priority: u32, from: u32, to: u32) -> u32 {
    let moved = i64::from(priority) + i64::from(to) - i64::from(from);
    u32::try_from(moved.max(1)).unwrap_or(u32::MAX).min(PRIORITY_MAX)
}

pub(super) fn threshold(qos: &Qos) -> Option<f64> {
    let millionths = qos.usage_threshold_millionths?;
    qos.has(qos_flags::ENFORCE_USAGE_THRESHOLD).then(|| millionths as f64 / 1e6)
}

/// `own` as a fraction of `most`, or unchanged if `is_plain`.
fn normalize(own: u32, most: u32, is_plain: bool) -> f64 {
    match own {
        0 => 0.0,
        own if is_plain => f64::from(own),
        own => f64::from(own) / f64::from(most),
    }
}
