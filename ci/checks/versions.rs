//! Keeps the rules of released cluster versions from spreading.

use std::collections::BTreeMap;

use crate::tree::Files;
use crate::{Finding, blank};

/// The first cluster version that no release has.
const UNRELEASED: u32 = 28;
/// The ends of the names of the constants for released versions.
const RELEASED: [&str; 12] = [
    "FIRST",
    "POLICY",
    "FEDERATION",
    "SHAPES",
    "FAULTS",
    "LIMITS",
    "PACKING",
    "FABRIC",
    "LEASES",
    "RUN_TIMES",
    "DETAILS",
    "OLDEST",
];
/// The most comparisons with a released version below each directory; none elsewhere. The longest
/// prefix counts. Lower a number when you remove a comparison.
const ALLOWED: [(&str, usize); 3] =
    [("src/host/admin/health.rs", 1), ("src/model/", 196), ("src/model/legacy/", 16)];

/// Checks the source of every crate in `src`, apart from its tests.
pub fn check(files: &Files) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut counts: BTreeMap<(&str, usize), usize> = BTreeMap::new();
    for (name, text) in files {
        let is_source = name.starts_with("src/") && name.ends_with(".rs") && !name.contains("test");
        let Some(text) = text.as_ref().filter(|_| is_source) else { continue };
        let code = blank::blanked(text);
        let code = code.split("\nmod tests {").next().unwrap_or_default();
        let allowed = ALLOWED.iter().rfind(|(directory, _)| name.starts_with(directory));
        *counts.entry(allowed.copied().unwrap_or((name, 0))).or_default() +=
            code.lines().filter(|line| compares_released(line)).count();
    }
    for ((place, most), count) in counts.into_iter().filter(|((_, most), count)| most < count) {
        let text = format!("{count} checks of versions below {UNRELEASED}, of {most} allowed");
        findings.push(Finding::whole(place, text));
    }
    findings
}

/// Whether the line compares something with a released version, by its name or its number.
fn compares_released(line: &str) -> bool {
    let is_named = |word: &str| {
        let name = word.split_once("CLUSTER_VERSION_").map(|(_, name)| name);
        name.is_some_and(|name| RELEASED.iter().any(|released| name.starts_with(released)))
    };
    let is_numbered = |version: &str, word: &str| {
        let digits = word.trim_end_matches(|letter: char| !letter.is_ascii_digit());
        let is_released = |number: u32| (1..UNRELEASED).contains(&number);
        version.ends_with(".version()") && digits.parse().is_ok_and(is_released)
    };
    let words: Vec<&str> = line.split_whitespace().collect();
    words.windows(3).any(|three| {
        let (left, right) = (three[0], three[2]);
        ["<", "<=", ">", ">=", "==", "!="].contains(&three[1])
            && (is_named(left)
                || is_named(right)
                || is_numbered(left, right)
                || is_numbered(right, left))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(path: &str, code: &str) -> usize {
        check(&[(path.to_owned(), Some(code.into()))].into()).len()
    }

    #[test]
    fn only_a_new_check_of_a_released_version_is_reported() {
        for (code, expected) in [
            ("if cluster.version() < CLUSTER_VERSION_LIMITS {", 1),
            ("let is_new = crate::CLUSTER_VERSION_FABRIC <= version;", 1),
            ("let is_new = self.version() >= 27;", 1),
            ("let is_new = self.version() >= 28;", 0),
            ("if cluster.version() < CLUSTER_VERSION_ACCESS {", 0),
            ("// cluster.version() < CLUSTER_VERSION_LIMITS", 0),
        ] {
            assert_eq!(findings("src/dbd/a.rs", code), expected, "{code}");
        }
    }
}
