//! Keeps the number of untyped errors in `src` from rising.

use std::collections::BTreeMap;

use crate::tree::Files;
use crate::{Finding, blank};

/// The most lines with `Result<_, String>` in each crate; none in the others. Some are released
/// signatures or wire formats, which must stay. Lower a number when you remove others.
const ALLOWED: [(&str, usize); 12] = [
    ("base", 2),
    ("bin", 23),
    ("conf", 11),
    ("ctld", 10),
    ("host", 69),
    ("model", 7),
    ("node", 24),
    ("raft", 26),
    ("rt", 3),
    ("rt-tokio", 9),
    ("sched", 1),
    ("wire", 9),
];

/// Checks every crate in `src`.
pub fn check(files: &Files) -> Vec<Finding> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (name, text) in files.iter().filter(|(name, _)| name.ends_with(".rs")) {
        let path = name.strip_prefix("src/").and_then(|path| path.split_once('/'));
        let (Some((member, _)), Some(text)) = (path, text) else { continue };
        *counts.entry(member).or_default() +=
            blank::blanked(text).lines().filter(|line| is_untyped(line)).count();
    }
    let finding = |(member, count): (&str, usize)| {
        let most = ALLOWED.iter().find(|(name, _)| *name == member).map_or(0, |(_, most)| *most);
        let text =
            format!("{count} lines with `Result<_, String>`, of {most} allowed; use an error enum");
        (count > most).then(|| Finding::whole(&format!("src/{member}"), text))
    };
    counts.into_iter().filter_map(finding).collect()
}

fn is_untyped(line: &str) -> bool {
    line.split_once("Result<").is_some_and(|(_, rest)| rest.contains(", String>"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_untyped_error_beyond_the_allowance_is_reported() {
        let findings =
            |path: &str, code: &str| check(&[(path.to_owned(), Some(code.into()))].into()).len();
        assert_eq!(findings("src/dbd/a.rs", "fn f() -> Result<Vec<u8>, String>;"), 1);
        assert_eq!(
            findings("src/dbd/a.rs", "fn f() -> Result<String, E>; // Result<(), String>"),
            0
        );
        assert_eq!(findings("src/raft/a.rs", "fn f() -> Result<(), String>;"), 0);
    }
}
