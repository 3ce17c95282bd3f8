//! Hours, days and months in local time. Times are Unix seconds.

use flurm_base::calendar::{self, DAY_S};
use flurm_base::{Time, Zone};
use flurm_wire::UnixTime;

pub(super) const HOUR_S: i64 = 3600;
/// The latest time that is stored. It is also Slurm's `INFINITE`.
pub(super) const TIME_MAX: i64 = u32::MAX as i64;

/// Clamps a peer's time to the stored range, within which arithmetic cannot overflow.
pub(super) fn seconds(time: impl Into<UnixTime>) -> i64 {
    time.into().0.clamp(0, TIME_MAX)
}

/// Returns the end of an interval, for which 0 means that it is open.
pub(super) const fn or_open(end: i64) -> i64 {
    if end == 0 { TIME_MAX } else { end }
}

/// Returns the length of the intersection of two intervals.
pub(super) fn overlap(one: (i64, i64), other: (i64, i64)) -> i64 {
    (one.1.min(other.1) - one.0.max(other.0)).max(0)
}

/// Formats a time as Slurm does.
pub(super) fn text(zone: &Zone, time: i64) -> String {
    let text = calendar::text(Time::from_secs(zone.local(Time::from_secs(time))));
    text.split('.').next().unwrap_or_default().to_owned()
}

/// A unit of usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Period {
    Hour,
    Day,
    Month,
}

impl Period {
    /// The value of the `period` column.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Hour => "hour",
            Self::Day => "day",
            Self::Month => "month",
        }
    }

    /// Returns the start of the period that contains `time`.
    pub(super) fn start(self, zone: &Zone, time: i64) -> i64 {
        self.shift(zone, time, 0)
    }

    /// Returns the end of the period that contains `time`.
    pub(super) fn end(self, zone: &Zone, time: i64) -> i64 {
        self.shift(zone, time, 1).max(time + 1)
    }

    /// Returns the start of the period `count` periods after the one that contains `time`.
    pub(super) fn shift(self, zone: &Zone, time: i64, count: i64) -> i64 {
        let local = |time| zone.local(Time::from_secs(time));
        let day = local(time).div_euclid(DAY_S);
        match self {
            Self::Hour => {
                let time = time + count * HOUR_S;
                time - local(time).rem_euclid(HOUR_S)
            }
            Self::Day => midnight(zone, day + count),
            Self::Month => {
                let (year, month, _) = calendar::date(day);
                midnight(zone, calendar::days(year, month + count, 1))
            }
        }
    }
}

/// Returns the first second of a day, also where daylight saving time repeats midnight.
fn midnight(zone: &Zone, day: i64) -> i64 {
    let time = zone.time(day * DAY_S).secs();
    let is_repeated = zone.local(Time::from_secs(time - HOUR_S)) == day * DAY_S;
    if is_repeated { time - HOUR_S } else { time }
}
