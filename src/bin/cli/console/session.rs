//! Executes commands against a live cluster or an offline state.

use std::io::{self, Write};
use std::time::Duration;

use flurm_base::Time;
use flurm_base::terminal::escaped;
use flurm_query::inspect::{ErrorKind, Query, QueryError, Reply};
use flurm_rt::Clock;
use flurm_rt_tokio::SystemClock;
use serde::Serialize;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

use super::command::{self, Command, View};
use super::live::Live;
use super::offline::Offline;
use super::{help, render, text};
use crate::cli::operate::time_text;

/// How long Tab waits for the names of jobs, nodes or partitions.
const COMPLETION_WAIT: Duration = Duration::from_secs(2);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";
const NEEDS_LOG: &str = "this command needs a data directory: flurm console --data-dir DIR";

/// The console's data source.
pub(super) enum Source {
    Live(Box<Live>),
    Offline(Box<Offline>),
}

/// Why a command did not complete.
pub(super) enum Stop {
    /// `quit`, or a closed standard output.
    Quit,
    /// Ctrl-C.
    Interrupted,
    Failed(String),
}

impl<T: std::fmt::Display> From<T> for Stop {
    fn from(error: T) -> Self {
        Self::Failed(error.to_string())
    }
}

/// How results are printed.
#[derive(Clone, Copy)]
pub(super) struct Output {
    pub(super) is_json: bool,
    /// A person is typing: Ctrl-C ends only the command, and `watch` redraws the screen.
    pub(super) is_interactive: bool,
}

/// An open console.
pub(super) struct Session {
    pub(super) runtime: Runtime,
    pub(super) source: Source,
    pub(super) output: Output,
}

impl Session {
    /// Executes one line and prints its result.
    pub(super) fn execute(&mut self, line: &str) -> Result<(), Stop> {
        let Some(command) = command::parse(line)? else { return Ok(()) };
        let Self { runtime, source, output } = self;
        let command = source.execute(command, line, *output);
        if output.is_interactive {
            runtime.block_on(until_interrupted(command))
        } else {
            runtime.block_on(command)
        }
    }

    /// Answers a query for completion, or gives up quickly.
    pub(super) fn look_up(&mut self, query: &Query) -> Option<Reply> {
        let Self { runtime, source, .. } = self;
        runtime.block_on(async {
            tokio::time::timeout(COMPLETION_WAIT, source.query(query)).await.ok()?.ok()
        })
    }

    /// The prompt, which shows the log index when there is one.
    pub(super) fn prompt(&self) -> String {
        let Source::Offline(offline) = &self.source else { return String::from("flurm> ") };
        match offline.position().log {
            Some(log) => format!("flurm@{}{}> ", log.index, if log.committed { "" } else { "?" }),
            None => String::from("flurm@backup> "),
        }
    }
}

/// Runs `command` until it ends or SIGINT arrives.
async fn until_interrupted(command: impl Future<Output = Result<(), Stop>>) -> Result<(), Stop> {
    // The runtime is idle between commands, so a repeated Ctrl-C may still be queued. Yielding lets
    // the signal driver discard it.
    tokio::task::yield_now().await;
    let Ok(mut interrupt) = signal(SignalKind::interrupt()) else { return command.await };
    tokio::select! {
        result = command => result,
        _ = interrupt.recv() => Err(Stop::Interrupted),
    }
}

impl Output {
    /// Formats a result as one line of JSON, or with `render`.
    fn format<T: Serialize>(self, value: &T, render: impl FnOnce(&T) -> String) -> String {
        if self.is_json { text::json(value, false) } else { render(value) }
    }
}

impl Source {
    async fn execute(&mut self, command: Command, line: &str, output: Output) -> Result<(), Stop> {
        let text = match (command, &mut *self) {
            (Command::Quit, _) => return Err(Stop::Quit),
            (Command::Help(topic), _) => {
                let text = help::help(topic.as_deref())?;
                output.format(&serde_json::json!({ "help": &text }), |_| text.clone())
            }
            (Command::Show(view), source) => {
                source.show(&view, output).await.map_err(|error| error.message)?
            }
            (Command::Watch { period, count, view }, Self::Live(_)) => {
                return self.watch(&view, (period, count), line, output).await;
            }
            (Command::Watch { .. }, Self::Offline(_)) => {
                return Err(
                    String::from("watch needs a live cluster; use `next` to advance").into()
                );
            }
            (Command::Seek(seek), Self::Offline(offline)) => {
                offline.seek(seek)?;
                output.format(&offline.position(), render::raft::position)
            }
            (Command::Log { from, to }, Self::Offline(offline)) => {
                output.format(&offline.log(from, to)?, |rows| render::raft::log(rows))
            }
            (Command::Seek(_) | Command::Log { .. }, Self::Live(_)) => {
                return Err(NEEDS_LOG.to_owned().into());
            }
        };
        print(&text)
    }

    async fn query(&mut self, query: &Query) -> Result<Reply, QueryError> {
        match self {
            Self::Live(live) => Ok(live.query(query).await?),
            Self::Offline(offline) => offline.query(query),
        }
    }

    fn now(&self) -> Time {
        match self {
            Self::Live(_) => SystemClock.wall(),
            Self::Offline(offline) => offline.now(),
        }
    }

    async fn show(&mut self, view: &View, output: Output) -> Result<String, QueryError> {
        Ok(match (view, self) {
            (View::Query(query), source) => {
                let reply = source.query(query).await?;
                output.format(&reply, |reply| render::reply(reply, source.now()))
            }
            (View::Raft, Self::Live(live)) => {
                output.format(&live.health().await, render::raft::health)
            }
            (View::Raft, Self::Offline(offline)) => {
                output.format(&offline.position(), render::raft::directory)
            }
        })
    }

    /// Repeats a view. An election or a busy controller fails only the last round.
    async fn watch(
        &mut self,
        view: &View,
        (period, count): (Duration, Option<u64>),
        line: &str,
        output: Output,
    ) -> Result<(), Stop> {
        for round in 1.. {
            let (result, is_last) = (self.show(view, output).await, count == Some(round));
            if output.is_interactive && !output.is_json {
                let (line, now) = (escaped(line.trim()), time_text(self.now()));
                print(&format!("{CLEAR_SCREEN}{now}  {line}  (Ctrl-C stops)\n\n"))?;
            } else if round > 1 && !output.is_json {
                print("\n")?;
            }
            match result {
                Ok(text) => print(&text)?,
                Err(error)
                    if !is_last
                        && matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Busy) =>
                {
                    eprintln!("error: {}", escaped(&error.message));
                }
                Err(error) => return Err(error.message.into()),
            }
            if is_last {
                break;
            }
            tokio::time::sleep(period).await;
        }
        Ok(())
    }
}

/// Writes to standard output. A reader that has left, such as `head`, ends the console.
pub(super) fn print(text: &str) -> Result<(), Stop> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()).map_err(|error| {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Stop::Quit,
            _ => Stop::Failed(format!("could not write the output: {error}")),
        }
    })
}

#[cfg(test)]
mod tests {
    use rustix::process::{Signal, getpid, kill_process};

    use super::*;

    #[test]
    fn a_signal_between_commands_does_not_interrupt_the_next() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let press = || kill_process(getpid(), Signal::INT).unwrap();
        let endless = async {
            press();
            std::future::pending().await
        };
        assert!(matches!(runtime.block_on(until_interrupted(endless)), Err(Stop::Interrupted)));
        press();
        // Another thread may run the handler.
        std::thread::sleep(Duration::from_millis(100));
        let slow = async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            Ok(())
        };
        assert!(runtime.block_on(until_interrupted(slow)).is_ok());
    }
}
