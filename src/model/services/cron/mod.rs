//! Crontabs (`scrontab`): recurring batch jobs.
//!
//! A crontab is replaced atomically: its jobs are accepted or refused together, and the old
//! crontab's jobs do not run again.

#[cfg(test)]
mod tests;
pub(crate) mod transitions;

use flurm_base::calendar::{DAY_S, date, weekday};
use flurm_base::{Time, Zone};
use serde::{Deserialize, Serialize};

use crate::Job;

/// The job comes from a crontab (slurm.h, `CRON_JOB`).
pub const CRON_JOB: u64 = 1 << 22;
/// Days searched for the next match; leap days are at most eight years apart.
const DAYS_MAX: i64 = 8 * 366;

/// A cron schedule. Each field is a bitmap in which bit `n` means value `n`; `None` is `*`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cron {
    /// Minutes, 0 to 59.
    pub minutes: Option<u64>,
    /// Hours, 0 to 23.
    pub hours: Option<u32>,
    /// Days of the month, 1 to 31.
    pub days: Option<u32>,
    /// Months, 1 to 12.
    pub months: Option<u16>,
    /// Days of the week, 0 (Sunday) to 6.
    pub weekdays: Option<u8>,
    /// The schedule as text, for display.
    pub text: String,
    /// The first and the last of its lines in the crontab.
    pub lines: (u32, u32),
}

/// Whether a field matches the value `bit`.
fn has(bits: Option<u64>, bit: i64) -> bool {
    bits.is_none_or(|bits| bits >> bit & 1 == 1)
}

impl Cron {
    /// The first matching minute of local time after `after`; `None` if the date never occurs.
    pub fn next(&self, after: Time, zone: &Zone) -> Option<Time> {
        let earliest = zone.local(after).div_euclid(60) * 60 + 60;
        let today = earliest.div_euclid(DAY_S);
        (today..today + DAYS_MAX).filter(|day| self.has_day(*day)).find_map(|day| {
            let hours = (0..24).filter(|hour| has(self.hours.map(u64::from), *hour));
            let minutes = |hour: i64| {
                let minutes = (0..60).filter(|minute| has(self.minutes, *minute));
                minutes.map(move |minute| day * DAY_S + hour * 3_600 + minute * 60)
            };
            let times = hours.flat_map(minutes).filter(|local| *local >= earliest);
            times.map(|local| zone.time(local)).find(|time| *time > after)
        })
    }

    /// If both day of month and day of week are restricted, either may match.
    fn has_day(&self, day: i64) -> bool {
        let (_, month, of_month) = date(day);
        let by_month = has(self.days.map(u64::from), of_month);
        let by_week = has(self.weekdays.map(u64::from), weekday(day));
        let fits = match (self.days, self.weekdays) {
            (Some(_), Some(_)) => by_month || by_week,
            _ => by_month && by_week,
        };
        fits && has(self.months.map(u64::from), month)
    }
}

/// A user's crontab.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crontab {
    /// Its text.
    pub text: String,
    /// Inclusive line ranges of entries whose jobs were cancelled.
    pub disabled: Vec<(u32, u32)>,
}

impl Job {
    /// Whether it belongs to an active crontab entry.
    pub fn is_cron(&self) -> bool {
        self.spec.requests.bitflags & CRON_JOB != 0 && self.spec.cron.is_some()
    }
}
