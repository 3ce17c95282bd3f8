//! Compares the forecast that a waiting job gets at its submission with its start.

use flurm_base::Time;
use flurm_sched::{RecordedJob, Snapshot, likely_start, plan_under};

use crate::site::{Mode, Site};

pub(crate) fn report(site: &Site, jobs: &[RecordedJob]) {
    println!(
        "\n| Mode | Jobs that wait | With a forecast | Bound holds | Median error, s | Of `squeue --start`, s |"
    );
    println!("|---|---|---|---|---|---|");
    for mode in [Mode::Default, Mode::Learned] {
        let (mut waiting, mut forecasts) = (0, Vec::new());
        let served = site.replay(mode, jobs, &mut |step| {
            let (cluster, now, mut plan) = (step.cluster, step.now, None);
            for (at, id) in step.arrived {
                if !cluster.job(*id).is_some_and(|job| job.is_startable()) {
                    continue;
                }
                waiting += 1;
                let plan = plan.get_or_insert_with(|| {
                    plan_under(&Snapshot::of(cluster, now), None, &mode.policy(cluster))
                });
                let planned = plan.planned.get(id).map(|planned| planned.start);
                let forecast = planned.zip(likely_start(cluster, now, *id, planned));
                forecasts.extend(forecast.map(|(planned, forecast)| (*at, planned, forecast)));
            }
        });
        let (mut held, mut errors) = (0, [Vec::new(), Vec::new()]);
        for (at, planned, forecast) in forecasts {
            let Some(job) = served[at] else { continue };
            let error = |time: Time| time.secs().abs_diff(job.started.secs());
            held += u32::from(job.started <= forecast.latest);
            errors[0].push(error(forecast.likely));
            errors[1].push(error(planned));
        }
        let count = errors[0].len();
        let [own, slurms] = errors.map(|mut all| {
            all.sort_unstable();
            all.get(count / 2).copied().unwrap_or(0)
        });
        let percent = 100.0 * f64::from(held) / count.max(1) as f64;
        println!("| {} | {waiting} | {count} | {percent:.1} % | {own} | {slurms} |", mode.name());
    }
}
