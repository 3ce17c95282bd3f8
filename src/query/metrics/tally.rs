//! The figures that are summed over a set of jobs.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::{Index, IndexMut};

/// A sum over jobs. It counts job records unless noted otherwise; the tasks of an array that have
/// not been split off are one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Figure {
    Records,
    /// Like `Records`, but with every array task.
    Tasks,
    /// Records that have not ended, or are completing.
    Active,
    /// Counts array tasks.
    Pending,
    /// Counts array tasks.
    Held,
    Running,
    Suspended,
    Completed,
    Cancelled,
    Failed,
    Timeout,
    NodeFail,
    Preempted,
    BootFail,
    Deadline,
    OutOfMemory,
    Started,
    Finished,
    Completing,
    Configuring,
    Expediting,
    FederationRequeued,
    PowerUpNode,
    Requeued,
    Resizing,
    Revoked,
    Signaling,
    StageOut,
    PartitionNodeLimit,
    Cpus,
    Gpus,
    MemoryMb,
    /// Distinct allocated nodes. A job does not add to it; a group of jobs sets it.
    Nodes,
}

const FIGURES: usize = Figure::Nodes as usize + 1;

/// A value for each [`Figure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tally([u64; FIGURES]);

/// Whether a job enters or leaves a sum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Add,
    Remove,
}

impl Default for Tally {
    fn default() -> Self {
        Self([0; FIGURES])
    }
}

impl Tally {
    /// Adds or subtracts `part`. The arithmetic wraps, so that a removal undoes any addition.
    pub(super) fn update(&mut self, change: Change, part: &Self) {
        let pairs = self.0.iter_mut().zip(part.0);
        match change {
            Change::Add => pairs.for_each(|(sum, value)| *sum = sum.wrapping_add(value)),
            Change::Remove => pairs.for_each(|(sum, value)| *sum = sum.wrapping_sub(value)),
        }
    }
}

impl Index<Figure> for Tally {
    type Output = u64;
    fn index(&self, figure: Figure) -> &u64 {
        &self.0[figure as usize]
    }
}

impl IndexMut<Figure> for Tally {
    fn index_mut(&mut self, figure: Figure) -> &mut u64 {
        &mut self.0[figure as usize]
    }
}

/// Values with their multiplicity, for maxima and distinct counts that survive removals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Multiset<T>(BTreeMap<T, u32>);

impl<T> Default for Multiset<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Ord> Multiset<T> {
    pub(super) fn update(&mut self, change: Change, value: T) {
        match (change, self.0.entry(value)) {
            (Change::Add, entry) => *entry.or_default() += 1,
            (Change::Remove, Entry::Occupied(mut entry)) if *entry.get() > 1 => {
                *entry.get_mut() -= 1;
            }
            (Change::Remove, Entry::Occupied(entry)) => _ = entry.remove(),
            (Change::Remove, Entry::Vacant(_)) => {}
        }
    }

    pub(super) fn distinct(&self) -> u64 {
        self.0.len() as u64
    }

    pub(super) fn largest(&self) -> Option<&T> {
        self.0.keys().next_back()
    }
}
