//! Parses the values in sacct's cells. Each function returns `None` for an invalid one.

use flurm_base::{Span, Time, calendar};
use flurm_model::{Limit, Memory};

/// Parses `YYYY-MM-DDTHH:MM[:SS]`, also with a space or a UTC offset, or seconds since 1970.
pub(crate) fn time(text: &str) -> Option<Time> {
    if (9..=10).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok().map(Time::from_secs);
    }
    let (date, clock) = text.split_once(['T', ' '])?;
    let (clock, zone) = clock.split_at(clock.find(['+', '-', 'Z']).unwrap_or(clock.len()));
    let seconds = if clock.matches(':').count() == 1 { ":00" } else { "" };
    let local = calendar::parse(&format!("{}T{}{seconds}", date.replace('/', "-"), clock.trim()))?;
    if zone.is_empty() || zone == "Z" {
        return Some(local);
    }
    let digits = zone[1..].replace(':', "");
    let offset: u64 = digits.parse().ok().filter(|_| digits.len() == 4)?;
    let offset = Span::secs(offset / 100 * 3_600 + offset % 100 * 60);
    Some(if zone.starts_with('+') { local - offset } else { local + offset })
}

/// Parses `[[D-]HH:]MM:SS[.mmm]` into seconds.
pub(super) fn duration(text: &str) -> Option<u64> {
    let whole = text.split_once('.').map_or(text, |(whole, _)| whole);
    let seconds = flurm_conf::value::time(whole).filter(|_| whole.contains(':'))?;
    (seconds <= u64::from(u32::MAX)).then_some(seconds)
}

/// Parses a number of CPUs or nodes, which sacct may abbreviate as `1.50K`.
pub(super) fn count(text: &str) -> Option<u32> {
    let amount = scaled(text, "KM", 0)?;
    u32::try_from(amount.round() as u64).ok()
}

/// Parses an amount of memory into MB, ignoring the `c` or `n` that older releases put after `ReqMem`.
pub(super) fn megabytes(text: &str) -> Option<u64> {
    let bytes = scaled(text.trim_end_matches(['c', 'n', '?']), "KMGTP", 2)?;
    Some((bytes / 1_048_576.0).ceil() as u64)
}

/// Parses `ReqMem`: per job (`4G`), or in older releases per node (`4000Mn`) or CPU (`1Gc`). The
/// inner `None` means that the job asked for none.
pub(super) fn memory(text: &str, nodes: u32) -> Option<Option<Memory>> {
    let megabytes = megabytes(text)?;
    Some((megabytes > 0).then(|| match text.chars().last() {
        Some('c') => Memory::PerCpu(megabytes),
        Some('n') => Memory::PerNode(megabytes),
        _ => Memory::PerNode(megabytes.div_ceil(u64::from(nodes))),
    }))
}

/// Parses a time limit. The inner `None` leaves it to the partition.
pub(super) fn limit(text: &str, minutes: impl Fn(&str) -> Option<u32>) -> Option<Option<Limit>> {
    match text.to_lowercase().as_str() {
        "unlimited" => Some(Some(Limit::Unlimited)),
        "partition_limit" | "invalid" => Some(None),
        _ => minutes(text).map(|minutes| (minutes > 0).then_some(Limit::Max(minutes))),
    }
}

/// Parses a number whose optional suffix among `units` is a power of 1024, from the first on. A
/// number without a suffix has the power `plain`.
fn scaled(text: &str, units: &str, plain: usize) -> Option<f64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let power = match &text[digits.len()..] {
        "" => plain,
        unit => units.find(unit).filter(|_| unit.len() == 1)? + 1,
    };
    let amount = digits.parse::<f64>().ok().filter(|amount| (0.0..1e12).contains(amount))?;
    Some(amount * 1_024_f64.powi(power as i32))
}

/// Parses the count of a GRES or license, which may be as large as an amount of memory.
pub(super) fn units(text: &str) -> Option<u64> {
    scaled(text, "KMGTP", 0).map(|amount| amount.round() as u64)
}

/// Returns one amount of a TRES list such as `cpu=4,mem=8G`.
pub(super) fn tres<'a>(list: &'a str, name: &str) -> Option<&'a str> {
    list.split(',').find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_every_unambiguous_format() {
        let forms = [
            "2026-01-05T12:30:00",
            "2026-01-05 12:30",
            "2026/01/05 12:30:00",
            "1767616200",
            "2026-01-05T13:30:00+0100",
            "2026-01-05T07:00:00-05:30",
            "2026-01-05T12:30:00Z",
        ];
        for form in forms {
            assert_eq!(time(form), Some(Time::from_secs(1_767_616_200)), "{form}");
        }
        for form in ["01/05/26 12:30", "Ystday 12:30", "12:30:00", "2026-01-05", "46027.52"] {
            assert_eq!(time(form), None, "{form}");
        }
    }

    #[test]
    fn amounts_are_read_with_their_units() {
        assert_eq!(["1-02:30:30", "05:00", "5"].map(duration), [Some(95_430), Some(300), None]);
        assert_eq!(["12", "1.50K", "x", "-1"].map(count), [Some(12), Some(1_536), None, None]);
        assert_eq!(memory("4000Mn", 2), Some(Some(Memory::PerNode(4_000))));
        assert_eq!(memory("1.50Gc", 2), Some(Some(Memory::PerCpu(1_536))));
        assert_eq!(memory("2097152K", 2), Some(Some(Memory::PerNode(1_024))));
        assert_eq!(
            ["0?", "0n", "1,5G"].map(|text| memory(text, 1)),
            [Some(None), Some(None), None]
        );
    }
}
