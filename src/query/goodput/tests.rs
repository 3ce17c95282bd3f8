//! The division of hours on worked examples, and the search for bad nodes in simulated months.

use std::collections::BTreeSet;

use flurm_base::{Rng, hostlist};
use flurm_model::{JobBase, JobFlags};
use flurm_wire::dbd::{JobRecord, StepRecord, Tres};
use flurm_wire::{StepId, UnixTime};

use super::suspects::poisson_tail;
use super::*;

const HOUR: i64 = 3_600;
const MONTH: i64 = 30 * 24 * HOUR;

fn record(job: u32, nodes: &str, (start, end): (i64, i64), state: u32) -> JobRecord {
    JobRecord {
        jobid: job,
        nodes: Some(nodes.into()),
        alloc_nodes: 1,
        submit: UnixTime(start),
        start: UnixTime(start),
        end: UnixTime(end),
        elapsed: (end - start).max(0) as u32,
        state,
        ..JobRecord::default()
    }
}

fn report(records: &[JobRecord], (start, end): (i64, i64), checkpoint_s: Option<u32>) -> Report {
    let gres = |id, name: &str| Tres {
        id,
        r#type: Some("gres".into()),
        name: Some(name.into()),
        ..Tres::default()
    };
    let mut history = History::new(start, end, &[gres(1001, "gpu"), gres(1002, "gpuutil")]);
    history.add(records).unwrap();
    // Windows of queries overlap.
    history.add(&records[..1]).unwrap();
    history.report(&Query::new(String::new(), checkpoint_s, ROWS_MAX), false)
}

fn parts(hours: Hours) -> [f64; 6] {
    [hours.allocated, hours.work, hours.idle_gpus, hours.failures, hours.restarts, hours.preemption]
}

#[test]
fn every_allocated_hour_is_in_one_part() {
    let hours = |start: i64, end: i64| (start * HOUR, end * HOUR);
    let with_gpus = |record| JobRecord { tres_alloc_str: Some("1001=8".into()), ..record };
    let failed = with_gpus(record(1, "n[1-2]", hours(8, 14), JobBase::NodeFail.number()));
    // It spends one hour of five before a step, which then keeps five of eight GPUs busy.
    let mut restarted = with_gpus(record(1, "n[2-3]", hours(14, 19), JobBase::Completed.number()));
    let mut step = StepRecord {
        step_id: StepId::step(1, 0),
        start: UnixTime(15 * HOUR),
        elapsed: 4 * 3_600,
        ..StepRecord::default()
    };
    step.stats.tres_usage_in_tot = Some("1002=500".into());
    (restarted.restart_cnt, restarted.steps) = (1, vec![step]);
    let records = [
        failed,
        restarted,
        record(2, "n1", hours(15, 18), JobBase::Preempted.number()),
        record(3, "n1", hours(18, 20), JobFlags::REQUEUE),
        record(4, "n4", (17 * HOUR, 0), JobBase::Running.number()),
        JobRecord {
            alloc_nodes: 0,
            ..record(5, "None assigned", hours(12, 12), JobBase::Cancelled.number())
        },
    ];
    let whole = report(&records, hours(10, 20), None);
    assert_eq!(parts(whole.total.gpu_hours), [72.0, 16.0, 16.0, 32.0, 8.0, 0.0]);
    assert_eq!(parts(whole.total.node_hours), [26.0, 7.0, 4.0, 8.0, 4.0, 3.0]);
    assert_eq!(Vec::from_iter(whole.jobs.iter().map(|row| &*row.name)), ["1", "2", "3", "4"]);
    assert_eq!((&*whole.nodes[0].name, whole.nodes[0].gpu_hours.allocated), ("n2", 36.0));
    let checkpointed = report(&records, hours(10, 20), Some(3_600));
    assert_eq!(parts(checkpointed.total.node_hours), [26.0, 16.0, 4.0, 2.0, 3.0, 1.0]);
}

#[test]
fn poisson_tails_match_closed_forms() {
    let at_most_two = |mean: f64| (-mean).exp() * (1.0 + mean + mean * mean / 2.0);
    for mean in [0.1, 1.0, 2.9] {
        assert!((poisson_tail(3, mean) - (1.0 - at_most_two(mean))).abs() < 1e-12);
    }
    assert_eq!(poisson_tail(3, 0.0), 0.0);
    assert!(poisson_tail(100_000, 1.0) < 1e-300);
}

const NODES: usize = 256;
/// Planted nodes of each kind.
const PLANTED: usize = 3;
/// The mean time between failures of a healthy node: 150 days.
const HEALTHY_S: f64 = 150.0 * 24.0 * 3_600.0;

/// A month of a busy cluster. Jobs get adjacent nodes, users' jobs fail at their own rates, and
/// user 0 makes every job on n0 fail. Returns the records, and the planted nodes: those that crash
/// `factor` times as often as others, and those that silently fail their jobs four times as often as that.
fn simulate(seed: u64, factor: f64) -> (Vec<JobRecord>, [Vec<usize>; 2]) {
    let mut rng = Rng::from_seed(seed);
    let mut nodes: Vec<usize> = (1..NODES).collect();
    rng.shuffle(&mut nodes);
    let (crashing, silent) = (nodes[..PLANTED].to_vec(), nodes[PLANTED..2 * PLANTED].to_vec());
    let bug_rates: Vec<f64> = (0..30).map(|_| rng.unit().powi(3) * 0.3).collect();
    let (mut free_at, mut records) = (vec![1; NODES], Vec::new());
    loop {
        let size = 1 << rng.index(0..5).saturating_sub(1);
        let start_of = |first: &usize| free_at[*first..first + size].iter().copied().max().unwrap();
        let first = (0..=NODES - size).min_by_key(start_of).unwrap();
        let (start, own) = (start_of(&first), first..first + size);
        if start >= MONTH {
            return (records, [crashing, silent]);
        }
        let uid = rng.index(0..bug_rates.len());
        let mut end = (rng.range(600..=16 * 3_600) as f64, JobBase::Completed, None);
        if rng.chance(bug_rates[uid]) || uid == 0 && first == 0 {
            end = (end.0 * rng.unit().powi(2), JobBase::Failed, None);
        }
        for node in own.clone() {
            let mut strike = |factor: f64, state, blamed| {
                let after = -(1.0 - rng.unit()).ln() * HEALTHY_S / factor;
                end = if after < end.0 { (after, state, blamed) } else { end };
            };
            strike(
                if crashing.contains(&node) { factor } else { 1.0 },
                JobBase::NodeFail,
                Some(node),
            );
            if silent.contains(&node) {
                strike(4.0 * factor, JobBase::Failed, None);
            }
        }
        let names: Vec<String> = own.clone().map(|node| format!("n{node}")).collect();
        let (list, times) = (
            hostlist::compress(names.iter().map(String::as_str)),
            (start, start + 1 + end.0 as i64),
        );
        let plain = record(records.len() as u32 + 1, &list, times, end.1.number());
        records.push(JobRecord {
            uid: uid as u32,
            failed_node: end.2.map(|node| format!("n{node}")),
            ..plain
        });
        free_at[own].fill(times.1);
    }
}

/// The percentages of crashing, silent and healthy nodes that are accused.
fn accused(seeds: std::ops::Range<u64>, factor: f64) -> [f64; 3] {
    let mut counts = [0; 3];
    for seed in seeds.clone() {
        let (records, planted) = simulate(seed, factor);
        for suspect in report(&records, (0, MONTH), None).suspects {
            let node: usize = suspect.node[1..].parse().unwrap();
            counts[planted.iter().position(|all| all.contains(&node)).unwrap_or(2)] += 1;
        }
    }
    let percent =
        |count: u32, of: usize| 100.0 * f64::from(count) / (of * seeds.clone().count()) as f64;
    [
        percent(counts[0], PLANTED),
        percent(counts[1], PLANTED),
        percent(counts[2], NODES - 2 * PLANTED),
    ]
}

/// Prints the table of docs/guide/goodput.md.
#[test]
fn planted_nodes_are_found_and_healthy_ones_spared() {
    for (factor, least) in [(25.0, 0.0), (50.0, 90.0)] {
        let [crashing, silent, healthy] = accused(0..15, factor);
        println!("| {factor} | {crashing:.0} % | {silent:.0} % | {healthy:.2} % |");
        assert!(crashing >= least && silent >= least && healthy < 1.0);
    }
}

#[test]
fn one_user_cannot_accuse_a_node() {
    let suspects = |users: u32| {
        let one = |job: u32| {
            let (node, at) = (job % 20, i64::from(job) * HOUR);
            let state = if node == 7 { JobBase::Failed } else { JobBase::Completed };
            JobRecord {
                uid: job / 20 % users,
                ..record(job, &format!("n{node}"), (at, at + HOUR), state.number())
            }
        };
        let records: Vec<JobRecord> = (1..600).map(one).collect();
        BTreeSet::from_iter(
            report(&records, (0, MONTH), None).suspects.into_iter().map(|it| it.node),
        )
    };
    assert_eq!(suspects(1), BTreeSet::new());
    assert_eq!(suspects(3), BTreeSet::from(["n7".to_owned()]));
}
