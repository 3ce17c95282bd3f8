//! Gregorian calendar arithmetic and UTC timestamps such as `2026-01-05T12:00:00.000000`.

use jiff::SignedDuration;
use jiff::civil::{self, Date};

use crate::Time;

/// Seconds per day.
pub const DAY_S: i64 = 86_400;
const MICROS: i64 = 1_000_000;
const EPOCH: Date = civil::date(1970, 1, 1);
/// The Gregorian calendar, weekdays included, repeats every 400 years. `jiff` ends at the year 9999
/// but clients can send any time, so dates are reduced to one cycle first.
const CYCLE_YEARS: i64 = 400;
const CYCLE_DAYS: i64 = 146_097;

/// Converts a Gregorian date to days since 1970-01-01.
///
/// An out-of-range month or day carries over, as in `mktime(3)`. The result saturates.
pub fn days(year: i64, month: i64, day: i64) -> i64 {
    let months = i128::from(year) * 12 + i128::from(month) - 1;
    let cycle_months = i128::from(CYCLE_YEARS * 12);
    let (cycles, months) = (months.div_euclid(cycle_months), months.rem_euclid(cycle_months));
    let first = civil::date((months / 12) as i16, (months % 12) as i8 + 1, 1);
    let first = first.duration_since(EPOCH).as_secs() / DAY_S;
    let days = cycles * i128::from(CYCLE_DAYS) + i128::from(first) + i128::from(day) - 1;
    days.clamp(i64::MIN.into(), i64::MAX.into()) as i64
}

/// Converts days since 1970-01-01 to `(year, month, day)`.
pub fn date(days_since: i64) -> (i64, i64, i64) {
    let date = date_in_cycle(days_since);
    let year = i64::from(date.year()) + days_since.div_euclid(CYCLE_DAYS) * CYCLE_YEARS;
    (year, date.month().into(), date.day().into())
}

/// Converts days since 1970-01-01 to the day of the week; 0 is Sunday.
pub fn weekday(days_since: i64) -> i64 {
    date_in_cycle(days_since).weekday().to_sunday_zero_offset().into()
}

/// Returns the equivalent date in the cycle that starts in 1970.
fn date_in_cycle(days_since: i64) -> Date {
    EPOCH.saturating_add(SignedDuration::from_secs(days_since.rem_euclid(CYCLE_DAYS) * DAY_S))
}

/// Formats a time in UTC with microseconds.
pub fn text(time: Time) -> String {
    let (seconds, micros) = (time.micros().div_euclid(MICROS), time.micros().rem_euclid(MICROS));
    let (year, month, day) = date(seconds.div_euclid(DAY_S));
    let rest = seconds.rem_euclid(DAY_S);
    let (hour, minute, second) = (rest / 3600, rest / 60 % 60, rest % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{micros:06}")
}

/// Like [`text`] with milliseconds, as in Slurm's log messages.
pub fn text_millis(time: Time) -> String {
    let mut text = text(time);
    text.truncate(text.len() - 3);
    text
}

/// Parses `YYYY-MM-DD[THH:MM:SS[.ffffff][Z]]` as UTC, for the years 1970 to 9999.
///
/// More lenient than `jiff`'s parser: zero padding is optional, and days up to 31 carry over.
pub fn parse(text: &str) -> Option<Time> {
    let (day, time) = text.trim_end_matches('Z').split_once('T').unwrap_or((text, "00:00:00"));
    let numbers = |text: &str, by: char| -> Option<[i64; 3]> {
        let parts: Vec<i64> = text.split(by).map(str::parse).collect::<Result<_, _>>().ok()?;
        parts.try_into().ok()
    };
    let [year, month, day] = numbers(day, '-')?;
    let (time, fraction) = time.split_once('.').unwrap_or((time, ""));
    let [hour, minute, second] = numbers(time, ':')?;
    let possible = (1970..=9999).contains(&year)
        && (1..=12).contains(&month)
        && (1..=31).contains(&day)
        && (0..24).contains(&hour)
        && (0..60).contains(&minute)
        && (0..60).contains(&second)
        && fraction.len() <= 6;
    if !possible {
        return None;
    }
    let micros: i64 = format!("{fraction:0<6}").parse().ok()?;
    let seconds = days(year, month, day) * DAY_S + hour * 3600 + minute * 60 + second;
    Some(Time::from_micros(seconds * MICROS + micros))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extreme_dates_round_trip() {
        for day in [i64::MIN, -CYCLE_DAYS, -366, -1, 0, CYCLE_DAYS - 1, CYCLE_DAYS, i64::MAX] {
            let (year, month, day_of_month) = date(day);
            assert_eq!(days(year, month, day_of_month), day);
            assert_eq!(weekday(day), (day.rem_euclid(7) + 4) % 7);
        }
        assert_eq!(date(-366), (1968, 12, 31));
        assert_eq!(text(Time::MAX), "294247-01-10T04:00:54.775807");
        assert_eq!(days(i64::MAX, i64::MAX, i64::MAX), i64::MAX);
        assert_eq!(days(i64::MIN, i64::MIN, i64::MIN), i64::MIN);
    }

    #[test]
    fn months_and_days_carry_over() {
        assert_eq!(date(days(2026, 13, 1)), (2027, 1, 1));
        assert_eq!(date(days(2026, 0, 0)), (2025, 11, 30));
        assert_eq!(parse("2026-2-31"), parse("2026-03-03"));
    }

    #[test]
    fn timestamps_round_trip() {
        for seconds in [0, 951_782_399, 951_868_800, 1_767_571_200, 4_107_542_399, 1_709_164_800] {
            let time = Time::from_micros(seconds * MICROS + 120_034);
            assert_eq!(parse(&text(time)), Some(time), "{}", text(time));
        }
        assert_eq!(text(Time::from_secs(1_767_571_200)), "2026-01-05T00:00:00.000000");
        assert_eq!(parse("2000-02-29"), Some(Time::from_secs(951_782_400)));
        assert_eq!(parse("2026-01-05T00:00:01.5"), Some(Time::from_micros(1_767_571_201_500_000)));
        for wrong in ["", "17", "2026-13-01", "2026-01-05T25:00:00", "2026-01-05 00:00:00"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
