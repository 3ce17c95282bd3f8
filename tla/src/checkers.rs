//! Runs the model checkers: TLC, and with `--deep` tla-checker as a second opinion. Both must come
//! to the expected verdict, and to the same number of states.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Instant;

use crate::dump::Graph;
use crate::histories;
use crate::java::{self, Run};
use crate::manifest::{Check, Histories, Manifest};
use crate::promises;
use crate::verdicts::{Coverage, Verdict, coverage_of, verdict_of_second, verdict_of_tlc};
use crate::walk::Difference;
use crate::worlds::AnyWorld;

/// Paths of the tools and their inputs.
#[derive(Clone, Debug)]
pub struct Tools {
    /// `tla2tools.jar`.
    pub jar: PathBuf,
    /// tla-checker's `tla`.
    pub second: PathBuf,
    /// Directory of the specifications.
    pub specs: PathBuf,
    /// Scratch directory.
    pub work: PathBuf,
    /// `flurm-sim`, of a build that can plant bugs.
    pub sim: Option<PathBuf>,
}

/// Result of a check.
struct Outcome {
    line: String,
    failed: bool,
    coverage: Coverage,
}

/// An item of the work queue.
#[derive(Clone, Copy)]
enum Work<'a> {
    Check(&'a Check),
    Histories(&'a Histories),
}

/// State count from which a TLC run counts as long.
const LARGE: u64 = 30_000;
/// Minimum limit of CPU time, in seconds, for rerunning a mutant without its bug.
const SOUND_LIMIT_S: u64 = 900;
/// The name of the check of histories.
const HISTORIES: &str = "Histories";

impl Work<'_> {
    fn spec(&self) -> &str {
        match self {
            Self::Check(check) => &check.spec,
            Self::Histories(_) => HISTORIES,
        }
    }

    fn run(&self, tools: &Tools, deep: bool) -> Outcome {
        let begun = Instant::now();
        let (name, verdict) = match self {
            Self::Check(check) => (check.name(), verify(tools, check, deep)),
            Self::Histories(wanted) => {
                let text = histories::verify(tools, wanted, deep);
                (HISTORIES.into(), text.map(|text| (text, Coverage::new())))
            }
        };
        let took = begun.elapsed().as_secs_f64();
        let (failed, text, coverage) = match verdict {
            Ok((text, coverage)) => (false, text, coverage),
            Err(text) => (true, text, Coverage::new()),
        };
        let word = if failed { "FAILED " } else { "ok     " };
        Outcome { line: format!("{word} {name:<36} {took:5.1}s  {text}"), failed, coverage }
    }
}

/// Runs all checks, two at a time, and prints a line for each. Returns how many failed.
///
/// # Errors
/// Nothing could be run at all.
pub fn check_all(tools: &Tools, deep: bool, only: Option<&str>) -> Result<usize, String> {
    check_some(tools, deep, only, false)
}

/// Like [`check_all`], without the checks of the checks that take longest: the configurations that
/// must violate a property, and the histories of planted bugs that are slow to find.
///
/// # Errors
/// Nothing could be run at all.
pub fn check_brief(tools: &Tools, only: Option<&str>) -> Result<usize, String> {
    check_some(tools, false, only, true)
}

fn check_some(tools: &Tools, deep: bool, only: Option<&str>, brief: bool) -> Result<usize, String> {
    let manifest = Manifest::read(&tools.specs)?;
    let mut histories = manifest.histories.clone();
    if brief {
        histories.planted.retain(|name, _| !manifest.histories.from_seed.contains_key(name));
    }
    let named = |name: &str| only.is_none_or(|only| name.starts_with(only));
    let mut all: Vec<Work<'_>> = Vec::new();
    if named(HISTORIES) {
        all.push(Work::Histories(&histories));
    }
    let chosen = |check: &&Check| (deep || !check.deep) && named(&check.name());
    // Longest first, to balance the workers.
    let mut checks: Vec<&Check> = manifest.check.iter().filter(chosen).collect();
    checks.retain(|check| !brief || check.violates.is_none());
    checks.sort_by_key(|check| std::cmp::Reverse(check.states));
    all.extend(checks.into_iter().map(Work::Check));
    if all.is_empty() {
        return Err("no check has that name".into());
    }
    gather(tools)?;
    java::share_classes(tools)?;
    let queue = Mutex::new(all.iter());
    let done = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let next = queue.lock().ok().and_then(|mut queue| queue.next().copied());
                    let Some(work) = next else { return };
                    let outcome = work.run(tools, deep);
                    println!("{}", outcome.line);
                    if let Ok(mut done) = done.lock() {
                        done.push((String::from(work.spec()), outcome));
                    }
                }
            });
        }
    });
    let done = done.into_inner().map_err(|_| "a check panicked")?;
    let mut failed = done.iter().filter(|(_, outcome)| outcome.failed).count();
    if done.len() != all.len() {
        return Err("a check panicked".into());
    }
    if only.is_none() {
        // Some actions may be taken only in the configurations that `brief` leaves out.
        failed += if brief { 0 } else { never_taken(&done) };
        failed += guards_without_a_walk(&manifest);
        let unbroken = promises::unbroken(&tools.specs, &manifest)?;
        unbroken.iter().for_each(|text| println!("FAILED  {text}"));
        failed += unbroken.len();
    }
    println!("CI: specifications: {} checks, {failed} failed", done.len());
    Ok(failed)
}

/// Reports and counts the actions that no passing check covers.
fn never_taken(done: &[(String, Outcome)]) -> usize {
    let mut sums: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for (spec, outcome) in done {
        for (action, count) in &outcome.coverage {
            *sums.entry((spec, action)).or_default() += count;
        }
    }
    let never: Vec<_> = sums.iter().filter(|(_, count)| **count == 0).collect();
    for ((spec, action), _) in &never {
        println!("FAILED  {spec}: no check takes {action}");
    }
    never.len()
}

/// Reports and counts the guards whose removal no graph comparison tests.
fn guards_without_a_walk(manifest: &Manifest) -> usize {
    let walked: Vec<&String> = manifest.check.iter().flat_map(|check| &check.planted).collect();
    let guards = flurm_base::planted::GUARDS.iter().map(|(name, _)| *name);
    let missing: Vec<_> = guards.filter(|name| !walked.iter().any(|one| one == name)).collect();
    for name in &missing {
        println!("FAILED  no walk is made without the guard `{name}`");
    }
    missing.len()
}

/// Copies all modules and configurations into one directory, where both checkers resolve imports.
fn gather(tools: &Tools) -> Result<(), String> {
    let context = |error: std::io::Error| format!("{}: {error}", tools.work.display());
    let flat = tools.work.join("flat");
    if flat.exists() {
        std::fs::remove_dir_all(&flat).map_err(context)?;
    }
    std::fs::create_dir_all(&flat).map_err(context)?;
    for dir in std::fs::read_dir(&tools.specs).map_err(context)? {
        let dir = dir.map_err(context)?.path();
        let spec = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let Ok(files) = std::fs::read_dir(&dir) else { continue };
        for file in files {
            let file = file.map_err(context)?.path();
            let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let target = match file.extension().and_then(|end| end.to_str()) {
                Some("tla") => name,
                Some("cfg") => format!("{spec}.{name}"),
                _ => continue,
            };
            std::fs::copy(&file, flat.join(target)).map_err(context)?;
        }
    }
    Ok(())
}

fn verify(tools: &Tools, check: &Check, deep: bool) -> Result<(String, Coverage), String> {
    let dump = tools.work.join(format!("{}-{}", check.spec, check.config));
    let dump = check.walk.then_some(dump);
    let mut clock = Laps::begin();
    let config = check.name().replace('/', ".");
    let first = tlc(tools, check, &config, dump.as_deref())?;
    clock.lap("TLC");
    let wanted = match (&check.states, &check.violates) {
        (Some(states), _) => Verdict::Holds(*states),
        (None, Some(name)) => Verdict::Violated(name.clone()),
        (None, None) => return Err("nothing is expected".into()),
    };
    if first.verdict != wanted {
        return Err(format!("TLC: {}, expected: {wanted}", first.verdict));
    }
    let mut text = wanted.to_string();
    if deep && holds_without_its_bugs(tools, check)? {
        clock.lap("TLC without the bug");
    }
    let later = (!deep).then_some("tla-checker runs with --deep");
    match check.first_only.as_deref().or(later) {
        Some(reason) => text.push_str(&format!("; TLC only: {reason}")),
        None => {
            let second = second(tools, check)?;
            if second != wanted {
                return Err(format!("tla-checker: {second}, expected: {wanted}"));
            }
            clock.lap("tla-checker");
        }
    }
    if let Some(dump) = dump {
        let path = PathBuf::from(format!("{}.dot", dump.display()));
        let dot = std::fs::read_to_string(&path).map_err(|error| error.to_string())?;
        let spec = Graph::parse(&dot)?;
        let world = AnyWorld::of(tools, check)?;
        let code = world.clone().graph()?;
        let difference = Difference::between(&spec, &code);
        if !difference.is_none() {
            return Err(format!("the code's state graph differs: {difference:#?}"));
        }
        clock.lap("walk");
        let (states, steps) = (code.states.len(), code.steps.len());
        text.push_str(&format!("; the code walks the same {states} states and {steps} steps"));
        text.push_str(&leaves_when_planted(check, &world, &spec)?);
        clock.lap("planted");
    }
    text.push_str(&clock.summary());
    Ok((text, first.coverage))
}

/// Elapsed time per phase.
struct Laps {
    begun: Instant,
    laps: Vec<String>,
}

impl Laps {
    fn begin() -> Self {
        Self { begun: Instant::now(), laps: Vec::new() }
    }

    fn lap(&mut self, what: &str) {
        let took = self.begun.elapsed().as_secs_f64();
        self.laps.push(format!("{what} {took:.1}"));
        self.begun = Instant::now();
    }

    fn summary(&self) -> String {
        format!(" ({} s)", self.laps.join(", "))
    }
}

/// Checks that each planted bug makes the code's state graph differ from the specification's.
#[cfg(flurm_planted)]
fn leaves_when_planted(check: &Check, world: &AnyWorld, spec: &Graph) -> Result<String, String> {
    use flurm_base::planted;
    for bug in &check.planted {
        planted::clear();
        if !planted::plant(bug) {
            return Err(format!("there is no bug `{bug}` to plant"));
        }
        let departs = world.clone().departs(spec);
        planted::clear();
        if !departs {
            return Err(format!("with `{bug}` planted the code still walks the same graph"));
        }
    }
    Ok(format!(", and another one with each of {} bugs", check.planted.len()))
}

#[cfg(not(flurm_planted))]
fn leaves_when_planted(check: &Check, _world: &AnyWorld, _spec: &Graph) -> Result<String, String> {
    let count = check.planted.len();
    Ok(if count == 0 { String::new() } else { format!("; {count} bugs not planted: wrong build") })
}

/// Checks that a mutant configuration holds once its bugs are off. Returns false if it has none.
fn holds_without_its_bugs(tools: &Tools, check: &Check) -> Result<bool, String> {
    let flat = tools.work.join("flat");
    let path = flat.join(format!("{}.{}.cfg", check.spec, check.config));
    let context = |error: std::io::Error| format!("{}: {error}", path.display());
    let text = std::fs::read_to_string(&path).map_err(context)?;
    let Some(sound) = without_bugs(&text).filter(|_| check.violates.is_some()) else {
        return Ok(false);
    };
    let config = format!("{}.{}_sound", check.spec, check.config);
    std::fs::write(flat.join(format!("{config}.cfg")), sound).map_err(context)?;
    // No violation ends this search early.
    let patient = Check { limit_s: check.limit_s.max(SOUND_LIMIT_S), ..check.clone() };
    match tlc(tools, &patient, &config, None)?.verdict {
        Verdict::Holds(_) => Ok(true),
        Verdict::Violated(name) => Err(format!("{name} is violated without the bug, too")),
    }
}

/// A configuration without its bugs, if it has any.
fn without_bugs(config: &str) -> Option<String> {
    let (before, rest) = config.split_once("Bugs = {\"")?;
    let (_, after) = rest.split_once('}')?;
    Some(format!("{before}Bugs = {{}}{after}"))
}

struct First {
    verdict: Verdict,
    coverage: Coverage,
}

fn tlc(tools: &Tools, check: &Check, config: &str, dump: Option<&Path>) -> Result<First, String> {
    let states = tools.work.join(format!("tlc-{config}"));
    std::fs::create_dir_all(&states)
        .map_err(|error| format!("could not make {}: {error}", states.display()))?;
    let run = if check.states.is_some_and(|count| count >= LARGE) { Run::Long } else { Run::Short };
    let mut command = java::tlc(tools, run, check.limit_s, &states);
    command.args(["-coverage", "1"]);
    if let Some(dump) = dump {
        command.args(["-dump", "dot,actionlabels"]).arg(dump);
    }
    command.arg("-config").arg(format!("{config}.cfg"));
    command.arg(format!("{}.tla", check.spec)).current_dir(tools.work.join("flat"));
    let (code, text) = output(&mut command)?;
    // Best-effort removal of TLC's state files.
    let _ = std::fs::remove_dir_all(&states);
    let (verdict, coverage) = (verdict_of_tlc(code, &text, check)?, coverage_of(&text));
    Ok(First { verdict, coverage })
}

fn second(tools: &Tools, check: &Check) -> Result<Verdict, String> {
    let mut command = limited(check.limit_s);
    command.arg(&tools.second);
    command.arg(format!("{}.tla", check.spec)).arg("--config");
    let flat = tools.work.join("flat");
    let config = format!("{}.{}.cfg", check.spec, check.config);
    match &check.refines {
        // tla-checker takes the refinement alias rather than a property.
        Some(alias) => {
            let context = |error: std::io::Error| format!("{config}: {error}");
            let text = std::fs::read_to_string(flat.join(&config)).map_err(context)?;
            let property = format!("PROPERTIES Refines{alias}");
            if !text.contains(&property) {
                return Err(format!("{config} does not check `{property}`"));
            }
            let short = format!("{config}.short");
            std::fs::write(flat.join(&short), text.replace(&property, "")).map_err(context)?;
            command.arg(short).args(["--check-refinement", alias]);
        }
        None => drop(command.arg(config)),
    }
    command.args(["--allow-deadlock", "--max-states", "5000000", "--max-depth", "100000"]);
    // tla-checker allocates many small values, so enlarge glibc's thread cache.
    command.env("GLIBC_TUNABLES", "glibc.malloc.tcache_count=60000");
    command.current_dir(flat);
    let (code, text) = output(&mut command)?;
    verdict_of_second(code, &text, check)
}

/// A command that runs its arguments, and sends SIGXCPU after `limit_s` of CPU time. Wall time would
/// also count the gate's other stages, which have a higher priority.
pub(crate) fn limited(limit_s: u64) -> Command {
    let mut command = Command::new("prlimit");
    command.args([&format!("--cpu={limit_s}:{}", limit_s + 5), "--core=0"]);
    command
}

/// Returns the exit code, or the negated number of the fatal signal, and all output.
pub(crate) fn output(command: &mut Command) -> Result<(i32, String), String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.push_str(&String::from_utf8_lossy(&output.stderr));
    Ok((output.status.code().unwrap_or_else(|| -output.status.signal().unwrap_or(1)), text))
}

#[cfg(test)]
mod tests {
    use super::{Coverage, Outcome, guards_without_a_walk, never_taken, without_bugs};
    use crate::manifest::Manifest;

    #[test]
    fn a_limit_counts_cpu_time_and_not_waiting() {
        let run = |script| super::output(super::limited(1).args(["sh", "-c", script])).unwrap().0;
        assert_eq!(run("sleep 2"), 0);
        assert_eq!(run("while :; do :; done"), crate::verdicts::TIMED_OUT);
    }

    fn taken(actions: &[(&str, u64)]) -> (String, Outcome) {
        let coverage = actions.iter().map(|(name, count)| (String::from(*name), *count));
        let coverage: Coverage = coverage.collect();
        (String::from("S"), Outcome { line: String::new(), failed: false, coverage })
    }

    #[test]
    fn bugs_are_taken_out_of_a_configuration() {
        let config = "CONSTANTS\n    Bugs = {\"no-room\"}\nSPECIFICATION Spec\n";
        let sound = "CONSTANTS\n    Bugs = {}\nSPECIFICATION Spec\n";
        assert_eq!(without_bugs(config).as_deref(), Some(sound));
        assert_eq!(without_bugs(sound), None);
    }

    #[test]
    fn an_action_that_nothing_takes_is_a_failure() {
        let done = [taken(&[("Go", 0), ("Stay", 3)]), taken(&[("Go", 1), ("Stop", 0)])];
        assert_eq!(never_taken(&done), 1);
        assert_eq!(never_taken(&done[..1]), 1);
        assert_eq!(never_taken(&[taken(&[("Go", 1)])]), 0);
    }

    #[test]
    fn a_guard_that_no_walk_misses_is_a_failure() {
        let specs = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut manifest = Manifest::read(specs).unwrap();
        assert_eq!(guards_without_a_walk(&manifest), 0);
        manifest.check.retain(|check| check.name() != "JobLife/held");
        assert_eq!(guards_without_a_walk(&manifest), 1);
    }
}
