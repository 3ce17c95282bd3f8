//! Tests of run time predictions, and of their resistance to gaming.

use flurm_base::Span;

use super::user::{SAMPLES_MAX, Shape, UserHistory};
use crate::test_support::{Fixture, spec};
use crate::{CLUSTER_VERSION_RUN_TIMES, Cluster, Limit};

const LIMIT: Limit = Limit::Max(600);

fn shape(limit: Limit, cpus: u32) -> Shape {
    let mut spec = spec();
    spec.size.cpus_min = cpus;
    Shape::of(&spec, limit)
}

/// Runs a job, and returns the prediction that it started with.
fn run(history: &mut UserHistory, shape: Shape, seconds: u32) -> Option<u32> {
    let (estimate, predicted) = (history.estimate(shape), history.predict(shape));
    history.settle(shape, estimate.unwrap_or(u32::MAX), seconds);
    history.add(shape, seconds);
    predicted
}

#[test]
fn similar_jobs_are_averaged_and_others_scaled_by_their_limits() {
    let (mut history, own) = (UserHistory::default(), shape(LIMIT, 4));
    assert_eq!([100, 120, 90].map(|ran| run(&mut history, own, ran)), [None, Some(100), Some(110)]);
    let mut steady = UserHistory::default();
    run(&mut steady, own, 3_600);
    assert_eq!(steady.predict(shape(Limit::Max(60), 4)), Some(360));
    assert_eq!(steady.predict(shape(Limit::Unlimited, 4)), Some(3_600));
    assert_eq!(steady.predict(shape(LIMIT, 64)), Some(3_600));
}

#[test]
fn dummy_jobs_raise_the_predictions_of_real_ones() {
    for (dummies, dummy_s, dummy_cpus) in
        [1, 2, 5, 40].into_iter().flat_map(|count| [(count, 1, 8), (count, 60, 8), (count, 1, 1)])
    {
        let total = |dummies: u32| {
            let mut history = UserHistory::default();
            let mut next = |dummies| {
                (0..dummies).for_each(|_| _ = run(&mut history, shape(LIMIT, dummy_cpus), dummy_s));
                run(&mut history, shape(LIMIT, 8), 3_600).unwrap_or(0)
            };
            (0..10).for_each(|_| _ = next(0));
            (0..60).map(|_| next(dummies)).sum::<u32>()
        };
        let (gamed, honest) = (total(dummies), total(0));
        assert!(
            gamed * 1_000 >= honest * 999,
            "{dummies} of {dummy_s} s on {dummy_cpus}: {gamed}, {honest}"
        );
    }
}

#[test]
fn extreme_values_stay_within_the_limit_and_the_state_is_bounded() {
    let limits =
        [Limit::Max(0), Limit::Max(1), Limit::Max(525_599), Limit::Max(u32::MAX), Limit::Unlimited];
    let mut history = UserHistory::default();
    for (limit, cpus, ran) in
        limits.into_iter().flat_map(|it| [(it, 0, 1), (it, u32::MAX, u32::MAX)]).cycle().take(200)
    {
        let predicted = run(&mut history, shape(limit, cpus), ran).unwrap_or(1);
        assert!((1..=u64::from(limit.or(u32::MAX).max(1)) * 60).contains(&predicted.into()));
    }
    assert_eq!(history.distribution(shape(LIMIT, 1)).count(), SAMPLES_MAX);
}

#[test]
fn finished_attempts_are_learned_from_their_cluster_version_on_and_survive_a_snapshot() {
    for version in [CLUSTER_VERSION_RUN_TIMES, crate::FORMAT_VERSION] {
        let mut fixture = Fixture::at(CLUSTER_VERSION_RUN_TIMES - 1, 1);
        let predicted = |cluster: &Cluster| cluster.predicted_run_time(&spec(), Limit::Unlimited);
        let run_one = |fixture: &mut Fixture, is_requeued: bool| {
            let id = fixture.submits();
            fixture.passes(240);
            fixture.starts(id, &["n1"]);
            fixture.passes(20);
            fixture.suspends(id);
            fixture.passes(500);
            fixture.resumes(id);
            fixture.passes(10);
            _ = if is_requeued { fixture.requeues(id) } else { fixture.ends(id, "n1", 0) };
            fixture.epilog(id, "n1");
        };
        run_one(&mut fixture, false);
        assert_eq!(predicted(&fixture.cluster), None);
        fixture.finalize(version);
        run_one(&mut fixture, true);
        assert_eq!(predicted(&fixture.cluster), None);
        run_one(&mut fixture, false);
        let restored = Cluster::restore(&fixture.cluster.snapshot()).unwrap();
        assert_eq!(predicted(&restored), Some(Span::secs(30)));
        assert!(restored == fixture.cluster && restored.run_times.running.is_empty());
        assert_eq!(restored.longest_wait("main", fixture.now + Span::secs(70)), Span::secs(235));
    }
}
