//! The time windows in which records are copied, and the checkpoints between runs.

use flurm_base::calendar::DAY_S;
use flurm_store::{StoreError, Tx};

use super::counter;
use crate::history::period::{HOUR_S, TIME_MAX};
use crate::history::rows::{Counter, Record};

/// How far a run reads back into the previous one, for records that reached slurmdbd late.
pub(super) const OVERLAP_S: i64 = DAY_S;
/// The records that a window should hold.
const WINDOW_RECORDS: usize = 5_000;

/// A kind of record that is copied by its end time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Jobs of a cluster.
    Jobs,
    /// Events of a cluster.
    Events,
    /// Transactions, which belong to no cluster.
    Transactions,
}

impl Subject {
    /// Its name in checkpoints and messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Jobs => "jobs",
            Self::Events => "events",
            Self::Transactions => "transactions",
        }
    }

    fn counters(self, cluster: &str) -> [String; 2] {
        ["from", "until"].map(|bound| format!("copy/{cluster}/{}/{bound}", self.name()))
    }
}

/// The end times whose records have been copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The earliest; 0 once the whole past has been read.
    pub from: i64,
    /// The start of the run that last caught up.
    pub until: i64,
}

impl Checkpoint {
    /// Covers nothing.
    pub const EMPTY: Self = Self { from: TIME_MAX, until: TIME_MAX };

    /// Reads a checkpoint.
    pub fn load(
        tx: &mut dyn Tx,
        cluster: &str,
        subject: Subject,
    ) -> Result<Option<Self>, StoreError> {
        let [from, until] = subject.counters(cluster);
        let bounds = counter(tx, &from)?.zip(counter(tx, &until)?);
        Ok(bounds.map(|(from, until)| Self { from: from.into(), until: until.into() }))
    }

    /// Writes the checkpoint.
    pub fn save(self, tx: &mut dyn Tx, cluster: &str, subject: Subject) -> Result<(), StoreError> {
        for (name, time) in subject.counters(cluster).into_iter().zip([self.from, self.until]) {
            Counter { name, last_id: u32::try_from(time).unwrap_or(0) }.put(tx)?;
        }
        Ok(())
    }

    /// Makes the next run read again the records that end after `time`.
    pub fn rewind(
        tx: &mut dyn Tx,
        cluster: &str,
        subject: Subject,
        time: i64,
    ) -> Result<(), StoreError> {
        match Self::load(tx, cluster, subject)? {
            Some(old) if time < old.until && old != Self::EMPTY => {
                Self { until: time, ..old }.save(tx, cluster, subject)
            }
            _ => Ok(()),
        }
    }

    /// Whether a job that ended at `time` was copied long enough after that to have all its steps.
    pub fn has_settled(self, time: i64) -> bool {
        (self.from.max(1)..self.until - HOUR_S).contains(&time)
    }
}

/// Windows from the present into the past, skipping what a checkpoint covers.
///
/// In this direction the history thins out, so a window that has grown meets no sudden load.
#[derive(Clone, Copy, Debug)]
pub struct Walk {
    began: i64,
    /// The earliest known activity. Only earlier windows may be longer than a day.
    active_from: i64,
    /// The checkpoint of an earlier run, until the windows reach it.
    earlier: Option<Checkpoint>,
    until: i64,
    width: i64,
}

impl Walk {
    /// Begins a run at `now`.
    pub const fn new(now: i64, active_from: i64, earlier: Option<Checkpoint>) -> Self {
        Self { began: now, active_from, earlier, until: TIME_MAX, width: HOUR_S }
    }

    /// Returns the next window, with an exclusive end. The first extends into the future.
    pub fn window(&self) -> Option<(i64, i64)> {
        let from = (self.until.min(self.began) - self.width).max(0);
        (self.until > 0).then_some((from, self.until))
    }

    /// Passes a window that held `records`. Returns the checkpoint to save once they are stored.
    pub fn advance(&mut self, records: usize) -> Option<Checkpoint> {
        self.until = self.window()?.0;
        let is_idle = records == 0 && self.until < self.active_from;
        let width = match records {
            _ if records > 2 * WINDOW_RECORDS => self.width / 2,
            _ if records < WINDOW_RECORDS / 2 => self.width * 2,
            _ => self.width,
        };
        self.width = width.clamp(1, if is_idle { TIME_MAX } else { DAY_S });
        if let Some(earlier) = self.earlier {
            if self.until > (earlier.until - OVERLAP_S).max(0) {
                return None;
            }
            (self.until, self.earlier) = (self.until.min(earlier.from), None);
        }
        Some(Checkpoint { from: self.until, until: self.began })
    }

    /// Shortens a window whose reply was too large. Returns false if it is one second long.
    pub fn narrow(&mut self) -> bool {
        let is_divisible = self.width > 1;
        self.width = (self.width / 8).max(1);
        is_divisible
    }

    /// The part of the time since the earliest known activity that has been passed.
    pub fn percent(&self) -> u8 {
        let passed =
            (self.began - self.until).max(0) * 100 / (self.began - self.active_from).max(1);
        if self.until == 0 { 100 } else { passed.min(99) as u8 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;

    fn windows(mut walk: Walk, limit: usize) -> (Vec<(i64, i64)>, Option<Checkpoint>) {
        let (mut all, mut saved) = (Vec::new(), None);
        while let Some(window) = walk.window().filter(|_| all.len() < limit) {
            all.push(window);
            saved = walk.advance(0).or(saved);
        }
        (all, saved)
    }

    #[test]
    fn interrupted_runs_leave_no_gap() {
        for limit in 1..60 {
            let active_from = NOW - 30 * DAY_S;
            let (mut read, saved) = windows(Walk::new(NOW, active_from, None), limit);
            // The first window saw only the records that existed then.
            read[0].1 = NOW;
            let later = NOW + 3 * DAY_S;
            let (more, saved) = windows(Walk::new(later, active_from, saved), usize::MAX);
            assert_eq!(saved, Some(Checkpoint { from: 0, until: later }));
            read.extend(more);
            read.sort_unstable();
            let end = read.iter().try_fold(0, |end, it| (it.0 <= end).then_some(end.max(it.1)));
            assert_eq!(end, Some(TIME_MAX), "{limit}");
        }
    }

    #[test]
    fn a_catch_up_reads_only_the_overlap() {
        let earlier = Checkpoint { from: 0, until: NOW };
        let (read, _) = windows(Walk::new(NOW + 60, 0, Some(earlier)), usize::MAX);
        assert!((NOW - 2 * DAY_S..=NOW - DAY_S).contains(&read.last().unwrap().0), "{read:?}");
    }
}
