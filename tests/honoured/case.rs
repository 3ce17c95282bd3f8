//! The case files: configuration, commands and the words that their output must have.

use std::collections::BTreeMap;
use std::fmt;

const DIRECTORY: &str = "tests/honoured/cases";

/// The code that a case runs on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Cores,
    Daemons,
}

pub(crate) struct Case {
    /// The file, and the line of the header or table row.
    pub(crate) name: String,
    pub(crate) target: Target,
    /// The items whose test this is.
    pub(crate) items: Vec<String>,
    /// The text for each file, or other label.
    pub(crate) files: BTreeMap<String, String>,
    pub(crate) steps: Vec<Step>,
}

pub(crate) struct Step {
    pub(crate) as_root: bool,
    pub(crate) command: String,
    /// Whether the command is repeated until its output matches.
    pub(crate) polls: bool,
    /// Patterns of words. Without any, the command must succeed.
    pub(crate) expected: Vec<String>,
}

/// Reads the cases of the wanted files.
pub(crate) fn read(is_wanted: impl Fn(&str) -> bool) -> Vec<Case> {
    let mut cases = Vec::new();
    for (directory, target) in [("cores", Target::Cores), ("daemons", Target::Daemons)] {
        let path = flurm_tests::client::repository().join(DIRECTORY).join(directory);
        let entries = std::fs::read_dir(path).expect("list the cases").flatten();
        let mut names: Vec<String> =
            entries.map(|entry| format!("{directory}/{}", entry.file_name().display())).collect();
        names.retain(|name| is_wanted(name));
        names.sort();
        cases.extend(names.iter().flat_map(|name| of_file(name, target)));
    }
    cases
}

fn of_file(file: &str, target: Target) -> Vec<Case> {
    let text = crate::read(&format!("{DIRECTORY}/{file}"));
    let is_content = |line: &str| !line.is_empty() && !line.starts_with('#');
    let lines: Vec<(usize, &str)> = (1..).zip(text.lines()).filter(|it| is_content(it.1)).collect();
    let first = lines.iter().position(|(_, line)| line.starts_with('['));
    let (shared, lines) = lines.split_at(first.expect("a case file has a case"));
    let mut cases = Vec::new();
    for section in lines.chunk_by(|_, (_, next)| !next.starts_with('[')) {
        let (mut rows, body): (Vec<(usize, &str)>, Vec<_>) =
            shared.iter().chain(section).copied().partition(|(_, line)| line.starts_with('|'));
        if rows.is_empty() {
            rows.push((section[0].0, ""));
        }
        for (number, row) in rows {
            let lines = body.iter().map(|(_, line)| substitute(line, row));
            cases.push(Case::parse(format!("{file}:{number}"), target, lines));
        }
    }
    cases
}

/// Replaces `{1}`, `{2}`, … with the cells of a table row.
fn substitute(line: &str, row: &str) -> String {
    let cells = row.split('|').enumerate().skip(1);
    cells.fold(line.to_owned(), |line, (n, cell)| line.replace(&format!("{{{n}}}"), cell.trim()))
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

impl Case {
    fn parse(name: String, target: Target, lines: impl Iterator<Item = String>) -> Self {
        let (items, files, steps) = Default::default();
        let mut case = Self { name, target, items, files, steps };
        for line in lines {
            if line.starts_with('[') {
                case.items = words(line.trim_matches(['[', ']']));
            } else if line.starts_with(['$', '%']) {
                case.steps.push(Step::parse(&line));
            } else {
                let labelled = line.split_once(": ").filter(|(label, _)| !label.contains('='));
                let (file, text) = labelled.unwrap_or(("slurm.conf", line.as_str()));
                case.files.entry(file.to_owned()).or_default().extend([text, "\n"]);
            }
        }
        assert!(case.steps.iter().any(|step| !step.expected.is_empty()), "{case} expects nothing");
        case
    }

    pub(crate) fn file(&self, name: &str) -> &str {
        self.files.get(name).map_or("", String::as_str)
    }

    /// Returns the lines with this label as one line.
    pub(crate) fn line(&self, label: &str) -> String {
        self.file(label).replace('\n', " ")
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} [{}]", self.name, self.items.join(" "))
    }
}

impl Step {
    /// Leaves out the command-line option that `FLURM_IGNORE` names.
    fn parse(line: &str) -> Self {
        let (polls, text) = (line.contains(" ~> "), &line[1..]);
        let arrow = if polls { " ~> " } else { " => " };
        let (command, expected) = text.split_once(arrow).unwrap_or((text, ""));
        let ignored = std::env::var("FLURM_IGNORE").ok().filter(|item| item.starts_with("--"));
        let stays = |word: &&str| word.split('=').next() != ignored.as_deref();
        let command = command.trim().split(' ').filter(stays).collect::<Vec<_>>().join(" ");
        Self { as_root: line.starts_with('%'), command, polls, expected: words(expected) }
    }

    /// Returns the patterns that `output` does not satisfy.
    pub(crate) fn unmet(&self, output: &str) -> Vec<&str> {
        let has = |pattern: &str| output.split_whitespace().any(|word| is_match(pattern, word));
        let is_unmet = |pattern: &&str| pattern.strip_prefix('!').map_or(!has(pattern), has);
        self.expected.iter().map(String::as_str).filter(is_unmet).collect()
    }
}

/// In `pattern`, `*` stands for any text.
fn is_match(pattern: &str, word: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == word };
    let Some(word) = word.strip_prefix(start) else { return false };
    (0..=word.len()).filter_map(|at| word.get(at..)).any(|end| is_match(rest, end))
}
