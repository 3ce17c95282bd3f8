//! Which jobs are preempted, and what becomes of one that exits in its grace time.

use flurm_tests::{Client, Cluster, ClusterSpec};

use super::backfill::{pending, running, submit, with_parameters};
use crate::{alice, first_text, reaches};

/// `urgent` preempts all other partitions.
fn shape(scheduler_parameters: &str) -> ClusterSpec {
    with_parameters(scheduler_parameters)
        .cpus(1)
        .line("PreemptType=preempt/partition_prio")
        .line("PreemptMode=CANCEL")
        .partition("PartitionName=urgent Nodes=ALL PriorityTier=9")
}

fn still_run<const N: usize>(client: &Client, jobs: [u32; N]) -> [bool; N] {
    jobs.map(|id| client.job(id).get("JobState") == "RUNNING")
}

#[test]
fn exit_in_the_grace_time_is_a_preemption() {
    let shape = shape("")
        .nodes(3)
        .partition("PartitionName=again Nodes=ALL GraceTime=600 PreemptMode=REQUEUE")
        .partition("PartitionName=once Nodes=ALL GraceTime=600");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    let cases = [("again", 0, "PENDING"), ("again", 143, "PENDING"), ("once", 0, "PREEMPTED")];
    let victims = cases.map(|(partition, status, state)| {
        let task =
            format!("trap \"exit {status}\" TERM; echo > up.$SLURM_JOB_ID; sleep 600 & wait");
        let id = client.sbatch(&["-p", partition, "--requeue"], &format!("srun bash -c '{task}'"));
        first_text(&cluster.work().join(format!("up.{id}")));
        (id, state)
    });
    running(&client, "-N3 -p urgent");
    for (id, state) in victims {
        assert_eq!(reaches(&client, id, state).get("ExitCode"), "0:0");
    }
    pending(&client, &format!("-d afterok:{}", victims[0].0), "Dependency");
}

#[test]
fn strict_order_without_further_reordering_preempts_the_first_candidate() {
    for (shape, is_spared) in [
        (shape(""), true),
        (shape("").line("PreemptParameters=strict_order,reorder_count=0"), false),
        (shape("preempt_strict_order,preempt_reorder_count=0"), false),
    ] {
        let cluster = Cluster::start(&shape.nodes(5));
        let client = alice(&cluster);
        let jobs = ["-w n1", "-w n[2-3]", "-w n[4-5]"].map(|nodes| running(&client, nodes));
        running(&client, "-N4 -p urgent");
        assert_eq!(still_run(&client, jobs), [is_spared, false, false]);
    }
}

#[test]
fn reclaim_licenses_preempts_only_the_necessary_holder() {
    let shape = shape("").cpus(4).line("Licenses=cad:2").line("PreemptParameters=reclaim_licenses");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    let jobs = ["", "-L cad", "-L cad"].map(|options| running(&client, options));
    pending(&client, "-L cad", "Licenses");
    running(&client, "-L cad -p urgent");
    assert_eq!(still_run(&client, jobs), [true, false, true]);
}

#[test]
fn min_exempt_priority_protects_a_job() {
    let shape =
        shape("").line("PriorityWeightAge=1").line("PreemptParameters=min_exempt_priority=99");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    let jobs = [running(&cluster.client(), "--priority=100"), running(&client, "")];
    let estimate = client.try_sbatch(&["--test-only", "-p", "urgent", "-w", "n2"], "exit 0").err;
    assert!(estimate.contains(&format!("Preempts: {}", jobs[1])), "{estimate}");
    reaches(&client, submit(&client, "-p urgent"), "RUNNING");
    assert_eq!(still_run(&client, jobs), [true, false]);
}
