//! Counters and timings of a member, for monitoring.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use flurm_base::Span;

use crate::status::{Leader, Role, Status};

/// Receives the duration of each write and sync of the log. It must not block.
pub type SyncObserver = Box<dyn Fn(Span) + Send + Sync>;

/// A member's counters since it started, and its current load.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Number of terms in which this member was a candidate.
    pub elections: u64,
    /// Number of times that it learned of a new leader or term, not counting its first leader.
    pub leader_changes: u64,
    /// Number of proposals that wait for their commit.
    pub pending_proposals: usize,
    /// On the leader, the last index known to be in each other member's log.
    pub matched: BTreeMap<u64, Option<u64>>,
}

/// Shared by the tasks that contribute to [`Statistics`].
#[derive(Default)]
pub(crate) struct Recorder {
    elections: AtomicU64,
    leader_changes: AtomicU64,
    pub(crate) sync_observer: OnceLock<SyncObserver>,
}

/// The state of a [`Recorder`] between two changes of the status.
#[derive(Default)]
pub(crate) struct LastSeen {
    term: Option<u64>,
    leader: Option<Leader>,
}

impl Recorder {
    pub(crate) fn synced(&self, took: Span) {
        if let Some(observer) = self.sync_observer.get() {
            observer(took);
        }
    }

    pub(crate) fn status_changed(&self, last: &mut LastSeen, status: &Status) {
        // A quick election goes from follower to leader between two observations.
        let has_campaigned = matches!(status.role, Role::Candidate | Role::Leader);
        if last.term.replace(status.term).is_some_and(|term| term < status.term) && has_campaigned {
            self.elections.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(leader) = status.leader
            && last.leader.replace(leader).is_some_and(|previous| previous != leader)
        {
            self.leader_changes.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn counters(&self) -> Statistics {
        Statistics {
            elections: self.elections.load(Ordering::Relaxed),
            leader_changes: self.leader_changes.load(Ordering::Relaxed),
            ..Statistics::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_term_and_first_leader_are_not_counted() {
        let (recorder, mut last) = (Recorder::default(), LastSeen::default());
        let mut observe = |role, term, leader: Option<u64>| {
            let leader = leader.map(|id| Leader { id, term });
            let status = Status { role, term, leader, ..Status::initial(1) };
            recorder.status_changed(&mut last, &status);
            let counters = recorder.counters();
            (counters.elections, counters.leader_changes)
        };
        assert_eq!(observe(Role::Leader, 4, Some(1)), (0, 0));
        assert_eq!(observe(Role::Follower, 5, None), (0, 0));
        assert_eq!(observe(Role::Follower, 5, Some(2)), (0, 1));
        assert_eq!(observe(Role::Candidate, 6, None), (1, 1));
        assert_eq!(observe(Role::Leader, 6, Some(1)), (1, 2));
        assert_eq!(observe(Role::Leader, 6, Some(1)), (1, 2));
    }
}
