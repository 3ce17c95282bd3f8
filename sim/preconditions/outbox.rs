//! The precondition of `Trim` in tla/Accounting: a majority of the stores has had the entries.

use flurm_dbd::journal;
use flurm_dbd::replication::Cursor;
use flurm_store::Memory;

use super::require;
use crate::world::evidence::Rule;
use crate::world::{MachineId, World};

/// Notes how far the store on `machine` is after a commit. A later loss of it does not count,
/// because the leader cannot know of that in time.
pub(crate) fn note_commit(w: &mut World, machine: MachineId, tables: &mut Memory) {
    let evidence = &mut w.history.evidence;
    if let Ok(cursor) = journal::cursor(tables, evidence.site.options.text("ClusterName")) {
        let furthest = evidence.store_cursors.entry(machine).or_default();
        *furthest = cursor.max(*furthest);
    }
}

/// Checks a trim up to `through`, where `needed` stores are a majority.
pub(crate) fn check_trim(w: &mut World, through: Cursor, needed: usize) {
    let stored = w.history.evidence.store_cursors.values().filter(|it| **it >= through).count();
    require(w, Rule::Trim, stored >= needed, || {
        format!(
            "the outbox is trimmed to entry {}, which {stored} stores have had",
            through.sequence
        )
    });
}
