//! getopt-style command-line parsing for the daemons, on top of `lexopt`.
//!
//! Accepts clustered short options (`-Dvv`) and attached or separate values (`-fFILE`, `-f FILE`,
//! `--host=NAME`, `--host NAME`). Error messages match glibc's, which Slurm's daemons print.

use clap::{ArgAction, Command, Id};
use lexopt::Arg;

/// An invalid command line. Option names are stored without dashes.
#[derive(Debug, thiserror::Error)]
pub enum UsageError {
    /// An unknown short option.
    #[error("invalid option -- '{0}'")]
    UnknownShort(String),
    /// An unknown long option.
    #[error("unrecognized option '--{0}'")]
    UnknownLong(String),
    /// A short option without its value.
    #[error("option requires an argument -- '{0}'")]
    MissingShortValue(String),
    /// A long option without its value.
    #[error("option '--{0}' requires an argument")]
    MissingLongValue(String),
    /// A value for a long option that takes none.
    #[error("option '--{0}' doesn't allow an argument")]
    UnexpectedValue(String),
    /// A positional argument for a program that takes none.
    #[error("unexpected argument '{0}'")]
    UnexpectedOperand(String),
}

/// A cursor over the options of a command line.
#[derive(Debug)]
pub struct Getopt {
    parser: lexopt::Parser,
    /// Name of the current option, without dashes.
    name: String,
    is_long: bool,
    operands: Vec<String>,
}

impl Getopt {
    /// Starts parsing `args`, which excludes the program name.
    pub fn new(args: impl IntoIterator<Item = String>) -> Self {
        let mut parser = lexopt::Parser::from_args(args);
        // For getopt, the value of `-f=x` is `=x`.
        parser.set_short_equals(false);
        Self { parser, name: String::new(), is_long: false, operands: Vec::new() }
    }

    /// Returns the next option with its dashes (`-D`, `--host`), skipping positional arguments.
    pub fn next_option(&mut self) -> Result<Option<String>, UsageError> {
        loop {
            (self.name, self.is_long) = match self.parser.next() {
                Ok(Some(Arg::Short(letter))) => (letter.to_string(), false),
                Ok(Some(Arg::Long(name))) => (name.to_owned(), true),
                Ok(Some(Arg::Value(operand))) => {
                    self.operands.push(operand.to_string_lossy().into_owned());
                    continue;
                }
                Ok(None) => return Ok(None),
                // `next` fails only if the previous option had a value that was not consumed.
                Err(_) => return Err(UsageError::UnexpectedValue(self.name.clone())),
            };
            let dashes = if self.is_long { "--" } else { "-" };
            return Ok(Some(format!("{dashes}{}", self.name)));
        }
    }

    /// Consumes the value of the current option.
    pub fn value(&mut self) -> Result<String, UsageError> {
        match self.parser.value() {
            Ok(value) => Ok(value.to_string_lossy().into_owned()),
            Err(_) if self.is_long => Err(UsageError::MissingLongValue(self.name.clone())),
            Err(_) => Err(UsageError::MissingShortValue(self.name.clone())),
        }
    }

    /// Returns the error that rejects the current option as unknown.
    pub fn unknown(&self) -> UsageError {
        let name = self.name.clone();
        if self.is_long { UsageError::UnknownLong(name) } else { UsageError::UnknownShort(name) }
    }

    /// Parses the options that `command` declares, and those for help and the version. No program
    /// takes positional arguments.
    pub fn parse(mut self, command: Command) -> Result<Matches, UsageError> {
        let standard = [("help", 'h'), ("version", 'V')].map(|(name, letter)| {
            clap::Arg::new(name).long(name).short(letter).action(ArgAction::SetTrue)
        });
        let (command, mut given) = (command.args(standard), Vec::new());
        while self.next_option()?.is_some() {
            let is_named = |arg: &&clap::Arg| match self.is_long {
                true => arg
                    .get_long_and_visible_aliases()
                    .is_some_and(|names| names.contains(&self.name.as_str())),
                false => arg.get_short().is_some_and(|letter| self.name.starts_with(letter)),
            };
            let arg = command.get_arguments().find(is_named).ok_or_else(|| self.unknown())?;
            let value = arg.get_action().takes_values().then(|| self.value()).transpose()?;
            given.push((arg.get_id().clone(), value));
        }
        self.finish()?;
        Ok(Matches { command, given })
    }

    /// Fails if there were positional arguments.
    pub fn finish(self) -> Result<(), UsageError> {
        match self.operands.into_iter().next() {
            Some(operand) => Err(UsageError::UnexpectedOperand(operand)),
            None => Ok(()),
        }
    }
}

/// The result of [`Getopt::parse`]. Its methods take an option's name without dashes, and panic if
/// the command does not declare it.
#[derive(Debug)]
pub struct Matches {
    command: Command,
    given: Vec<(Id, Option<String>)>,
}

impl Matches {
    fn positions(&self, name: &str) -> impl DoubleEndedIterator<Item = usize> {
        assert!(
            self.command.get_arguments().any(|arg| arg.get_id() == name),
            "undeclared option {name}"
        );
        (0..self.given.len()).filter(move |at| self.given[*at].0 == name)
    }

    /// The position of the option's last occurrence.
    pub fn last(&self, name: &str) -> Option<usize> {
        self.positions(name).next_back()
    }

    /// How often the option was given.
    pub fn count(&self, name: &str) -> usize {
        self.positions(name).count()
    }

    /// Whether the option was given.
    pub fn has(&self, name: &str) -> bool {
        self.last(name).is_some()
    }

    /// The option's last value.
    pub fn value(&self, name: &str) -> Option<String> {
        self.given[self.last(name)?].1.clone()
    }
}

/// An option declaration for [`read`], the table-driven wrapper around [`Getopt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Known {
    /// Short name, which is also the option's key in [`Given`].
    pub letter: char,
    /// Long name, without dashes.
    pub long: Option<&'static str>,
    /// Whether a value follows.
    pub takes_value: bool,
}

/// Declares an option without a value.
pub const fn flag(letter: char, long: Option<&'static str>) -> Known {
    Known { letter, long, takes_value: false }
}

/// Declares an option with a value.
pub const fn value(letter: char, long: Option<&'static str>) -> Known {
    Known { letter, long, takes_value: true }
}

/// The result of [`read`], in command-line order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Given {
    /// Options by letter, with their values.
    pub options: Vec<(char, Option<String>)>,
    /// Positional arguments.
    pub words: Vec<String>,
}

impl Given {
    /// How often an option was given.
    pub fn count(&self, letter: char) -> usize {
        self.options.iter().filter(|(given, _)| *given == letter).count()
    }

    /// The value of an option, the last one when given more than once.
    pub fn value(&self, letter: char) -> Option<&str> {
        let mut values = self.options.iter().rev().filter(|(given, _)| *given == letter);
        values.find_map(|(_, value)| value.as_deref())
    }
}

/// Parses `args`, which excludes the program name.
pub fn read(known: &[Known], args: impl IntoIterator<Item = String>) -> Result<Given, UsageError> {
    collect(known, Getopt::new(args))
}

fn collect(known: &[Known], mut getopt: Getopt) -> Result<Given, UsageError> {
    let mut options = Vec::new();
    while getopt.next_option()?.is_some() {
        let option = known.iter().find(|option| match getopt.is_long {
            true => option.long == Some(getopt.name.as_str()),
            false => getopt.name.starts_with(option.letter),
        });
        let option = option.ok_or_else(|| getopt.unknown())?;
        options.push((option.letter, option.takes_value.then(|| getopt.value()).transpose()?));
    }
    Ok(Given { options, words: getopt.operands })
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [Known; 4] = [
        flag('D', None),
        value('f', Some("conf")),
        flag('v', Some("verbose")),
        value('H', Some("host")),
    ];

    fn of(args: &[&str]) -> Result<Given, UsageError> {
        read(&KNOWN, args.iter().map(|arg| (*arg).to_owned()))
    }

    #[test]
    fn short_options_cluster_and_values_may_be_attached() {
        for args in [&["-Dvvf", "x"][..], &["-D", "-vv", "-fx"], &["-v", "-D", "--conf=x", "-v"]] {
            let given = of(args).unwrap();
            assert_eq!(given.count('D'), 1, "{args:?}");
            assert_eq!(given.count('v'), 2, "{args:?}");
            assert_eq!(given.value('f'), Some("x"), "{args:?}");
        }
        assert_eq!(of(&["--host", "a", "--host", "b"]).unwrap().value('H'), Some("b"));
        assert_eq!(of(&["--conf="]).unwrap().value('f'), Some(""));
        assert_eq!(of(&["-f=x"]).unwrap().value('f'), Some("=x"));
        assert_eq!(of(&["-f", "-v"]).unwrap().value('f'), Some("-v"));
    }

    #[test]
    fn only_a_double_dash_ends_the_options() {
        let given = of(&["a", "-v", "-", "--", "-v"]).unwrap();
        assert_eq!(given.words, ["a", "-", "-v"]);
        assert_eq!(given.count('v'), 1);
    }

    #[test]
    fn options_are_parsed_as_the_help_declares_them() {
        let parse = |line: &str| {
            Getopt::new(line.split(' ').map(String::from)).parse(crate::usage::flurmstepd())
        };
        let given = parse("-vvfa --nursery=x -f -v --pmix -V").unwrap();
        assert_eq!(
            (given.count("v"), given.has("pmix"), given.has("version"), given.has("help")),
            (2, true, true, false)
        );
        assert_eq!(
            [given.value("f"), given.value("fork-server")],
            [Some("-v".into()), Some("x".into())]
        );
        assert!(matches!(parse("--f=a"), Err(UsageError::UnknownLong(_))));
        assert!(matches!(parse("--pmix=1"), Err(UsageError::UnexpectedValue(_))));
        assert!(matches!(parse("-v a"), Err(UsageError::UnexpectedOperand(_))));
    }

    #[test]
    fn errors_match_getopt() {
        for (args, message) in [
            (&["-x"][..], "invalid option -- 'x'"),
            (&["-vx"], "invalid option -- 'x'"),
            (&["-v=1"], "invalid option -- '='"),
            (&["-f"], "option requires an argument -- 'f'"),
            (&["--nope=1"], "unrecognized option '--nope'"),
            (&["--conf"], "option '--conf' requires an argument"),
            (&["--verbose=1"], "option '--verbose' doesn't allow an argument"),
        ] {
            assert_eq!(of(args).unwrap_err().to_string(), message, "{args:?}");
        }
    }
}
