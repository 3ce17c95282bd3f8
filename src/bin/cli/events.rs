//! `flurm events`: prints the cluster's events, and follows them through failovers.

use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use flurm_host::admin::Client;
use flurm_host::admin::events::Follower;
use flurm_query::events::{Cursor, Event, EventsError, Filter, Since};
use flurm_rt_tokio::Tokio;
use tokio::io::Interest;
use tokio::net::unix::pipe;

use super::operate::error::OperateError;
use super::operate::with_client;

/// How long the command retries, unless it is already following. A failover takes less.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The options of `flurm events`.
#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Keep printing new events, through failovers and outages.
    #[arg(short = 'F', long)]
    follow: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    /// Begin after the event with this cursor, or at `oldest` (default) or `now`.
    #[arg(long, value_name = "CURSOR")]
    since: Option<String>,
    /// Keep the cursor in this file, and resume from it if it exists.
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// Only these jobs, such as 12,13_4,14+1.
    #[arg(short, long, value_name = "IDS")]
    job: Vec<String>,
    /// Only the jobs of these users, by name or UID.
    #[arg(short, long, value_name = "USERS")]
    user: Vec<String>,
    /// Only these nodes and the jobs on them, such as n[1-4].
    #[arg(short = 'w', long, value_name = "NODES")]
    node: Vec<String>,
    /// Only these types, such as job.finished,node.
    #[arg(short = 't', long = "type", value_name = "TYPES")]
    kind: Vec<String>,
}

/// Why the command ends early.
enum Failure {
    Events(EventsError),
    Other(String),
}

/// Runs the command.
pub(super) fn run(conf: &Path, options: &Options) -> Result<ExitCode, OperateError> {
    let outcome = match options.parse() {
        Err(failure) => Err(failure),
        Ok((since, filter)) => with_client(conf, async |client| {
            Ok(tokio::select! {
                outcome = print_events(client, options, since, filter) => outcome,
                () = stdout_closed(), if options.follow => Ok(()),
            })
        })?,
    };
    let error = match outcome {
        Ok(()) => return Ok(ExitCode::SUCCESS),
        Err(Failure::Other(text)) => return Err(OperateError::request(text)),
        Err(Failure::Events(error)) => error,
    };
    let resync = "; events may be missing: read the current state, and continue with --since \
                  oldest or --since now";
    let (status, remedy) = match error {
        EventsError::Invalid(_) => (2, ""),
        EventsError::Expired(_) => (3, resync),
        EventsError::Foreign(_) => (4, resync),
        EventsError::Busy(_) | EventsError::Unavailable(_) | EventsError::Unauthorized(_) => {
            (1, "")
        }
    };
    let file = options.cursor_file.as_ref().filter(|_| !remedy.is_empty());
    let file = file.map(|path| format!(" after removing {}", path.display()));
    eprintln!("flurm: {error}{remedy}{}", file.unwrap_or_default());
    Ok(ExitCode::from(status))
}

impl Options {
    fn parse(&self) -> Result<(Since, Filter), Failure> {
        let list = |items: &[String]| (!items.is_empty()).then(|| items.join(","));
        let [jobs, users, nodes, types] =
            [&self.job, &self.user, &self.node, &self.kind].map(|items| list(items));
        let filter = Filter { jobs, users, nodes, types };
        filter.validate().map_err(Failure::Events)?;
        let saved = self.cursor_file.as_deref().map(load_cursor).transpose()?.flatten();
        let since = saved.as_deref().or(self.since.as_deref());
        let since = since.map_or(Ok(Since::Oldest), |text| text.trim().parse());
        Ok((since.map_err(Failure::Events)?, filter))
    }
}

async fn print_events(
    client: &Client<Tokio>,
    options: &Options,
    since: Since,
    filter: Filter,
) -> Result<(), Failure> {
    let mut follower = Follower::new(client, since, filter).await;
    let (mut reached, mut failing_since, mut has_warned) = (None, None, false);
    loop {
        let page = match follower.next(options.follow).await {
            Ok(page) => page,
            Err(error @ (EventsError::Unavailable(_) | EventsError::Busy(_))) => {
                if failing_since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
                    if !options.follow || reached.is_none() {
                        return Err(Failure::Events(error));
                    }
                    if !std::mem::replace(&mut has_warned, true) {
                        eprintln!("flurm: {error}; retrying");
                    }
                }
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            Err(error) => return Err(Failure::Events(error)),
        };
        failing_since = None;
        if std::mem::take(&mut has_warned) {
            eprintln!("flurm: reconnected");
        }
        match print(&page.events, options.json) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
            Err(error) => return Err(Failure::Other(format!("could not print events: {error}"))),
        }
        if reached.replace(page.cursor) != Some(page.cursor)
            && let Some(path) = &options.cursor_file
        {
            save_cursor(path, page.cursor)?;
        }
        if page.is_last && !options.follow {
            return Ok(());
        }
    }
}

fn print(events: &[Event], json: bool) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    for event in events {
        match json {
            true => writeln!(out, "{}", serde_json::to_string(event)?)?,
            false => writeln!(out, "{event}")?,
        }
    }
    out.flush()
}

/// Completes once standard output is a pipe without a reader, even if there is nothing to print.
async fn stdout_closed() {
    // Unchecked, so that it stays in blocking mode; nothing is written through this descriptor.
    let stdout = io::stdout().as_fd().try_clone_to_owned();
    if let Ok(stdout) = stdout.and_then(pipe::Sender::from_owned_fd_unchecked)
        && stdout.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending::<()>().await;
}

fn load_cursor(path: &Path) -> Result<Option<String>, Failure> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(Some(text).filter(|text| !text.is_empty())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::Other(format!("could not read {}: {error}", path.display()))),
    }
}

/// Replaces the file atomically. A link at the temporary name is not followed.
fn save_cursor(path: &Path, cursor: Cursor) -> Result<(), Failure> {
    let draft = path.with_added_extension(format!("{}.new", std::process::id()));
    // One may be left from a process that was killed.
    let _ = std::fs::remove_file(&draft);
    let saved = std::fs::File::create_new(&draft).and_then(|mut file| {
        writeln!(file, "{cursor}")?;
        file.sync_data()?;
        std::fs::rename(&draft, path)
    });
    saved.map_err(|error| Failure::Other(format!("could not write {}: {error}", path.display())))
}
