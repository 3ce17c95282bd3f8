//! Restricts a member that may have lost its persistent state.
//!
//! A member with an empty data directory cannot tell whether it is new or lost its disk. Its
//! earlier votes and acknowledgements may have completed a quorum, and voting again could undo that
//! decision. It therefore rejects Raft requests until it has recovered from its peers.

use std::sync::atomic::{AtomicBool, Ordering};

use flurm_base::sync::Mutex;

/// Recovery phase of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Neither votes nor accepts entries.
    Shut,
    /// Accepts entries from leaders of `term` or later, but does not vote until it has applied
    /// `last`.
    Follow {
        /// Highest term reported by any peer.
        term: u64,
        /// Last log index of that term's leader at the time of the survey.
        last: u64,
    },
    /// Participates fully.
    Open,
}

/// This member's recovery phase and removal state.
pub(crate) struct RejoinGuard {
    phase: Mutex<Phase>,
    may_be_removed: AtomicBool,
    removed: AtomicBool,
}

impl RejoinGuard {
    /// Starts in [`Phase::Shut`] if `joining`, otherwise in [`Phase::Open`].
    pub(crate) fn new(joining: bool) -> Self {
        let phase = Mutex::new(if joining { Phase::Shut } else { Phase::Open });
        Self { phase, may_be_removed: AtomicBool::new(false), removed: AtomicBool::new(false) }
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.phase.lock()
    }

    /// Advances to `phase`. [`Phase::Open`] is final.
    pub(crate) fn set(&self, phase: Phase) {
        let mut current = self.phase.lock();
        assert!(*current != Phase::Open, "the open phase is final");
        *current = phase;
    }

    /// Records that the configuration omits this member, so it may have been removed.
    pub(crate) fn suspect_removal(&self) {
        self.may_be_removed.store(true, Ordering::Release);
    }

    /// Whether this member must poll its peers to detect its removal.
    pub(crate) fn may_be_removed(&self) -> bool {
        self.may_be_removed.load(Ordering::Acquire)
    }

    /// Records that this member was removed and is about to stop.
    pub(crate) fn mark_removed(&self) {
        self.removed.store(true, Ordering::Release);
    }

    /// Whether this member was removed.
    pub(crate) fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Acquire)
    }

    /// Whether this member may grant votes and pre-votes.
    pub(crate) fn may_vote(&self) -> bool {
        self.phase() == Phase::Open || flurm_base::planted::is("raft_votes_after_a_disk_loss")
    }

    /// Whether this member may acknowledge a leader of `leader_term`.
    pub(crate) fn may_follow(&self, leader_term: u64) -> bool {
        match self.phase() {
            Phase::Shut => false,
            Phase::Follow { term, .. } => term <= leader_term,
            Phase::Open => true,
        }
    }
}
