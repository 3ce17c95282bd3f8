//! Lower bounds on start times within a pass: a job at least as large and as long as an earlier one
//! cannot start before it.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};

use crate::select::demand::{Amount, Demand};

/// Result of a search: no request of at least this size starts before `from`.
#[derive(Clone, Copy, Debug)]
struct StartBound {
    amount: Amount,
    length: Span,
    from: Time,
}

/// Search results of one partition, keyed by the demand without its size.
#[derive(Clone, Debug, Default)]
pub(crate) struct StartBounds {
    known: BTreeMap<Demand, Vec<StartBound>>,
}

impl StartBounds {
    /// Returns the best known lower bound on the start time.
    pub(crate) fn below(&self, demand: &Demand, length: Span) -> Option<Time> {
        let (kind, amount) = demand.measured();
        let floors = self.known.get(&kind)?.iter();
        let smaller =
            floors.filter(|floor| floor.length <= length && floor.amount.is_within(amount));
        smaller.map(|floor| floor.from).max()
    }

    /// Records the earliest start found for a demand.
    pub(crate) fn learn(&mut self, demand: &Demand, length: Span, from: Time) {
        let (kind, amount) = demand.measured();
        self.known.entry(kind).or_default().push(StartBound { amount, length, from });
    }
}
