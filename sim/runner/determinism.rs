//! Determinism check: a seed must produce the same events in a fresh process as in this one, where
//! other seeds run before and alongside it.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::args::{Args, Shard};
use super::report::{self, Verdict};
use super::seeds::{Limits, Ranges, Seeds};
use super::tally::{Failed, Failures, Tally};
use super::{Exit, only_scenario, run_fresh};
use crate::run::{Keep, Outcome};
use crate::scenario::Scenario;
use crate::world::trace::clock_text;

/// Default number of seeds per scenario.
const SEEDS_DEFAULT: u64 = 5;
/// Trace lines shown before the first differing event.
const LINES_BEFORE: usize = 8;

/// Formats each event as one line, for comparing two runs.
fn events_of(outcome: &Outcome) -> Vec<String> {
    let mut words: std::collections::BTreeMap<u64, String> = std::collections::BTreeMap::new();
    for line in outcome.lines.iter().filter(|line| line.kind.name() != "log") {
        words.insert(line.event, format!("{} {}", line.lane, line.text));
    }
    let describe = |(nth, stamp): (usize, &crate::world::trace::Stamp)| {
        let words = words.get(&(nth as u64 + 1)).map_or("", String::as_str);
        format!("{} {:016x} {} {words}", stamp.at, stamp.hash, stamp.kind.name())
    };
    outcome.hashes.iter().enumerate().map(describe).collect()
}

/// Prints the digest of one run.
pub(super) fn digest(args: &Args) -> Result<Exit, String> {
    let (_, scenario) = only_scenario(args)?;
    let keep = Keep { lines: args.events, hashes: args.events, ..Keep::default() };
    let outcome = run_fresh(args.engine, &scenario, args.seed(&scenario), keep);
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    for event in events_of(&outcome) {
        let _reader_may_be_gone = writeln!(out, "{event}");
    }
    let _reader_may_be_gone = writeln!(out, "{}", outcome.digest);
    Ok(Exit::Fine)
}

/// Runs `check-determinism`.
pub(super) fn check(args: &Args) -> Result<Exit, String> {
    let mut worst = Exit::Fine;
    let (scenarios, mut verdicts) = (args.scenarios()?, Vec::new());
    for (path, scenario) in &scenarios {
        if scenario.expect.planted.is_some() && !flurm_base::planted::possible() {
            continue;
        }
        let (mut tally, differing) = pairs(args, path, scenario)?;
        let (seeds, exit) = (tally.done, Exit::Nondeterminism as u8);
        let failed = |&seed: &u64| Failed { seed, text: "two runs differ".into(), exit };
        let kept = differing.iter().map(failed).collect();
        let failures = Failures { count: differing.len() as u64, kept };
        tally.failures.insert("nondeterminism".into(), failures);
        let mut verdict = Verdict::new(path, &args.how(), args.seed(scenario), &tally);
        if let Some(seed) = differing.first() {
            explain(args, path, scenario, *seed)?;
            worst = Exit::Nondeterminism;
            verdict = verdict.ends("failed", worst);
        }
        verdicts.push(verdict);
        let differing = differing.len();
        println!("{}: {seeds} seeds, {differing} differ between two processes", path.display());
    }
    report::publish(args, &scenarios, verdicts, worst, Vec::new())?;
    Ok(worst)
}

/// Runs each seed on a worker thread and in a fresh process. Returns the totals and the seeds
/// that differ.
fn pairs(args: &Args, path: &Path, scenario: &Scenario) -> Result<(Tally, Vec<u64>), String> {
    let first = args.seed(scenario);
    let count = if scenario.seed.is_some() { 1 } else { args.seeds.unwrap_or(SEEDS_DEFAULT) };
    let is_whole = scenario.seed.is_some() || scenario.expect.planted.is_some();
    let shard = if is_whole { Shard::WHOLE } else { args.shard };
    let limits = Limits { first, seeds: Some(count), deadline: None, shard };
    let begun = Instant::now();
    let seeds = Seeds::new(limits, Ranges::default());
    let found = Mutex::new((Vec::new(), None, Tally::default()));
    let work = || {
        while let Some((_, seed)) = seeds.next() {
            let Outcome { digest: here, simulated, .. } =
                run_fresh(args.engine, scenario, seed, Keep::default());
            let there = fresh(args, path, seed, false);
            let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
            found.2.done += 1;
            found.2.simulated += u128::from(simulated);
            match there {
                Ok(there) if there.trim() == here => {}
                Ok(there) => {
                    println!(
                        "{}: seed {seed} differs: {here} here, {} there",
                        path.display(),
                        there.trim()
                    );
                    found.0.push(seed);
                }
                Err(text) => {
                    found.1 = Some(format!("could not start a second process: {text}"));
                    seeds.stop();
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..args.jobs {
            scope.spawn(work);
        }
    });
    let (mut differing, error, mut tally) =
        found.into_inner().unwrap_or_else(PoisonError::into_inner);
    tally.took_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
    differing.sort_unstable();
    match error {
        Some(error) => Err(error),
        None => Ok((tally, differing)),
    }
}

fn fresh(args: &Args, path: &Path, seed: u64, events: bool) -> Result<String, String> {
    let own = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = Command::new(own);
    command.arg("digest").arg(path).arg("--seed").arg(seed.to_string());
    command.arg("--engine").arg(args.engine.name()).stderr(Stdio::inherit());
    if let Some(world) = args.world {
        command.arg("--world").arg(world.name());
    }
    if events {
        command.arg("--events");
    }
    let output = command.output().map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(format!("child failed: {}", output.status));
    }
    String::from_utf8(output.stdout).map_err(|error| error.to_string())
}

/// Returns the one-based number of the first differing event and its text in each run.
fn first_divergence<'a>(
    ours: &'a [String],
    theirs: &[&'a str],
) -> Option<(usize, &'a str, &'a str)> {
    let none = "end of run";
    let most = ours.len().max(theirs.len());
    (0..most).find_map(|nth| {
        let (left, right) = (ours.get(nth), theirs.get(nth));
        let (left, right) = (left.map_or(none, String::as_str), right.copied().unwrap_or(none));
        (left != right).then_some((nth + 1, left, right))
    })
}

/// Prints the first event at which two runs diverge.
fn explain(args: &Args, path: &Path, scenario: &Scenario, seed: u64) -> Result<(), String> {
    let keep = Keep { lines: true, hashes: true, ..Keep::default() };
    let here = run_fresh(args.engine, scenario, seed, keep);
    let ours = events_of(&here);
    let there = fresh(args, path, seed, true)?;
    let mut theirs: Vec<&str> = there.lines().collect();
    // The last line is the digest.
    theirs.pop();
    let Some((number, left, right)) = first_divergence(&ours, &theirs) else {
        println!("  a rerun does not differ: state leaked from other seeds");
        return Ok(());
    };
    println!("  the runs diverge at event #{number}");
    println!("    here:  {left}");
    println!("    there: {right}");
    let before: Vec<_> = here.lines.iter().filter(|line| line.event < number as u64).collect();
    for line in &before[before.len().saturating_sub(LINES_BEFORE)..] {
        println!("  {} {:<8} {}", clock_text(line.at), line.lane, line.text);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_event_that_differs_is_named() {
        let ours = ["a", "b", "c"].map(str::to_owned);
        assert_eq!(first_divergence(&ours, &["a", "b", "c"]), None);
        assert_eq!(first_divergence(&ours, &["a", "x", "c"]), Some((2, "b", "x")));
        assert_eq!(first_divergence(&ours, &["a", "b"]), Some((3, "c", "end of run")));
    }
}
