//! Tests of the work limit, on clusters of many nodes.

use std::sync::Arc;

use flurm_base::{JobId, Rng, work};
use flurm_model::shape::request::flags::{CONSOLIDATE_SEGMENTS, SPREAD_JOB, SPREAD_SEGMENTS};
use flurm_model::{JobSpec, Limit, Reason};

use super::{ALLOWANCE, Cursors};
use crate::pass::sampled::{SampledPlan, plan_sampled};
use crate::test_support::{NOW, add_job, cluster, occupy};
use crate::{JobView, Policy, Snapshot};

const CPUS: u32 = 8;

/// Nodes in base blocks of four, or under leaf switches of 16. All but the last are busy, until
/// `ends` different times.
fn busy_cluster(nodes: usize, has_blocks: bool, ends: usize) -> Snapshot {
    let mut snapshot = cluster(&vec![CPUS; nodes]);
    (snapshot.planned_max, snapshot.near.connected) = (500, true);
    snapshot.near.block_size = if has_blocks { 4 } else { 0 };
    snapshot.near.wait_max = flurm_base::Span::secs(300);
    for (at, node) in snapshot.nodes.iter_mut().enumerate() {
        let way = if has_blocks { vec![at / 4] } else { vec![at / 16, nodes.div_ceil(16)] };
        node.way_up = way.into_iter().map(|it| it as u16).collect();
        node.features = vec![format!("f{}", at % 64)];
    }
    (0..nodes - 1).for_each(|at| occupy(&mut snapshot, at, CPUS, 100 + (at * 7 % ends) as u64));
    snapshot
}

fn add_wide_job(
    snapshot: &mut Snapshot,
    nodes: u32,
    change: impl FnOnce(&mut JobView, &mut JobSpec),
) -> JobId {
    add_job(snapshot, nodes, |view, spec| {
        (spec.uid, spec.size.nodes_min, spec.size.nodes_max) = (1, nodes, Some(nodes));
        change(view, spec);
    })
}

fn run(snapshot: &Snapshot, cursors: Cursors) -> (SampledPlan, u64) {
    let policy = Policy { cursors: Some(cursors), ..Policy::default() };
    work::limit(u64::MAX, || plan_sampled(snapshot, None, &policy, &|_| false))
}

fn with_segment_jobs(count: u32) -> Snapshot {
    let mut snapshot = busy_cluster(2_000, true, 1);
    for nth in 0..count {
        add_wide_job(&mut snapshot, 1_999 - nth, |_, spec| spec.requests.segment = 1);
    }
    snapshot
}

#[test]
fn costly_jobs_of_one_user_do_not_keep_a_pass_from_another_users_job() {
    let mut snapshot = with_segment_jobs(1_000);
    let small = add_job(&mut snapshot, 1, |_, spec| spec.uid = 2);
    let (SampledPlan { plan, .. }, work) = run(&snapshot, Cursors::new());
    assert!(work < 3 * ALLOWANCE, "{work}");
    assert_eq!(Vec::from_iter(plan.starts.iter().map(|it| it.job)), [small]);
    assert_eq!(plan.waiting.last().map(|it| it.reason), Some(Reason::Priority));
    assert_eq!(plan.again_at, Some(NOW));
}

#[test]
fn later_passes_reach_the_users_own_last_job_and_keep_the_first_booking() {
    let mut snapshot = with_segment_jobs(80);
    let small = add_job(&mut snapshot, 1, |_, spec| spec.uid = 1);
    let (mut pass, mut passes) = (run(&snapshot, Cursors::new()).0, 1);
    while !pass.cursors.is_empty() {
        assert!(pass.plan.starts.is_empty() && passes < 20);
        (pass, passes) = (run(&snapshot, pass.cursors).0, passes + 1);
        assert!(pass.plan.planned.contains_key(&JobId(1)));
    }
    assert!(passes > 1 && pass.plan.starts[0].job == small);
}

#[test]
fn a_pass_ends_instead_of_skipping_jobs_that_would_start() {
    let mut snapshot = cluster(&vec![CPUS; 5_000]);
    add_wide_job(&mut snapshot, 2, |view, _| (view.tasks, view.tasks_startable) = (900, 900));
    add_job(&mut snapshot, 1, |_, spec| spec.uid = 2);
    let starts = run(&snapshot, Cursors::new()).0.plan.starts;
    assert!((1..900).contains(&starts.len()) && starts.iter().all(|it| it.job == JobId(1)));
}

/// Combines the options that multiply the cost of a selection.
fn add_extreme_job(snapshot: &mut Snapshot, rng: &mut Rng) {
    let all = snapshot.nodes.len() as u32;
    let nodes = *rng.pick(&[2, 60, all / 4, all / 2, all - 4, all]).unwrap();
    add_wide_job(snapshot, nodes, |view, spec| {
        spec.requests.segment = *rng.pick(&[0, 0, 1, 2, 3, 4, 5, 20]).unwrap();
        for flag in [SPREAD_SEGMENTS, CONSOLIDATE_SEGMENTS, SPREAD_JOB] {
            spec.requests.bitflags |= if rng.chance(0.25) { flag } else { 0 };
        }
        spec.contiguous = rng.chance(0.15);
        spec.size.nodes_max = Some(if rng.chance(0.3) { all } else { nodes });
        spec.requests.switches = rng.chance(0.25).then(|| (rng.range(1..=40) as u32, None));
        if rng.chance(0.25) {
            let names = Vec::from_iter((0..64).map(|nth| format!("f{nth}")));
            spec.features = Some(format!("[{}]", names.join("|")));
        }
        if rng.chance(0.25) {
            (view.time_limit, spec.time_min) = (Limit::Max(500_000), Some(1));
        }
        if rng.chance(0.25) {
            (view.tasks, view.tasks_startable) = (1_000, 1_000);
        }
        let each = *rng.pick(&[1, 1, CPUS, CPUS + 1]).unwrap();
        (spec.size.tasks, spec.size.cpus_min) = (Some(nodes * each), nodes * each);
    });
}

/// `PROPTEST_RNG_SEED`, `PROPTEST_CASES` and `NODES` select other cases.
#[test]
#[expect(clippy::disallowed_methods, reason = "the nightly run chooses the seed")]
fn no_combination_of_options_makes_a_pass_exceed_a_few_allowances() {
    let variable = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (seed, nodes) = (variable("PROPTEST_RNG_SEED", 1), variable("NODES", 1_000) as usize);
    for case in 0..variable("PROPTEST_CASES", 16) {
        let mut rng = Rng::from_seed(seed).child_at("case", case);
        let ends = *rng.pick(&[1, 50, nodes]).unwrap();
        let mut snapshot = busy_cluster(nodes, rng.chance(0.6), ends);
        let fabrics = snapshot.fabrics();
        for room in snapshot.nodes.iter_mut().filter_map(|node| node.room.as_mut()) {
            Arc::make_mut(room).fabrics.clone_from(&fabrics);
        }
        (0..4).for_each(|_| add_extreme_job(&mut snapshot, &mut rng));
        let work = run(&snapshot, Cursors::new()).1;
        // Each segment may have to choose among all nodes.
        assert!(work < 4 * ALLOWANCE + (nodes * nodes) as u64, "seed {seed}, case {case}: {work}");
    }
}
