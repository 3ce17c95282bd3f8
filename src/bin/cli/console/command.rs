//! The console's commands and their syntax.

use std::time::Duration;

use flurm_query::inspect::{CountQuery, ListQuery, Query, Selection};

use super::error::SyntaxError;

/// Name, arguments and description of each command.
pub(super) const COMMANDS: [(&str, &str, &str); 19] = [
    ("summary", "", "Totals of jobs and nodes"),
    ("job", "ID", "A job, array, array task (12_3) or hetjob component (12+1)"),
    ("explain", "ID", "Why a job is pending"),
    ("history", "ID", "A job's state changes"),
    ("node", "NAME", "A node and its jobs"),
    ("jobs", "[FILTER...] [sort [-]FIELD] [limit N] [offset N] [all]", "List jobs"),
    ("nodes", "[FILTER...] [sort [-]FIELD] [limit N] [offset N]", "List nodes"),
    ("count", "jobs|nodes [FILTER...] [by FIELD] [all]", "Count jobs or nodes"),
    ("partitions", "[all]", "List partitions"),
    ("plan", "[FILTER...] [sort [-]FIELD] [limit N] [offset N] [all]", "The backfill plan"),
    ("usage", "", "Load and fair-share usage by account"),
    ("raft", "", "The Raft state of the controllers, or of the data directory"),
    ("watch", "[-n SECONDS] [-c COUNT] COMMAND", "Repeat a command until Ctrl-C (live only)"),
    ("at", "INDEX", "Go to the state after a log entry (data directory only)"),
    ("next", "[N]", "Go forward by one or N entries (data directory only)"),
    ("prev", "[N]", "Go back by one or N entries (data directory only)"),
    ("log", "[FROM [TO]]", "List log entries (data directory only)"),
    ("help", "[COMMAND|filters]", "Describe the commands or the filters"),
    ("quit", "", "Leave the console; also exit or Ctrl-D"),
];

const WATCH_PERIOD: Duration = Duration::from_secs(2);
/// The range of a `watch` period, in seconds.
const WATCH_SECONDS: std::ops::RangeInclusive<f64> = 0.1..=86_400.0;

/// A parsed line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// A command that only shows something.
    Show(View),
    Watch {
        period: Duration,
        count: Option<u64>,
        view: View,
    },
    Seek(Seek),
    Log {
        from: Option<u64>,
        to: Option<u64>,
    },
    Help(Option<String>),
    Quit,
}

/// A command that `watch` can repeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum View {
    Query(Query),
    Raft,
}

/// A move through the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seek {
    To(u64),
    Forward(u64),
    Back(u64),
}

/// Splits a line at spaces outside quotes. The quotes are kept, for the filter's parser.
pub(super) fn words(line: &str) -> Result<Vec<&str>, SyntaxError> {
    let mut quote = None;
    let is_separator = |character: char| {
        match quote {
            Some(open) if open == character => quote = None,
            None if matches!(character, '"' | '\'') => quote = Some(character),
            _ => {}
        }
        quote.is_none() && character.is_whitespace()
    };
    let words = line.split(is_separator).filter(|word| !word.is_empty()).collect();
    quote.map_or(Ok(words), |open| Err(SyntaxError::OpenQuote(open)))
}

/// Parses a line; `None` if it is empty or a comment.
pub(super) fn parse(line: &str) -> Result<Option<Command>, SyntaxError> {
    if line.trim_start().starts_with('#') {
        return Ok(None);
    }
    words(line)?.split_first().map(|(name, rest)| command(name, rest)).transpose()
}

fn command(name: &str, rest: &[&str]) -> Result<Command, SyntaxError> {
    let query = |query| Command::Show(View::Query(query));
    Ok(match (name, rest) {
        ("summary", []) => query(Query::Summary),
        ("job", [id]) => query(Query::Job { id: (*id).to_owned() }),
        ("explain", [id]) => query(Query::Explain { id: (*id).to_owned() }),
        ("history", [id]) => query(Query::History { id: (*id).to_owned() }),
        ("node", [name]) => query(Query::Node { name: (*name).to_owned() }),
        ("jobs", _) => query(Query::Jobs(list(rest)?)),
        ("nodes", _) => query(Query::Nodes(list(rest)?)),
        ("plan", _) => query(Query::Plan(list(rest)?)),
        ("count", ["jobs", rest @ ..]) => query(Query::CountJobs(count(rest)?)),
        ("count", ["nodes", rest @ ..]) => query(Query::CountNodes(count(rest)?)),
        ("partitions", [] | ["all"]) => query(Query::Partitions { all: !rest.is_empty() }),
        ("usage", []) => query(Query::Usage),
        ("raft", []) => Command::Show(View::Raft),
        ("watch", [_, ..]) => watch(rest)?,
        ("at", [index]) => Command::Seek(Seek::To(number("INDEX", index)?)),
        ("next", [] | [_]) => Command::Seek(Seek::Forward(optional("N", rest, 0)?.unwrap_or(1))),
        ("prev", [] | [_]) => Command::Seek(Seek::Back(optional("N", rest, 0)?.unwrap_or(1))),
        ("log", [] | [_] | [_, _]) => {
            Command::Log { from: optional("FROM", rest, 0)?, to: optional("TO", rest, 1)? }
        }
        ("help" | "?", [] | [_]) => Command::Help(rest.first().map(|topic| (*topic).to_owned())),
        ("quit" | "exit", []) => Command::Quit,
        _ => return Err(misuse(name)),
    })
}

/// The usage of a command, or else that it does not exist.
pub(super) fn misuse(name: &str) -> SyntaxError {
    match COMMANDS.iter().find(|(known, ..)| *known == name) {
        Some((name, arguments, _)) => {
            SyntaxError::Usage(format!("{name} {arguments}").trim_end().to_owned())
        }
        None => SyntaxError::UnknownCommand(name.to_owned()),
    }
}

fn number<T: std::str::FromStr>(what: &str, word: &str) -> Result<T, SyntaxError> {
    word.parse()
        .map_err(|_| SyntaxError::NotANumber { what: what.to_owned(), word: word.to_owned() })
}

fn optional(what: &str, words: &[&str], at: usize) -> Result<Option<u64>, SyntaxError> {
    words.get(at).map(|word| number(what, word)).transpose()
}

/// Separates the conditions from `keywords`, each of which takes a value, and from `all`.
fn selection<'a, const N: usize>(
    words: &[&'a str],
    keywords: [&str; N],
) -> Result<(Selection, [Option<&'a str>; N]), SyntaxError> {
    let (mut values, mut conditions, mut all) = ([None; N], Vec::new(), false);
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        match keywords.iter().position(|keyword| *keyword == word) {
            Some(at) => {
                values[at] = Some(words.next().ok_or(SyntaxError::MissingValue(word.to_owned()))?)
            }
            None if word == "all" => all = true,
            None => conditions.push(word),
        }
    }
    Ok((Selection { filter: conditions.join(" "), search: String::new(), all }, values))
}

fn list(words: &[&str]) -> Result<ListQuery, SyntaxError> {
    let (selection, [sort, limit, offset]) = selection(words, ["sort", "limit", "offset"])?;
    Ok(ListQuery {
        selection,
        sort: sort.unwrap_or_default().to_owned(),
        limit: limit.map(|word| number("limit", word)).transpose()?,
        offset: offset.map_or(Ok(0), |word| number("offset", word))?,
    })
}

fn count(words: &[&str]) -> Result<CountQuery, SyntaxError> {
    let (selection, [by]) = selection(words, ["by"])?;
    Ok(CountQuery { selection, by: by.map(str::to_owned) })
}

fn watch(mut words: &[&str]) -> Result<Command, SyntaxError> {
    let (mut period, mut count) = (WATCH_PERIOD, None);
    loop {
        match words {
            ["-n", seconds, ..] => {
                let valid = seconds.parse().ok().filter(|seconds| WATCH_SECONDS.contains(seconds));
                let invalid = || SyntaxError::Period((*seconds).to_owned());
                period = Duration::from_secs_f64(valid.ok_or_else(invalid)?);
            }
            ["-c", times, ..] => {
                let times = Some(number("COUNT", times)?).filter(|times| *times > 0);
                count = Some(times.ok_or(SyntaxError::ZeroCount)?);
            }
            [name, rest @ ..] if !name.starts_with('-') && *name != "watch" => {
                let Command::Show(view) = command(name, rest)? else {
                    return Err(SyntaxError::Unwatchable((*name).to_owned()));
                };
                return Ok(Command::Watch { period, count, view });
            }
            _ => return Err(misuse("watch")),
        }
        words = &words[2..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_are_separated_from_quoted_conditions() {
        let line = "watch -c 2 -n 0.5 jobs name='a limit \"b' sort -cpus limit 3 all cpus>1";
        let filter = String::from("name='a limit \"b' cpus>1");
        let selection = Selection { filter, search: String::new(), all: true };
        let list = ListQuery { selection, sort: "-cpus".into(), offset: 0, limit: Some(3) };
        let (period, view) = (Duration::from_millis(500), View::Query(Query::Jobs(list)));
        assert_eq!(parse(line).unwrap(), Some(Command::Watch { period, count: Some(2), view }));
        assert_eq!(parse("  # it's a comment").unwrap(), None);
    }

    #[test]
    fn malformed_commands_name_the_remedy() {
        for (line, remedy) in [
            ("job", "usage: job ID"),
            ("scancel 1", "`help`"),
            ("jobs limit", "limit needs a value"),
            ("jobs limit -1", "whole number"),
            ("jobs name='a", "not closed"),
            ("watch -n nan raft", "from 0.1 to"),
            ("watch -n 1", "usage: watch"),
            ("watch watch raft", "usage: watch"),
            ("watch next", "cannot be watched"),
        ] {
            assert!(parse(line).unwrap_err().to_string().contains(remedy), "{line}");
        }
    }
}
