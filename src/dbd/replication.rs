//! The decisions that keep the stores of several controllers equal (see tla/Accounting).
//!
//! Every store applies the same outbox in order, and saves its [`Cursor`] in the transaction of the
//! rows that it covers. The outbox keeps an entry until a majority has stored it. A store that needs
//! a trimmed entry takes it from a peer.

use std::collections::VecDeque;

use flurm_base::Span;
use serde::{Deserialize, Serialize};

/// The last outbox entry that a store has applied. An empty store has the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cursor {
    /// The outbox's epoch.
    pub epoch: u64,
    /// The entry's number.
    pub sequence: u64,
}

impl Cursor {
    /// Whether the entry at `other` has taken effect, so that a redelivery must be skipped.
    pub fn covers(self, other: Self) -> bool {
        other <= self && !flurm_base::planted::is("dbd_applies_entries_again")
    }
}

/// The entries that an outbox holds: those after `trimmed`, up to `last`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// Its epoch.
    pub epoch: u64,
    /// The newest entry that it no longer has.
    pub trimmed: u64,
    /// Its newest entry.
    pub last: u64,
}

impl Window {
    /// The cursor of a store that has every entry.
    pub const fn end(self) -> Cursor {
        Cursor { epoch: self.epoch, sequence: self.last }
    }

    /// The number of this epoch's entries that a store has.
    const fn progress(self, cursor: Cursor) -> u64 {
        if cursor.epoch == self.epoch { cursor.sequence } else { 0 }
    }
}

/// The next action of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// It has every entry. It may be ahead of a replica that is replaying its log.
    Idle,
    /// Apply the entries after this number.
    Apply(u64),
    /// Entries are missing from the outbox; see [`recovery`].
    Recover,
}

/// Decides what a store at `cursor` does.
pub fn next(cursor: Cursor, window: Window) -> Next {
    let done = window.progress(cursor);
    if cursor >= window.end() || done == window.last {
        Next::Idle
    } else if done < window.trimmed && !flurm_base::planted::is("host_skips_missing_history") {
        Next::Recover
    } else {
        Next::Apply(done)
    }
}

/// How a store obtains trimmed entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// From the peer at this position.
    From(usize),
    /// A peer that did not answer may have them.
    Wait,
    /// Every store has lost them.
    Lost,
}

/// Chooses the peer that is furthest ahead of `own`. `peers` has `None` for one that did not answer.
pub fn recovery(own: Cursor, peers: &[Option<Cursor>]) -> Recovery {
    let best = peers.iter().enumerate().max_by_key(|(_, cursor)| **cursor);
    match best {
        Some((at, Some(cursor))) if *cursor > own => Recovery::From(at),
        _ if peers.contains(&None) => Recovery::Wait,
        _ => Recovery::Lost,
    }
}

/// Returns the newest entry that a majority of the voters has stored. `voters` has `None` for one
/// that did not answer.
pub fn stored_by_majority(window: Window, voters: &[Option<Cursor>]) -> u64 {
    if flurm_base::planted::is("host_trims_unstored_records") {
        return window.last;
    }
    let progress = |cursor: &Option<Cursor>| cursor.map_or(0, |cursor| window.progress(cursor));
    let mut stored: Vec<u64> = voters.iter().map(progress).collect();
    stored.sort_unstable_by(|one, other| other.cmp(one));
    let rank =
        if flurm_base::planted::is("host_trims_at_one_store") { 0 } else { voters.len() / 2 };
    stored.get(rank).map_or(0, |stored| window.last.min(*stored))
}

/// How long the outbox keeps an entry for a slower store, once a majority has stored it.
const TRIM_GRACE: Span = Span::secs(5);

/// Delays trimming for the slowest store. Under a steady load, one that had to recover from a peer
/// would never catch up with the outbox.
#[derive(Debug, Default)]
pub struct TrimDelay {
    /// The newest entry on a majority at recent times, oldest first.
    recent: VecDeque<(Span, u64)>,
    /// The same, for the last time that is no longer recent.
    overdue: u64,
}

impl TrimDelay {
    /// Returns the newest entry that need not wait at the monotonic time `now`. Stores that did
    /// not answer, or that must recover anyway, are not waited for.
    pub fn limit(&mut self, now: Span, window: Window, voters: &[Option<Cursor>]) -> u64 {
        let stored = stored_by_majority(window, voters);
        self.recent.push_back((now, stored));
        while let Some((_, old)) = self.recent.pop_front_if(|(at, _)| *at + TRIM_GRACE <= now) {
            self.overdue = old;
        }
        let progress = voters.iter().flatten().map(|cursor| window.progress(*cursor));
        let slowest = progress.filter(|done| *done >= window.trimmed).min();
        stored.min(self.overdue.max(slowest.unwrap_or(stored)))
    }
}

/// Whether a store has entries that the leader's outbox never had. New entries would reuse their
/// numbers and be skipped, so the outbox must begin a new epoch.
pub fn is_ahead(cursor: Cursor, window: Window) -> bool {
    cursor > window.end()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Window = Window { epoch: 7, trimmed: 3, last: 9 };

    fn at(sequence: u64) -> Cursor {
        Cursor { epoch: 7, sequence }
    }

    #[test]
    fn a_store_continues_from_its_cursor_or_recovers() {
        let steps = [2, 3, 9, 10].map(|sequence| next(at(sequence), WINDOW));
        assert_eq!(steps, [Next::Recover, Next::Apply(3), Next::Idle, Next::Idle]);
        let earlier = Cursor { epoch: 6, sequence: 50 };
        assert_eq!(next(earlier, WINDOW), Next::Recover);
        assert_eq!(next(earlier, Window { trimmed: 0, ..WINDOW }), Next::Apply(0));
        assert_eq!(next(Cursor { epoch: 8, sequence: 1 }, WINDOW), Next::Idle);
        assert!(is_ahead(at(10), WINDOW) && !is_ahead(at(9), WINDOW));
    }

    #[test]
    fn only_entries_on_a_majority_are_trimmed() {
        assert_eq!(stored_by_majority(WINDOW, &[Some(at(9)), None, Some(at(5))]), 5);
        assert_eq!(stored_by_majority(WINDOW, &[Some(at(9)), None, None]), 0);
        assert_eq!(stored_by_majority(WINDOW, &[Some(at(9)), Some(at(4))]), 4);
        assert_eq!(stored_by_majority(WINDOW, &[Some(Cursor { epoch: 6, sequence: 9 })]), 0);
    }

    #[test]
    fn trimming_waits_for_a_slow_store_but_not_for_long() {
        let mut delay = TrimDelay::default();
        let mut limit = |seconds, majority, third: Option<u64>| {
            let voters = [Some(at(majority)), Some(at(majority)), third.map(at)];
            delay.limit(Span::secs(seconds), WINDOW, &voters)
        };
        assert_eq!(limit(10, 6, Some(4)), 4);
        assert_eq!(limit(14, 8, Some(5)), 5);
        assert_eq!(limit(15, 9, Some(5)), 6);
        assert_eq!(limit(16, 9, None), 9);
        assert_eq!(limit(16, 9, Some(2)), 9, "it lacks trimmed entries");
        assert_eq!(limit(16, 7, Some(9)), 7, "a majority is still required");
    }

    #[test]
    fn history_is_given_up_only_if_every_peer_answers() {
        assert_eq!(recovery(at(1), &[Some(at(4)), None, Some(at(8))]), Recovery::From(2));
        assert_eq!(recovery(at(1), &[Some(at(1)), None]), Recovery::Wait);
        assert_eq!(recovery(at(1), &[Some(at(0))]), Recovery::Lost);
        assert_eq!(recovery(at(1), &[]), Recovery::Lost);
    }
}
