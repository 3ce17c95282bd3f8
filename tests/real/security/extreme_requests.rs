//! Valid requests with extreme values: whether accepted or refused, other users are still served.

use flurm_tests::{Cluster, Shape};

use crate::{BOB, alice, ended};

/// Lists all jobs, then runs a job of another user on every node.
fn assert_serving(cluster: &Cluster) {
    let bob = cluster.client().user(BOB);
    bob.run("scontrol", &["-d", "show", "job"]).ok();
    let id = bob.sbatch(&[&format!("-N{}", cluster.node_names().len())], "true");
    assert_eq!(ended(&bob, id).get("JobState"), "COMPLETED");
    cluster.assert_healthy();
}

#[test]
fn extreme_job_updates_leave_the_cluster_serving() {
    let cluster = Cluster::start(&Shape::small().nodes(3));
    let alice = alice(&cluster);
    for change in [
        "MinMemoryNode=9000000000000000000",
        "MinMemoryCPU=9000000000000000000",
        "MinMemoryNode=9000000000000 NumNodes=2000000000",
        "CPUsPerTask=65533 NumTasks=2000000000",
        "TasksPerNode=65533 NumNodes=2000000000",
        "TimeLimit=35000000 StartTime=9999-12-31",
    ] {
        let id = alice.sbatch(&["-H", "-N3"], "true").to_string();
        let update = format!("update JobId={id} {change}");
        alice.run("scontrol", &update.split(' ').collect::<Vec<_>>());
        alice.run("scontrol", &["release", &id]).ok();
        alice.run("squeue", &[]).ok();
        alice.run("scancel", &["-Q", &id]);
    }
    assert_serving(&cluster);
}

#[test]
fn two_billion_overcommitted_tasks_leave_the_cluster_serving() {
    let cluster = Cluster::start(&Shape::small());
    alice(&cluster).try_sbatch(&["-O", "-N2", "-n2000000000", "--spread-job"], "true");
    assert_serving(&cluster);
}
