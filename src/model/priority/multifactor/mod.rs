//! Job priority with `PriorityType=priority/multifactor`.
//!
//! A pending job's priority is a function of the state and the time, and is computed on demand. A
//! started job keeps its last one, and so does a job whose priority an operator set.

pub(crate) mod calculator;
pub(crate) mod inputs;

mod stored;
#[cfg(test)]
mod tests;

use flurm_base::Span;
use serde::{Deserialize, Serialize};

/// `PriorityFlags` as Slurm's bits (slurm.h, `PRIORITY_FLAGS_*`).
pub mod priority_flags {
    /// Age accrues from submission, even while the job is ineligible.
    pub const ACCRUE_ALWAYS: u16 = 1 << 0;
    /// Billing uses the highest weighted node TRES instead of the sum.
    pub const MAX_TRES: u16 = 1 << 1;
    /// Size is divided by the time limit.
    pub const SIZE_RELATIVE: u16 = 1 << 2;
    /// Fair share does not depend on the depth of the tree.
    pub const DEPTH_OBLIVIOUS: u16 = 1 << 3;
    /// Running jobs are shown too.
    pub const CALCULATE_RUNNING: u16 = 1 << 4;
    /// The Fair Tree algorithm.
    pub const FAIR_TREE: u16 = 1 << 5;
    /// Only an update of the job lowers its priority.
    pub const INCR_ONLY: u16 = 1 << 6;
    /// Association priorities are not normalized.
    pub const NO_NORMAL_ASSOC: u16 = 1 << 7;
    /// Partition factors are not normalized.
    pub const NO_NORMAL_PART: u16 = 1 << 8;
    /// QOS priorities are not normalized.
    pub const NO_NORMAL_QOS: u16 = 1 << 9;
    /// TRES factors are not normalized.
    pub const NO_NORMAL_TRES: u16 = 1 << 10;
    /// Like `MAX_TRES`, but GRES are summed.
    pub const MAX_TRES_GRES: u16 = 1 << 11;
}

/// The `Priority*` settings of slurm.conf(5).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Multifactor {
    /// `PriorityWeightAge`.
    pub age: u32,
    /// `PriorityWeightAssoc`.
    pub assoc: u32,
    /// `PriorityWeightFairshare`.
    pub fairshare: u32,
    /// `PriorityWeightJobSize`.
    pub size: u32,
    /// `PriorityWeightPartition`.
    pub partition: u32,
    /// `PriorityWeightQOS`.
    pub qos: u32,
    /// `PriorityWeightTRES`: a resource's name and its weight in thousandths.
    pub tres: Vec<(String, u64)>,
    /// `PriorityMaxAge`.
    pub age_max: Span,
    /// `PriorityDecayHalfLife`; zero for no decay.
    pub half_life: Span,
    /// `PriorityCalcPeriod`: the longest interval between reorderings of pending jobs.
    pub period: Span,
    /// `PriorityFavorSmall`.
    pub favors_small: bool,
    /// `FairShareDampeningFactor`.
    pub dampening: u16,
    /// `PriorityFlags` as bits of [`priority_flags`].
    pub flags: u16,
    /// `PriorityUsageResetPeriod`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub reset: Option<crate::UsageReset>,
    /// `PriorityUsageResetPeriod=NOW`.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub resets_now: bool,
}

impl Multifactor {
    /// Whether any factor has a weight.
    pub fn has_weights(&self) -> bool {
        let weights = [self.age, self.assoc, self.fairshare, self.size, self.partition, self.qos];
        weights != [0; 6] || !self.tres.is_empty()
    }

    /// Whether a flag is set.
    pub fn has(&self, flag: u16) -> bool {
        self.flags & flag != 0
    }
}
