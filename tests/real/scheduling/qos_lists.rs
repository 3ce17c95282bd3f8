//! Lists of QOS and partitions, the priorities that jobs keep, and the reset of usage.

use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, eventually};

use crate::{ALICE, reaches};

/// Alice may run one job under `high` and one under `mid`.
fn start(line: &str) -> (Cluster, Client) {
    let shape = ClusterSpec::small()
        .accounting(Accounting::Embedded)
        .line("AccountingStorageEnforce=limits,qos")
        .line("PriorityWeightQOS=1000")
        .line(line)
        .partition("PartitionName=upper Nodes=ALL PriorityTier=2")
        .partition("PartitionName=closed Nodes=ALL State=DRAIN");
    let cluster = Cluster::start(&shape);
    for line in [
        "-i add qos high Priority=10 MaxJobsPerUser=1",
        "-i add qos mid Priority=5 MaxJobsPerUser=1",
        "-i add qos other",
        "-i add account physics QOS=normal,high,mid",
        "-i add user backup Account=physics",
    ] {
        run(&cluster.client(), "sacctmgr", line);
    }
    let alice = cluster.client().user(ALICE);
    prints(&alice, "sshare", "-nPU -u backup -o user", "backup");
    (cluster, alice)
}

#[track_caller]
fn run(client: &Client, program: &str, line: &str) -> String {
    let text = client.run(program, &line.split(' ').collect::<Vec<_>>()).ok();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn prints(client: &Client, program: &str, line: &str, wanted: &str) {
    eventually(&format!("{program} {line} prints {wanted}"), || {
        let text = run(client, program, line);
        if text == wanted { Ok(()) } else { Err(text) }
    });
}

#[track_caller]
fn listed(client: &Client, id: u32, wanted: &str) {
    prints(client, "squeue", &format!("-h -j {id} -o %t/%P/%q/%Q"), wanted);
}

fn finish(cluster: &Cluster) {
    run(&cluster.client(), "scancel", "-u backup");
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn a_job_starts_under_the_highest_qos_whose_limits_allow_it() {
    let (cluster, alice) = start("PriorityDecayHalfLife=1-0");
    for list in ["high,high", "high,", "high,unknown", "high,other"] {
        let text = alice.try_sbatch(&["-q", list], "exit 0").refused();
        assert!(text.contains("Invalid qos specification"), "{list}: {text}");
    }
    let first = alice.sbatch(&["-q", "mid,high"], "sleep 600");
    listed(&alice, first, "R/main/high/1000");
    let second = alice.sbatch(&["-q", "mid,HIGH", "-p", "main,upper"], "sleep 600");
    listed(&alice, second, "R/upper/mid/500");
    let line = format!("-nPX -j {second} -o qos,qosreq,priority");
    prints(&alice, "sacct", &line, "mid|mid,HIGH|1000");

    let third = alice.sbatch(&["-q", "mid,high", "-p", "main,closed,upper"], "sleep 600");
    listed(&alice, third, "PD/upper,main/mid,high/500");
    let rows = "upper/high/1000 upper/mid/500 main/high/1000 main/mid/500";
    prints(&alice, "sprio", "-h -o %r/%n/%Y", rows);
    run(&alice, "scontrol", &format!("update JobId={third} QOS=normal,mid"));
    assert_eq!(reaches(&alice, third, "RUNNING").get("QOS"), "normal");

    // A started job keeps its priority, and a requeued one has its list again.
    run(&cluster.client(), "sacctmgr", "-i modify qos other set Priority=100");
    run(&cluster.client(), "scontrol", &format!("requeuehold {second}"));
    listed(&alice, second, "PD/upper,main/mid,HIGH/0");
    listed(&alice, first, "R/main/high/1000");
    finish(&cluster);
}

#[test]
fn incr_only_keeps_a_priority_whose_factors_fall() {
    let (cluster, alice) = start("PriorityFlags=INCR_ONLY");
    let submit = || alice.sbatch(&["-q", "high", "--begin=now+1day"], "exit 0");
    let early = submit();
    run(&cluster.client(), "sacctmgr", "-i modify qos other set Priority=100");
    eventually("a new job has the lower priority", || {
        let record = alice.job(submit());
        if record.get("Priority") == "100" { Ok(()) } else { Err(record) }
    });
    listed(&alice, early, "PD/main/high/1000");
    run(&alice, "scontrol", &format!("update JobId={early} Nice=10"));
    listed(&alice, early, "PD/main/high/90");
    finish(&cluster);
}

#[test]
fn usage_reset_period_now_clears_usage_at_reconfiguration() {
    let (cluster, alice) = start("PriorityUsageResetPeriod=NOW");
    reaches(&alice, alice.sbatch(&["-c4"], "sleep 1"), "COMPLETED");
    let usage = "-nPU -u backup -o rawusage";
    assert_ne!(run(&alice, "sshare", usage), "0");
    run(&cluster.client(), "scontrol", "reconfigure");
    prints(&alice, "sshare", usage, "0");
    finish(&cluster);
}

#[test]
fn a_reservation_gives_a_job_its_partition_and_selects_its_qos() {
    let (cluster, alice) = start("PriorityDecayHalfLife=1-0");
    let root = cluster.client();
    let create = "create reservation StartTime=now Duration=60 NodeCnt=1";
    let created = |more: &str| run(&root, "scontrol", &format!("{create} {more}"));
    let refused = |line: &str, wanted: &str| {
        let text = root.run("scontrol", &line.split(' ').collect::<Vec<_>>()).refused();
        assert!(text.contains(wanted), "{line}: {text}");
    };
    let first = created("Users=backup Accounts=physics QOS=mid PartitionName=upper");
    assert_eq!(first, "Reservation created: physics_1");
    assert_eq!(created("Users=backup"), "Reservation created: backup_2");
    assert!(run(&alice, "scontrol", "show reservation").starts_with("ReservationName=physics_1"));

    let text = alice.try_sbatch(&["--reservation=physics_1"], "exit 0").refused();
    assert!(text.contains("Problem using reservation"), "{text}");
    let job = alice.sbatch(&["--reservation=physics_1", "-q", "high,mid", "-t9"], "sleep 600");
    listed(&alice, job, "R/upper/mid/500");
    let update = "update ReservationName=physics_1";
    for (change, wanted) in [
        ("Users=root Accounts=root", "rejected because of JobId"),
        ("Users+=daemon", "Invalid account"),
        ("Users-=daemon", "Invalid user id"),
        ("StartTime=now+1hour", "Reservation already started"),
        ("CoreCnt=1", "Core-based reservation can not be updated"),
        ("NodeCnt=2", "Requested nodes are busy"),
    ] {
        refused(&format!("{update} {change}"), wanted);
    }
    // It shrinks by its idle node.
    run(&root, "scontrol", "delete ReservationName=backup_2");
    for (count, nodes) in [(2, " Nodes=n[1-2] "), (1, " Nodes=n1 ")] {
        run(&root, "scontrol", &format!("{update} NodeCnt={count}"));
        let text = run(&alice, "scontrol", "show reservation");
        assert!(text.contains(nodes), "{text}");
    }
    run(&alice, "scancel", &job.to_string());
    run(&root, "scontrol", "delete ReservationName=physics_1");
    finish(&cluster);
}
