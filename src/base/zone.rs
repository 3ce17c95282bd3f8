//! Time zones from TZif files (tzfile(5)).
//!
//! A [`Zone`] is stored in the replicated state as a plain transition table, so conversions do not
//! depend on a replica's tzdata or `jiff` version.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

use crate::Time;

/// Start of the transition table: 2020-01-01, in Unix seconds.
const SINCE_S: i64 = 1_577_836_800;
const SINCE: Timestamp = Timestamp::constant(SINCE_S, 0);
/// A recurring rule is expanded up to this time: 2061-01-01, in Unix seconds.
const RULE_UNTIL_S: i64 = 2_871_763_200;
/// Maximum number of table entries.
const CHANGES_MAX: usize = 200;

/// The UTC offsets of a time zone. The default is UTC.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zone {
    /// Sorted transitions: Unix seconds, and the offset from then on in seconds east.
    changes: Vec<(i64, i32)>,
}

impl Zone {
    fn offset_at(&self, seconds: i64) -> i64 {
        let before = self.changes.iter().take_while(|(since, _)| *since <= seconds).last();
        before.or(self.changes.first()).map_or(0, |(_, east)| i64::from(*east))
    }

    /// Converts to local seconds since 1970-01-01.
    pub fn local(&self, time: Time) -> i64 {
        time.secs() + self.offset_at(time.secs())
    }

    /// Inverse of [`Zone::local`]. A local time in a DST gap moves forward by the length of the
    /// gap.
    pub fn time(&self, local: i64) -> Time {
        let one = local - self.offset_at(local);
        let other = local - self.offset_at(one);
        let exists = other + self.offset_at(other) == local;
        Time::from_secs(if exists { other } else { one.max(other) })
    }

    /// Parses a POSIX rule, such as `CET-1CEST,M3.5.0,M10.5.0/3`. Returns `None` if it is invalid.
    pub fn of_rule(rule: &str) -> Option<Self> {
        let zone = TimeZone::posix(rule).ok()?;
        let mut changes = vec![(SINCE_S, zone.to_offset(SINCE).seconds())];
        append_transitions(&mut changes, &zone, RULE_UNTIL_S);
        Some(Self { changes })
    }

    /// Parses a TZif file. Returns `None` if it is invalid.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        // Explicit transitions are kept beyond `RULE_UNTIL_S`, so the rule is parsed separately.
        let (table, rule) = split_rule(bytes)?;
        let table = TimeZone::tzif("local", &table).ok()?;
        let mut changes = vec![(SINCE_S, table.to_offset(SINCE).seconds())];
        append_transitions(&mut changes, &table, i64::MAX);
        match TimeZone::posix(rule) {
            Ok(fixed) if !rule.contains(',') && changes.len() == 1 => {
                changes[0].1 = fixed.to_offset(SINCE).seconds();
            }
            // Only rules with two `Mmonth.week.day` dates are expanded.
            Ok(recurring) if rule.matches(",M").count() == 2 => {
                append_transitions(&mut changes, &recurring, RULE_UNTIL_S);
            }
            _ => {}
        }
        Some(Self { changes })
    }
}

/// Splits a TZif file into a copy with an empty footer and the footer's POSIX TZ rule, such as
/// `CET-1CEST,M3.5.0,M10.5.0/3`. Version 1 files have no footer.
fn split_rule(bytes: &[u8]) -> Option<(Vec<u8>, &str)> {
    if bytes.starts_with(b"TZif\0") {
        return Some((bytes.to_vec(), ""));
    }
    let bytes = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    let (table, rule) = bytes.split_at(bytes.iter().rposition(|byte| *byte == b'\n')? + 1);
    Some(([table, b"\n"].concat(), std::str::from_utf8(rule).ok()?))
}

/// Appends the transitions of `zone` that lie after the last of `changes` and before `until_s`.
fn append_transitions(changes: &mut Vec<(i64, i32)>, zone: &TimeZone, until_s: i64) {
    let mut last = changes.last().map_or(SINCE_S, |(time, _)| *time);
    let Ok(start) = Timestamp::from_second(last) else { return };
    for transition in zone.following(start).take(CHANGES_MAX - changes.len()) {
        let time = transition.timestamp().as_second();
        // Without a rule, `jiff` repeats the last transition forever.
        if time <= last || time >= until_s {
            break;
        }
        changes.push((time, transition.offset().seconds()));
        last = time;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calendar;

    /// Builds a slim TZif file with only a POSIX rule.
    fn slim(footer: &str) -> Vec<u8> {
        let head = |kinds: u8, names: u8| {
            let mut head = b"TZif2".to_vec();
            head.extend([0; 15 + 16]);
            head.extend([0, 0, 0, kinds, 0, 0, 0, names]);
            head.extend(vec![0; usize::from(kinds) * 6 + usize::from(names)]);
            head
        };
        [head(1, 1), head(1, 4), format!("\n{footer}\n").into_bytes()].concat()
    }

    #[test]
    fn a_rule_is_expanded_from_2020_through_2060() {
        let changes = Zone::parse(&slim("CET-1CEST,M3.5.0,M10.5.0/3")).unwrap().changes;
        let at = |text| calendar::parse(text).unwrap().secs();
        assert_eq!(changes.len(), 1 + 2 * 41);
        assert_eq!(changes[1], (at("2020-03-29T01:00:00"), 7_200));
        assert_eq!(changes[82], (at("2060-10-31T01:00:00"), 3_600));
    }

    #[test]
    fn a_rule_may_count_days_of_the_year() {
        let zone = Zone::of_rule("WIN0SUM,10/2,20/2").unwrap();
        let east = |text| calendar::parse(text).map(|at| zone.local(at) - at.secs());
        assert_eq!(east("2030-01-15T00:00:00"), Some(3_600));
        assert_eq!(east("2030-01-25T00:00:00"), Some(0));
        assert_eq!(Zone::of_rule("Europe/Nowhere"), None);
    }

    #[test]
    fn corrupt_files_do_not_panic() {
        let file = slim("CET-1CEST,M3.5.0,M10.5.0/3");
        for at in 0..file.len() {
            let _ = Zone::parse(&file[..at]);
            for byte in [0, 1, b'\n', b'9', 0xff] {
                let mut corrupt = file.clone();
                corrupt[at] = byte;
                let _ = Zone::parse(&corrupt);
            }
        }
    }

    #[test]
    fn daylight_saving_transitions_apply() {
        let berlin = Zone::parse(&slim("CET-1CEST,M3.5.0,M10.5.0/3")).unwrap();
        let shown = |text: &str| {
            let time = calendar::parse(text).unwrap();
            let local = berlin.local(time);
            assert_eq!(berlin.time(local), time, "{text}");
            calendar::text(Time::from_secs(local))[..16].to_owned()
        };
        assert_eq!(shown("2026-01-10T12:00:00"), "2026-01-10T13:00");
        assert_eq!(shown("2026-03-29T00:59:00"), "2026-03-29T01:59");
        assert_eq!(shown("2026-03-29T01:00:00"), "2026-03-29T03:00");
        assert_eq!(shown("2026-07-10T12:00:00"), "2026-07-10T14:00");
        assert_eq!(shown("2026-10-25T02:00:00"), "2026-10-25T03:00");
        // 02:30 falls into the DST gap.
        let skipped = calendar::parse("2026-03-29T02:30:00").unwrap().secs();
        assert_eq!(berlin.time(skipped), calendar::parse("2026-03-29T01:30:00").unwrap());
    }

    #[test]
    fn offsets_with_names_of_all_kinds_are_read() {
        for (footer, east) in
            [("UTC0", 0), ("<+0530>-5:30", 19_800), ("EST5EDT,M3.2.0,M11.1.0", -18_000)]
        {
            let zone = Zone::parse(&slim(footer)).unwrap();
            let winter = calendar::parse("2026-01-10").unwrap();
            assert_eq!(zone.local(winter) - winter.secs(), east, "{footer}");
        }
        assert_eq!(Zone::parse(b"no zone at all"), None);
        assert_eq!(Zone::parse(b"TZif2"), None);
        assert_eq!(Zone::default().local(Time::from_secs(5)), 5);
    }
}
