//! `pack_by_end_time` on 16 nodes of 8 GPUs, with sizes and run times drawn from a trace.

use flurm_base::{Rng, Span, Time};
use flurm_model::{JobSpec, Limit, Size, job_spec};
use flurm_sched::{RecordedJob, measure};

use crate::site::{Mode, Site};

const NODES: u32 = 16;
const GPUS: u32 = 8;
const JOBS: usize = 10_000;
const SEEDS: u64 = 5;
/// The offered load, as a share of the GPUs.
const LOAD: f64 = 0.8;

pub(crate) fn report(name: &str, text: &str) -> Result<(), Box<dyn std::error::Error>> {
    let pair = |line: &str| {
        let (seconds, gpus) = line.split_once(char::is_whitespace)?;
        let gpus = gpus.trim().parse().ok().filter(|gpus| (1..=GPUS).contains(gpus))?;
        Some((seconds.parse::<u32>().ok()?, gpus))
    };
    let pairs: Option<Vec<(u32, u32)>> = text.lines().map(pair).collect();
    let pairs = pairs.filter(|all| !all.is_empty()).ok_or("is neither SWF nor seconds and GPUs")?;
    // With a CPU for each GPU, the share of allocated CPUs is that of the GPUs.
    let site = Site::new((NODES, GPUS), GPUS);
    println!("\n{name}: {SEEDS} times {JOBS} jobs on {NODES} nodes of {GPUS} GPUs\n");
    println!(
        "| Limits, at most | Mode | Mean wait of whole-node jobs, s | Of all jobs, s | Utilization | Change for whole-node jobs, by seed |"
    );
    println!("|---|---|---|---|---|---|");
    for excess in [1.0, 3.0] {
        let mut baseline = Vec::new();
        for mode in [Mode::Default, Mode::Packed] {
            let runs = Vec::from_iter((0..SEEDS).map(|seed| {
                let served = site.replay(mode, &draw(&pairs, seed, excess), &mut |_| {});
                let mut served = Vec::from_iter(served.into_iter().flatten());
                let all = measure(&served, site.cpus());
                served.retain(|job| job.cpus == GPUS);
                [measure(&served, 0).wait_mean_s, all.wait_mean_s, 100.0 * all.utilisation]
            }));
            let [whole, all, used] =
                [0, 1, 2].map(|nth| runs.iter().map(|run| run[nth]).sum::<f64>() / SEEDS as f64);
            let change = |(run, base): (&[f64; 3], &[f64; 3])| {
                format!("{:+.0} %", 100.0 * (run[0] / base[0] - 1.0))
            };
            let changes = Vec::from_iter(runs.iter().zip(&baseline).map(change)).join(", ");
            let mode = mode.name();
            println!(
                "| {excess} × run time | {mode} | {whole:.0} | {all:.0} | {used:.1} % | {changes} |"
            );
            baseline = runs;
        }
    }
    Ok(())
}

/// Poisson arrivals. A time limit is between one and `excess` times the run time.
fn draw(pairs: &[(u32, u32)], seed: u64, excess: f64) -> Vec<RecordedJob> {
    let work = pairs.iter().map(|(seconds, gpus)| f64::from(*seconds) * f64::from(*gpus));
    let interval = work.sum::<f64>() / pairs.len() as f64 / (LOAD * f64::from(NODES * GPUS));
    let (mut rng, mut arrived) = (Rng::from_seed(seed), Time::from_secs(1_000_000));
    let job = |_| {
        arrived = arrived + Span::secs((-(1.0 - rng.unit()).ln() * interval) as u64);
        let (seconds, gpus) = pairs[rng.index(0..pairs.len())];
        let minutes = f64::from(seconds) * (1.0 + rng.unit() * (excess - 1.0)) / 60.0;
        let size =
            Size { cpus_min: gpus, tasks: Some(gpus), nodes_max: Some(1), ..Size::default() };
        let time_limit = Some(Limit::Max(minutes as u32 + 1));
        let mut spec = job_spec! { uid: 1_000, gid: 1_000, size, time_limit, ..JobSpec::default() };
        spec.requests.tres_per_node = Some(format!("gres/gpu:{gpus}"));
        RecordedJob { arrived, started: None, ran: Span::secs(seconds.into()), spec }
    };
    (0..JOBS).map(job).collect()
}
