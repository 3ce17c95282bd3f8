//! Sweeps: many seeds of each scenario, on several threads.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::args::{Args, Command, Shard};
use super::progress::{Goal, Progress as Bar};
use super::report::{self, Verdict};
use super::seeds::{Limits, Ranges, Seeds};
use super::state::{Progress, State};
use super::tally::Tally;
use super::{Exit, compare, corpus, file, run_fresh};
use crate::marks;
use crate::run::{ENGINES_DIFFER, Failure, Keep, Outcome};
use crate::scenario::Scenario;

/// Failures of each kind that are printed in full.
const FAILURES_SHOWN: usize = 10;
/// Default number of seeds per scenario.
const SEEDS_DEFAULT: u64 = 100;
/// Maximum number of seeds per scenario in the search for a missing mark.
const SOUGHT_SEEDS_MAX: u64 = 3_000;
/// Interval between writes of the state file.
const SAVE_EVERY: Duration = Duration::from_secs(5);
/// Upper bound of a random first seed, to keep seeds easy to read and type.
const FRESH_BELOW: u64 = 1_000_000_000_000;

/// Condition for stopping a sweep early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Until<'a> {
    /// Never.
    Done,
    /// At the first failure.
    Failure,
    /// Once a failure of this kind has occurred and the `Step.tla` action, if any, has refused a step.
    Caught(&'a str, Option<&'a str>),
    /// When this mark is reached, or at the first failure.
    Reached(&'a str),
}

impl Until<'_> {
    /// Whether to stop, given the tally and whether its last seed failed.
    fn is_met(self, tally: &Tally, failed: bool) -> bool {
        match self {
            Self::Done => false,
            Self::Failure => failed,
            Self::Caught(kind, action) => {
                tally.failures.contains_key(kind)
                    && action.is_none_or(|action| tally.is_refused_by(action))
            }
            Self::Reached(mark) => failed || tally.marks.contains_key(mark),
        }
    }
}

/// Runs `run`, `explore` or `compare-engines`.
pub(super) fn run(args: &Args, explores: bool) -> Exit {
    match Sweep::new(args, explores).and_then(Sweep::run) {
        Ok(exit) => exit,
        Err(text) => {
            eprintln!("flurm-sim: {text}");
            Exit::Usage
        }
    }
}

struct Sweep<'a> {
    args: &'a Args,
    explores: bool,
    state: State,
    /// First seed, unless a scenario sets `seed`.
    first: u64,
    deadline: Option<Instant>,
    verdicts: Vec<Verdict>,
    reached: BTreeSet<String>,
}

/// Picks a random seed from the process's entropy, outside any simulation.
fn fresh_seed() -> u64 {
    RandomState::new().hash_one(0_u8) % FRESH_BELOW
}

/// State shared by the worker threads of a sweep.
struct Shared<'a> {
    tally: Tally,
    done: Ranges,
    /// Outcomes that wait for an earlier seed, by index in the shard.
    pending: BTreeMap<u64, Outcome>,
    /// The stop condition is met; later outcomes are discarded.
    stopped: bool,
    bar: Bar,
    state: &'a mut State,
    saved: Instant,
    save_error: Option<String>,
}

impl<'a> Sweep<'a> {
    fn new(args: &'a Args, explores: bool) -> Result<Self, String> {
        let first = match (args.first, args.time) {
            (Some(first), _) => first,
            (None, Some(_)) => fresh_seed(),
            (None, None) => 0,
        };
        if args.first.is_none() && args.time.is_some() {
            println!("fresh seeds from {first} on");
        }
        let deadline = args.time.map(|time| Instant::now() + time);
        let state = State::open(args)?;
        let (verdicts, reached) = (Vec::new(), BTreeSet::new());
        Ok(Self { args, explores, state, first, deadline, verdicts, reached })
    }

    fn run(mut self) -> Result<Exit, String> {
        let scenarios = self.args.scenarios()?;
        let marks = self.args.files.marks.as_deref();
        let must_reach = marks.map(|path| marks_of(path, &scenarios)).transpose()?;
        let mut worst = Exit::Fine;
        for (nth, (path, scenario)) in scenarios.iter().enumerate() {
            let left = u32::try_from(scenarios.len() - nth).unwrap_or(u32::MAX);
            let exit = match &scenario.expect.planted {
                Some(_) if !flurm_base::planted::possible() => {
                    println!("{}: skipped, this build cannot plant bugs", path.display());
                    let verdict = Verdict::new(path, &self.engine(), 0, &Tally::default());
                    self.verdicts.push(verdict.ends("skipped", Exit::Fine));
                    Exit::Fine
                }
                Some(_) => self.run_negative(path, scenario)?,
                None if self.args.seeds == Some(0) => Exit::Fine,
                None => self.sweep(path, scenario, left)?,
            };
            worst = worst.max(exit);
            if worst != Exit::Fine && !self.args.keep_going {
                break;
            }
        }
        self.merge_reached_marks()?;
        let mut never = must_reach.unwrap_or_default();
        for mark in &never {
            worst = worst.max(self.search_for_mark(mark, &scenarios)?);
        }
        self.merge_reached_marks()?;
        never.retain(|mark| !self.reached.contains(mark));
        for mark in &never {
            println!("never reached by any scenario: {mark}");
        }
        if worst == Exit::Fine && !never.is_empty() {
            worst = Exit::Unreached;
        }
        report::publish(self.args, &scenarios, self.verdicts, worst, never)?;
        Ok(worst)
    }

    /// Runs the scenarios that list `mark` as `rarely_reached` until one reaches it.
    fn search_for_mark(
        &mut self,
        mark: &String,
        scenarios: &[(PathBuf, Scenario)],
    ) -> Result<Exit, String> {
        for (path, scenario) in scenarios {
            if self.reached.contains(mark) || !scenario.expect.rarely_reached.contains(mark) {
                continue;
            }
            let (first, seeds) = (self.first, Some(SOUGHT_SEEDS_MAX));
            let limits = Limits { first, seeds, deadline: None, shard: Shard::WHOLE };
            let tally = self.run_seeds(
                path,
                scenario,
                &Progress::from(first),
                limits,
                Until::Reached(mark),
            )?;
            println!("sought in {} seeds of {}: {mark}", tally.done, path.display());
            self.reached.extend(tally.marks.keys().cloned());
            if let Some(exit) = tally.worst() {
                print_sweep(path, self.args, &tally);
                self.verdicts
                    .push(Verdict::new(path, &self.engine(), first, &tally).ends("failed", exit));
                return Ok(exit);
            }
        }
        Ok(Exit::Fine)
    }

    /// Merges the reached marks with the `--reached` file and rewrites it.
    fn merge_reached_marks(&mut self) -> Result<(), String> {
        let Some(path) = self.args.files.reached.as_deref() else { return Ok(()) };
        if path.exists() {
            self.reached.extend(lines_of(path)?);
        }
        let text: String = self.reached.iter().map(|mark| format!("{mark}\n")).collect();
        Ok(file::write(path, &text)?)
    }

    fn engine(&self) -> String {
        self.args.how()
    }

    /// Returns the bounds for one scenario. A scenario that sets `seed` runs only that seed.
    fn limits(&self, scenario: &Scenario, known: &Progress, scenarios_left: u32) -> Limits {
        if let Some(seed) = scenario.seed {
            let shard = Shard::WHOLE;
            return Limits { first: seed, seeds: Some(1), deadline: None, shard };
        }
        let now = Instant::now();
        let share = |deadline: Instant| {
            now + deadline.saturating_duration_since(now) / scenarios_left.max(1)
        };
        let deadline = self.deadline.map(share);
        let seeds = match (self.args.seeds, self.args.time) {
            (Some(seeds), _) => Some(seeds),
            (None, Some(_)) => None,
            (None, None) => Some(SEEDS_DEFAULT),
        };
        Limits { first: known.first, seeds, deadline, shard: self.args.shard }
    }

    fn run_seeds(
        &mut self,
        path: &Path,
        scenario: &Scenario,
        known: &Progress,
        limits: Limits,
        until: Until<'_>,
    ) -> Result<Tally, String> {
        let begun = Instant::now();
        let before = known.tally.took_ms;
        let source = Seeds::new(limits, known.done());
        let time = limits.deadline.map(|deadline| deadline.saturating_duration_since(begun));
        let bar = Bar::new(path.display().to_string(), Goal { seeds: source.count(), time });
        let shared = Mutex::new(Shared {
            tally: known.tally.clone(),
            done: known.done(),
            pending: BTreeMap::new(),
            stopped: false,
            bar,
            state: &mut self.state,
            saved: begun,
            save_error: None,
        });
        let took = || before + u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        // A search for a mark does not count as progress of the scenario's sweep.
        let saves = !matches!(until, Until::Reached(_));
        let compares = self.args.command == Command::CompareEngines
            || matches!(until, Until::Caught(ENGINES_DIFFER, _));
        let work = || {
            while let Some((number, seed)) = source.next() {
                let started = Instant::now();
                let outcome = match compares {
                    true => compare::run(scenario, seed),
                    false => run_fresh(self.args.engine, scenario, seed, Keep::default()),
                };
                let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
                shared.tally.mix += super::mix::Mix::of(scenario, &outcome, started.elapsed());
                shared.add(number, outcome, until, took());
                if shared.stopped {
                    source.stop();
                }
                if saves && shared.saved.elapsed() > SAVE_EVERY && shared.save(path, known) {
                    source.stop();
                }
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..self.args.jobs {
                scope.spawn(work);
            }
        });
        let mut shared = shared.into_inner().unwrap_or_else(PoisonError::into_inner);
        shared.bar.end();
        shared.tally.took_ms = took();
        if saves {
            shared.save(path, known);
        }
        match shared.save_error {
            Some(save_error) => Err(save_error),
            None => Ok(shared.tally),
        }
    }

    /// Runs the regression seeds that the sweep did not cover, and adds failing ones to `tally`.
    /// Only the first shard of `run` does so. Returns the number checked, covered ones included.
    fn run_regressions(
        &self,
        scenario: &Scenario,
        seeds: &[u64],
        limits: Limits,
        tally: &mut Tally,
    ) -> usize {
        if self.args.command != Command::Run || limits.shard.index != 0 {
            return 0;
        }
        let (done, stride) = (tally.done, limits.shard.count);
        for &seed in seeds {
            let offset = seed.checked_sub(limits.first);
            if offset.is_some_and(|offset| offset.is_multiple_of(stride) && offset / stride < done)
            {
                continue;
            }
            let outcome = run_fresh(self.args.engine, scenario, seed, Keep::default());
            if outcome.failure.is_some() {
                tally.add(outcome);
            }
        }
        seeds.len()
    }

    /// With `--reached`, continues a short range until the scenario's required marks are reached, up
    /// to [`SEEDS_DEFAULT`] seeds, so that the gate needs no large range for every scenario.
    fn extend_to_marks(&self, scenario: &Scenario, limits: Limits, tally: &mut Tally) {
        let is_range = scenario.seed.is_none() && limits.deadline.is_none();
        let collects = self.args.command == Command::Run && self.args.files.reached.is_some();
        if !is_range || !collects || limits.shard.count != 1 {
            return;
        }
        for nth in tally.done..SEEDS_DEFAULT {
            let reached = |mark: &String| tally.marks.contains_key(mark.as_str());
            if tally.worst().is_some() || scenario.expect.reached.iter().all(reached) {
                return;
            }
            let seed = limits.first.wrapping_add(nth);
            tally.add(run_fresh(self.args.engine, scenario, seed, Keep::default()));
        }
    }

    fn sweep(&mut self, path: &Path, scenario: &Scenario, left: u32) -> Result<Exit, String> {
        let known = self.state.of(path, self.first)?;
        let until = if self.args.keep_going { Until::Done } else { Until::Failure };
        let limits = self.limits(scenario, &known, left);
        let mut tally = self.run_seeds(path, scenario, &known, limits, until)?;
        self.extend_to_marks(scenario, limits, &mut tally);
        if self.explores && (self.args.keep_going || tally.worst().is_none()) {
            super::explore::run_branches(self.args, scenario, &mut tally);
        }
        let seeds = crate::scenario::regression::load(path)?;
        let regressions = self.run_regressions(scenario, &seeds, limits, &mut tally);
        self.reached.extend(tally.marks.keys().cloned());
        print_sweep(path, self.args, &tally);
        if regressions > 0 {
            println!("  {regressions} regression seeds checked");
        }
        // Single-seed scenarios and engine comparisons run too few seeds to require marks.
        let requires_marks = scenario.seed.is_none() && self.args.command == Command::Run;
        let unreached: Vec<String> = match requires_marks {
            false => Vec::new(),
            true => {
                let reached = |mark: &&String| tally.marks.contains_key(mark.as_str());
                scenario.expect.reached.iter().filter(|mark| !reached(mark)).cloned().collect()
            }
        };
        for mark in &unreached {
            println!("  never reached: {mark}");
        }
        if let Some(dir) = self.args.files.corpus.as_deref().filter(|_| scenario.seed.is_none()) {
            let written = corpus::keep(self.args, dir, path, &tally)?;
            println!("  kept {} seeds in {}", written.len(), dir.display());
        }
        let verdict = Verdict::new(path, &self.engine(), limits.first, &tally);
        let verdict = match tally.worst() {
            Some(exit) => verdict.ends("failed", exit),
            None if !unreached.is_empty() => verdict.ends("unreached", Exit::Unreached),
            None => verdict,
        };
        let exit = Exit::from_code(verdict.exit).expect("verdicts have known exit codes");
        self.verdicts.push(Verdict { unreached, ..verdict });
        Ok(exit)
    }

    /// Only on request, because some negative scenarios of earlier releases fail through their settings.
    fn run_without_bug(&self, scenario: &Scenario, seed: u64) -> Option<Failure> {
        std::env::var_os("FLURM_ALSO_UNPLANTED").filter(|value| !value.is_empty())?;
        let mut sound = scenario.clone();
        sound.expect.planted = None;
        run_fresh(self.args.engine, &sound, seed, Keep::default()).failure
    }

    /// Runs a negative scenario: `caught_by` must catch its planted bug within `within_seeds`.
    fn run_negative(&mut self, path: &Path, scenario: &Scenario) -> Result<Exit, String> {
        let oracle = scenario.expect.caught_by.as_deref().unwrap_or("");
        let bug = scenario.expect.planted.as_deref().unwrap_or("");
        let seeds = scenario.expect.within_seeds.or(self.args.seeds).unwrap_or(SEEDS_DEFAULT);
        let known = Progress::from(self.args.first.unwrap_or(0));
        let limits = Limits {
            first: scenario.seed.unwrap_or(known.first),
            seeds: Some(if scenario.seed.is_some() { 1 } else { seeds }),
            deadline: None,
            shard: Shard::WHOLE,
        };
        let begun = Instant::now();
        let action = scenario.expect.refused.as_deref();
        let tally =
            self.run_seeds(path, scenario, &known, limits, Until::Caught(oracle, action))?;
        let verdict = Verdict::new(path, &self.engine(), limits.first, &tally);
        let caught = tally.failures.get(oracle).and_then(|failures| failures.kept.first());
        let Some(failed) = caught else {
            println!("{}: `{bug}` not caught by {oracle} in {} seeds", path.display(), tally.done);
            let others = tally.failures.values().flat_map(|failures| &failures.kept);
            for failed in others.take(FAILURES_SHOWN) {
                println!("  instead, seed {}: {}", failed.seed, failed.text);
            }
            self.verdicts.push(verdict.ends("missed", Exit::Missed));
            return Ok(Exit::Missed);
        };
        let (done, rate) = (tally.done, tally.rate(begun.elapsed()));
        println!("{}: `{bug}` caught after {done} seeds, {rate}", path.display());
        println!("  seed {}: {}", failed.seed, failed.text);
        for refused in tally.refused.values() {
            println!("  as a step, seed {}: {}", refused.seed, refused.text);
        }
        if let Some(action) = action.filter(|action| !tally.is_refused_by(action)) {
            println!("{}: `{bug}` not caught by {action} of Step.tla", path.display());
            self.verdicts.push(verdict.ends("missed", Exit::Missed));
            return Ok(Exit::Missed);
        }
        if let Some(failure) = self.run_without_bug(scenario, failed.seed) {
            let replay = report::replay_command(path, failed.seed, &self.engine());
            println!(
                "{}: `{bug}` not caught by the seed, which fails without it: {failure}",
                path.display()
            );
            println!("    {}=1 {replay}", super::UNPLANTED);
            self.verdicts.push(verdict.ends("failed", Exit::Oracle));
            return Ok(Exit::Oracle);
        }
        self.verdicts.push(verdict.ends("caught", Exit::Fine));
        Ok(Exit::Fine)
    }
}

impl Shared<'_> {
    /// Tallies outcomes in seed order up to the stop condition, so that the verdict is the same for
    /// any number of threads and any interleaving.
    fn add(&mut self, number: u64, outcome: Outcome, until: Until<'_>, took_ms: u64) {
        self.pending.insert(number, outcome);
        while !self.stopped
            && let Some((number, outcome)) = self.pending.remove_entry(&self.done.next_free(0))
        {
            let failed = outcome.failure.is_some();
            self.tally.add(outcome);
            self.done.add(number);
            self.stopped = until.is_met(&self.tally, failed);
        }
        self.tally.took_ms = took_ms;
        self.bar.show(&self.tally);
    }

    /// Writes the state file. Returns true on failure, which stops the sweep.
    fn save(&mut self, path: &Path, known: &Progress) -> bool {
        self.saved = Instant::now();
        if let Err(text) = self.state.save(path, known, &self.done, &self.tally) {
            self.save_error = Some(text);
        }
        self.save_error.is_some()
    }
}

fn print_sweep(path: &Path, args: &Args, tally: &Tally) {
    let engine = args.how();
    let others = if args.command == Command::CompareEngines { ", madsim and turmoil" } else { "" };
    let rate = tally.rate(Duration::from_millis(tally.took_ms));
    println!(
        "{} on {engine}{others}: {} seeds, {} failed, {rate}, \
         {} jobs accepted, {} processes, {} events",
        path.display(),
        tally.done,
        tally.failed(),
        tally.accepted,
        tally.started,
        tally.events,
    );
    let (situations, newest) = (tally.situations.len(), tally.newest_at);
    println!("  {situations} situations, the newest after {newest} seeds");
    let ([swarm, raft], branches) = (tally.mix.shares(), tally.mix.branches);
    println!(
        "  mix: {swarm} swarm with drawn knobs, {raft} replicated openraft; {branches} branches"
    );
    for (mark, by) in &tally.marks {
        println!("  reached in {:>6} seeds: {mark}", by.seeds);
    }
    for failures in tally.failures.values() {
        for failed in failures.kept.iter().take(FAILURES_SHOWN) {
            println!("  seed {}: {}", failed.seed, failed.text);
            println!("    {}", report::replay_command(path, failed.seed, &engine));
        }
        if failures.count > FAILURES_SHOWN as u64 {
            println!("  and {} more of this kind", failures.count - FAILURES_SHOWN as u64);
        }
    }
    let kinds: BTreeMap<&String, u64> =
        tally.failures.iter().map(|(kind, failures)| (kind, failures.count)).collect();
    if kinds.len() > 1 {
        let kinds: Vec<String> =
            kinds.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        println!("  failures by kind: {}", kinds.join(", "));
    }
}

/// Reads the marks listed in a file. `all` stands for every known mark, and `common` for those that
/// no scenario lists as `rarely_reached`.
fn marks_of(path: &Path, scenarios: &[(PathBuf, Scenario)]) -> Result<Vec<String>, String> {
    let known = marks::KNOWN.iter().map(|mark| (*mark).to_owned());
    let is_rare =
        |mark: &String| scenarios.iter().any(|(_, it)| it.expect.rarely_reached.contains(mark));
    match path.to_str() {
        Some("all") => Ok(known.collect()),
        Some("common") => Ok(known.filter(|mark| !is_rare(mark)).collect()),
        _ => lines_of(path),
    }
}

/// Reads a file's lines, skipping blank lines and `#` comments.
fn lines_of(path: &Path) -> Result<Vec<String>, String> {
    let text = file::read(path)?;
    let lines = text.lines().map(str::trim);
    Ok(lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect())
}
