//! The classes of each lane in queue order, for clusters whose stored priorities give that order.

use std::cmp::Ordering;
use std::ops::Bound::{Excluded, Unbounded};

use imbl::OrdSet;

use super::class::{ClassKey, Position};

/// The first member of a class. Ordered by lane, and then by position.
#[derive(Clone, Debug)]
pub(super) struct Front {
    pub(super) key: ClassKey,
    pub(super) position: Position,
}

impl Ord for Front {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.key.lane(), self.position).cmp(&(other.key.lane(), other.position))
    }
}

impl PartialOrd for Front {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Front {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Front {}

/// The fronts of the classes that are neither held nor wait for a dependency.
#[derive(Clone, Default)]
pub(super) struct Fronts(OrdSet<Front>);

impl Fronts {
    /// Moves the front of a class, which appears or disappears if a position is `None`.
    pub(super) fn update(&mut self, key: &ClassKey, from: Option<Position>, to: Option<Position>) {
        let at = |position| Front { key: key.clone(), position };
        if let Some(old) = from.map(at) {
            self.0.remove(&old);
        }
        self.0.extend(to.map(at));
    }

    /// The fronts of each lane, in queue order.
    pub(super) fn lanes(&self) -> impl Iterator<Item = impl Iterator<Item = &Front>> {
        let end = |first: &Front| Front { key: first.key.clone(), position: Position::LAST };
        let next_lane =
            move |first: &&Front| self.0.range((Excluded(end(first)), Unbounded)).next();
        let firsts = std::iter::successors(self.0.get_min(), next_lane);
        firsts.map(move |first| self.0.range(first.clone()..=end(first)))
    }
}
