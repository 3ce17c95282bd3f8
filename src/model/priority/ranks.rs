//! Who comes before whom among jobs that may have to make room for each other.

use std::collections::{BTreeMap, BTreeSet};

use crate::priority::preempt::{MODE_PRIORITY, MODE_WITHIN, mode_bits};
use crate::{Cluster, Job, JobSpec, PartitionConf, PartitionName, PreemptType};

/// Where a job stands among those that may preempt each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    /// `PriorityTier` of its partition.
    pub tier: u16,
    /// Its quality of service.
    pub qos: String,
    /// Its priority; 0 where that decides nothing.
    pub priority: u32,
    /// Its partition has `PreemptMode=PRIORITY`: it takes no room from jobs of higher priority.
    pub by_priority: bool,
    /// It runs where no job makes room (`PreemptMode=OFF`).
    pub stays: bool,
    /// Reservations whose nodes it has until their own jobs need them.
    pub borrows: BTreeSet<String>,
    /// Its reservation, where that lends nodes.
    pub reclaims: Option<String>,
}

/// All qualities of service, or some of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Among {
    all: bool,
    some: BTreeSet<String>,
}

impl Among {
    fn has(&self, qos: &str) -> bool {
        self.all || self.some.contains(qos)
    }

    fn is_empty(&self) -> bool {
        !self.all && self.some.is_empty()
    }
}

/// Who comes before whom. Empty without preemption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranks {
    kind: PreemptType,
    /// Whose jobs make room for those of a quality of service: its `Preempt` list.
    lists: BTreeMap<String, BTreeSet<String>>,
    /// The same with all that those list in turn, but for circles.
    below: BTreeMap<String, BTreeSet<String>>,
    /// Whose jobs make room for each other by priority (`WITHIN`).
    within: Among,
    /// Whose jobs take room only from those of lower priority (`PRIORITY`).
    by_priority: Among,
    /// A partition has a rule of priorities of its own.
    tiers_by_priority: bool,
    /// Some reservation lends its nodes.
    lends: bool,
}

impl Ranks {
    /// Ranks by tier alone.
    pub fn by_tier() -> Self {
        Self { kind: PreemptType::Partition, ..Self::default() }
    }

    /// Ranks by the `Preempt` lists of qualities of service.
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
        let circles = |name: &String, other: &String| {
            name == other || all.get(other).is_some_and(|back| back.contains(name))
        };
        let below = all.iter().map(|(name, reached)| {
            let ordered = reached.iter().filter(|other| !circles(name, other)).cloned().collect();
            (name.clone(), ordered)
        });
        let below = below.collect();
        Self { kind: PreemptType::Qos, lists, below, ..Self::default() }
    }

    /// The same where jobs of one quality of service make room for each other, and where jobs take room
    /// only from those of lower priority.
    #[must_use]
    pub fn with_priorities(mut self, within: bool, by_priority: bool) -> Self {
        (self.within.all, self.by_priority.all) = (within, by_priority);
        self
    }

    /// Whether tiers of partitions decide.
    pub fn are_tiers(&self) -> bool {
        self.kind == PreemptType::Partition
    }

    /// Whether qualities of service decide.
    pub fn are_by_qos(&self) -> bool {
        self.kind == PreemptType::Qos
    }

    /// Whether nobody makes room.
    pub fn is_off(&self) -> bool {
        self.kind == PreemptType::None && !self.lends
    }

    /// Qualities of service whose jobs come after those of this one, directly or by way of others, and
    /// whatever their priorities.
    pub fn below(&self, qos: &str) -> Option<&BTreeSet<String>> {
        let below = self.below.get(qos).filter(|below| !below.is_empty());
        below.filter(|_| !self.by_priority.has(qos))
    }

    /// Whether jobs of one rank make room for a job of the other. No circle of ranks does.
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

    /// Where a job that waits stands in a partition. `lends` says whether its reservation lends nodes.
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
    /// Who comes before whom.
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

    /// Where a job stands in a partition.
    pub fn rank(&self, ranks: &Ranks, job: &Job, partition: &PartitionName) -> Rank {
        let Some(partition) = self.partition(partition) else { return Rank::default() };
        let own = job.spec.requests.reservation.as_ref().and_then(|name| self.reservation(name));
        let lends = own.is_some_and(|own| own.lends_for.0 > 0);
        let mut rank = ranks.rank(&job.spec, job.priority, &partition.conf, lends);
        rank.stays = job.allocation.is_some() && self.preempt_mode_set(job).is_none();
        rank.borrows = self.borrowed_from(job);
        rank
    }

    /// Reservations of others that lend nodes to a job.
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
