//! Rebuilds the state from a stopped controller's snapshot and log.

use std::collections::BTreeSet;

use flurm_model::{Cluster, Command};
use flurm_raft::{Archive, Archived, ArchivedEntry, StateMachine, offline};
use flurm_rt::Env;

use super::Stopped;
use super::error::RecoveryError;
use crate::Replica;
use crate::controller::replica::cannot_apply;

/// The state after a controller's whole log.
pub struct Replayed {
    /// The state.
    pub cluster: Cluster,
    /// The index of the last entry.
    pub last_index: u64,
    /// Commands that the controller did not know to be committed. They are included, because they
    /// may have been acknowledged.
    pub uncommitted: usize,
    /// Entries that the controller appended as a leader without a quorum. They are left out,
    /// because its successor may have given their job IDs to other jobs.
    pub dropped: usize,
    /// Why the controller had halted, if it had.
    pub halted: Option<String>,
}

impl<E: Env> Stopped<E> {
    /// Applies every entry except those at the indexes `skipped`. Changes no file.
    ///
    /// # Errors
    /// There is no state, it is damaged or of another cluster, or an entry cannot be applied.
    pub async fn replay(&self, skipped: &[u64]) -> Result<Replayed, RecoveryError> {
        let (fs, dir) = (self.setup.env().fs(), self.folder());
        let empty = || RecoveryError::NoState(dir.to_owned());
        let mut archive = offline::read(fs, dir).await?.ok_or_else(empty)?;
        if archive.cluster != self.config.cluster {
            return Err(RecoveryError::OtherCluster {
                dir: dir.to_owned(),
                cluster: archive.cluster,
            });
        }
        let halted = flurm_raft::halt_reason(fs, dir).await.ok().flatten();
        let dropped = offline::unacknowledged(fs, dir, &archive).await;
        flurm_base::sometimes!(dropped > 0, "a recovery dropped the entries of an isolated leader");
        archive.entries.truncate(archive.entries.len() - dropped);
        let replayed = replay(&archive, skipped)?;
        replayed
            .cluster
            .is_configured()
            .then_some(Replayed { dropped, halted, ..replayed })
            .ok_or_else(empty)
    }
}

/// The indexes of the entries that a replay must skip: those that were discarded after a panic in
/// `apply`, and the discards themselves.
pub fn discarded_entries<'a>(
    entries: impl IntoIterator<Item = &'a ArchivedEntry>,
) -> BTreeSet<u64> {
    /// No discard is longer, so other entries need not be decoded.
    const DISCARD_BYTES_MAX: usize = 64;
    let mut discarded = BTreeSet::new();
    let mut oldest = None;
    for entry in entries {
        let oldest = *oldest.get_or_insert(entry.index);
        if let Archived::Command(bytes) = &entry.what
            && bytes.len() <= DISCARD_BYTES_MAX
            && let Some(range) = Command::decode(bytes).ok().and_then(|it| it.discards(entry.index))
        {
            discarded.extend(range.start.max(oldest)..=entry.index);
        }
    }
    discarded
}

fn replay(archive: &Archive, skipped: &[u64]) -> Result<Replayed, RecoveryError> {
    let mut replica = Replica::default();
    let covered = archive.snapshot.as_ref().map(|snapshot| snapshot.index);
    if let Some(snapshot) = &archive.snapshot {
        replica.restore(&snapshot.data).map_err(RecoveryError::Snapshot)?;
    }
    let entries = || archive.entries.iter().filter(|entry| covered < Some(entry.index));
    if entries().next().is_some_and(|first| first.index != covered.map_or(0, |last| last + 1)) {
        return Err(RecoveryError::SnapshotMissing);
    }
    let commands = || {
        entries().filter_map(|entry| match &entry.what {
            Archived::Command(bytes) => Some((entry, bytes)),
            Archived::Blank | Archived::Members(_) => None,
        })
    };
    if let Some(index) = skipped.iter().find(|it| commands().all(|(one, _)| one.index != **it)) {
        return Err(RecoveryError::NoSuchCommand(*index));
    }
    let mut left_out = discarded_entries(&archive.entries);
    left_out.extend(skipped);
    for (entry, bytes) in commands().filter(|(entry, _)| !left_out.contains(&entry.index)) {
        replica.apply(entry.index, entry.term, bytes);
        replica.failure().map_or(Ok(()), Err).map_err(RecoveryError::Replica)?;
        if let Some((index, cause)) = replica.stall() {
            return Err(RecoveryError::Replica(cannot_apply(index, &cause)));
        }
    }
    Ok(Replayed {
        cluster: replica.into_cluster(),
        last_index: entries().next_back().map(|entry| entry.index).or(covered).unwrap_or(0),
        uncommitted: commands().filter(|(entry, _)| archive.committed < Some(entry.index)).count(),
        dropped: 0,
        halted: None,
    })
}

#[cfg(test)]
mod tests {
    use flurm_base::Time;
    use flurm_model::{ClusterAct, Operation};

    use super::*;

    #[test]
    fn an_entry_that_cannot_be_applied_is_named_and_can_be_set_aside() {
        let finalize =
            Operation::OfCluster { act: ClusterAct::Finalize(18) }.at(Time::EPOCH).encode();
        let entry = |(index, bytes): (u64, Vec<u8>)| ArchivedEntry {
            index,
            term: 1,
            what: Archived::Command(bytes.into()),
        };
        let archive = Archive {
            cluster: String::new(),
            member: 1,
            entries: (0..).zip([vec![0xC1, 17, 200], finalize]).map(entry).collect(),
            committed: Some(0),
            snapshot: None,
            cut: None,
        };
        assert!(replay(&archive, &[]).err().unwrap().to_string().contains("--skip-entry 0"));
        assert!(
            replay(&archive, &[0, 2]).err().unwrap().to_string().contains("no command at index 2")
        );
        let replayed = replay(&archive, &[0]).unwrap();
        assert_eq!(
            (replayed.cluster.version(), replayed.last_index, replayed.uncommitted),
            (18, 1, 1)
        );
    }
}
