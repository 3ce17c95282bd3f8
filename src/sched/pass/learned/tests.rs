//! Worked examples of `bf_learned_times`, on one node with four CPUs.

use flurm_model::{Cluster, Limit};

use crate::analysis::replay::tests::{config, job, starts};
use crate::{Policy, RecordedJob, Replay};

fn of(uid: u32, minutes: u32, mut job: RecordedJob) -> RecordedJob {
    (job.spec.uid, job.spec.time_limit) = (uid, Some(Limit::Max(minutes)));
    job
}

fn replayed(jobs: &[RecordedJob], learns_run_times: bool) -> Vec<i64> {
    let config = config(1, true);
    let policy =
        |cluster: &Cluster, _| Policy { learns_run_times, ..Policy::default() }.with_state(cluster);
    let replayed = Replay { policy: &policy, ..Replay::new(&config, jobs) }.run(&mut |_| {});
    starts(&replayed.unwrap().outcomes).into_iter().map(Option::unwrap).collect()
}

#[test]
fn the_shorter_prediction_gets_a_gap_first() {
    let jobs = [
        of(1, 10, job(0, 1, 500)),
        of(2, 10, job(0, 1, 20)),
        // One CPU becomes free at 1,100, while the wide job waits until 4,600.
        of(3, 60, job(1_000, 3, 3_600)),
        of(3, 60, job(1_000, 1, 100)),
        of(3, 60, job(1_001, 4, 100)),
        of(1, 10, job(1_002, 1, 500)),
        of(2, 10, job(1_003, 1, 20)),
    ];
    assert_eq!(replayed(&jobs, false)[4..], [4_600, 1_100, 1_600]);
    assert_eq!(replayed(&jobs, true)[4..], [4_600, 1_120, 1_100]);
}

/// After a wait of `longest` seconds, a wide job at 20,001 is followed by a stream of overlapping
/// jobs that run for 100 s of their 1,200.
fn wide_job_in_a_stream(longest: u64) -> Vec<i64> {
    let mut jobs = vec![
        of(1, 300, job(0, 4, longest)),
        of(2, 20, job(0, 1, 100)),
        of(1, 2, job(20_000, 1, 100)),
        of(1, 2, job(20_001, 4, 100)),
    ];
    jobs.extend((0..200).map(|nth| of(2, 20, job(20_002 + 50 * nth, 1, 100))));
    replayed(&jobs, true)[3..5].to_vec()
}

#[test]
fn predictions_delay_the_first_job_by_less_than_the_longest_wait() {
    // By 23,500 the wait has decayed to 7,871 s, which puts the delay limit at 24,723. The last job
    // whose time limit ends by then starts at 23,502.
    assert_eq!(wide_job_in_a_stream(8_000), [23_602, 20_002]);
    assert_eq!(wide_job_in_a_stream(1_000), [20_100, 20_200]);
}

const THREE_DAYS: u32 = 3 * 24 * 60;

#[test]
fn a_default_limit_does_not_keep_a_short_job_from_a_gap() {
    // The learned limits are 7,400 s for user 1 and 47,200 s for user 2.
    let jobs = [
        (1, 0, 1, 100),
        (2, 0, 1, 20_000),
        (2, 30_000, 3, 20_000),
        (2, 30_001, 4, 10),
        (1, 30_002, 1, 100),
    ];
    let jobs = jobs.map(|(uid, at, cpus, ran)| of(uid, THREE_DAYS, job(at, cpus, ran)));
    assert_eq!(replayed(&jobs, false)[3..], [50_000, 50_010]);
    assert_eq!(replayed(&jobs, true)[3..], [50_000, 30_002]);
}

#[test]
fn jobs_that_outlast_their_learned_limits_cannot_starve_a_wide_one() {
    // Every six hours, a user with a short history submits a job of 17 hours.
    let mut jobs =
        Vec::from_iter((0..40).map(|uid| of(uid, THREE_DAYS, job(10 * i64::from(uid), 1, 1))));
    jobs.push(of(99, THREE_DAYS, job(1_000, 1, 61_200)));
    jobs.push(of(99, THREE_DAYS, job(1_001, 4, 10)));
    jobs.extend(
        (0..40).map(|uid| of(uid, THREE_DAYS, job(2_000 + 21_600 * i64::from(uid), 1, 61_200))),
    );
    // It is overdue after a day. The last job before that starts at 66,800.
    assert_eq!(replayed(&jobs, true)[41], 66_800 + 61_200);
}
