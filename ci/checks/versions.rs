//! Keeps the rules of released cluster versions, and their hidden encodings, from spreading.

use std::collections::BTreeMap;

use crate::tree::Files;
use crate::{Finding, blank};

/// The first cluster version that no release has.
const UNRELEASED: u32 = 27;
/// The ends of the names of the constants for released versions.
const RELEASED: [&str; 9] =
    ["OLDEST", "POLICY", "SHAPES", "FAULTS", "LIMITS", "PACKING", "FABRIC", "LEASES", "RUN_TIMES"];
/// The most comparisons with a released version below each directory; none elsewhere. The longest
/// prefix counts. Lower a number when you remove a comparison.
const ALLOWED: [(&str, usize); 6] = [
    ("src/bin/", 2),
    ("src/ctld/", 11),
    ("src/host/", 8),
    ("src/model/", 81),
    ("src/model/compat_rules/", 9),
    ("src/sched/", 2),
];
/// The tables of hidden encodings, and their numbers of rows.
const TABLES: [(&str, usize); 2] =
    [("src/model/encoding/annotations.rs", 37), ("src/model/encoding/extensions.rs", 15)];
/// The released calls that read or write an annotation as a string.
const UNTYPED_CALLS: [&str; 2] = [".annotation(", ".annotate("];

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
        let is_untyped = UNTYPED_CALLS.iter().any(|call| code.contains(call));
        if is_untyped && !name.starts_with("src/model/encoding/") {
            findings.push(Finding::whole(name, "an annotation as a string; use `get` or `set`"));
        }
        let rows = text.lines().filter(|line| is_row(line)).count();
        if TABLES.iter().any(|(table, frozen)| table == name && rows != *frozen) {
            findings.push(Finding::whole(name, "the table is frozen; see CONTRIBUTING.md"));
        }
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
        version.ends_with(".version()") && digits.parse().is_ok_and(|it: u32| it < UNRELEASED)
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

/// Whether the line has the form `Name = "name": …`.
fn is_row(line: &str) -> bool {
    let name = line.trim_start().split_once(" = \"").map(|(name, _)| name);
    name.is_some_and(|name| name.chars().all(char::is_alphanumeric))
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
            ("let is_new = self.version() >= 26;", 1),
            ("let is_new = self.version() >= 27;", 0),
            ("if cluster.version() < CLUSTER_VERSION_DETAILS {", 0),
            ("// cluster.version() < CLUSTER_VERSION_LIMITS", 0),
        ] {
            assert_eq!(findings("src/dbd/a.rs", code), expected, "{code}");
        }
    }

    #[test]
    fn a_new_hidden_encoding_is_reported() {
        assert_eq!(findings("src/ctld/a.rs", "requests.annotate(\"name\", text);"), 1);
        let (table, rows) = TABLES[0];
        let row = "    Name = \"name\": u32, \"1\";\n";
        assert_eq!(findings(table, &row.repeat(rows)), 0);
        assert_eq!(findings(table, &row.repeat(rows + 1)), 1);
    }
}
