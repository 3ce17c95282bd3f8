//! The test of each item, from the headers of the cases and from `tests.txt`, and its validation.

use std::collections::BTreeSet;
use std::fmt;

use crate::case::{Case, Target};
use crate::rust_test::RustTest;

/// The sources of the settings that every cluster of daemons has.
const HARNESS: [&str; 3] = ["conf", "accounting", "cluster"];

pub(crate) enum Test<'c> {
    Case(&'c Case),
    Rust(RustTest),
}

pub(crate) struct Mapping<'c> {
    /// Each test with its items.
    pub(crate) tests: Vec<(Test<'c>, Vec<String>)>,
    /// The items that the daemons may ignore without any change of behaviour.
    exempt: Vec<String>,
}

/// Returns the entries of a list: a line, and the words on the indented lines after it.
fn entries(path: &str) -> Vec<(String, Vec<String>)> {
    let text = crate::read(path);
    let lines: Vec<&str> =
        text.lines().filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
    let entry = |lines: &[&str]| {
        let items = lines[1..].iter().flat_map(|line| line.split_whitespace());
        (lines[0].to_owned(), items.map(str::to_owned).collect())
    };
    lines.chunk_by(|_, next| next.starts_with(' ')).map(entry).collect()
}

impl<'c> Mapping<'c> {
    pub(crate) fn read(cases: &'c [Case]) -> Self {
        let cases = cases.iter().map(|case| (Test::Case(case), case.items.clone()));
        let others = entries("tests/honoured/tests.txt").into_iter();
        let others = others.map(|(line, items)| (Test::Rust(RustTest::parse(&line)), items));
        let exempt = entries("tests/honoured/exempt.txt").into_iter().flat_map(|(_, items)| items);
        Self { tests: cases.chain(others).collect(), exempt: exempt.collect() }
    }

    /// Returns a message for each way in which the mapping fails to cover exactly `claims`.
    pub(crate) fn problems(&self, claims: &BTreeSet<String>) -> Vec<String> {
        let tested = self.tests.iter().flat_map(|(_, items)| items);
        let named: BTreeSet<String> = tested.chain(&self.exempt).cloned().collect();
        let mut problems = Vec::new();
        for item in claims.difference(&named) {
            problems.push(format!("{item} has no test; see docs/development/honoured.md"));
        }
        for item in named.difference(claims) {
            problems.push(format!("{item} is listed in tests/honoured, but is not honoured"));
        }
        for (test, items) in &self.tests {
            let Some(input) = test.input() else {
                problems.push(format!("{test} is not a test"));
                continue;
            };
            let unset = items.iter().filter(|item| !is_set(item, &input));
            problems.extend(unset.map(|item| format!("{test} does not set {item}")));
        }
        println!("CI: {} honoured items, of which {} are exempt", claims.len(), self.exempt.len());
        problems
    }
}

/// Whether `input` has the option, or assigns the key and has the value.
fn is_set(item: &str, input: &str) -> bool {
    if item.starts_with("--") {
        return input.split([' ', '=', '\n']).any(|word| word == item);
    }
    let (key, value) = item.split_once('=').unwrap_or((item, ""));
    let key = key.rsplit([':', '.']).next().unwrap_or(key);
    let value = value.rsplit('/').next().unwrap_or(value).to_ascii_lowercase();
    input.contains(&format!("{key}=")) && input.to_ascii_lowercase().contains(&value)
}

impl Test<'_> {
    /// Returns the text in which the test sets its items; `None` if there is no such test.
    fn input(&self) -> Option<String> {
        let case = match self {
            Self::Rust(test) => return test.code(),
            Self::Case(case) => case,
        };
        let mut parts: Vec<String> = case.files.values().cloned().collect();
        parts.extend(case.steps.iter().map(|step| step.command.clone()));
        if case.target == Target::Daemons {
            parts.extend(HARNESS.map(|name| crate::read(&format!("tests/harness/{name}.rs"))));
        }
        Some(parts.join("\n"))
    }
}

impl fmt::Display for Test<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Case(case) => f.write_str(&case.name),
            Self::Rust(test) => write!(f, "{}::{}", test.file, test.function),
        }
    }
}
