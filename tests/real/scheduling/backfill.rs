//! Backfill: smaller jobs fill gaps without delaying the highest-priority job.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::execution::programs::prepared;
use crate::{BOB, UNTIL_FINISHED, alice, each_release, ended, finish, reaches, unix_time};

/// Waits until a job has this pending reason.
#[track_caller]
pub(super) fn wait_reason(client: &Client, id: u32, reason: &str) {
    eventually("the reason", || {
        let record = client.job(id);
        if record.get("Reason") == reason { Ok(()) } else { Err(record) }
    });
}

/// Submits a job that runs until [`finish`], with options that are separated by spaces.
#[track_caller]
pub(super) fn submit(client: &Client, options: &str) -> u32 {
    let options: Vec<&str> = options.split_whitespace().chain(["--mem=10"]).collect();
    client.sbatch(&options, UNTIL_FINISHED)
}

/// Like [`submit`], and waits until the job runs.
#[track_caller]
pub(super) fn running(client: &Client, options: &str) -> u32 {
    let id = submit(client, options);
    reaches(client, id, "RUNNING");
    id
}

/// Like [`submit`], and waits until the job has this pending reason or description.
#[track_caller]
pub(super) fn pending(client: &Client, options: &str, reason: &str) -> u32 {
    let id = submit(client, options);
    eventually(&format!("`{options}` waits for: {reason}"), || {
        let found = client.run("squeue", &["-h", "-j", &id.to_string(), "-o", "%r"]).ok();
        if found.trim_end() == reason { Ok(id) } else { Err(found) }
    })
}

/// Two nodes with these `SchedulerParameters`, and intervals that keep Slurm's daemons quick.
pub(super) fn with_parameters(options: &str) -> ClusterSpec {
    let quick = "batch_sched_delay=0,sched_interval=1,bf_interval=1";
    ClusterSpec::small()
        .line(format!("SchedulerParameters={quick},{options}").trim_end_matches(','))
}

#[test]
fn short_jobs_fill_the_gap_before_the_job_that_comes_first() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let long = client.sbatch(&["-w", "n1", "--exclusive", "-t", "10"], "sleep 300");
        reaches(client, long, "RUNNING");
        let first = client.sbatch(&["-N2", "--exclusive", "-t", "5"], "exit 0");
        wait_reason(client, first, "Resources");
        if !against_slurm() {
            let expected = client.job(first).get("StartTime").to_owned();
            assert_eq!(expected, client.job(long).get("EndTime"), "estimated from time limits");
            let listed = client.run("squeue", &["--start", "-h", "-o", "%i %S %Y"]).ok();
            let line = format!("{first} {expected} n[1-2]");
            assert!(listed.lines().any(|one| one == line), "{line} in {listed}");
        }
        let late = client.sbatch(&["--exclusive", "-t", "20"], "exit 0");
        let short = client.sbatch(&["--exclusive", "-t", "1"], "exit 0");
        let record = ended(client, short);
        assert_eq!((record.get("JobState"), record.get("NodeList")), ("COMPLETED", "n2"));
        wait_reason(client, late, "Priority");
        assert_eq!(client.job(first).get("JobState"), "PENDING");
        client.run("scancel", &[&long.to_string()]).ok();
        for job in [first, late] {
            assert_eq!(ended(client, job).get("JobState"), "COMPLETED");
        }
        cluster.wait_idle();
    });
}

#[test]
fn sched_builtin_does_not_backfill() {
    let mut shape = ClusterSpec::small();
    shape.lines.push("SchedulerType=sched/builtin".into());
    each_release(&shape, |cluster, client| {
        let long = client.sbatch(&["-w", "n1", "--exclusive", "-t", "10"], "sleep 300");
        reaches(client, long, "RUNNING");
        let first = client.sbatch(&["-N2", "--exclusive", "-t", "5"], "exit 0");
        wait_reason(client, first, "Resources");
        let short = client.sbatch(&["--exclusive", "-t", "1"], "exit 0");
        wait_reason(client, short, "Priority");
        client.run("scancel", &[&long.to_string()]).ok();
        for job in [first, short] {
            assert_eq!(ended(client, job).get("JobState"), "COMPLETED");
        }
        cluster.wait_idle();
    });
}

#[test]
fn time_min_job_is_shortened_to_fit() {
    let mut shape = ClusterSpec::small();
    shape.lines.push("SchedulerParameters=bf_interval=1,bf_resolution=1".into());
    each_release(&shape, |cluster, client| {
        let long = client.sbatch(&["-w", "n1", "--exclusive", "-t", "30"], "sleep 300");
        reaches(client, long, "RUNNING");
        let first = client.sbatch(&["-N2", "--exclusive", "-t", "5"], "exit 0");
        wait_reason(client, first, "Resources");
        let states = || client.run("sinfo", &["-h", "-N", "-o", "%N %t"]).ok();
        eventually("n2 is planned for it", || {
            let found = states();
            if found == "n1 alloc\nn2 plnd\n" { Ok(()) } else { Err(found) }
        });
        assert_eq!(client.node("n2").get("State"), "IDLE+PLANNED");
        let options = ["--exclusive", "-t", "2:00:00", "--time-min=10"];
        let short = client.sbatch(&options, "sleep 300");
        let record = reaches(client, short, "RUNNING");
        let minutes: u32 = record.get("TimeLimit").split(':').nth(1).unwrap().parse().unwrap();
        assert_eq!(record.get("TimeMin"), "00:10:00");
        assert!((10..=30).contains(&minutes), "{record:?}");
        assert_eq!(client.job(first).get("JobState"), "PENDING");
        for job in [first, short, long] {
            client.run("scancel", &[&job.to_string()]).ok();
            ended(client, job);
        }
        cluster.wait_idle();
    });
}

#[test]
fn backfill_tries_only_so_many_jobs_of_one_user() {
    let shape = ClusterSpec::small().line("SchedulerParameters=bf_max_job_user=1,bf_interval=1");
    let cluster = Cluster::start(&shape);
    let (client, other) = (alice(&cluster), cluster.client().user(BOB));
    let long = client.sbatch(&["-w", "n1", "--exclusive", "-t", "10"], UNTIL_FINISHED);
    reaches(&client, long, "RUNNING");
    let first = client.sbatch(&["-N2", "--exclusive", "-t", "5"], "exit 0");
    wait_reason(&client, first, "Resources");
    let own = client.sbatch(&["--exclusive", "-t", "1"], "exit 0");
    let others = other.sbatch(&["--exclusive", "-t", "1"], "exit 0");
    assert_eq!(ended(&other, others).get("JobState"), "COMPLETED");
    wait_reason(&client, own, "Priority");
    finish(&cluster, long);
    assert_eq!(ended(&client, own).get("JobState"), "COMPLETED");
    cluster.assert_healthy();
}

/// Starts a cluster whose epilog on n1 lasts until the file `go` exists, and a job that is then
/// completing there.
fn completing(shape: ClusterSpec) -> (Cluster, Client) {
    let epilog = "while [ $SLURMD_NODENAME = n1 -a ! -e WORK/go ]; do sleep 0.1; done";
    let cluster = prepared(&shape.line("Epilog=FOLDER/epilog"), &[("epilog", epilog)]);
    let client = alice(&cluster);
    reaches(&client, client.sbatch(&["-p", "one"], "exit 0"), "COMPLETING");
    (cluster, client)
}

fn with_complete_wait(seconds: u32) -> ClusterSpec {
    let shape = ClusterSpec::small().line(format!("CompleteWait={seconds}"));
    shape.partition("PartitionName=one Nodes=n1").partition("PartitionName=two Nodes=n2")
}

#[test]
fn complete_wait_holds_the_partitions_near_a_completing_job() {
    if against_slurm() {
        return skip("Slurm also withholds the nodes of the held partitions from the others");
    }
    let shape = with_complete_wait(3600).line("SchedulerParameters=reduce_completing_frag");
    let (cluster, client) = completing(shape);
    let near = client.sbatch(&["-w", "n2"], "exit 0");
    let far = client.sbatch(&["-p", "two"], "exit 0");
    assert_eq!(ended(&client, far).get("JobState"), "COMPLETED");
    assert_eq!(client.job(near).get("JobState"), "PENDING");
    std::fs::write(cluster.work().join("go"), "").unwrap();
    assert_eq!(ended(&client, near).get("JobState"), "COMPLETED");
    cluster.assert_healthy();
}

#[test]
fn complete_wait_ends_although_the_job_is_still_completing() {
    let (cluster, client) = completing(with_complete_wait(3));
    let started = ended(&client, client.sbatch(&["-p", "two"], "exit 0"));
    let completing = client.job(1);
    assert_eq!(completing.get("JobState"), "COMPLETING");
    assert!(
        unix_time(&started, "StartTime") - unix_time(&completing, "EndTime") >= 3,
        "{started:?}"
    );
    std::fs::write(cluster.work().join("go"), "").unwrap();
    cluster.wait_idle();
}
