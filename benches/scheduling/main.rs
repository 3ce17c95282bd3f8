//! Waits, replay speed and forecast errors of each scheduling mode, on public traces.

mod forecasts;
mod gaming;
mod gpus;
mod site;

use std::process::ExitCode;
use std::time::Instant;

use flurm_sched::{SwfTrace, measure};

use self::site::{Mode, Site};

const USAGE: &str = "usage: ci/bench scheduling [--only PART,...] [--nodes COUNTxCPUS] TRACE...

A TRACE is in the Standard Workload Format, or has a run time in seconds and a number of GPUs on
each line. It may be gzipped. The parts are waits, forecasts and gaming. The machine is the one in
the trace's header, unless --nodes precedes the trace.";

/// A larger machine whose header has no `MaxNodes` gets nodes of [`NODE_CPUS`].
const SERIAL_NODES_MAX: u32 = 10_000;
const NODE_CPUS: u32 = 16;

fn main() -> ExitCode {
    match run(std::env::args().skip(1)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(mut arguments: impl Iterator<Item = String>) -> Result<(), Box<dyn std::error::Error>> {
    let (mut parts, mut shape, mut has_trace) =
        (String::from("waits,forecasts,gaming"), None, false);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--only" => parts = arguments.next().ok_or(USAGE)?,
            "--nodes" => {
                let text = arguments.next().ok_or(USAGE)?;
                let (count, cpus) = text.split_once('x').ok_or(USAGE)?;
                shape = Some((count.parse()?, cpus.parse()?));
            }
            option if option.starts_with('-') => return Err(USAGE.into()),
            path => {
                has_trace = true;
                report(path, shape.take(), &parts).map_err(|error| format!("{path}: {error}"))?;
            }
        }
    }
    if has_trace { Ok(()) } else { Err(USAGE.into()) }
}

fn report(
    path: &str,
    shape: Option<(u32, u32)>,
    parts: &str,
) -> Result<(), Box<dyn std::error::Error>> {
    let unpacked = std::process::Command::new("gzip").args(["-cdf", "--", path]).output()?;
    if !unpacked.status.success() {
        return Err(String::from_utf8_lossy(&unpacked.stderr).trim().into());
    }
    let text = String::from_utf8_lossy(&unpacked.stdout);
    let name = path.rsplit('/').next().unwrap_or(path);
    if !SwfTrace::matches(&text) {
        return gpus::report(name, &text);
    }
    let trace = SwfTrace::parse(&text)?;
    let cpus = trace.cpus.or(trace.jobs.iter().map(|job| job.spec.size.cpus_min).max());
    let cpus = cpus.ok_or("has no job")?.max(1);
    let guessed = (cpus > SERIAL_NODES_MAX).then_some(cpus / NODE_CPUS);
    let nodes = trace.nodes.or(guessed).filter(|nodes| cpus.is_multiple_of(*nodes)).unwrap_or(cpus);
    let site = Site::new(shape.unwrap_or((nodes, cpus / nodes)), 0);
    println!("\n{name}: {} jobs on {site}", trace.jobs.len());
    for part in parts.split(',') {
        match part {
            "waits" => waits(&site, &trace),
            "forecasts" => forecasts::report(&site, &trace.jobs),
            "gaming" => gaming::report(&site, &trace.jobs),
            _ => return Err(USAGE.into()),
        }
    }
    Ok(())
}

fn waits(site: &Site, trace: &SwfTrace) {
    println!(
        "\n| Mode | Jobs run | Mean wait, s | Bounded slowdown | Longest wait, s | Utilization | Jobs/s |"
    );
    println!("|---|---|---|---|---|---|---|");
    for mode in Mode::ALL {
        let began = Instant::now();
        let served = site.replay(mode, &trace.jobs, &mut |_| {});
        let speed = trace.jobs.len() as f64 / began.elapsed().as_secs_f64();
        let found = measure(&Vec::from_iter(served.into_iter().flatten()), site.cpus());
        println!(
            "| {} | {} | {:.0} | {:.1} | {} | {:.1} % | {speed:.0} |",
            mode.name(),
            found.jobs,
            found.wait_mean_s,
            found.slowdown_mean,
            found.wait_max_s,
            100.0 * found.utilisation
        );
    }
}
