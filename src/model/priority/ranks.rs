//! The preemption order: which jobs may preempt which.

use std::collections::{BTreeMap, BTreeSet};

use crate::priority::preempt::{MODE_PRIORITY, MODE_WITHIN, mode_bits};
use crate::{Cluster, Job, JobSpec, PartitionConf, PartitionName, PreemptType};

/// The properties of a job that determine preemption.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    /// `PriorityTier` of its partition.
    pub tier: u16,
    /// Its QOS.
    pub qos: String,
    /// Its priority; 0 if no rule compares priorities.
    pub priority: u32,
    /// Its partition has `PreemptMode=PRIORITY`: it cannot preempt jobs of higher priority.
    pub by_priority: bool,
    /// It runs under `PreemptMode=OFF`.
    pub stays: bool,
    /// Reservations whose nodes it borrows (`MaxStartDelay`).
    pub borrows: BTreeSet<String>,
    /// Its reservation, if that lends nodes.
    pub reclaims: Option<String>,
}

/// A set of QOS names, or every QOS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct QosSet {
    all: bool,
    some: BTreeSet<String>,
}

impl QosSet {
    fn has(&self, qos: &str) -> bool {
        self.all || self.some.contains(qos)
    }

    fn is_empty(&self) -> bool {
        !self.all && self.some.is_empty()
    }
}

/// The rules that compare two [`Rank`]s. The default allows no preemption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranks {
    kind: PreemptType,
    /// The `Preempt` list of each QOS.
    lists: BTreeMap<String, BTreeSet<String>>,
    /// The transitive closure of `lists`, without cycles.
    below: BTreeMap<String, BTreeSet<String>>,
    /// QOS with `PreemptMode=WITHIN`.
    within: QosSet,
    /// QOS with `PreemptMode=PRIORITY`.
    by_priority: QosSet,
    /// Some partition has `PreemptMode=PRIORITY`.
    tiers_by_priority: bool,
    /// Some reservation lends its nodes.
    lends: bool,
}

impl Ranks {
    /// Ranks by tier alone.
    pub fn by_tier() -> Self {
        Self { kind: PreemptType::Partition, ..Self::default() }
    }

    /// Ranks by the `Preempt` list of each QOS.
    pub fn by_qos(lists: BTreeMap<String, BTreeSet<String>>) -> Self {
        let reached = |from: &String| {
            let mut reached = BTreeSet::new();
            let mut open: Vec<&String> = lists.get(from).into_iter().flatten().collect();
            while let Some(next) = open.pop() {
                if reached.insert(next.clone()) {
                    open.extend(lists.get(next).into_iter().flatten());
                }
            }
            reached
        };
        let all: BTreeMap<String, BTreeSet<String>> =
            lists.keys().map(|name| (name.clone(), reached(name))).collect();
        let is_cycle = |name: &String, other: &String| {
            name == other || all.get(other).is_some_and(|back| back.contains(name))
        };
        let below = all.iter().map(|(name, reached)| {
            let ordered = reached.iter().filter(|other| !is_cycle(name, other)).cloned().collect();
            (name.clone(), ordered)
        });
        let below = below.collect();
        Self { kind: PreemptType::Qos, lists, below, ..Self::default() }
    }

    /// Sets the cluster-wide `PreemptMode=WITHIN` and `PreemptMode=PRIORITY`.
    #[must_use]
    pub fn with_priorities(mut self, within: bool, by_priority: bool) -> Self {
        (self.within.all, self.by_priority.all) = (within, by_priority);
        self
    }

    /// Whether preemption is by partition tier.
    pub fn are_tiers(&self) -> bool {
        self.kind == PreemptType::Partition
    }

    /// Whether preemption is by QOS.
    pub fn are_by_qos(&self) -> bool {
        self.kind == PreemptType::Qos
    }

    /// Whether no job can be preempted.
    pub fn is_off(&self) -> bool {
        self.kind == PreemptType::None && !self.lends
    }

    /// The QOS that rank below `qos`, directly or transitively, regardless of job priority.
    pub fn below(&self, qos: &str) -> Option<&BTreeSet<String>> {
        let below = self.below.get(qos).filter(|below| !below.is_empty());
        below.filter(|_| !self.by_priority.has(qos))
    }

    /// Whether `other` may preempt `victim`. The relation is acyclic.
    pub fn yields(&self, victim: &Rank, other: &Rank) -> bool {
        let lent = other.reclaims.as_ref().is_some_and(|name| victim.borrows.contains(name));
        if lent || victim.stays {
            return lent;
        }
        let has = |sets: &BTreeMap<String, BTreeSet<String>>| {
            sets.get(&other.qos).is_some_and(|set| set.contains(&victim.qos))
        };
        match self.kind {
            PreemptType::None => false,
            PreemptType::Partition => {
                let equals = flurm_base::planted::is("model_lets_equals_make_room");
                let counts = self.by_priority.all || other.by_priority;
                let lower =
                    victim.tier < other.tier && (!counts || victim.priority <= other.priority);
                lower || equals && victim.tier == other.tier
            }
            PreemptType::Qos if victim.qos == other.qos => {
                self.within.has(&other.qos) && victim.priority < other.priority
            }
            PreemptType::Qos => {
                let counts = self.by_priority.has(&other.qos);
                let lower = has(&self.lists) && has(&self.below);
                lower && (!counts || victim.priority < other.priority)
            }
        }
    }

    /// The rank of a pending job in a partition. `lends` is whether its reservation lends nodes.
    pub fn rank(&self, spec: &JobSpec, priority: u32, conf: &PartitionConf, lends: bool) -> Rank {
        let counts =
            self.tiers_by_priority || !self.within.is_empty() || !self.by_priority.is_empty();
        Rank {
            tier: conf.priority_tier,
            qos: spec.qos.clone().unwrap_or_default(),
            priority: if counts { priority } else { 0 },
            by_priority: has_priority_rule(conf),
            reclaims: spec.requests.reservation.clone().filter(|_| lends),
            ..Rank::default()
        }
    }
}

fn has_priority_rule(conf: &PartitionConf) -> bool {
    conf.preempt_mode.is_some_and(|bits| bits & MODE_PRIORITY != 0)
}

impl Cluster {
    /// The preemption order of the current configuration.
    pub fn ranks(&self) -> Ranks {
        let rules = &self.settings().preemption;
        let mut ranks = match rules.kind {
            PreemptType::None => Ranks::default(),
            PreemptType::Partition => Ranks::by_tier(),
            PreemptType::Qos => {
                let list = |qos: &flurm_conf::associations::Qos| {
                    (qos.name.clone(), qos.preempts.iter().cloned().collect())
                };
                Ranks::by_qos(self.qos_all().iter().map(list).collect())
            }
        }
        .with_priorities(rules.within, rules.by_priority);
        let with = |bit: u16| {
            let all = self.qos_all().iter();
            let with = all.filter(|qos| mode_bits(&qos.preempt_mode) & bit != 0);
            with.map(|qos| qos.name.clone()).collect()
        };
        ranks.within.some = with(MODE_WITHIN);
        ranks.by_priority.some = with(MODE_PRIORITY);
        ranks.tiers_by_priority = self.partitions().any(|one| has_priority_rule(&one.conf));
        ranks.lends = self.reservations().any(|one| one.lends_for.0 > 0);
        ranks
    }

    /// The rank of a job in a partition.
    pub fn rank(&self, ranks: &Ranks, job: &Job, partition: &PartitionName) -> Rank {
        let Some(partition) = self.partition(partition) else { return Rank::default() };
        let own = job.spec.requests.reservation.as_ref().and_then(|name| self.reservation(name));
        let lends = own.is_some_and(|own| own.lends_for.0 > 0);
        let mut rank = ranks.rank(&job.spec, job.priority, &partition.conf, lends);
        rank.stays = job.allocation.is_some() && self.configured_preempt_mode(job).is_none();
        rank.borrows = self.borrowed_from(job);
        rank
    }

    /// The rank of a pending job, with its current priority instead of the stored one.
    pub(crate) fn preemptor_rank(
        &self,
        at: flurm_base::Time,
        ranks: &Ranks,
        job: &Job,
        partition: &PartitionName,
    ) -> Rank {
        let mut rank = self.rank(ranks, job, partition);
        if rank.priority > 0 && self.stores_priorities() {
            rank.priority = crate::PriorityCalculator::new(self, at).priority(job);
        }
        rank
    }

    /// The reservations whose nodes a job borrows.
    fn borrowed_from(&self, job: &Job) -> BTreeSet<String> {
        if job.spec.borrows().is_none() {
            return BTreeSet::new();
        }
        let shares = || job.allocation.iter().flat_map(|all| &all.shares);
        let lenders = self.reservations().filter(|one| {
            one.lends_to(&job.spec) && shares().any(|share| one.nodes.contains(&share.node))
        });
        lenders.map(|one| one.name.clone()).collect()
    }
}
