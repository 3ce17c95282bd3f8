//! The resource usage that nodes report for a step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The usage of one task, with its position in the step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskUsage {
    /// The amount.
    pub value: u64,
    /// Node index.
    pub node: u64,
    /// Task ID.
    pub task: u64,
}

/// The usage of one TRES over the tasks of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TresUsage {
    /// The largest.
    pub max: TaskUsage,
    /// The smallest.
    pub min: TaskUsage,
    /// The sum.
    pub total: u64,
}

/// The usage of a step on some of its nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepUsage {
    /// CPU time in user mode, microseconds.
    pub user_us: u64,
    /// CPU time in the kernel, microseconds.
    pub system_us: u64,
    /// Energy in joules.
    pub energy: u64,
    /// Amounts used or read, by the ID of a built-in TRES.
    pub input: BTreeMap<u32, TresUsage>,
    /// Amounts written.
    pub output: BTreeMap<u32, TresUsage>,
}

impl StepUsage {
    /// Adds the usage of other nodes.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.user_us = self.user_us.saturating_add(other.user_us);
        self.system_us = self.system_us.saturating_add(other.system_us);
        self.energy = self.energy.saturating_add(other.energy);
        for (own, other) in [(&mut self.input, &other.input), (&mut self.output, &other.output)] {
            for (id, other) in other {
                own.entry(*id).and_modify(|own| own.merge(other)).or_insert(*other);
            }
        }
    }
}

impl TresUsage {
    fn merge(&mut self, other: &Self) {
        if other.max.value > self.max.value {
            self.max = other.max;
        }
        if other.min.value < self.min.value {
            self.min = other.min;
        }
        self.total = self.total.saturating_add(other.total);
    }
}
