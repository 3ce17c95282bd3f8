//! The pending reasons of jobs that compete for nodes and licenses.

use flurm_tests::Cluster;

use super::backfill::{pending, running, with_parameters};
use crate::alice;

const TOO_FEW_NODES: &str =
    "Nodes required for job are DOWN, DRAINED or reserved for jobs in higher priority partitions";
const WITHHELD: &str = "ReqNodeNotAvail, May be reserved for other job";

#[test]
fn reasons_follow_from_the_jobs_ahead() {
    let shape =
        with_parameters("").line("Licenses=cad:1").partition("PartitionName=other Nodes=ALL");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    running(&client, "-N2 -n8 -L cad");
    for (options, reason) in [
        ("-L cad", "Licenses"),
        ("-w n1", "Resources"),
        ("-w n1", WITHHELD),
        ("", "Resources"),
        ("-L cad", "Priority"),
        ("-p other", TOO_FEW_NODES),
        ("-p other", "Priority"),
    ] {
        pending(&client, options, reason);
    }
}

#[test]
fn reasons_tell_drained_down_and_reserved_nodes_apart() {
    let cluster = Cluster::start(&with_parameters(""));
    let client = alice(&cluster);
    let scontrol =
        |words: &str| cluster.client().run("scontrol", &words.split(' ').collect::<Vec<_>>()).ok();
    scontrol("update NodeName=n2 State=DRAIN Reason=test");
    pending(&client, "-w n2", WITHHELD);
    scontrol("update NodeName=n2 State=DOWN Reason=test");
    pending(&client, "-n6", "ReqNodeNotAvail, UnavailableNodes:n2");
    scontrol("create reservation Start=now+1hour Duration=10 Users=root Nodes=ALL Flags=MAINT");
    pending(&client, "-t120", "ReqNodeNotAvail, Reserved for maintenance");
    let estimate = client.try_sbatch(&["--test-only", "-t120"], "exit 0").err;
    assert!(estimate.contains("to start at"), "{estimate}");
    pending(&client, "-N2", TOO_FEW_NODES);
}
