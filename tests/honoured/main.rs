//! Checks that every key, value and option that FLURM calls honoured has a test that fails when it
//! is ignored. `docs/development/honoured.md` describes the data files.
//!
//! Without a command, as under `cargo test`, this checks the mapping and runs the cases on the
//! cores. `ci/honoured` runs the other commands.

mod case;
mod claims;
mod cores;
mod daemons;
mod mapping;
mod proof;
mod rust_test;

use std::process::ExitCode;

use crate::case::{Case, Target};
use crate::mapping::{Mapping, Test};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    // A proof starts one process for each run, which reads only its own file.
    let cases = case::read(|file| match arguments.as_slice() {
        ["case", name] => name.starts_with(file),
        _ => true,
    });
    let results = match arguments.as_slice() {
        ["case", name] => {
            vec![run(cases.iter().find(|case| case.name == *name).expect("the name of a case"))]
        }
        ["daemons", filters @ ..] => {
            let chosen = select(&cases, Target::Daemons, filters);
            proof::in_parallel(&chosen, |case| proof::passes(&Test::Case(case)))
        }
        ["prove", filters @ ..] => proof::prove(&Mapping::read(&cases), filters),
        libtest => {
            let filters: Vec<&str> =
                libtest.iter().copied().filter(|word| !word.starts_with('-')).collect();
            let checked = filters.is_empty().then(|| check(&cases));
            select(&cases, Target::Cores, &filters).into_iter().map(run).chain(checked).collect()
        }
    };
    let failed = results.iter().filter(|passed| !**passed).count();
    println!("{} passed, {failed} failed, 0 skipped", results.len() - failed);
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn check(cases: &[Case]) -> bool {
    let problems = Mapping::read(cases).problems(&claims::all());
    problems.iter().for_each(|problem| println!("FAILED {problem}"));
    problems.is_empty()
}

fn run(case: &Case) -> bool {
    let outcome = std::panic::catch_unwind(|| match case.target {
        Target::Cores => cores::run(case),
        Target::Daemons => daemons::run(case),
    });
    if outcome.is_err() {
        println!("FAILED {case}");
    }
    outcome.is_ok()
}

fn select<'c>(cases: &'c [Case], target: Target, filters: &[&str]) -> Vec<&'c Case> {
    let is_chosen = |case: &&Case| case.target == target && is_selected(&case.to_string(), filters);
    cases.iter().filter(is_chosen).collect()
}

fn is_selected(name: &str, filters: &[&str]) -> bool {
    filters.is_empty() || filters.iter().any(|filter| name.contains(filter))
}

/// Reads a file of the repository.
fn read(path: &str) -> String {
    let text = std::fs::read_to_string(flurm_tests::client::repository().join(path));
    text.unwrap_or_else(|error| panic!("could not read {path}: {error}"))
}
