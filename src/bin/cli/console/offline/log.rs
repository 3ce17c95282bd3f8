//! The `log` command: one row per entry, without scripts or environments.

use std::fmt::{self, Write as _};
use std::ops::RangeInclusive;

use flurm_model::{Applied, Event, Operation, Reply};
use flurm_raft::{Archive, Archived, ArchivedEntry};
use serde::Serialize;

use super::error::OfflineError;
use super::replay::{self, State};

/// Maximum effects listed for one entry.
const EFFECTS_MAX: usize = 6;

/// A log entry.
#[derive(Serialize)]
pub(in crate::cli::console) struct LogRow {
    pub(in crate::cli::console) index: u64,
    pub(in crate::cli::console) term: u64,
    /// Unix seconds; `None` for Raft's own entries.
    pub(in crate::cli::console) time: Option<i64>,
    /// False if the directory does not show the entry to be committed.
    pub(in crate::cli::console) committed: bool,
    pub(in crate::cli::console) command: String,
    /// Empty for entries whose state cannot be rebuilt.
    pub(in crate::cli::console) effects: String,
}

/// Lists the retained entries within `indexes`.
pub(super) fn rows(
    archive: &Archive,
    indexes: RangeInclusive<u64>,
) -> Result<Vec<LogRow>, OfflineError> {
    let entries = archive.entries.iter().filter(|entry| indexes.contains(&entry.index));
    let mut rows: Vec<LogRow> = entries.map(|entry| row(archive, entry)).collect();
    let Some(last) = rows.last().map(|row| row.index) else { return Ok(rows) };
    let mut note = |index: u64, text: &dyn Fn() -> String| {
        if let Ok(at) = rows.binary_search_by_key(&index, |row| row.index) {
            rows[at].effects = text();
        }
    };
    let mut state = State::first(archive)?;
    let replayed = state.advance(archive, last, |index, applied| note(index, &|| effects(applied)));
    if let Err(error) = replayed {
        note(state.index.map_or(0, |last| last + 1), &|| error.to_string());
    }
    Ok(rows)
}

fn row(archive: &Archive, entry: &ArchivedEntry) -> LogRow {
    let command = replay::command(entry).ok().flatten();
    let (name, effects) = match (&entry.what, &command) {
        (Archived::Blank, _) => (String::from("NewLeader"), String::new()),
        (Archived::Members(members), _) => (String::from("Membership"), members.join(", ")),
        (Archived::Command(_), Some(command)) => (variant_name(&command.operation), String::new()),
        (Archived::Command(_), None) => (String::from("Unreadable"), String::new()),
    };
    LogRow {
        index: entry.index,
        term: flurm_raft::term_in_epoch(entry.term),
        time: command.and_then(|command| command.time()).map(|at| at.secs()),
        committed: Some(entry.index) <= super::committed(archive),
        command: name,
        effects,
    }
}

/// Takes the name from the start of the `Debug` output, and stops it before the fields.
fn variant_name(operation: &Operation) -> String {
    struct FirstWord(String);
    impl fmt::Write for FirstWord {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            text.clone_into(&mut self.0);
            Err(fmt::Error)
        }
    }
    let mut name = FirstWord(String::new());
    // The error is the writer's own.
    let _ = write!(name, "{operation:?}");
    name.0
}

fn effects(applied: &Applied) -> String {
    match &applied.reply {
        Reply::Refused(refusal) => return format!("refused: {}", refusal.errno),
        Reply::Stale => return String::from("stale"),
        _ => {}
    }
    let mut all: Vec<String> = applied.events.iter().take(EFFECTS_MAX).map(effect).collect();
    all.dedup();
    let more = applied.events.len().saturating_sub(EFFECTS_MAX);
    all.extend((more > 0).then(|| format!("{more} more")));
    all.join(", ")
}

fn effect(event: &Event) -> String {
    match event {
        Event::Configured => String::from("configuration changed"),
        Event::JobSubmitted(job) => format!("job {job} submitted"),
        Event::JobChanged(job) => format!("job {job} changed"),
        Event::JobStarted(job, _) => format!("job {job} started"),
        Event::JobEnding(job, _) => format!("job {job} completing"),
        Event::JobEnded(job, _) => format!("job {job} finished"),
        Event::JobRequeued(job, _) => format!("job {job} requeued"),
        Event::JobPurged(job) => format!("job {job} purged"),
        Event::JobSuspended(job, _) => format!("job {job} suspended"),
        Event::JobResumed(job, _) => format!("job {job} resumed"),
        Event::BurstOver(job) => format!("burst buffer of job {job} released"),
        Event::StepEnded(job, step) => format!("step {job}.{step} finished"),
        Event::StepChanged(job, step) => format!("step {job}.{step} changed"),
        Event::NodeChanged(node) => format!("node {node} changed"),
        Event::NodeRemoved(node) => format!("node {node} removed"),
        Event::PartitionChanged(name) => format!("partition {name} changed"),
        Event::PartitionRemoved(name) => format!("partition {name} removed"),
    }
}
