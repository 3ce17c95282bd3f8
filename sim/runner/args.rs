//! Command-line options. The doc comments of the fields are their help text.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::cli;
use crate::engine::Engine;
use crate::scenario::{ConsensusMode, Scenario};
use crate::world::Nanos;
use crate::world::script::parse_span;

/// A subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Sweep seeds.
    Run,
    /// Sweep seeds, each under every engine.
    CompareEngines,
    /// Measure the cost of a seed.
    Bench,
    /// Print the trace of one seed.
    Replay,
    /// Minimize a failing seed.
    Shrink,
    /// Print a seed's fault plan.
    Explain,
    /// Replay a production log.
    FromLog,
    /// Write histories for a model checker.
    Histories,
    /// Print a hash.
    Digest,
    /// Compare runs of a seed across processes.
    CheckDeterminism,
    /// Test the tripwires.
    CheckTripwires,
    /// Print help.
    Help,
}

/// One of several interleaved parts of a seed range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    /// Zero-based index.
    pub index: u64,
    /// Number of shards.
    pub count: u64,
}

impl Shard {
    /// The entire range.
    pub const WHOLE: Self = Self { index: 0, count: 1 };

    fn parse(text: &str) -> Result<Self, String> {
        let wrong = || format!("invalid shard `{text}`: expected I/N with 1 <= I <= N");
        let (index, count) = text.split_once('/').ok_or_else(wrong)?;
        let (index, count) = (number(index)?, number(count)?);
        if index == 0 || index > count {
            return Err(wrong());
        }
        Ok(Self { index: index - 1, count })
    }
}

/// Selects the trace lines to print.
#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
pub struct LineFilter {
    /// Show only lines that contain this text; if repeated, all must match.
    #[arg(long, value_name = "TEXT")]
    pub only: Vec<String>,
    /// Show only lines of these machines.
    #[arg(long = "machine", value_name = "NAMES", value_delimiter = ',')]
    pub machines: Vec<String>,
    /// Show only these kinds: fault, client, process, send, read, connection, disk, log,
    /// credential, poll.
    #[arg(long = "kind", value_delimiter = ',', value_parser = kind)]
    pub kinds: Vec<String>,
    /// Show only lines from this virtual time on, such as 12.5s.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub from: Option<Nanos>,
    /// Virtual time of the last line to show.
    #[arg(skip)]
    pub until: Option<Nanos>,
    /// Print only the result.
    #[arg(long)]
    pub quiet: bool,
    /// Show event numbers.
    #[arg(long)]
    pub numbers: bool,
}

/// Input and output files.
#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
pub struct Files {
    /// Record progress here, and resume an interrupted sweep from it.
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
    /// Path of the JSON report.
    #[arg(skip)]
    pub json: Option<PathBuf>,
    /// Write a JUnit XML report.
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Save the failing and the rarest seeds as scenario files.
    #[arg(long, value_name = "DIR")]
    pub corpus: Option<PathBuf>,
    /// Require the marks in this file, or `all`. A missing mark is searched for in the scenarios
    /// that list it as `rarely_reached`; `--seeds 0` runs only that search. `common` requires the marks
    /// that no scenario lists as `rarely_reached`.
    #[arg(long, value_name = "FILE")]
    pub marks: Option<PathBuf>,
    /// Accumulate reached marks in this file across runs.
    #[arg(long, value_name = "FILE")]
    pub reached: Option<PathBuf>,
    /// Write an HTML timeline.
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Write the final contents of the simulated disks.
    #[arg(long, value_name = "DIR")]
    pub disks: Option<PathBuf>,
    /// Output file.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

/// A parsed command line.
#[derive(Clone, Debug, PartialEq, clap::Args)]
pub struct Args {
    /// The subcommand.
    #[arg(skip = Command::Help)]
    pub command: Command,
    /// Scenario files, or directories to search for them.
    #[arg(value_name = "SCENARIO")]
    pub paths: Vec<PathBuf>,
    /// Seeds per scenario (default: 100; 5 for check-determinism and histories).
    #[arg(long, value_name = "N", value_parser = number)]
    pub seeds: Option<u64>,
    /// The first or only seed (default: the scenario's `seed`, else 0).
    #[arg(long, value_name = "SEED", value_parser = number)]
    pub first: Option<u64>,
    /// Total wall time to spend, such as 10m. Without `--first`, sweeps start at a random seed.
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    pub time: Option<Duration>,
    /// Run every Nth seed, starting with the Ith.
    #[arg(long, value_name = "I/N", default_value = "1/1", value_parser = Shard::parse)]
    pub shard: Shard,
    /// Seeds to run in parallel.
    #[arg(long, value_name = "N", default_value = "1", value_parser = jobs)]
    pub jobs: usize,
    /// Engine: own, or madsim or turmoil in a build with `--cfg madsim`.
    #[arg(long, default_value = "own", value_parser = Engine::parse)]
    pub engine: Engine,
    /// Override the scenario's consensus: full (openraft) or light (a model of it).
    #[arg(long, value_parser = ConsensusMode::parse)]
    pub world: Option<ConsensusMode>,
    /// Continue after a failure.
    #[arg(long)]
    pub keep_going: bool,
    /// The trace lines to print.
    #[command(flatten)]
    pub choice: LineFilter,
    /// Input and output files.
    #[command(flatten)]
    pub files: Files,
    /// Stop at a time (12.5s), an event (#1234) or the first line with a text, and show the state.
    #[arg(long, value_name = "EVENT")]
    pub break_at: Option<String>,
    /// Stop at this virtual time; for from-log, at this log index or timestamp.
    #[arg(long)]
    pub until: Option<String>,
    /// Also print the hash after each event (digest) or the polls per task (bench).
    #[arg(long)]
    pub events: bool,
    /// Whether `from-log` prints JSON.
    #[arg(skip)]
    pub as_json: bool,
}

/// Upper bound of `--jobs`.
const JOBS_MAX: u64 = 256;

impl Args {
    /// Parses the arguments after the program name.
    pub fn parse(arguments: &[String]) -> Result<Self, String> {
        match cli::parse(arguments) {
            Err(help) if !help.use_stderr() => Self::parse(&[]),
            parsed => parsed.map_err(|error| error.to_string()),
        }
    }

    /// Returns the value of `--engine`, followed by the `--world` option if one was given.
    pub fn how(&self) -> String {
        let world = self.world.map_or_else(String::new, |w| format!(" --world {}", w.name()));
        format!("{}{world}", self.engine.name())
    }

    /// Returns the seed for a single-seed command: `--seed`, else the scenario's `seed`, else 0.
    pub fn seed(&self, scenario: &Scenario) -> u64 {
        self.first.or(scenario.seed).unwrap_or(0)
    }

    /// Loads the scenarios in order, searching directories recursively. A scenario found in a
    /// directory is skipped if the selected world cannot run it.
    pub fn scenarios(&self) -> Result<Vec<(PathBuf, Scenario)>, String> {
        let mut found = Vec::new();
        for path in &self.paths {
            if path.is_dir() {
                collect(path, &mut found)?;
            } else {
                found.push(path.clone());
            }
        }
        let mut scenarios = Vec::new();
        for path in found {
            let mut scenario = Scenario::load(&path)?;
            scenario.expect.planted.take_if(|_| super::is_unplanted());
            if let Some(world) = self.world {
                scenario.cluster.consensus = world;
            }
            if scenario.cluster.consensus == ConsensusMode::Light && scenario.needs_full_world() {
                let text = format!(
                    "{}: light worlds do not support membership changes, upgrades or recovery",
                    path.display()
                );
                if self.paths.contains(&path) {
                    return Err(text);
                }
                println!("skipped: {text}");
                continue;
            }
            scenarios.push((path, scenario));
        }
        Ok(scenarios)
    }
}

fn jobs(text: &str) -> Result<usize, String> {
    number(text).map(|jobs| jobs.clamp(1, JOBS_MAX) as usize)
}

fn duration(text: &str) -> Result<Duration, String> {
    parse_span(text).map(Duration::from_nanos)
}

fn kind(text: &str) -> Result<String, &'static str> {
    let known = crate::world::trace::Kind::is_named(text);
    known.then(|| text.to_owned()).ok_or("unknown event kind")
}

fn number(text: &str) -> Result<u64, String> {
    text.replace('_', "").parse().map_err(|_| format!("invalid number `{text}`"))
}

/// Parses a virtual time such as `12.5s`. The default unit is seconds.
pub(super) fn time(text: &str) -> Result<Nanos, String> {
    let plain = text.trim().chars().all(|c| c.is_ascii_digit() || c == '.');
    if plain { parse_span(&format!("{}s", text.trim())) } else { parse_span(text.trim()) }
}

fn collect(dir: &Path, found: &mut Vec<PathBuf>) -> Result<(), String> {
    let entries = std::fs::read_dir(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let mut paths: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    paths.sort();
    for path in paths {
        if path.is_dir() {
            collect(&path, found)?;
        } else if path.extension().is_some_and(|extension| extension == "toml") {
            found.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Args, String> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Args::parse(&words)
    }

    #[test]
    fn parses_sweep_options() {
        let line = "run a.toml b --seeds 10_000 --first 7 --jobs 2 --keep-going --shard 3/64";
        let args = parse(line).unwrap();
        assert_eq!((args.seeds, args.first, args.jobs), (Some(10_000), Some(7), 2));
        assert_eq!(args.paths, [PathBuf::from("a.toml"), PathBuf::from("b")]);
        assert_eq!((args.keep_going, args.shard), (true, Shard { index: 2, count: 64 }));
        let args = parse("run a --for 10m --json out.json").unwrap();
        assert_eq!(args.time, Some(Duration::from_secs(600)));
        assert_eq!(args.files.json, Some(PathBuf::from("out.json")));
    }

    #[test]
    fn parses_trace_filters() {
        let line = "replay a --only job=3 --machine n1,n2 --kind fault,log --from 2 --until 1.5m";
        let choice = parse(line).unwrap().choice;
        assert_eq!(
            (choice.only, choice.machines.len(), choice.kinds.len()),
            (vec!["job=3".to_owned()], 2, 2)
        );
        assert_eq!((choice.from, choice.until), (Some(2_000_000_000), Some(90_000_000_000)));
    }

    #[test]
    fn options_may_repeat_and_appear_anywhere() {
        let args = parse("digest --seed 1 a --first 2 b --quiet --quiet --jobs 0").unwrap();
        assert_eq!((args.first, args.paths.len(), args.jobs), (Some(2), 2, 1));
        assert_eq!(parse("replay a --only -> --only --x").unwrap().choice.only, ["->", "--x"]);
        assert!(parse("from-log --json a --until 2026-01-05T12:00:00").unwrap().as_json);
        for line in ["", "help", "help me", "-h", "--help", "run a --help"] {
            assert_eq!(parse(line).unwrap().command, Command::Help, "{line}");
        }
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (line, expected) in [
            ("run", "<SCENARIO>"),
            ("from-log", "<DIR>"),
            ("walk x", "walk"),
            ("run x --seeds", "--seeds"),
            ("run x --speed 3", "--speed"),
            ("run x --shard 0/4", "invalid shard"),
            ("run x --shard 5/4", "invalid shard"),
            ("replay a --kind gossip", "unknown event kind"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
        #[cfg(not(madsim))]
        assert!(parse("run x --engine madsim").unwrap_err().contains("--cfg madsim"));
    }
}
