//! Parses and formats the values of numeric fields.

use flurm_base::Time;
use flurm_conf::value;

/// The value of an unlimited duration.
pub(super) const UNLIMITED: i64 = i64::MAX;

/// The unit of a numeric field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Count,
    JobId,
    Megabytes,
    Seconds,
    /// Unix seconds.
    Instant,
}

impl Unit {
    pub(super) fn parse(self, text: &str, now: Time) -> Option<i64> {
        let text = text.to_ascii_lowercase();
        match self {
            Self::Count | Self::JobId => digits(&text),
            Self::Megabytes => megabytes(&text),
            Self::Seconds => seconds(&text),
            Self::Instant => match text.strip_prefix("now").map(|rest| rest.split_at_checked(1)) {
                None => digits(&text),
                Some(Some(("+", span))) => now.secs().checked_add(seconds(span)?),
                Some(Some(("-", span))) => now.secs().checked_sub(seconds(span)?),
                Some(_) => (text == "now").then_some(now.secs()),
            },
        }
    }

    /// Describes what [`Self::parse`] accepts.
    pub(super) const fn expected(self) -> &'static str {
        match self {
            Self::Count => "a whole number",
            Self::JobId => "the number of a job, or of a whole array or hetjob",
            Self::Megabytes => "a size such as 500M or 4G",
            Self::Seconds => "a duration such as 45s, 10m, 2h, 3d, 1:30:00 or unlimited",
            Self::Instant => "a time such as now, now-2h or now+30m, or Unix seconds",
        }
    }

    /// Formats a value so that [`Self::parse`] accepts it.
    pub(super) fn format(self, number: i64) -> String {
        match self {
            Self::Count | Self::JobId | Self::Instant => number.to_string(),
            Self::Megabytes => format!("{number}M"),
            Self::Seconds if number == UNLIMITED => value::show_time(value::NO_LIMIT),
            Self::Seconds => value::show_time(number.unsigned_abs()),
        }
    }
}

fn digits(text: &str) -> Option<i64> {
    text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Splits a number from the unit after it.
fn split(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()))
}

fn megabytes(text: &str) -> Option<i64> {
    let (number, unit) = split(text);
    let number = digits(number)?;
    match unit {
        "k" | "kb" => Some(number.checked_add(1_023)? / 1_024),
        "" | "m" | "mb" => Some(number),
        "g" | "gb" => number.checked_mul(1 << 10),
        "t" | "tb" => number.checked_mul(1 << 20),
        _ => None,
    }
}

fn seconds(text: &str) -> Option<i64> {
    let (number, unit) = split(text);
    let factor = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        "d" => 86_400,
        _ => return value::time(text).map(|seconds| i64::try_from(seconds).unwrap_or(UNLIMITED)),
    };
    digits(number)?.checked_mul(factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sizes_durations_and_times() {
        let parse = |unit: Unit, text| unit.parse(text, Time::from_secs(10_000));
        for (unit, text, number) in [
            (Unit::Megabytes, "500", 500),
            (Unit::Megabytes, "4G", 4_096),
            (Unit::Megabytes, "1k", 1),
            (Unit::Seconds, "90", 5_400),
            (Unit::Seconds, "45s", 45),
            (Unit::Seconds, "1:30:00", 5_400),
            (Unit::Seconds, "2-0", 172_800),
            (Unit::Seconds, "unlimited", UNLIMITED),
            (Unit::Instant, "now", 10_000),
            (Unit::Instant, "NOW-2h", 2_800),
            (Unit::Instant, "now+1m", 10_060),
            (Unit::Instant, "77", 77),
        ] {
            assert_eq!(parse(unit, text), Some(number), "{text}");
            assert_eq!(unit.parse(&unit.format(number), Time::EPOCH), Some(number), "{text}");
        }
        for unit in [Unit::Count, Unit::JobId, Unit::Megabytes, Unit::Seconds, Unit::Instant] {
            for bad in ["", "x", "+4", "1.5", "4x", "nowé", "now+", "99999999999999999999T"] {
                assert_eq!(parse(unit, bad), None, "{unit:?} {bad}");
            }
        }
    }
}
