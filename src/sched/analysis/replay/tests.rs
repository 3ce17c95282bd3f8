//! Tests of workload replay.

use flurm_base::{Span, Time};
use flurm_model::{
    Config, JobSpec, Limit, Memory, NodeConf, NodeName, PartitionConf, PartitionName, Settings,
    Size, job_spec,
};

use crate::{Milestone, Prerequisites, RecordedJob, Replay, ReplayOutcome, replay};

const BEGIN: Time = Time::from_secs(1_000_000);

/// `nodes` nodes with four CPUs each, all in `main`.
pub(crate) fn config(nodes: u32, backfill: bool) -> Config {
    let node = |number: u32| NodeConf {
        name: NodeName::from(format!("n{number}")),
        cpus: 4,
        cores_per_socket: 4,
        real_memory_mb: 4_000,
        ..NodeConf::default()
    };
    let nodes: Vec<NodeConf> = (1..=nodes).map(node).collect();
    let main = PartitionConf {
        name: PartitionName::from("main"),
        nodes: nodes.iter().map(|node| node.name.clone()).collect(),
        is_default: true,
        ..PartitionConf::default()
    };
    let jobs_planned_max = if backfill { 100 } else { 0 };
    let settings = Settings { jobs_planned_max, ..Settings::default() };
    Config { settings, nodes, partitions: vec![main], by_order: false }
}

/// A job with a ten-minute limit that arrives at `after_s` and runs for `ran_s`.
pub(crate) fn job(after_s: i64, tasks: u32, ran_s: u64) -> RecordedJob {
    let memory = Some(Memory::PerNode(1));
    let size = Size { tasks: Some(tasks), cpus_min: tasks, memory, ..Size::default() };
    let time_limit = Some(Limit::Max(10));
    let spec = job_spec! { uid: 1_000, gid: 1_000, time_limit, size, ..JobSpec::default() };
    let arrived = Time::from_secs(BEGIN.secs() + after_s);
    RecordedJob { arrived, started: None, ran: Span::secs(ran_s), spec }
}

/// Seconds after the beginning at which each started.
pub(crate) fn starts(fates: &[ReplayOutcome]) -> Vec<Option<i64>> {
    let start = |outcome: &ReplayOutcome| match outcome {
        ReplayOutcome::Started(at, _) => Some(at.secs() - BEGIN.secs()),
        ReplayOutcome::Refused(_) | ReplayOutcome::Waits(_) => None,
    };
    fates.iter().map(start).collect()
}

#[test]
fn jobs_run_as_long_as_they_did_and_wait_for_each_other() {
    let past = [job(0, 4, 100), job(10, 4, 100), job(10, 4, 100)];
    let one = starts(&replay(&config(1, true), &past).unwrap());
    let [Some(first), Some(second), Some(third)] = one[..] else { panic!("{one:?}") };
    assert!(first <= 1 && (100..=103).contains(&second) && (200..=206).contains(&third), "{one:?}");
    let two = starts(&replay(&config(2, true), &past).unwrap());
    assert!(two[1] <= Some(12), "a second node takes the second job at once: {two:?}");
}

#[test]
fn backfill_lets_the_small_job_pass_and_order_alone_does_not() {
    // The second wants both nodes, the third would fit beside the first until it ends.
    let mut wide = job(1, 8, 100);
    wide.spec.size.nodes_min = 2;
    let mut short = job(2, 4, 60);
    short.spec.time_limit = Some(Limit::Max(1));
    let past = [job(0, 4, 599), wide, short];
    let filled = starts(&replay(&config(2, true), &past).unwrap());
    let ordered = starts(&replay(&config(2, false), &past).unwrap());
    assert!(filled[2] < Some(10), "{filled:?}");
    assert!(ordered[2] > Some(600), "{ordered:?}");
}

#[test]
fn rejected_and_unschedulable_jobs_are_reported() {
    let mut other = job(0, 1, 10);
    other.spec.partitions = vec![PartitionName::from("gone")];
    let fates = replay(&config(1, true), &[other, job(0, 64, 10), job(0, 1, 10)]).unwrap();
    assert!(matches!(fates[0], ReplayOutcome::Refused(_)), "{fates:?}");
    assert!(
        matches!(&fates[1], ReplayOutcome::Waits(why) if why == "PartitionConfig"),
        "{fates:?}"
    );
    assert!(matches!(fates[2], ReplayOutcome::Started(_, 1)), "{fates:?}");
}

#[test]
fn replay_is_deterministic() {
    let past: Vec<RecordedJob> =
        (0..40).map(|at| job(at * 7 % 90, 1 + (at as u32 * 5) % 4, 30 + at as u64)).collect();
    let config = config(2, true);
    assert_eq!(replay(&config, &past), replay(&config, &past));
}

#[test]
fn dependencies_and_cleanup_delay_a_job() {
    let (config, past) = (config(2, true), [job(0, 4, 100), job(500, 4, 100), job(500, 8, 100)]);
    let after = |milestone, lag| Prerequisites {
        submitted: BEGIN,
        milestones: [(0, milestone)].into(),
        lag: Span::secs(lag),
    };
    let prerequisites = [(1, after(Milestone::Start, 10)), (2, after(Milestone::End, 0))].into();
    let replay = Replay {
        prerequisites: &prerequisites,
        cleanup: Span::secs(30),
        ..Replay::new(&config, &past)
    };
    let replayed = replay.run(&mut |_| {}).unwrap();
    assert_eq!(starts(&replayed.outcomes), [Some(1), Some(11), Some(141)]);
    assert_eq!(replayed.arrivals[2], BEGIN + Span::secs(131));
}
