//! `flurm-sim shrink`: minimizes the faults, clients, jobs, nodes and duration of a failing run
//! while preserving the kind of failure, and writes the result as a scenario file.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use toml::{Table, Value};

use super::args::Args;
use super::candidates::{SIDES, candidates, plan, side_of, simpler_faults, with_plan};
use super::minimize::minimize;
use super::{Exit, only_scenario, run_fresh, written_out};
use crate::engine::Engine;
use crate::run::{Failure, Keep};
use crate::scenario::{Scenario, write};

/// Default wall time budget.
const TIME_DEFAULT: Duration = Duration::from_secs(50);
/// Additional seeds to try when a candidate passes with the current one. They change the random
/// draws but not the plan.
const OTHER_SEEDS: u64 = 3;

/// The failure signature that shrinking preserves.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Kind {
    name: String,
    /// Source location of a panic; a panic elsewhere is a different failure.
    place: Option<String>,
}

fn kind_of(failure: &Failure) -> Kind {
    let place = match failure {
        Failure::Panic(text) => text.rsplit_once(" at ").map(|(_, place)| place.to_owned()),
        Failure::Oracle(_) | Failure::Unsettled(_) | Failure::EnginesDiffer(_) => None,
    };
    Kind { name: failure.kind().to_owned(), place }
}

/// Runs candidates until the deadline.
struct Shrinker {
    engine: Engine,
    kind: Kind,
    deadline: Instant,
    runs: u64,
}

impl Shrinker {
    fn out_of_time(&self) -> bool {
        Instant::now() >= self.deadline
    }

    fn fails_under(&mut self, table: &Table, seed: u64) -> Option<Failure> {
        if self.out_of_time() {
            return None;
        }
        let text = toml::to_string(table).ok()?;
        let scenario = Scenario::parse(&text).ok()?;
        self.runs += 1;
        let outcome = run_fresh(self.engine, &scenario, seed, Keep::default());
        outcome.failure.filter(|failure| kind_of(failure) == self.kind)
    }

    /// Returns the candidate with a seed that reproduces the failure, if there is one.
    fn fails(&mut self, mut table: Table, others: u64) -> Option<Table> {
        let seed = table.get("seed").and_then(Value::as_integer)?;
        for seed in seed..=seed.saturating_add(i64::try_from(others).ok()?) {
            table.insert("seed".into(), Value::Integer(seed));
            if self.fails_under(&table, u64::try_from(seed).ok()?).is_some() {
                return Some(table);
            }
        }
        None
    }

    /// Minimizes the list of faults.
    fn fewer_faults(&mut self, table: Table) -> Table {
        let faults = plan(&table).to_vec();
        let rest = minimize(&faults, |part| self.fails(with_plan(&table, part), 0).is_some());
        with_plan(&table, &rest)
    }

    /// Minimizes the machines on each side of each link fault.
    fn fewer_links(&mut self, mut table: Table) -> Table {
        for (nth, side) in (0..plan(&table).len()).flat_map(|nth| SIDES.map(|side| (nth, side))) {
            let faults = plan(&table).to_vec();
            let Some(links) = side_of(&mut faults[nth].clone(), side).cloned() else { continue };
            let with = |links: &[Value]| {
                let mut faults = faults.clone();
                *side_of(&mut faults[nth], side).expect("it has links") = links.to_vec();
                with_plan(&table, &faults)
            };
            let works = |shrinker: &mut Self, part: &[Value]| {
                !part.is_empty() && shrinker.fails(with(part), 0).is_some()
            };
            let rest = minimize(&links, |part| works(self, part));
            table = with(&rest);
        }
        table
    }

    /// Greedily adopts failing candidates until none is left.
    fn simpler(
        &mut self,
        mut table: Table,
        versions: fn(&Table) -> Vec<super::candidates::Candidate>,
        others: u64,
    ) -> Table {
        let mut from = 0;
        loop {
            let all = versions(&table);
            let count = all.len();
            let mut taken = None;
            // Continue at the last adopted candidate before retrying rejected ones.
            for step in 0..count {
                let nth = (from + step) % count;
                if let Some(better) = self.fails(all[nth].table.clone(), others) {
                    println!("    {}", all[nth].what);
                    taken = Some((nth, better));
                    break;
                }
            }
            match taken {
                Some((nth, better)) => (from, table) = (nth, better),
                None => return table,
            }
        }
    }

    fn reduce(&mut self, table: Table) -> Table {
        let table = self.fewer_faults(table);
        let table = self.simpler(table, candidates, OTHER_SEEDS);
        let table = self.fewer_faults(table);
        let table = self.fewer_links(table);
        let table = self.simpler(table, simpler_faults, 0);
        self.simpler(table, candidates, 0)
    }
}

/// Describes the size of a scenario.
fn size(table: &Table) -> Result<String, String> {
    let text = toml::to_string(table).map_err(|error| error.to_string())?;
    let scenario = Scenario::parse(&text)?;
    let (faults, workloads) = (plan(table).len(), scenario.workload.len());
    let cluster = &scenario.cluster;
    let trouble = table.get("faults_for").map_or_else(String::new, Value::to_string);
    Ok(format!(
        "{faults} faults, {workloads} workloads, {} controllers, {} nodes, trouble for {trouble}",
        cluster.controllers, cluster.nodes
    ))
}

fn out_path(args: &Args, path: &Path, seed: u64) -> PathBuf {
    let stem = path.file_stem().map_or_else(String::new, |s| s.to_string_lossy().into_owned());
    args.files.out.clone().unwrap_or_else(|| PathBuf::from(format!("{stem}-{seed}-small.toml")))
}

/// Runs `shrink`.
pub(super) fn shrink(args: &Args) -> Result<Exit, String> {
    let begun = Instant::now();
    let (path, scenario) = only_scenario(args)?;
    let seed = args.seed(&scenario);
    let outcome = run_fresh(args.engine, &scenario, seed, Keep::default());
    let Some(failure) = outcome.failure else {
        return Err(format!("seed {seed} of {} does not fail", path.display()));
    };
    println!("seed {seed} fails: {failure}");
    let table = written_out(args, &path, seed)?;
    let deadline = begun + args.time.unwrap_or(TIME_DEFAULT);
    let mut shrinker = Shrinker { engine: args.engine, kind: kind_of(&failure), deadline, runs: 0 };
    if shrinker.fails_under(&table, seed).is_none() {
        return Err("with its plan written out, the seed does not fail in the same way".into());
    }
    println!("  {}", size(&table)?);
    let small = shrinker.reduce(table);
    let ended = if shrinker.out_of_time() { "; time budget exhausted" } else { "" };
    let (runs, took) = (shrinker.runs, begun.elapsed().as_secs_f64());
    println!("  {}", size(&small)?);
    println!("  {runs} runs in {took:.1} s{ended}");
    let out = out_path(args, &path, seed);
    let remark = format!("seed {seed} of {}, reduced; it fails: {failure}", path.display());
    let text = write(&small, &[remark])?;
    super::file::write(&out, &text)?;
    let kept = Scenario::parse(&text)?;
    let again = run_fresh(args.engine, &kept, kept.seed.unwrap_or(0), Keep::default()).failure;
    match again.filter(|again| kind_of(again) == kind_of(&failure)) {
        Some(again) => println!("{} fails: {again}", out.display()),
        None => return Err(format!("{} does not fail any more", out.display())),
    }
    println!("  ci/replay {} --engine {}", out.display(), args.engine.name());
    Ok(Exit::Fine)
}
