//! The precondition of `Answer` in tla/Failover: a read sees every entry that was acknowledged before
//! it began. It holds in light worlds too.

use super::require;
use crate::world;
use crate::world::evidence::Rule;

/// Notes that a proposal was acknowledged at `index`. A cluster is known by its first controller.
pub(crate) fn note_acknowledgement(cluster: u64, index: u64) {
    world::with(|w| {
        let newest = w.history.evidence.acknowledged.entry(cluster).or_default();
        *newest = index.max(*newest);
    });
}

/// The index that a read which begins now must reach.
pub(crate) fn begin(cluster: u64) -> u64 {
    world::with(|w| w.history.evidence.acknowledged.get(&cluster).copied().unwrap_or(0))
}

/// Checks a read that `member` answers from the state at `index`.
pub(crate) fn check_answer(member: u64, index: u64, needed: u64) {
    world::with(|w| {
        let holds = index >= needed || w.history.evidence.has_lost_entries;
        require(w, Rule::Read, holds, || {
            format!("member {member} reads at entry {index}, after entry {needed} was acknowledged")
        });
    });
}
