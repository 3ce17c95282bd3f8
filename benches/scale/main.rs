//! Three controllers with emulated nodes, at several queue sizes. `docs/reference/benchmarks.md`
//! describes the method.

mod ledger;
mod nodes;
mod options;
mod plot;
mod queue;
mod recovery;
mod report;
mod rpc;
mod run;
mod site;
mod token;
mod workflow;
mod workload;

use std::process::ExitCode;

use clap::Parser;

use crate::options::{Options, Phase};
use crate::report::Outcome;
use crate::run::Run;

fn main() -> ExitCode {
    let failures = benchmark(&Options::parse()).unwrap_or_else(|failure| vec![failure]);
    for failure in &failures {
        eprintln!("flurm-bench-scale: {failure}");
    }
    if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Measures each size, prints the table, writes the plot, and returns the failed checks.
fn benchmark(options: &Options) -> Result<Vec<String>, String> {
    options.validate()?;
    let _signals = run::catch_signals().map_err(|error| format!("signal handlers: {error}"))?;
    let mut outcomes: Vec<Outcome> = Vec::new();
    for &jobs in &options.jobs {
        println!("{} nodes, {jobs} jobs", options.nodes);
        let mut run = Run::new(options, jobs)?;
        let result = measure(&mut run);
        let is_complete = result.is_ok();
        outcomes.push(run.end(result));
        if !is_complete {
            break;
        }
    }
    println!("\n{}", report::table(&outcomes));
    if let Some(largest) = outcomes.last().filter(|outcome| !outcome.samples.is_empty()) {
        let path = options.plot.display();
        std::fs::write(&options.plot, plot::svg(options.nodes, &largest.samples))
            .map_err(|error| format!("could not write {path}: {error}"))?;
        println!("The plot is in {path}");
    }
    Ok(report::failures(&outcomes))
}

/// Runs the phases in an order that fills the queue once.
fn measure(run: &mut Run<'_>) -> Result<(), String> {
    run.phase("register", queue::register)?;
    run.phase("fill", queue::fill)?;
    let options = run.options;
    for phase in Phase::ALL.into_iter().filter(|phase| options.selects(*phase)) {
        match phase {
            Phase::Snapshot => run.phase("snapshot", recovery::snapshot),
            Phase::CatchUp => run.phase("catch-up", recovery::catch_up),
            Phase::Restart => run.phase("restart", recovery::restart),
            Phase::Failover => run.phase("failover", recovery::failover),
            Phase::Complete => run.phase("complete", queue::complete),
            Phase::Array => run.phase("array", queue::array),
            Phase::Scancel => run.phase("scancel", queue::scancel),
        }?;
    }
    Ok(())
}
