//! Summarizes warnings and errors that repeat.
//!
//! The first is written, and identical ones are counted. The count is written after [`SUMMARY_FIRST`]
//! and then at doubling intervals. An info record from the same source file ends the counting,
//! because it may report a recovery, after which the same failure is a new one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use tracing::Level;

use super::record::Record;

const SUMMARY_FIRST: Duration = Duration::from_secs(5 * 60);
const SUMMARY_MAX: Duration = Duration::from_secs(60 * 60);
/// Interval between the searches for summaries that are due.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// Limits of the messages that are tracked; others are always written.
const MESSAGES_MAX: usize = 16_384;
const MESSAGE_BYTES_MAX: usize = 2_048;

struct Repeating {
    /// Its `repeated` counts the records that were not written.
    record: Record,
    due: Instant,
    interval: Duration,
}

/// The recent warnings and errors.
#[derive(Default)]
pub(super) struct Repeats {
    /// By source file and text.
    files: BTreeMap<&'static str, BTreeMap<String, Repeating>>,
    next_sweep: Option<Instant>,
}

impl Repeats {
    /// Returns the records to write: summaries that are due, then `record` unless it repeats.
    pub(super) fn admit(&mut self, record: Record, now: Instant) -> Vec<Record> {
        let mut records = self.sweep(now);
        let file = record.metadata.file().unwrap_or_default();
        match *record.metadata.level() {
            Level::ERROR | Level::WARN => {
                let tracked: usize = self.files.values().map(BTreeMap::len).sum();
                let (messages, text) = (self.files.entry(file).or_default(), record.text());
                if let Some(known) = messages.get_mut(&text) {
                    known.record.repeated += 1;
                    return records;
                }
                if tracked < MESSAGES_MAX && text.len() <= MESSAGE_BYTES_MAX {
                    let (record, due) = (record.clone(), now + SUMMARY_FIRST);
                    messages.insert(text, Repeating { record, due, interval: SUMMARY_FIRST });
                }
            }
            Level::INFO => {
                let ended = self.files.remove(file).unwrap_or_default().into_values();
                records.extend(ended.map(|it| it.record).filter(|record| record.repeated > 0));
            }
            _ => {}
        }
        records.push(record);
        records
    }

    /// Returns the summaries that are due, and forgets the messages that did not repeat.
    fn sweep(&mut self, now: Instant) -> Vec<Record> {
        let mut summaries = Vec::new();
        if self.next_sweep.is_some_and(|next| now < next) {
            return summaries;
        }
        self.next_sweep = Some(now + SWEEP_INTERVAL);
        for messages in self.files.values_mut() {
            messages.retain(|_, known| now < known.due || known.record.repeated > 0);
            for known in messages.values_mut().filter(|known| known.due <= now) {
                summaries.push(known.record.clone());
                known.record.repeated = 0;
                known.interval = (known.interval * 2).min(SUMMARY_MAX);
                known.due = now + known.interval;
            }
        }
        summaries
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::tests::record;
    use super::*;

    fn counts(records: &[Record]) -> Vec<u64> {
        records.iter().map(|record| record.repeated).collect()
    }

    #[test]
    fn a_warning_every_ten_seconds_is_written_five_times_in_two_hours() {
        let (mut repeats, start) = (Repeats::default(), Instant::now());
        let warning = record(|| tracing::warn!("disk full"));
        let admit =
            |tick: u64| repeats.admit(warning.clone(), start + Duration::from_secs(tick * 10));
        let written: Vec<Record> = (0..720).flat_map(admit).collect();
        assert_eq!(counts(&written), [0, 29, 60, 120, 240]);
    }

    #[test]
    fn a_failure_after_a_recovery_or_a_quiet_time_is_written_again() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        let failure = record(|| tracing::error!("no quorum"));
        assert_eq!(counts(&repeats.admit(failure.clone(), now)), [0]);
        assert!(repeats.admit(failure.clone(), now).is_empty());
        assert_eq!(counts(&repeats.admit(record(|| tracing::info!("recovered")), now)), [1, 0]);
        assert_eq!(counts(&repeats.admit(failure.clone(), now)), [0]);
        assert_eq!(counts(&repeats.admit(failure, now + SUMMARY_FIRST)), [0]);
    }

    #[test]
    fn warnings_about_different_jobs_are_all_written() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        for job in 1..4 {
            assert_eq!(repeats.admit(record(|| tracing::warn!(job, "failed")), now).len(), 1);
        }
    }
}
