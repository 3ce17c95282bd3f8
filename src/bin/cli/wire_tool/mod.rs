//! `flurm wire`: decodes, captures and compares Slurm protocol messages.
//!
//! This module does the I/O; `flurm_wire` does the decoding.

mod capture;
mod conversation;
mod decode;
mod diff;
mod listen;
mod proxy;
mod tcp;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Arg, Args, Parser, Subcommand};
use flurm_base::BoxError;

/// Why `flurm wire` cannot read or save messages.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WireError {
    #[error("could not read {file}: {source}")]
    Read { file: String, source: io::Error },
    #[error("could not create {dir}: {source}")]
    CreateDir { dir: PathBuf, source: std::io::Error },
    #[error("'{name}' is not one of {names}")]
    UnknownRelease { name: String, names: String },
}

/// An exit status, or an error message for the user.
type Outcome = Result<ExitCode, BoxError>;

/// Synopsis of `flurm wire`.
pub const HELP: &str = "Usage: flurm wire decode [OPTIONS] [FILE]...
       flurm wire diff [OPTIONS] <LEFT> <RIGHT>
       flurm wire proxy [OPTIONS] --listen <ADDR:PORT> --to <ADDR:PORT>
       flurm wire listen [OPTIONS]";

/// Decode, capture and compare Slurm protocol messages.
#[derive(Debug, Parser)]
#[command(args_override_self = true, override_usage = HELP.trim_start_matches("Usage: "))]
pub(super) struct Wire {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print captured messages as JSON.
    ///
    /// Exits with 1 if a message is malformed.
    #[command(mut_args = show_only(&["offsets", "json", "release"]))]
    Decode {
        /// Captures, binary or hexadecimal (.hex, xxd, hexdump -C); `-` is stdin.
        #[arg(value_name = "FILE", default_value = "-")]
        files: Vec<String>,
        #[command(flatten)]
        options: Options,
    },
    /// Compare two captures field by field.
    ///
    /// Exits with 0 if they are equal, 1 if they differ, 2 if they cannot be read.
    #[command(mut_args = show_only(&["release", "ignore"]))]
    Diff {
        /// First capture.
        left: String,
        /// Second capture.
        right: String,
        #[command(flatten)]
        options: Options,
    },
    /// Forward TCP connections and print the messages in both directions.
    ///
    /// Requires --listen and --to. Runs until it is killed.
    #[command(mut_args = show_only(&["json", "listen", "to", "save", "note"]))]
    Proxy(Options),
    /// Capture new TCP connections on this host and print their messages.
    ///
    /// Covers IPv4, including loopback. Requires root. Runs until it is killed.
    #[command(mut_args = show_only(&["json", "port", "save", "note"]))]
    Listen(Options),
}

// Every option is accepted before or after any subcommand, which ignores those it does not use.
#[derive(Debug, Args)]
struct Options {
    /// Show the byte offset (`at`) and length (`bytes`) of each decoded field.
    #[arg(short, long)]
    offsets: bool,
    /// Print one line of JSON per message.
    #[arg(short, long)]
    json: bool,
    /// Read the input as a persistent connection of this Slurm release, such as 24.11.
    #[arg(short, long, allow_hyphen_values = true)]
    release: Option<String>,
    /// Exclude a field from the diff, by name or path suffix (repeatable).
    #[arg(short, long, value_name = "FIELD", allow_hyphen_values = true)]
    ignore: Vec<String>,
    /// Address on which the proxy accepts connections.
    #[arg(short, long, value_name = "ADDR:PORT")]
    listen: Option<String>,
    /// Address to which the proxy forwards connections.
    #[arg(short, long, value_name = "ADDR:PORT")]
    to: Option<String>,
    /// Capture only connections to this port (repeatable).
    #[arg(short, long)]
    port: Vec<u16>,
    /// Save each captured message as a .hex file under this directory.
    #[arg(short, long, value_name = "DIR", allow_hyphen_values = true)]
    save: Option<String>,
    /// Add this file's current contents to each saved message as a comment.
    #[arg(short, long, value_name = "FILE", allow_hyphen_values = true)]
    note: Option<String>,
}

impl Options {
    /// Adds the options given after the subcommand. Lists accumulate; otherwise `later` wins.
    fn merge(self, later: Self) -> Self {
        Self {
            offsets: self.offsets || later.offsets,
            json: self.json || later.json,
            release: later.release.or(self.release),
            ignore: [self.ignore, later.ignore].concat(),
            listen: later.listen.or(self.listen),
            to: later.to.or(self.to),
            port: [self.port, later.port].concat(),
            save: later.save.or(self.save),
            note: later.note.or(self.note),
        }
    }
}

/// Hides all options except `names` from a subcommand's help.
fn show_only(names: &'static [&'static str]) -> impl Fn(Arg) -> Arg {
    move |arg| {
        let unused = arg.get_long().is_some_and(|name| !names.contains(&name));
        arg.hide(unused)
    }
}

impl Wire {
    pub(super) fn execute(self) -> Outcome {
        let merged = |later| self.options.merge(later);
        match self.command {
            Command::Decode { files, options } => decode::run(&merged(options), &files),
            Command::Diff { left, right, options } => {
                Ok(diff::run(&merged(options), &left, &right))
            }
            Command::Proxy(options) => proxy::run(&merged(options)),
            Command::Listen(options) => listen::run(&merged(options)),
        }
    }
}

/// Parses and runs the arguments that follow `flurm wire`.
pub fn run(args: impl IntoIterator<Item = String>) -> Outcome {
    match super::parse::<Wire>("flurm wire", args) {
        Ok(wire) => wire.execute(),
        Err(error) if error.use_stderr() => Err(error.into()),
        Err(help) => {
            print!("{help}");
            Ok(ExitCode::SUCCESS)
        }
    }
}
