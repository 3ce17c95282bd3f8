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
    // By 24,700 the wait has decayed to 7,861 s, which puts the delay limit at 25,897. The last job
    // whose time limit ends by then starts at 24,652.
    assert_eq!(wide_job_in_a_stream(8_000), [24_752, 20_002]);
    assert_eq!(wide_job_in_a_stream(1_000), [20_100, 20_200]);
}
