//! TRES strings, such as `1=4,2=8000`.

use std::fmt::Write as _;

use flurm_wire::NO_VAL64;

pub(super) const CPU: u32 = 1;
pub(super) const ENERGY: u32 = 3;
pub(super) const NODE: u32 = 4;

/// Returns the IDs and counts, without malformed and unset ones.
pub(super) fn parse(text: &str) -> impl Iterator<Item = (u32, u64)> + '_ {
    let pair = |item: &str| {
        let (id, count) = item.split_once('=')?;
        Some((id.parse().ok()?, count.parse().ok()?))
    };
    text.split(',').filter_map(pair).filter(|(_, count)| *count < NO_VAL64)
}

/// Returns the count of one TRES; 0 if it is absent.
pub(super) fn count(text: &str, id: u32) -> u64 {
    parse(text).find(|(other, _)| *other == id).map_or(0, |(_, count)| count)
}

pub(super) fn format(counts: impl IntoIterator<Item = (u32, u64)>) -> String {
    let mut text = String::new();
    for (id, count) in counts {
        let separator = if text.is_empty() { "" } else { "," };
        let _ = write!(text, "{separator}{id}={count}");
    }
    text
}
