//! Forecasts against worked examples, and against the starts of drawn workloads.

use flurm_base::{JobId, Rng};
use flurm_model::Limit;

use super::likely_start;
use crate::analysis::replay::tests::{config, job};
use crate::{ForecastAudit, Replay, Snapshot, plan};

#[test]
fn steady_history_gives_the_true_start_and_no_history_stays_within_the_limits() {
    for (history, likely, latest) in [(30, 200..=200, 220..=600), (0, 300..=900, 700..=1_320)] {
        let mut jobs = Vec::from_iter((0..history).map(|nth| job(nth * 200, 4, 100)));
        jobs.extend([0; 3].map(|_| job(10_000, 4, 100)));
        let mut found = None;
        let replayed = Replay::new(&config(1, true), &jobs).run(&mut |step| {
            if let [(_, running), _, (_, last)] = step.arrived {
                assert_eq!(likely_start(step.cluster, step.now, *running, None), None);
                assert_eq!(likely_start(step.cluster, step.now, JobId(u32::MAX), None), None);
                let forecast = likely_start(step.cluster, step.now, *last, None).unwrap();
                found =
                    Some([forecast.likely, forecast.latest].map(|at| at.since(step.now).as_secs()));
            }
        });
        replayed.unwrap();
        let [median, bound] = found.unwrap();
        assert!(likely.contains(&median) && latest.contains(&bound), "{found:?}");
    }
}

#[test]
fn about_nine_bounds_in_ten_hold() {
    let (mut rng, mut arrived) = (Rng::from_seed(1), 0);
    let mut draw = |_| {
        arrived += rng.below(1_500) as i64;
        let uid = rng.range(1..=4);
        let mut one = job(arrived, 1 << rng.below(5), rng.range(1..=1_000 * uid));
        (one.spec.uid, one.spec.time_limit) = (uid as u32, Some(Limit::Max(120)));
        one
    };
    let jobs = Vec::from_iter((0..600).map(&mut draw));
    let (mut audit, mut counts) = (ForecastAudit::default(), [0; 2]);
    let replayed = Replay::new(&config(4, true), &jobs).run(&mut |step| {
        let plan = plan(&Snapshot::of(step.cluster, step.now));
        let [held, missed] = audit.update(step.cluster, step.now, &plan);
        counts = [counts[0] + held, counts[1] + missed];
    });
    replayed.unwrap();
    let all = counts[0] + counts[1];
    assert!(all > 200 && (80..=97).contains(&(100 * counts[0] / all)), "{counts:?}");
}
