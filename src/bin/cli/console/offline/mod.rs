//! A backup or a data directory, queried with the controller's own code and root's view.

pub(crate) mod error;
mod files;
mod log;
mod replay;

use std::cell::OnceCell;
use std::ops::RangeInclusive;
use std::path::Path;

use flurm_base::Time;
use flurm_ctld::StartEstimates;
use flurm_query::inspect::{self, Caller, Context, Query, QueryError, Reply};
use flurm_raft::Archive;
use serde::Serialize;

use self::error::OfflineError;
use super::command::Seek;
pub(super) use log::LogRow;
use replay::State;

/// Entries that `log` lists if it is not given both ends.
const LOG_ROWS: u64 = 20;

/// A past state of the cluster.
pub(super) struct Offline {
    /// `None` for a backup.
    archive: Option<Archive>,
    state: State,
    /// The plan for `state`, computed on first use.
    estimates: OnceCell<StartEstimates>,
    /// Warnings about the files, for the user.
    pub(super) warnings: Vec<String>,
}

/// Where the console is in the log.
#[derive(Serialize)]
pub(super) struct Position {
    pub(super) cluster: String,
    /// Unix seconds of the last command, or of the backup.
    pub(super) time: i64,
    /// `None` for a backup.
    #[serde(flatten)]
    pub(super) log: Option<LogPosition>,
}

/// The Raft state of a data directory.
#[derive(Serialize)]
pub(super) struct LogPosition {
    pub(super) index: u64,
    pub(super) term: Option<u64>,
    /// False if the directory does not show the entry to be committed.
    pub(super) committed: bool,
    /// The Raft ID of the directory's controller.
    pub(super) member: u64,
    pub(super) first_index: u64,
    pub(super) last_index: u64,
    pub(super) commit_index: Option<u64>,
    pub(super) snapshot_index: Option<u64>,
}

/// The last index that is known to be committed. The log records that with a delay.
fn committed(archive: &Archive) -> Option<u64> {
    archive.committed.max(archive.snapshot.as_ref().map(|snapshot| snapshot.index))
}

impl Offline {
    pub(super) async fn backup(path: &Path) -> Result<Self, OfflineError> {
        let (header, cluster) = files::backup(path).await?;
        let state = State::of(cluster, header.taken, None);
        Ok(Self { archive: None, state, estimates: OnceCell::new(), warnings: Vec::new() })
    }

    /// Opens a data directory at `index`, or else at the last entry that can be applied.
    pub(super) async fn directory(path: &Path, index: Option<u64>) -> Result<Self, OfflineError> {
        let archive = files::archive(path)?;
        let halted = files::halt_reason(path).await;
        let mut warnings =
            Vec::from_iter(halted.map(|why| format!("its controller halted: {why}")));
        let torn = archive.cut.as_ref();
        warnings.extend(
            torn.map(|cut| format!("the end of the log is incomplete, and ignored: {cut}")),
        );
        let wanted =
            index.map_or_else(|| Ok(*replay::range(&archive)?.end()), |it| check(&archive, it))?;
        let mut state = State::first(&archive)?;
        if let Err(text) = state.advance(&archive, wanted, |_, _| {}) {
            let (None, Some(last)) = (index, state.index) else { return Err(text) };
            warnings.push(format!("{text}; stopped before it"));
            state = State::first(&archive)?;
            state.advance(&archive, last, |_, _| {})?;
        }
        Ok(Self { archive: Some(archive), state, estimates: OnceCell::new(), warnings })
    }

    pub(super) fn now(&self) -> Time {
        self.state.now
    }

    pub(super) fn query(&self, query: &Query) -> Result<Reply, QueryError> {
        let (cluster, now) = (&self.state.cluster, self.state.now);
        let estimates = self.estimates.get_or_init(|| inspect::estimate(cluster, now));
        let context = Context { cluster, now, estimates, caller: &Caller::root() };
        inspect::answer_with_events(query, &context, Some(&self.state.events))
    }

    /// Moves to another index. After an error the position is unchanged.
    pub(super) fn seek(&mut self, seek: Seek) -> Result<(), OfflineError> {
        let archive = self.archive.as_ref().ok_or(OfflineError::BackupHasNoLog)?;
        let here = self.state.index.unwrap_or(0);
        let index = match seek {
            Seek::To(index) => index,
            Seek::Forward(count) => here.saturating_add(count),
            Seek::Back(count) => here
                .checked_sub(count)
                .ok_or_else(|| with_range(archive, "there is no index below 0"))?,
        };
        check(archive, index)?;
        if index < here {
            self.state = State::first(archive)?;
        }
        self.estimates.take();
        let result = self.state.advance(archive, index, |_, _| {});
        if result.is_err() {
            self.state = State::first(archive)?;
            self.state.advance(archive, here, |_, _| {})?;
        }
        result
    }

    /// Lists entries; by default those that lead to the current index.
    pub(super) fn log(
        &self,
        from: Option<u64>,
        to: Option<u64>,
    ) -> Result<Vec<LogRow>, OfflineError> {
        let archive = self.archive.as_ref().ok_or(OfflineError::BackupHasNoLog)?;
        let here = self.state.index.unwrap_or(0);
        let to = to.unwrap_or_else(|| from.map_or(here, |from| from.saturating_add(LOG_ROWS - 1)));
        let from = from.unwrap_or_else(|| here.saturating_sub(LOG_ROWS - 1));
        let rows = log::rows(archive, from..=to)?;
        match archive.entries.first().zip(archive.entries.last()) {
            _ if !rows.is_empty() => Ok(rows),
            Some((first, last)) => {
                Err(OfflineError::NoEntries { from, to, first: first.index, last: last.index })
            }
            None => Err(OfflineError::OnlySnapshot),
        }
    }

    pub(super) fn position(&self) -> Position {
        let log = self.archive.as_ref().zip(self.state.index).and_then(|(archive, index)| {
            let (range, snapshot) = (replay::range(archive).ok()?, archive.snapshot.as_ref());
            let term = replay::entry(archive, index).map(|entry| entry.term);
            Some(LogPosition {
                index,
                term: term
                    .or(snapshot.map(|snapshot| snapshot.term))
                    .map(flurm_raft::term_in_epoch),
                committed: Some(index) <= committed(archive),
                member: archive.member,
                first_index: *range.start(),
                last_index: *range.end(),
                commit_index: committed(archive),
                snapshot_index: snapshot.map(|snapshot| snapshot.index),
            })
        });
        let own = &self.state.cluster.settings().cluster_name;
        let cluster = self.archive.as_ref().map_or(own, |archive| &archive.cluster).clone();
        Position { cluster, time: self.state.now.secs(), log }
    }
}

fn check(archive: &Archive, index: u64) -> Result<u64, OfflineError> {
    let problem = match replay::entry(archive, index) {
        _ if replay::range(archive)?.contains(&index) => return Ok(index),
        Some(_) => format!("entry {index} precedes the snapshot, so only `log` can show it"),
        None => format!("index {index} is not retained"),
    };
    Err(with_range(archive, &problem))
}

fn with_range(archive: &Archive, problem: &str) -> OfflineError {
    match replay::range(archive).map(RangeInclusive::into_inner) {
        Ok((first, last)) => OfflineError::OutOfRange { problem: problem.to_owned(), first, last },
        Err(text) => text,
    }
}
