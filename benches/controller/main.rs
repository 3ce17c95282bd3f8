//! The cost of requests to a controller with a large queue: FLURM's beside slurmctld's.
//!
//! docs/reference/benchmarks.md describes the method, and [`options::USAGE`] the command line.

mod command;
mod load;
mod options;
mod phases;
mod results;
mod site;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::Instant;

use flurm_tests::Release;

use crate::options::{Options, System, USAGE, Variant};
use crate::phases::Run;
use crate::results::Results;
use crate::site::Site;

/// Measures one cluster. It is stopped when this returns or panics.
fn measure(
    options: &Options,
    (variant, system, releases): (Variant, System, &[Release]),
    results: &mut Results,
) -> Result<(), String> {
    let jobs = options.jobs;
    let site = &Site::start(system, variant, releases, jobs)?;
    let run = Run { site, system, variant, releases, jobs, results, failed_submissions: 0.0 };
    run.measure(variant == options.variants[0])
}

/// Returns the clusters to start. One of FLURM serves the clients of all releases.
fn clusters(options: &Options) -> Vec<(Variant, System, &[Release])> {
    let mut clusters = Vec::new();
    for &variant in &options.variants {
        for &system in &options.systems {
            let served = if system == System::Slurm { 1 } else { options.releases.len() };
            clusters.extend(options.releases.chunks(served).map(|some| (variant, system, some)));
        }
    }
    clusters.repeat(options.runs.get().into())
}

fn main() -> ExitCode {
    if std::env::args().any(|argument| argument == "--help" || argument == "-h") {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let options = match Options::parse(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(text) => {
            eprintln!("{text}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    command::catch_signals();
    let (mut results, mut failures) = (Results::default(), Vec::new());
    for cluster @ (variant, system, releases) in clusters(&options) {
        let releases: Vec<&str> = releases.iter().map(|release| release.number()).collect();
        let name = format!("{} {} {}", variant.name(), system.name(), releases.join(","));
        let started = Instant::now();
        // The harness panics if a cluster does not start.
        let outcome = catch_unwind(AssertUnwindSafe(|| measure(&options, cluster, &mut results)));
        match outcome.unwrap_or_else(|_| Err("panicked".into())) {
            Ok(()) => println!("{name}: done in {:.0?}", started.elapsed()),
            Err(text) => {
                println!("{name}: FAILED: {text}");
                failures.push(name);
            }
        }
        if command::is_interrupted() {
            break;
        }
    }
    results.print_table(&options);
    if failures.is_empty() && !command::is_interrupted() {
        return ExitCode::SUCCESS;
    }
    eprintln!("incomplete or failed: {}", failures.join("; "));
    ExitCode::FAILURE
}
