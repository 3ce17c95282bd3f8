//! Limits the work of a pass, counted in the operations of [`flurm_base::work`].
//!
//! Each user's waiting jobs have their own allowance, so no user's jobs keep a pass from reaching
//! another's. It covers the user's first entries, and as many again from where the last pass stopped.
//! The work for jobs that start has one limit, at which the pass ends: skipping such a job would give
//! its nodes to one of lower priority.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use flurm_base::{planted, work};

/// Operations for the first entries of one user, and again for later ones.
pub(crate) const ALLOWANCE: u64 = 1_000_000;
/// Once a pass has done this many operations, the allowance is [`ALLOWANCE_LATE`].
const PASS_MAX: u64 = 4 * ALLOWANCE;
const ALLOWANCE_LATE: u64 = ALLOWANCE / 50;

/// For each UID, how many of its entries earlier passes have dealt with.
pub(crate) type Cursors = BTreeMap<u32, usize>;

#[derive(Default)]
struct Account {
    entries: usize,
    /// The operations for the first entries, and for those from the cursor on.
    spent: [u64; 2],
    /// The first entry from the cursor on that was skipped.
    stopped_at: Option<usize>,
}

/// The work of one pass.
#[derive(Default)]
pub(crate) struct Budget<'a> {
    /// `None` if the work is not limited.
    cursors: Option<&'a Cursors>,
    accounts: BTreeMap<u32, Account>,
    began: u64,
    /// The count from which work has not been charged.
    mark: u64,
    for_starts: u64,
    pub(super) has_skipped: bool,
}

impl<'a> Budget<'a> {
    pub(super) fn new(cursors: Option<&'a Cursors>) -> Self {
        let cursors = cursors.filter(|_| !planted::is("sched_has_no_work_limit"));
        Self { cursors, began: work::counted(), ..Self::default() }
    }

    /// Begins the next entry of a user. Returns the part of the allowance to [charge](Self::charge),
    /// or `None` if the entry has to be skipped.
    pub(super) fn admit(&mut self, uid: u32) -> Option<usize> {
        let Some(cursors) = self.cursors else { return Some(0) };
        self.mark = work::counted();
        let allowance = if self.mark - self.began < PASS_MAX { ALLOWANCE } else { ALLOWANCE_LATE };
        let account = self.accounts.entry(uid).or_default();
        let nth = account.entries;
        account.entries += 1;
        if account.spent[0] < allowance {
            return Some(0);
        }
        if nth >= cursors.get(&uid).copied().unwrap_or(0) {
            if account.spent[1] < allowance {
                return Some(1);
            }
            account.stopped_at.get_or_insert(nth);
        }
        self.has_skipped = true;
        None
    }

    /// Ends an entry that was admitted.
    pub(super) fn charge(&mut self, uid: u32, part: usize) {
        if let Some(account) = self.accounts.get_mut(&uid) {
            account.spent[part] += work::counted() - self.mark;
        }
    }

    /// Attributes the entry's work so far to a start.
    pub(super) fn charge_start(&mut self) {
        if self.cursors.is_some() {
            let mark = std::mem::replace(&mut self.mark, work::counted());
            self.for_starts += self.mark - mark;
        }
    }

    pub(super) fn is_spent_on_starts(&self) -> bool {
        self.for_starts >= 2 * ALLOWANCE
    }

    /// Where the next pass goes on. A user without a cursor begins again.
    pub(super) fn cursors(&self) -> Cursors {
        self.accounts.iter().filter_map(|(uid, it)| Some((*uid, it.stopped_at?))).collect()
    }
}

/// Tells when a search that could improve its result for long should settle for less.
#[derive(Clone, Copy)]
pub(crate) struct Effort(u64);

impl Effort {
    pub(crate) fn begin() -> Self {
        Self(work::counted())
    }

    /// Whether the work since the beginning exceeds that many allowances.
    pub(crate) fn exceeds(self, allowances: u64) -> bool {
        work::counted() - self.0 > allowances * ALLOWANCE
    }
}
