//! When a requeued job may start again, and when an early warning arrives.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::{alice, ended, first_text, unix_time};

#[test]
fn a_job_that_requeues_itself_backs_off() {
    if against_slurm() {
        return skip("Slurm delays every requeue by two minutes");
    }
    let cluster = Cluster::start(&ClusterSpec::small().line("RequeueExit=7"));
    let client = alice(&cluster);
    let script = "date +%s >> starts; [ \"$SLURM_RESTART_COUNT\" = 3 ] || exit 7; echo > done";
    let id = client.sbatch(&[], script);
    first_text(&cluster.work().join("done"));
    assert_eq!(ended(&client, id).get("Restarts"), "3");
    // The third and fourth attempts start 5 and 10 s after their predecessors.
    let starts = first_text(&cluster.work().join("starts"));
    let starts: Vec<i64> = starts.lines().map(|line| line.parse().unwrap()).collect();
    assert!(starts[3] - starts[0] >= 10, "{starts:?}");
}

#[test]
fn scontrol_requeue_leaves_time_to_update_the_job() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["--requeue"], "sleep 300");
    let started = unix_time(&crate::reaches(&client, id, "RUNNING"), "StartTime");
    client.run("scontrol", &["requeue", &id.to_string()]).ok();
    eventually("the next attempt has its eligible time", || {
        let record = client.job(id);
        let is_known = record.get("Restarts") == "1" && record.get("EligibleTime") != "Unknown";
        let waits = is_known && unix_time(&record, "EligibleTime") >= started + 5;
        if waits { Ok(()) } else { Err(record) }
    });
}

#[test]
fn requeue_delay_holds_for_the_first_requeue() {
    if against_slurm() {
        return skip("needs 25.11");
    }
    let shape =
        ClusterSpec::small().line("RequeueExit=7").line("SchedulerParameters=requeue_delay=600");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    // A job that is requeued in the second of its submission gets the next as its submit time.
    let id = client.sbatch(&[], "sleep 1; exit 7");
    let record = eventually("the job waits", || {
        let record = client.job(id);
        if record.get("Reason") == "BeginTime" { Ok(record) } else { Err(record) }
    });
    assert_eq!(unix_time(&record, "EligibleTime") - unix_time(&record, "SubmitTime"), 601);
}

#[test]
fn a_warning_longer_than_the_time_limit_reaches_the_step() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let step = "srun bash -c 'trap \"echo warned; exit\" USR1; sleep 120 & wait'";
    let id = client.sbatch(&["-t2", "--signal=USR1@150", "-o", "out"], step);
    ended(&client, id);
    assert_eq!(first_text(&cluster.work().join("out")), "warned\n");
}
