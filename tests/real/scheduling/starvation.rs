//! Later jobs do not postpone the start of a wide job at the head of the queue.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, skip};

use super::backfill::{pending, running, submit};
use crate::execution::programs::prepared;
use crate::{alice, ended, finish, reaches};

/// Starts a cluster whose program `key` runs until the file `go` exists.
fn with_slow_program(key: &str) -> Cluster {
    let shape = ClusterSpec::small().cpus(1).line(format!("{key}=FOLDER/slow"));
    prepared(&shape, &[("slow", "while [ ! -e WORK/go ]; do sleep 0.1; done")])
}

/// Checks that a job with `limit` stays behind a wide job, which waits for `first`.
fn wide_job_goes_first(cluster: &Cluster, client: &Client, first: u32, limit: &str) {
    let wide = pending(client, "-N2 -t10", "Resources");
    let later = pending(client, limit, "Priority");
    finish(cluster, first);
    std::fs::write(cluster.work().join("go"), "").unwrap();
    reaches(client, wide, "RUNNING");
    assert_eq!(client.job(later).get("JobState"), "PENDING");
}

#[test]
fn completing_job_opens_no_gap() {
    let cluster = with_slow_program("Epilog");
    let client = alice(&cluster);
    let first = client.sbatch(&["-t10"], "exit 0");
    reaches(&client, first, "COMPLETING");
    wide_job_goes_first(&cluster, &client, first, "-t1");
}

#[test]
fn configuring_job_has_an_expected_end() {
    let cluster = with_slow_program("PrologSlurmctld");
    let client = alice(&cluster);
    let first = submit(&client, "-t10");
    reaches(&client, first, "CONFIGURING");
    wide_job_goes_first(&cluster, &client, first, "-t20");
}

#[test]
fn time_limits_count_despite_unlimited_overtime() {
    let cluster = Cluster::start(&ClusterSpec::small().cpus(1).line("OverTimeLimit=UNLIMITED"));
    let client = alice(&cluster);
    wide_job_goes_first(&cluster, &client, running(&client, "-t10"), "-t20");
}

#[test]
fn jobs_without_time_limits_do_not_refill_freed_nodes_at_once() {
    if against_slurm() {
        return skip("Slurm would not backfill the second job before bf_interval");
    }
    let shape = ClusterSpec::small().cpus(1).line("SchedulerParameters=bf_interval=4000000000");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    let first = running(&client, "-t0");
    let wide = pending(&client, "-N2 -t0", "Resources");
    let second = running(&client, "-t0");
    finish(&cluster, first);
    ended(&client, first);
    let third = pending(&client, "-t0", "Priority");
    finish(&cluster, second);
    reaches(&client, wide, "RUNNING");
    assert_eq!(client.job(third).get("JobState"), "PENDING");
}
