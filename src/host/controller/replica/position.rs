//! How far a replica has applied the log, readable without the replica's lock.

use std::sync::Arc;

use flurm_base::sync::Mutex;
use serde::{Deserialize, Serialize};

/// The entry at which a replica has stopped applying the log. Sent to peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stall {
    pub(super) index: u64,
    pub(super) term: u64,
    /// Whether `apply` panicked in the build that proposed the entry, which proves that no leader
    /// of that build has acted on it.
    pub(super) is_witness: bool,
}

/// Log indexes count commands only, and the last entry of a snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    /// The last entry that was applied.
    pub(super) applied: u64,
    /// The entries up to this one can no longer be discarded.
    pub(super) confirmed: u64,
    /// The last entry that another build has proposed, or may have.
    pub(super) foreign: u64,
    /// The last entry that has discarded others, or may have.
    pub(super) discarded: u64,
    pub(super) stall: Option<Stall>,
    /// Whether the cluster version allows stamps.
    pub(super) has_stamps: bool,
    /// Increases when a state that readers may have seen is rolled back or replaced.
    pub(super) generation: u64,
}

impl Position {
    /// Whether the state has the effects of all entries, and none that may yet be discarded. An
    /// entry that this build has proposed and applied cannot have made its leader panic.
    pub(super) fn is_final(&self) -> bool {
        self.stall.is_none() && self.foreign <= self.confirmed
    }

    /// Lowers Raft's applied index, which also counts the entries that wait behind a stall.
    pub(super) fn clamp(&self, applied: u64) -> u64 {
        self.stall.map_or(applied, |stall| applied.min(stall.index.saturating_sub(1)))
    }
}

/// The published [`Position`]. It changes before Raft's status does.
#[derive(Clone, Default)]
pub(super) struct SharedPosition(Arc<Mutex<Position>>);

impl SharedPosition {
    pub(super) fn get(&self) -> Position {
        *self.0.lock()
    }

    pub(super) fn set(&self, position: Position) {
        *self.0.lock() = position;
    }
}
