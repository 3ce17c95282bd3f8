//! The part of the replica oracle that checks snapshots. It compares structures, so it covers the
//! indexes and counters that a restore derives and that no snapshot contains.

use std::collections::{BTreeMap, BTreeSet};

use flurm_model::Cluster;

/// Restored replicas are compared with the others at every entry whose index is a multiple of this.
const STRIDE: u64 = 8;
/// The first replica to apply an entry whose index is a multiple of this is also restored from a snapshot,
/// because most runs are too short to take one.
const SNAPSHOT_STRIDE: u64 = 5 * STRIDE;
/// Number of states that are kept for replicas that lag.
const STATES_MAX: usize = 32;
/// Jobs and nodes above which a state is too large to compare so often.
const RECORDS_MAX: usize = 1_000;

/// Recent states, and the members that have restored a snapshot.
#[derive(Default)]
pub(crate) struct Restores {
    /// By epoch and index: the first member to apply the entry, and its state.
    states: BTreeMap<(u64, u64), (u64, Cluster)>,
    restored: BTreeSet<u64>,
}

impl Restores {
    pub(crate) fn note_restore(&mut self, member: u64) {
        self.restored.insert(member);
    }

    /// Compares a member's state with the first one at that position, if either was restored.
    pub(crate) fn compare(
        &mut self,
        member: u64,
        position: (u64, u64),
        own: &Cluster,
    ) -> Result<(), String> {
        let index = position.1;
        if !index.is_multiple_of(STRIDE) || own.jobs_count() > RECORDS_MAX {
            return Ok(());
        }
        let Some((first, known)) = self.states.get(&position) else {
            if own.nodes_from(RECORDS_MAX).next().is_none() {
                if index.is_multiple_of(SNAPSHOT_STRIDE) {
                    check_snapshot(own, &own.snapshot())?;
                }
                self.states.insert(position, (member, own.clone()));
            }
            if self.states.len() > STATES_MAX {
                self.states.pop_first();
            }
            return Ok(());
        };
        if !self.restored.contains(&member) && !self.restored.contains(first) {
            return Ok(());
        }
        expect_equal(known, own).map_err(|text| {
            format!("after a restore, members {first} and {member} differ at entry {index}: {text}")
        })
    }
}

/// Checks that restoring `snapshot` gives the state from which it was taken.
pub(crate) fn check_snapshot(live: &Cluster, snapshot: &[u8]) -> Result<(), String> {
    let restored = Cluster::restore(snapshot).map_err(|error| error.to_string());
    restored
        .and_then(|restored| expect_equal(live, &restored))
        .map_err(|text| format!("a snapshot does not restore its state: {text}"))
}

/// Describes the first difference by the fields that enclose it.
fn expect_equal(one: &Cluster, other: &Cluster) -> Result<(), String> {
    if one == other {
        return Ok(());
    }
    let (one, other) = (format!("{one:#?}"), format!("{other:#?}"));
    let mut path = Vec::new();
    for (line, other_line) in one.lines().zip(other.lines()) {
        path.truncate((line.len() - line.trim_start().len()) / 4);
        path.push(line.trim());
        if line != other_line {
            return Err(format!("`{}` became `{}`", path.join(" "), other_line.trim()));
        }
    }
    Err("a field that is not printed differs".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_snapshot_is_reported() {
        let state = Cluster::default();
        let snapshot = state.snapshot();
        assert_eq!(check_snapshot(&state, &snapshot), Ok(()));
        assert!(check_snapshot(&state, &snapshot[..snapshot.len() - 1]).is_err());
    }
}
