//! What searches for room found out for later ones of the same pass: who asks as much as another job, or
//! more, for as long or longer, starts no earlier than that one could.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};

use crate::select::demand::{Amount, Demand};

/// A search that ended: nothing like this, or larger, begins before.
#[derive(Clone, Copy, Debug)]
struct Floor {
    amount: Amount,
    length: Span,
    from: Time,
}

/// Searches in one partition, by what was asked, whatever the amount.
#[derive(Clone, Debug, Default)]
pub(crate) struct Floors {
    known: BTreeMap<Demand, Vec<Floor>>,
}

impl Floors {
    /// The earliest time worth a look; `None` where nothing is known.
    pub(crate) fn below(&self, demand: &Demand, length: Span) -> Option<Time> {
        let (kind, amount) = demand.measured();
        let floors = self.known.get(&kind)?.iter();
        let smaller =
            floors.filter(|floor| floor.length <= length && floor.amount.is_within(amount));
        smaller.map(|floor| floor.from).max()
    }

    /// Remembers when a job of this size begins at the earliest.
    pub(crate) fn learn(&mut self, demand: &Demand, length: Span, from: Time) {
        let (kind, amount) = demand.measured();
        self.known.entry(kind).or_default().push(Floor { amount, length, from });
    }
}
