//! Tests of the priority factors.

use flurm_base::{JobId, Span};

use crate::test_support::{ALICE, Fixture, ROOT, config, spec};
use crate::{
    JobChanges, JobSpec, Limit, Memory, Multifactor, Operation, PartitionName, PriorityCalculator,
    PriorityChange, priority_flags,
};

/// Two nodes with multifactor priority.
fn with_multifactor(change: impl FnOnce(&mut Multifactor)) -> Fixture {
    with_multifactor_at(crate::FORMAT_VERSION, change)
}

fn with_multifactor_at(version: u8, change: impl FnOnce(&mut Multifactor)) -> Fixture {
    let mut fixture = Fixture::at(version, 2);
    let mut config = config(2);
    let mut rules = Multifactor { age_max: Span::secs(1_000), ..Multifactor::default() };
    change(&mut rules);
    config.settings.priority = Some(rules);
    fixture.apply(&Operation::configure(Box::new(config)).at(fixture.now));
    fixture
}

fn submits(fixture: &mut Fixture, change: impl FnOnce(&mut JobSpec)) -> JobId {
    let mut spec = spec();
    change(&mut spec);
    fixture.submit_with(None, ALICE, spec).expect("accepted")
}

fn priority(fixture: &Fixture, job: JobId) -> u32 {
    PriorityCalculator::new(&fixture.cluster, fixture.now).priority(fixture.job(job))
}

fn cpus(fixture: &Fixture) -> u32 {
    fixture.cluster.nodes().map(|node| node.conf.cpus).sum()
}

#[test]
fn a_pending_job_ages_until_the_maximum() {
    let mut fixture = with_multifactor(|rules| rules.age = 1_000);
    let job = submits(&mut fixture, |_| {});
    assert_eq!(priority(&fixture, job), 1, "the minimum priority");
    fixture.passes(300);
    assert_eq!(priority(&fixture, job), 300);
    fixture.holds(job, ROOT);
    assert_eq!(priority(&fixture, job), 0);
    fixture.releases(job, ROOT);
    fixture.passes(5_000);
    assert_eq!(priority(&fixture, job), 1_000);
}

#[test]
fn age_counts_from_the_begin_time_unless_it_accrues_always() {
    for (flags, expected) in [(0, 400), (priority_flags::ACCRUE_ALWAYS, 500)] {
        let mut fixture = with_multifactor(|rules| (rules.age, rules.flags) = (1_000, flags));
        let begin = fixture.now + Span::secs(100);
        let job = submits(&mut fixture, |spec| spec.begin = Some(begin));
        fixture.passes(500);
        assert_eq!(priority(&fixture, job), expected);
    }
}

#[test]
fn size_counts_for_large_jobs_or_for_small_ones() {
    let all = |fixture: &mut Fixture| {
        let cpus = cpus(fixture);
        submits(fixture, |spec| (spec.size.nodes_min, spec.size.cpus_min) = (2, cpus))
    };
    let mut large = with_multifactor(|rules| rules.size = 1_000);
    let job = all(&mut large);
    assert_eq!(priority(&large, job), 1_000);
    let mut small = with_multifactor(|rules| (rules.size, rules.favors_small) = (1_000, true));
    let job = all(&mut small);
    assert_eq!(priority(&small, job), 1, "the minimum priority");
    let relative = priority_flags::SIZE_RELATIVE;
    let mut short = with_multifactor(|rules| (rules.size, rules.flags) = (1_000, relative));
    let job = all(&mut short);
    let minutes = match short.job(job).time_limit {
        Limit::Max(minutes) => minutes,
        Limit::Unlimited => panic!("it has a limit"),
    };
    assert_eq!(priority(&short, job), 1_000 / minutes);
}

#[test]
fn tres_factors_are_normalized_unless_disabled() {
    let weights = || vec![("cpu".to_owned(), 1_000_000), ("mem".to_owned(), 500)];
    let asks = |spec: &mut JobSpec| {
        (spec.size.cpus_min, spec.size.memory) = (2, Some(Memory::PerCpu(50)));
    };
    let mut fixture = with_multifactor(|rules| rules.tres = weights());
    let job = submits(&mut fixture, asks);
    let factors = PriorityCalculator::new(&fixture.cluster, fixture.now)
        .factors(fixture.job(job), &"main".into());
    let factors = factors.expect("it is computed");
    assert_eq!(factors.tres[0], 1_000.0 * 2.0 / f64::from(cpus(&fixture)));
    let flags = priority_flags::NO_NORMAL_TRES;
    let mut fixture = with_multifactor(|rules| (rules.tres, rules.flags) = (weights(), flags));
    let job = submits(&mut fixture, asks);
    assert_eq!(priority(&fixture, job), 2_050, "2 times 1000 and 100 times a half");
}

#[test]
fn nice_and_explicit_priority_apply() {
    let mut fixture = with_multifactor(|rules| rules.partition = 5_000);
    let job = submits(&mut fixture, |spec| spec.nice = 10);
    assert_eq!(priority(&fixture, job), 4_990);
    let factors = |fixture: &Fixture| {
        let calculator = PriorityCalculator::new(&fixture.cluster, fixture.now);
        calculator.factors(fixture.job(job), &PartitionName::from("main"))
    };
    assert!(factors(&fixture).is_some());
    let set = |priority| JobChanges { priority: Some(priority), ..JobChanges::default() };
    fixture.updates(job, ROOT, set(PriorityChange::Set(70)));
    assert_eq!((priority(&fixture, job), factors(&fixture)), (70, None));
    fixture.updates(job, ROOT, set(PriorityChange::Release));
    // Setting the priority reset the nice value.
    assert_eq!(priority(&fixture, job), 5_000);
}

fn act(fixture: &mut Fixture, act: crate::ClusterAct) {
    fixture.apply(&Operation::OfCluster { act }.at(fixture.now));
}

#[test]
fn a_started_job_keeps_its_priority_also_across_the_upgrade() {
    let mut fixture =
        with_multifactor_at(crate::CLUSTER_VERSION_LIMITS - 1, |rules| rules.age = 1_000);
    let (older, newer) = (fixture.runs("n1"), fixture.submits());
    fixture.passes(100);
    fixture.finalize(crate::FORMAT_VERSION);
    fixture.passes(200);
    fixture.starts(newer, &["n2"]);
    fixture.passes(400);
    assert_eq!([older, newer].map(|job| priority(&fixture, job)), [100, 300]);
}

#[test]
fn incr_only_raises_priorities_in_rounds_and_never_lowers_them() {
    let mut fixture =
        with_multifactor(|rules| (rules.age, rules.flags) = (1_000, priority_flags::INCR_ONLY));
    let job = fixture.submits();
    fixture.passes(300);
    assert_eq!(
        (priority(&fixture, job), fixture.cluster.priorities_to_raise(fixture.now)),
        (1, vec![job])
    );
    act(&mut fixture, crate::ClusterAct::RaisePriorities(vec![job]));
    fixture.apply(
        &Operation::OfSiteFactor { act: crate::SiteFactorAct::Set(vec![(job, -200)]) }
            .at(fixture.now),
    );
    act(&mut fixture, crate::ClusterAct::RaisePriorities(vec![job]));
    assert_eq!(priority(&fixture, job), 300);
}

#[test]
fn top_moves_priority_between_jobs_through_their_nice_values() {
    let mut fixture = with_multifactor(|rules| rules.partition = 1_000);
    let jobs = [27, 27, 0].map(|nice| submits(&mut fixture, |spec| spec.nice = nice));
    fixture.tops(ALICE, &jobs[1..2]);
    assert_eq!(jobs.map(|job| priority(&fixture, job)), [960, 1_000, 986]);
}

#[test]
fn queued_jobs_stay_ahead_after_a_change_to_basic() {
    let mut fixture = with_multifactor(|_| {});
    let first = fixture.submits();
    assert_eq!(fixture.job(first).priority, 1);
    fixture.configure(config(2));
    let second = fixture.submits();
    assert!(priority(&fixture, first) > priority(&fixture, second));
}
