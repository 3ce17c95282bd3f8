//! Encodes and applies commands with the `flurm-model` of a release, and writes logs with digests.
//!
//! `recorder OUTPUT VERSIONS INPUT...`, where an input is a file of logs (`.lz4`), a file of
//! `tap.rs`, or the data directory of a `flurmctld`. With `VERSIONS` such as `19,26`, each log is
//! divided evenly among them. With `20/21/22`, the logs take turns. With `-`, they keep their own.

#[path = "../../src/model/tests/released_logs/log.rs"]
mod log;

use std::collections::BTreeMap;
use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use flurm_base::{Time, codec};
use flurm_model::{Cluster, ClusterAct, Command};
use flurm_raft::{Archive, Archived};
use log::Log;

/// Larger commands test size limits, and would fill the repository.
const ENTRY_BYTES_MAX: usize = 16 << 10;

type Trace = Vec<Vec<u8>>;

fn read_raft_log(directory: &Path) -> Result<Trace, Box<dyn Error>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if entry.metadata()?.is_file() {
            files.insert(entry.file_name().display().to_string(), std::fs::read(entry.path())?);
        }
    }
    let entries = Archive::read(&files)?.entries;
    if entries.first().is_none_or(|first| first.index > 1) {
        return Err(format!("{}: the start of the log is gone", directory.display()).into());
    }
    let commands = entries.into_iter().filter_map(|entry| match entry.what {
        Archived::Command(bytes) => Some(bytes.to_vec()),
        Archived::Blank | Archived::Members(_) => None,
    });
    Ok(commands.collect())
}

fn read(path: &Path) -> Result<Vec<(String, Trace)>, Box<dyn Error>> {
    let name = path.file_name().ok_or("an input has no name")?.display().to_string();
    if path.is_dir() {
        return Ok(vec![(name, read_raft_log(path)?)]);
    }
    let bytes = std::fs::read(path)?;
    if name.ends_with(".lz4") {
        return Ok(log::read(&bytes).into_iter().map(|log| (log.name, log.entries)).collect());
    }
    let traces: Vec<Trace> = codec::decode(&bytes)?;
    Ok(traces.into_iter().zip(1..).map(|(trace, nth)| (format!("{name} {nth}"), trace)).collect())
}

/// Replaces the finalizations with one for each of `versions`, at even distances.
fn finalize_to(commands: &mut Vec<Command>, versions: &[u8]) {
    commands.retain(|it| !matches!(it, Command::OfCluster { act: ClusterAct::Finalize(_), .. }));
    let count = commands.len();
    for (nth, version) in versions.iter().enumerate().rev() {
        let position = count * nth / versions.len();
        let at = commands[position..].iter().find_map(Command::at).unwrap_or(Time::EPOCH);
        commands.insert(position, Command::OfCluster { at, act: ClusterAct::Finalize(*version) });
    }
}

/// Leaves out the commands that this release does not know, or that a leader may not propose yet.
/// The log ends before a command on which the release panics: a fix for that needs no version.
fn record(name: &str, trace: &Trace, versions: &[u8]) -> Log {
    let small = trace.iter().filter(|entry| entry.len() <= ENTRY_BYTES_MAX);
    let mut commands = small.filter_map(|entry| Command::decode(entry).ok()).collect();
    if !versions.is_empty() {
        finalize_to(&mut commands, versions);
    }
    let mut log = Log { name: name.to_owned(), entries: Vec::new(), digests: Vec::new() };
    let mut cluster = Cluster::default();
    for command in commands {
        let Ok(entry) = command.encode_for(&cluster) else { continue };
        let command = Command::decode(&entry).expect("a release reads what it writes");
        if catch_unwind(AssertUnwindSafe(|| cluster.apply(&command))).is_err() {
            break;
        }
        log.entries.push(entry);
    }
    log.digests = log.replay(|_, _| {}).collect();
    log
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [output, versions, inputs @ ..] = &arguments[..] else {
        return Err("usage: recorder OUTPUT VERSIONS INPUT...".into());
    };
    let parse = |turn: &str| turn.split(',').filter(|it| *it != "-").map(str::parse).collect();
    let turns: Vec<Vec<u8>> = versions.split('/').map(parse).collect::<Result<_, _>>()?;
    let mut logs: Vec<Log> = Vec::new();
    for input in inputs {
        for (name, trace) in read(Path::new(input))? {
            let log = record(&name, &trace, &turns[logs.len() % turns.len()]);
            if !logs.iter().any(|earlier| earlier.entries.starts_with(&log.entries)) {
                logs.push(log);
            }
        }
    }
    let file = lz4_flex::block::compress_prepend_size(&codec::encode(&logs));
    let entries: usize = logs.iter().map(|log| log.entries.len()).sum();
    println!("{output}: {} logs, {entries} entries, {} bytes", logs.len(), file.len());
    Ok(std::fs::write(output, file)?)
}
