//! Rebuilds the state at a log index by applying entries to a snapshot, or to the empty state.

use std::ops::RangeInclusive;

use flurm_base::Time;
use flurm_base::panics::contain;
use flurm_host::controller::recovery::discarded_entries;
use flurm_model::{Applied, Cluster, Command};
use flurm_query::events::EventLog;
use flurm_raft::{Archive, Archived, ArchivedEntry};

use super::error::OfflineError;

/// The state after a log entry.
pub(super) struct State {
    pub(super) cluster: Cluster,
    /// The time of the last command; the scheduler plans from there.
    pub(super) now: Time,
    /// The events since the start of the replay.
    pub(super) events: EventLog,
    /// `None` in a backup, and before the first entry.
    pub(super) index: Option<u64>,
}

/// The indexes whose states can be rebuilt. Entries before the snapshot are of use only while the
/// log still begins at index 0.
pub(super) fn range(archive: &Archive) -> Result<RangeInclusive<u64>, OfflineError> {
    let covered = archive.snapshot.as_ref().map(|snapshot| snapshot.index);
    let (first, last) = (archive.entries.first(), archive.entries.last());
    let (first, last) = (first.map(|entry| entry.index), last.map(|entry| entry.index));
    match (first, covered) {
        (Some(0), _) if covered <= last => Ok(0..=last.unwrap_or(0)),
        (_, Some(covered)) if first <= Some(covered + 1) => {
            Ok(covered..=covered.max(last.unwrap_or(0)))
        }
        (None, _) => Err(OfflineError::EmptyLog),
        (Some(first), _) => Err(OfflineError::SnapshotMissing(first)),
    }
}

pub(super) fn entry(archive: &Archive, index: u64) -> Option<&ArchivedEntry> {
    let offset = index.checked_sub(archive.entries.first()?.index)?;
    archive.entries.get(usize::try_from(offset).ok()?)
}

/// Decodes an entry; `None` if it holds no command.
pub(super) fn command(entry: &ArchivedEntry) -> Result<Option<Command>, OfflineError> {
    let Archived::Command(bytes) = &entry.what else { return Ok(None) };
    let failed = |source| OfflineError::Undecodable { index: entry.index, source };
    Command::decode(bytes).map(Some).map_err(failed)
}

fn restore(bytes: &[u8]) -> Result<Cluster, OfflineError> {
    Cluster::restore(bytes).map_err(OfflineError::Snapshot)
}

impl State {
    /// A state without a log before it.
    pub(super) fn of(cluster: Cluster, now: Time, index: Option<u64>) -> Self {
        let mut events = EventLog::default();
        events.restored(&cluster);
        events.restored_at(index.unwrap_or(0));
        Self { cluster, now, events, index }
    }

    /// The earliest state of `archive`.
    pub(super) fn first(archive: &Archive) -> Result<Self, OfflineError> {
        let start = *range(archive)?.start();
        let Some(snapshot) = archive.snapshot.as_ref().filter(|snapshot| snapshot.index == start)
        else {
            let (cluster, events) = (Cluster::default(), EventLog::default());
            return Ok(Self { cluster, now: Time::EPOCH, events, index: None });
        };
        let cluster = restore(&snapshot.data)?;
        // A snapshot has no time of its own.
        let covered = archive.entries.iter().rev().filter(|entry| entry.index <= start);
        let logged = covered.into_iter().find_map(|entry| command(entry).ok()??.time());
        let of_jobs = cluster.jobs().map(|job| job.end.max(job.start).max(Some(job.submit)));
        let of_nodes = cluster.nodes().map(|node| node.registered);
        let now = logged.or_else(|| of_jobs.chain(of_nodes).flatten().max());
        Ok(Self::of(cluster, now.unwrap_or(Time::EPOCH), Some(start)))
    }

    /// Applies the entries up to `index`, and passes the result of each command to `observe`. After
    /// an error, `self.index` is the last entry that was applied, and the state is unusable.
    pub(super) fn advance(
        &mut self,
        archive: &Archive,
        index: u64,
        mut observe: impl FnMut(u64, &Applied),
    ) -> Result<(), OfflineError> {
        let discarded = discarded_entries(&archive.entries);
        for next in self.index.map_or(0, |last| last + 1)..=index {
            let entry = entry(archive, next).ok_or(OfflineError::EntryMissing(next))?;
            if let Some(command) = command(entry)?.filter(|_| !discarded.contains(&next)) {
                let applied = contain(|| self.cluster.apply(&command))
                    .map_err(|panic| OfflineError::Apply { index: next, source: panic })?;
                self.events.applied(next, &command, &applied.events, &self.cluster);
                self.now = command.time().unwrap_or(self.now);
                observe(next, &applied);
            }
            // The controller continued from its snapshot, which an older release may have written.
            if let Some(snapshot) = archive.snapshot.as_ref().filter(|it| it.index == next) {
                self.cluster = restore(&snapshot.data)?;
            }
            self.index = Some(next);
        }
        Ok(())
    }
}
