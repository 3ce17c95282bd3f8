//! The errors of `cli::console`.

use std::io;
use std::path::PathBuf;

use flurm_base::BoxError;
use rustyline::error::ReadlineError;

use super::offline::error::OfflineError;

/// Why a line is no valid command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SyntaxError {
    #[error("the quote {0} is not closed")]
    OpenQuote(char),
    #[error("{what} must be a whole number, not {word}")]
    NotANumber { what: String, word: String },
    #[error("{0} needs a value")]
    MissingValue(String),
    #[error("SECONDS must be from 0.1 to 86400, not {0}")]
    Period(String),
    #[error("COUNT must be at least 1")]
    ZeroCount,
    #[error("{0} cannot be watched")]
    Unwatchable(String),
    #[error("usage: {0}")]
    Usage(String),
    #[error("unknown command {0}; `help` lists the commands")]
    UnknownCommand(String),
}

/// Why the console cannot start, or ends early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConsoleError {
    #[error("could not read the terminal: {0}")]
    Terminal(#[source] ReadlineError),
    #[error("{path}: {source}")]
    Open { path: PathBuf, source: OfflineError },
    #[error("neither XDG_STATE_HOME nor HOME is set")]
    NoHome,
    #[error("{directory}: {source}")]
    History { directory: PathBuf, source: io::Error },
    #[error("{}", crate::logging::escaped(&.0.to_string()))]
    Start(#[source] Box<Self>),
    /// The configuration or the credentials cannot be loaded.
    #[error(transparent)]
    Client(BoxError),
    /// A command's error, escaped.
    #[error("{0}")]
    Command(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}
