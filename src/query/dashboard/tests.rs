//! Efficiencies as seff(1) defines them, and the values of actions.

use flurm_base::Time;
use flurm_wire::UnixTime;
use flurm_wire::dbd::{ClusterAccounting, JobRecord, StepRecord, Tres};

use super::{Action, ActionError, Period, finished_jobs, usage_points, wait_points};

const HOUR: i64 = 1_800_000_000;

fn gres(id: u32, name: &str) -> Tres {
    Tres { id, r#type: Some("gres".into()), name: Some(name.into()), ..Tres::default() }
}

#[test]
fn efficiency_sums_cpu_time_over_steps_and_takes_the_largest_step_otherwise() {
    let step = |user_cpu_sec, used: &str| {
        let mut step = StepRecord { user_cpu_sec, sys_cpu_usec: 500_000, ..StepRecord::default() };
        step.stats.tres_usage_in_tot = Some(used.into());
        step
    };
    let job = JobRecord {
        array_job_id: 7,
        array_task_id: 10,
        end: UnixTime(HOUR),
        elapsed: 100,
        tres_alloc_str: Some("1=4,2=1024,1001=2".into()),
        steps: vec![step(99, "2=268435456,1002=150"), step(200, "2=1048576,1002=20")],
        ..JobRecord::default()
    };
    let unmeasured = JobRecord { steps: Vec::new(), array_task_id: 9, ..job.clone() };
    let rows = finished_jobs(&[unmeasured, job], &[gres(1001, "gpu"), gres(1002, "gpuutil")]).rows;
    let shares =
        |at: usize| (rows[at].cpu_efficiency, rows[at].memory_efficiency, rows[at].gpu_efficiency);
    assert_eq!((rows[0].id.as_str(), shares(0)), ("7_10", (Some(0.75), Some(0.25), Some(0.75))));
    assert_eq!((rows[1].id.as_str(), shares(1)), ("7_9", (None, None, None)));
}

#[test]
fn usage_is_averaged_over_the_hours_that_are_rolled_up() {
    let hour = |start, tres_rec, alloc_secs| ClusterAccounting {
        period_start: UnixTime(start),
        tres_rec,
        alloc_secs,
        down_secs: 3_600,
        idle_secs: 28_800 - alloc_secs,
        plan_secs: 3_600,
        over_secs: 7_200,
        ..ClusterAccounting::default()
    };
    let cpu = || Tres { id: 1, ..Tres::default() };
    let records = [hour(HOUR - 3_600, cpu(), 7_200), hour(HOUR, cpu(), 21_600), hour(0, cpu(), 1)];
    let [point] =
        &usage_points(&records, Period::parse("week", Time::from_secs(HOUR)).unwrap())[..]
    else {
        panic!()
    };
    assert_eq!(point.time, HOUR - 5 * 3_600);
    assert_eq!((point.cpus, point.cpus_allocated, point.cpus_down), (10.0, 4.0, 1.0));
    assert_eq!((point.cpus_pending, point.gpus, point.gpus_allocated), (3.0, 0.0, 0.0));
}

#[test]
fn waits_are_nearest_rank_percentiles_of_the_jobs_that_ran() {
    let job = |wait: i64| JobRecord {
        start: UnixTime(HOUR),
        eligible: UnixTime(HOUR - wait),
        alloc_nodes: (wait <= 10).into(),
        ..JobRecord::default()
    };
    let jobs: Vec<JobRecord> = (1..=20).map(job).collect();
    let points = wait_points(&jobs, Period::parse("day", Time::from_secs(HOUR)).unwrap());
    let [point] = &points[..] else { panic!("{points:?}") };
    assert_eq!((point.time, point.jobs, point.median_s, point.high_s), (HOUR, 10, 5, 9));
}

#[test]
fn an_action_names_one_job_or_node() {
    let long = "1".repeat(2_000);
    for target in ["", "1,2", "1_[1-9]", "n[1-2]", "all", "a b", "\0", &long] {
        for name in ["cancel", "hold", "release", "drain", "resume"] {
            assert_eq!(Action::new(name, target, "x"), Err(ActionError::Target), "{name} {target}");
        }
    }
    for reason in ["", " ", "a\nb", &long] {
        assert_eq!(Action::new("drain", "n1", reason), Err(ActionError::Reason));
    }
    assert_eq!(Action::new("requeue", "1", ""), Err(ActionError::Unknown));
}
