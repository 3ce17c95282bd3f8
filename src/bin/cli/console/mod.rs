//! `flurm console`: a read-only prompt on a live cluster, a backup or a data directory.

mod command;
mod complete;
pub(crate) mod error;
mod help;
pub(super) mod live;
mod offline;
mod render;
mod repl;
mod session;
pub(super) mod text;

use std::io::{self, BufRead, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use flurm_base::terminal::escaped;
use live::Live;
use offline::Offline;
use session::{Output, Session, Source, Stop};

use self::error::ConsoleError;

/// Longest line of a script.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// Options of `flurm console`.
#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Run this command instead of reading standard input. Repeatable.
    #[arg(short, long = "command", value_name = "COMMAND")]
    commands: Vec<String>,
    /// Print each result as one line of JSON.
    #[arg(long)]
    json: bool,
    /// Open the output of `flurm backup` instead of the cluster.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["data_dir", "at"])]
    backup: Option<PathBuf>,
    /// Open a controller's data directory, which may be in use, instead of the cluster.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Begin at the state after this log entry (default: the last).
    #[arg(long, value_name = "INDEX", requires = "data_dir")]
    at: Option<u64>,
}

/// Runs the console. Only a live one needs `conf`.
pub(super) fn run(conf: io::Result<PathBuf>, options: &Options) -> Result<ExitCode, ConsoleError> {
    let is_interactive =
        options.commands.is_empty() && io::stdin().is_terminal() && io::stdout().is_terminal();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let source = runtime
        .block_on(open(conf, options))
        .map_err(|error| ConsoleError::Start(Box::new(error)))?;
    if let Source::Offline(offline) = &source {
        offline.warnings.iter().for_each(|warning| eprintln!("warning: {}", escaped(warning)));
        let position = offline.position();
        if is_interactive || position.log.as_ref().is_some_and(|log| !log.committed) {
            eprint!("{}", render::raft::position(&position));
        }
    }
    let output = Output { is_json: options.json, is_interactive };
    let mut session = Session { runtime, source, output };
    if is_interactive {
        eprintln!("This console is read-only. `help` lists the commands; Ctrl-D leaves.");
        repl::run(session).map_err(ConsoleError::Terminal)?;
        return Ok(ExitCode::SUCCESS);
    }
    let result = match options.commands.is_empty() {
        true => script(&mut session, io::stdin().lock()),
        false => {
            let mut lines = options.commands.iter().flat_map(|text| text.lines());
            lines.try_for_each(|line| session.execute(line))
        }
    };
    match result {
        Ok(()) | Err(Stop::Quit | Stop::Interrupted) => Ok(ExitCode::SUCCESS),
        Err(Stop::Failed(text)) => Err(ConsoleError::Command(escaped(&text))),
    }
}

async fn open(conf: io::Result<PathBuf>, options: &Options) -> Result<Source, ConsoleError> {
    let (path, offline): (&Path, _) = match (&options.backup, &options.data_dir) {
        (Some(file), _) => (file, Offline::backup(file).await),
        (None, Some(directory)) => (directory, Offline::directory(directory, options.at).await),
        (None, None) => return Ok(Source::Live(Box::new(Live::new(&conf?).await?))),
    };
    Ok(Source::Offline(Box::new(
        offline.map_err(|source| ConsoleError::Open { path: path.to_path_buf(), source })?,
    )))
}

/// Executes lines as they arrive, and stops at the first that fails.
fn script(session: &mut Session, mut input: impl BufRead) -> Result<(), Stop> {
    for number in 1_u64.. {
        let failed = |text: String| Stop::Failed(format!("line {number}: {text}"));
        let mut line = Vec::new();
        match input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line) {
            Ok(0) => break,
            Ok(length) if length as u64 == LINE_BYTES_MAX => {
                return Err(failed(format!("longer than {LINE_BYTES_MAX} bytes")));
            }
            Ok(_) => {}
            Err(error) => return Err(failed(error.to_string())),
        }
        match session.execute(&String::from_utf8_lossy(&line)) {
            Err(Stop::Failed(text)) => return Err(failed(text)),
            other => other?,
        }
    }
    Ok(())
}
