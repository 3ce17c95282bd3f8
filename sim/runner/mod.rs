//! The `flurm-sim` subcommands: seed sweeps, replay, shrinking and determinism checks.

mod args;
mod bench;
mod candidates;
mod catch;
mod cli;
mod compare;
mod corpus;
mod counts;
mod determinism;
mod explore;
mod file;
mod fingerprint;
mod from_log;
mod histories;
mod log_capture;
mod merge;
mod minimize;
mod mix;
mod progress;
mod replay;
mod report;
mod seeds;
mod shrink;
mod state;
mod sweep;
mod tally;
mod timeline;
mod tripwires;

use std::path::PathBuf;
use std::process::ExitCode;

pub use args::{Args, Command};

use crate::engine::Engine;
use crate::run::{Keep, Outcome, run_seed_until};
use crate::scenario::{Scenario, explicit, write};
use crate::world::trace::Break;

/// Exit status, by kind of failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Exit {
    /// Success.
    Fine = 0,
    /// Invalid command line or scenario file.
    Usage = 2,
    /// An oracle reported a violation.
    Oracle = 10,
    /// The cluster did not settle in time.
    Unsettled = 11,
    /// A component or the simulator panicked.
    Panic = 12,
    /// Two runs of one seed differed.
    Nondeterminism = 13,
    /// A required mark was not reached.
    Unreached = 14,
    /// A planted bug was not caught.
    Missed = 15,
    /// A snapshot differs from the state replayed from the log.
    SnapshotDiffers = 16,
    /// A seed failed under some engines only.
    EnginesDiffer = 17,
}

impl Exit {
    const ALL: [Self; 10] = [
        Self::Fine,
        Self::Usage,
        Self::Oracle,
        Self::Unsettled,
        Self::Panic,
        Self::Nondeterminism,
        Self::Unreached,
        Self::Missed,
        Self::SnapshotDiffers,
        Self::EnginesDiffer,
    ];

    /// Converts a numeric exit status.
    pub fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|exit| *exit as u8 == code)
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// The environment variable that makes negative scenarios ordinary ones, without their bugs.
const UNPLANTED: &str = "FLURM_UNPLANTED";

fn is_unplanted() -> bool {
    std::env::var_os(UNPLANTED).is_some_and(|value| !value.is_empty())
}

/// Runs one seed on a new thread, so that no thread-local state leaks between seeds.
pub(crate) fn run_fresh(engine: Engine, scenario: &Scenario, seed: u64, keep: Keep) -> Outcome {
    run_fresh_until(engine, scenario, seed, keep, None)
}

/// Like [`run_fresh`], with an optional breakpoint.
pub(crate) fn run_fresh_until(
    engine: Engine,
    scenario: &Scenario,
    seed: u64,
    keep: Keep,
    stop: Option<Break>,
) -> Outcome {
    on_fresh_thread(|| run_seed_until(engine, scenario, seed, keep, stop))
}

fn on_fresh_thread<T: Send>(run: impl FnOnce() -> T + Send) -> T {
    const STACK: usize = 16 << 20;
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().stack_size(STACK);
        let body = move || {
            crate::tripwire::settle_hashing();
            run()
        };
        let handle = builder.spawn_scoped(scope, body).expect("could not spawn a thread");
        match handle.join() {
            Ok(outcome) => outcome,
            Err(payload) => std::panic::resume_unwind(payload),
        }
    })
}

/// Runs the command line and returns the exit status.
pub fn main(arguments: &[String]) -> Exit {
    crate::engine::remember_panics();
    if arguments.first().is_some_and(|name| name == merge::NAME) {
        return merge::main(arguments).unwrap_or_else(|text| refuse(&text));
    }
    let args = match cli::parse(arguments) {
        Ok(args) => args,
        Err(error) => {
            let _pipe_may_be_closed = error.print();
            return if error.use_stderr() { Exit::Usage } else { Exit::Fine };
        }
    };
    let is_named = |name: &str| arguments.first().is_some_and(|it| it == name);
    let done = match args.command {
        Command::Help => {
            print!("{}", cli::help(&args));
            Ok(Exit::Fine)
        }
        Command::Run if is_named(fingerprint::NAME) => fingerprint::run(&args),
        Command::Run if is_named(catch::NAME) => catch::run(&args),
        Command::Run | Command::CompareEngines => Ok(sweep::run(&args, is_named(explore::NAME))),
        Command::Bench => Ok(bench::bench(&args)),
        Command::Replay => replay::replay(&args),
        Command::Shrink => shrink::shrink(&args),
        Command::Explain => explain(&args),
        Command::FromLog => from_log::from_log(&args),
        Command::Histories => histories::write(&args),
        Command::Digest => determinism::digest(&args),
        Command::CheckDeterminism => determinism::check(&args),
        Command::CheckTripwires => Ok(tripwires::check()),
    };
    done.unwrap_or_else(|text| refuse(&text))
}

fn refuse(text: &str) -> Exit {
    eprintln!("flurm-sim: {text}");
    Exit::Usage
}

/// Loads the scenario of a command that takes exactly one.
fn only_scenario(args: &Args) -> Result<(PathBuf, Scenario), String> {
    let mut scenarios = args.scenarios()?;
    match scenarios.len() {
        1 => Ok(scenarios.remove(0)),
        count => Err(format!("expected one scenario, got {count}")),
    }
}

/// Returns the scenario file with the explicit plan of `seed` and the `--world` override.
fn written_out(args: &Args, path: &std::path::Path, seed: u64) -> Result<toml::Table, String> {
    let mut table = explicit(&file::read(path)?, seed)?;
    if let Some(toml::Value::Table(expect)) = table.get_mut("expect").filter(|_| is_unplanted()) {
        expect.remove("planted");
    }
    if let Some(world) = args.world {
        let cluster = table.entry("cluster").or_insert_with(|| toml::Table::new().into());
        let cluster = cluster.as_table_mut().ok_or("`cluster` is not a table")?;
        cluster.insert("consensus".into(), world.name().into());
    }
    Ok(table)
}

/// Prints a seed's plan as a scenario file.
fn explain(args: &Args) -> Result<Exit, String> {
    let (path, scenario) = only_scenario(args)?;
    let seed = args.seed(&scenario);
    let table = written_out(args, &path, seed)?;
    print!("{}", write(&table, &[format!("seed {seed} of {}", path.display())])?);
    Ok(Exit::Fine)
}
