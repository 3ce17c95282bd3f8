//! Computation of priority factors from the cluster state.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use flurm_conf::associations::{Qos, qos_flags};

use super::{Multifactor, priority_flags};
use crate::cluster::apply::PRIORITY_MAX;
use crate::{Amounts, Cluster, FairShare, Hold, Job, Limit, PartitionConf, PartitionName};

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
    cluster: &'a Cluster,
    now: Time,
    rules: Option<&'a Multifactor>,
    total: Amounts,
    parts: BTreeMap<&'a PartitionName, Amounts>,
    job_factor_max: u16,
    qos_max: u32,
    assoc_max: u32,
    standings: Vec<FairShare>,
}

impl<'a> PriorityCalculator<'a> {
    /// Computes the cluster-wide inputs at `now`.
    pub fn new(cluster: &'a Cluster, now: Time) -> Self {
        let rules = cluster.settings().priority.as_ref();
        let mut calculator = Self {
            cluster,
            now,
            rules,
            total: Amounts::default(),
            parts: BTreeMap::new(),
            job_factor_max: 0,
            qos_max: 0,
            assoc_max: 0,
            standings: Vec::new(),
        };
        let Some(rules) = rules else {
            if cluster.qos_all().iter().any(|qos| threshold(qos).is_some()) {
                calculator.standings = crate::standings(cluster, &Multifactor::default(), now);
            }
            return calculator;
        };
        calculator.total = Amounts::of_nodes(cluster, cluster.nodes(), false);
        let factors = cluster.partitions().map(|one| one.conf.priority_job_factor);
        calculator.job_factor_max = factors.max().unwrap_or(0);
        let qos = cluster.qos_all().iter().map(|qos| qos.priority);
        calculator.qos_max = qos.max().unwrap_or(0);
        let assoc = cluster.associations().iter().map(|one| one.priority);
        calculator.assoc_max = assoc.max().unwrap_or(0);
        if rules.fairshare > 0 || cluster.qos_all().iter().any(|qos| threshold(qos).is_some()) {
            calculator.standings = crate::standings(cluster, rules, now);
        }
        if !rules.tres.is_empty() {
            for partition in cluster.partitions() {
                let members = partition.conf.nodes.iter().filter_map(|name| cluster.node(name));
                let sum = Amounts::of_nodes(cluster, members, true);
                calculator.parts.insert(&partition.conf.name, sum);
            }
        }
        calculator
    }

    /// The settings; `None` with `priority/basic`.
    pub fn rules(&self) -> Option<&'a Multifactor> {
        self.rules
    }

    /// A job's priority: zero if held, the value that an operator set, or else the sum of its
    /// factors in its current partition.
    pub fn priority(&self, job: &Job) -> u32 {
        self.priority_in(job, &job.partition)
    }

    /// Like [`Self::priority`], for one of the job's partitions.
    pub fn priority_in(&self, job: &Job, partition: &PartitionName) -> u32 {
        let is_computed = job.hold == Hold::None && !job.priority_fixed;
        match self.rules.filter(|_| is_computed) {
            Some(rules) => self.compute_factors(job, partition, rules).sum(),
            None => job.priority,
        }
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
        let share = self.association(job, partition).and_then(|at| self.standings.get(at));
        share.is_some_and(|share| share.factor < least)
    }

    fn compute_factors(
        &self,
        job: &Job,
        partition: &PartitionName,
        rules: &Multifactor,
    ) -> Factors {
        let conf = self.cluster.partition(partition).map(|one| &*one.conf);
        Factors {
            age: self.age(job, rules) * f64::from(rules.age),
            assoc: self.assoc(job, partition, rules) * f64::from(rules.assoc),
            fairshare: self.fairshare(job, partition) * f64::from(rules.fairshare),
            size: self.size(job, conf, rules) * f64::from(rules.size),
            partition: self.partition_factor(conf, rules) * f64::from(rules.partition),
            qos: self.qos(job, rules) * f64::from(rules.qos),
            tres: self.tres(job, partition, rules),
            nice: job.spec.nice,
            site: job.spec.requests.site_factor,
        }
    }

    /// Accrued age as a fraction of `PriorityMaxAge`.
    fn age(&self, job: &Job, rules: &Multifactor) -> f64 {
        let since = match rules.has(priority_flags::ACCRUE_ALWAYS) {
            true => Some(job.submit),
            false => self.waits_since(job),
        };
        let waited = since.map_or(Span(0), |since| self.now.since(since));
        if waited >= rules.age_max {
            return if since.is_some() { 1.0 } else { 0.0 };
        }
        waited.as_secs() as f64 / rules.age_max.as_secs().max(1) as f64
    }

    fn waits_since(&self, job: &Job) -> Option<Time> {
        if job.hold != Hold::None || job.dependency_reason(self.now).is_some() {
            return None;
        }
        job.accrues_since().filter(|since| *since <= self.now)
    }

    /// The job size factor (`set_priority_factors`).
    fn size(&self, job: &Job, conf: Option<&PartitionConf>, rules: &Multifactor) -> f64 {
        let (nodes_all, cpus_all) = (self.total.nodes as f64, self.total.cpus as f64);
        if rules.size == 0 || nodes_all == 0.0 || cpus_all == 0.0 {
            return 0.0;
        }
        let size = &job.spec.size;
        let held = job.allocation.as_ref().map(|all| all.cpus());
        let cpus = f64::from(held.or(size.cpus_max).unwrap_or(size.cpus_min));
        let nodes = f64::from(size.nodes_min);
        let share = if rules.has(priority_flags::SIZE_RELATIVE) {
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

    /// A partition's `PriorityJobFactor`, normalized to the highest.
    fn partition_factor(&self, conf: Option<&PartitionConf>, rules: &Multifactor) -> f64 {
        let own = f64::from(conf.map_or(0, |conf| conf.priority_job_factor));
        if rules.has(priority_flags::NO_NORMAL_PART) || own == 0.0 {
            return own;
        }
        own / f64::from(self.job_factor_max)
    }

    fn association(&self, job: &Job, partition: &PartitionName) -> Option<usize> {
        self.cluster.association_for(job.spec.uid, job.spec.account.as_deref(), partition)
    }

    fn fairshare(&self, job: &Job, partition: &PartitionName) -> f64 {
        let at = self.association(job, partition).filter(|_| !self.standings.is_empty());
        at.and_then(|at| self.standings.get(at)).map_or(0.0, |share| share.factor)
    }

    fn assoc(&self, job: &Job, partition: &PartitionName, rules: &Multifactor) -> f64 {
        let at = self.association(job, partition);
        let own = at.map_or(0, |at| self.cluster.associations()[at].priority);
        normalize(own, self.assoc_max, rules.has(priority_flags::NO_NORMAL_ASSOC))
    }

    fn qos(&self, job: &Job, rules: &Multifactor) -> f64 {
        let qos = job.spec.qos.as_deref().and_then(|name| self.cluster.qos(name));
        let own = qos.map_or(0, |qos| qos.priority);
        normalize(own, self.qos_max, rules.has(priority_flags::NO_NORMAL_QOS))
    }

    fn tres(&self, job: &Job, partition: &PartitionName, rules: &Multifactor) -> Vec<f64> {
        if rules.tres.is_empty() {
            return Vec::new();
        }
        let asked = self.cluster.minimum_tres(&job.spec);
        let none = Amounts::default();
        let all = self.parts.get(partition).unwrap_or(&none);
        let part = |(name, weight): &(String, u64)| {
            let (asked, all) = (asked.of(name) as f64, all.of(name) as f64);
            let share = match (rules.has(priority_flags::NO_NORMAL_TRES), all > 0.0) {
                (true, _) => asked,
                (false, true) => asked / all,
                (false, false) => 0.0,
            };
            share * *weight as f64 / 1_000.0
        };
        rules.tres.iter().map(part).collect()
    }
}

fn threshold(qos: &Qos) -> Option<f64> {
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
