//! A `#[test]` function that `tests.txt` names: its code and its command line.

use std::collections::BTreeSet;

pub(crate) struct RustTest {
    pub(crate) file: String,
    pub(crate) function: String,
    /// Other files with code that the test calls.
    uses: Vec<String>,
}

impl RustTest {
    /// Parses `FILE::FUNCTION [FILE]...`.
    pub(crate) fn parse(line: &str) -> Self {
        let mut words = line.split_whitespace();
        let name = words.next().and_then(|word| word.split_once("::"));
        let (file, function) = name.unwrap_or_else(|| panic!("{line}: expected FILE::FUNCTION"));
        Self { file: file.into(), function: function.into(), uses: words.map(Into::into).collect() }
    }

    /// Returns the function, and the functions and constants that it reaches, without comments.
    /// Returns `None` unless it is a test.
    pub(crate) fn code(&self) -> Option<String> {
        let files = std::iter::once(&self.file).chain(&self.uses);
        let text: String = files.map(|file| crate::read(file)).collect();
        let lines: Vec<&str> = text.lines().filter(|it| !it.trim().starts_with("//")).collect();
        let names = lines.iter().enumerate().filter_map(|(at, line)| Some((declared(line)?, at)));
        let names: Vec<(&str, usize)> = names.collect();
        let start = names.iter().find(|(name, _)| *name == self.function)?.1;
        if lines[..start].last()?.trim() != "#[test]" {
            return None;
        }
        let (mut code, mut seen, mut open) = (String::new(), BTreeSet::from([start]), vec![start]);
        while let Some(start) = open.pop() {
            let item = item(&lines[start..]);
            let used: BTreeSet<&str> = item.split(is_separator).collect();
            let reached = names.iter().filter(|(name, at)| used.contains(name) && seen.insert(*at));
            open.extend(reached.map(|(_, at)| *at));
            code += &item;
        }
        Some(code)
    }

    /// Returns the command line. `ci/honoured` links the test executables into `FLURM_TEST_DIR`.
    pub(crate) fn command(&self) -> Vec<String> {
        let directory = std::env::var("FLURM_TEST_DIR").expect("FLURM_TEST_DIR is set");
        let path: Vec<&str> = self.file.trim_end_matches(".rs").split('/').collect();
        let target = match path.as_slice() {
            ["tests", name, ..] | ["src", "bin" | "ctld", "tests", name, ..] => (*name).to_owned(),
            ["src", library, ..] => format!("flurm_{}", library.replace('-', "_")),
            _ => panic!("{} belongs to no known test executable", self.file),
        };
        vec![format!("{directory}/{target}.test"), self.function.clone()]
    }
}

fn is_separator(letter: char) -> bool {
    !letter.is_alphanumeric() && letter != '_'
}

/// Returns the name of the function or constant that starts on this line.
fn declared(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub"));
    words.next().filter(|word| ["fn", "const"].contains(word))?;
    words.next()?.split(is_separator).next()
}

/// Returns the item that starts on the first line, relying on rustfmt's indentation.
fn item(lines: &[&str]) -> String {
    let indent = &lines[0][..lines[0].len() - lines[0].trim_start().len()];
    let is_function = lines[0].split_whitespace().any(|word| word == "fn");
    let is_last = |line: &&str| match is_function {
        true => line.strip_prefix(indent) == Some("}"),
        false => line.ends_with(';'),
    };
    lines[..=lines.iter().position(is_last).unwrap_or(0)].join("\n")
}
