//! Records which entries a leader without a quorum has not acknowledged.
//!
//! A recovery keeps the entries after the stored commit index, which lags. A successor may have
//! reused their indexes, and so their job IDs. The marker lets the recovery drop those that this
//! member is known never to have acknowledged. It is a hint: without it, they are all kept.
//!
//! The file is one line: the format, the term, the first such index, and the CRC-32C of the three.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flurm_rt::{AsyncRuntime, Env, Fs, Instant, WatchReceiver};

use crate::config::Config;
use crate::machine::StateMachine;
use crate::status::{Role, Status, StatusWatch};
use crate::storage::archive::Archive;
use crate::transport::link::{StopWatch, stopped};
use crate::transport::server::Raft;

pub(crate) const ISOLATED_FILE: &str = "isolated";
const FORMAT: u64 = 1;
const BYTES_MAX: usize = 128;

/// The entries of `term` from index `first` on were not acknowledged by their leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    term: u64,
    first: u64,
}

impl Marker {
    fn encode(self) -> String {
        let fields = format!("{FORMAT} {} {}", self.term, self.first);
        format!("{fields} {}\n", crc32c::crc32c(fields.as_bytes()))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(bytes).ok()?.split(' ').skip(1);
        let marker =
            Self { term: fields.next()?.parse().ok()?, first: fields.next()?.parse().ok()? };
        (marker.encode().as_bytes() == bytes).then_some(marker)
    }

    /// Returns the marker in `dir`, if there is a valid one.
    pub(crate) async fn read<F: Fs>(fs: &F, dir: &Path) -> Option<Self> {
        Self::decode(&fs.read(&dir.join(ISOLATED_FILE), BYTES_MAX).await.ok()?)
    }

    /// Returns how many entries at the end of `archive` it covers. It covers none once one of them
    /// is committed or a later leader has kept them.
    pub(crate) fn covered(self, archive: &Archive) -> usize {
        let snapshot = archive.snapshot.as_ref().map(|snapshot| snapshot.index);
        if archive.committed.max(snapshot) >= Some(self.first) {
            return 0;
        }
        let newest = archive.entries.iter().rev();
        newest.take_while(|entry| entry.term == self.term && entry.index >= self.first).count()
    }
}

/// Writes the marker while this member leads without a quorum, and removes it afterwards.
pub(crate) struct IsolationRecorder<E: Env, S: StateMachine> {
    pub(crate) env: E,
    pub(crate) config: Arc<Config>,
    pub(crate) raft: Raft<E, S>,
    pub(crate) status: StatusWatch<E>,
    /// The last entry at startup. An earlier process may have acknowledged all up to it.
    pub(crate) inherited: Option<u64>,
}

impl<E: Env, S: StateMachine> IsolationRecorder<E, S> {
    /// Runs until the node stops.
    pub(crate) async fn run(mut self, mut stop: StopWatch<E>) {
        E::Rt::select2(Box::pin(stopped::<E>(&mut stop)), Box::pin(self.record())).await;
    }

    fn path(&self) -> PathBuf {
        self.config.folder.join(ISOLATED_FILE)
    }

    async fn record(&mut self) -> Option<()> {
        let mut stored = Marker::read(self.env.fs(), &self.config.folder).await;
        loop {
            if let Some(marker) = stored.take() {
                self.status.until(|status| status.committed >= Some(marker.first)).await?;
                if let Err(error) = self.remove().await {
                    tracing::warn!("could not remove {}: {error}", self.path().display());
                }
            }
            let inherited = self.inherited;
            let is_waiting = |status: &Status| {
                status.role == Role::Leader && status.committed.max(inherited) < status.last_log
            };
            self.status.until(is_waiting).await?;
            E::Rt::sleep(self.config.heartbeat.duration()).await;
            stored = self.unacknowledged();
            let Some(marker) = stored else { continue };
            flurm_base::sometimes!("a leader recorded that it had no quorum");
            let (path, text) = (self.path(), marker.encode());
            if let Err(error) = self.env.fs().replace(&path, text.as_bytes(), 0o600).await {
                tracing::warn!("could not write {}: {error}", path.display());
            }
        }
    }

    /// Returns the marker if this member leads, has uncommitted entries and has lost its quorum.
    fn unacknowledged(&self) -> Option<Marker> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let silence = metrics.last_quorum_acked.as_ref().map(|at| Instant::elapsed(&**at))?;
        let known = metrics.local_committed.map(|id| id.index).max(self.inherited);
        let is_isolated = metrics.state.is_leader()
            && self.config.election_min.duration() <= silence
            && known < metrics.last_log_index;
        let first = known.map_or(0, |index| index + 1);
        is_isolated.then_some(Marker { term: metrics.current_term, first })
    }

    async fn remove(&self) -> io::Result<()> {
        self.env.fs().remove(&self.path()).await?;
        self.env.fs().sync_dir(&self.config.folder).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::archive::{Archived, ArchivedEntry};

    const MARKER: Marker = Marker { term: 2, first: 3 };

    #[test]
    fn a_changed_marker_is_ignored() {
        let bytes = MARKER.encode().into_bytes();
        assert_eq!(Marker::decode(&bytes), Some(MARKER));
        for index in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[index] ^= 1;
            assert_eq!(Marker::decode(&changed), None, "byte {index}");
        }
    }

    #[test]
    fn only_an_uncommitted_tail_of_the_same_term_is_covered() {
        let covered = |terms: &[u64], committed| {
            let entry = |(index, &term)| ArchivedEntry { index, term, what: Archived::Blank };
            MARKER.covered(&Archive {
                cluster: String::new(),
                member: 1,
                entries: (0..).zip(terms).map(entry).collect(),
                committed: Some(committed),
                snapshot: None,
                cut: None,
            })
        };
        assert_eq!(covered(&[1, 2, 2, 2, 2], 1), 2);
        assert_eq!(covered(&[1, 1, 1, 1, 2], 1), 1, "an earlier leader's entry");
        assert_eq!(covered(&[1, 2, 2, 2, 2], 3), 0, "the quorum returned");
        assert_eq!(covered(&[1, 2, 2, 2, 3], 1), 0, "a successor kept them");
    }
}
