//! Associations, QOS and wckeys that sacctmgr changes, as the scheduler enforces them.

use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, eventually};

use crate::{ALICE, BOB, reaches};

fn sacctmgr(cluster: &Cluster, line: &str) {
    let words: Vec<&str> = ["-i"].into_iter().chain(line.split(' ')).collect();
    cluster.client().run("sacctmgr", &words).ok();
}

/// Submits a job once the last change has reached the controller.
#[track_caller]
fn submit(client: &Client, options: &str) -> u32 {
    let options: Vec<&str> = options.split(' ').chain(["-o", "/dev/null"]).collect();
    eventually("the job is accepted", || {
        let ran = client.try_sbatch(&options, "srun sleep 300");
        flurm_tests::client::submitted(&ran.out).ok_or(ran)
    })
}

#[track_caller]
fn refused(client: &Client, options: &str, message: &str) {
    let text = client.try_sbatch(&options.split(' ').collect::<Vec<_>>(), "exit 0").refused();
    assert!(text.contains(message), "{options}: {text}");
}

#[track_caller]
fn shows(client: &Client, id: u32, key: &str, wanted: &str) {
    eventually(&format!("job {id} has {key}={wanted}"), || {
        let record = client.job(id);
        if record.get(key) == wanted { Ok(()) } else { Err(record) }
    });
}

#[test]
fn changes_of_limits_reach_the_scheduler() {
    let shape = ClusterSpec::small()
        .accounting(Accounting::Embedded)
        .line("AccountingStorageEnforce=limits,qos,wckeys")
        .line("TrackWCKey=yes")
        .partition("PartitionName=short Nodes=ALL MaxTime=10 AllowAccounts=physics");
    let cluster = Cluster::start(&shape);
    let (alice, bob) = (cluster.client().user(ALICE), cluster.client().user(BOB));
    refused(&alice, "-t5", "Invalid account");
    for line in [
        "add qos long Flags=PartitionTimeLimit LimitFactor=2",
        "add qos booked Flags=RequiresReservation",
        "add account physics GrpTRES=cpu=1 QOS=normal,long,booked MaxJobsAccrue=1",
        "add user daemon Account=physics",
        "add user backup Account=physics WCKey=atoms,stars DefaultWCKey=stars",
    ] {
        sacctmgr(&cluster, line);
    }
    let first = submit(&alice, "-t5 -p short");
    assert_eq!(reaches(&alice, first, "RUNNING").get("WCKey"), "*stars");
    refused(&alice, "-t5 --wckey=other", "Invalid wckey");
    refused(&bob, "-t5", "Invalid wckey");
    refused(&alice, "-t5 --qos=booked", "Invalid qos");

    // `long` lifts the partition's MaxTime and doubles the account's GrpTRES.
    let long = submit(&alice, "-t20 -p short --qos=long --wckey=atoms");
    assert_eq!(reaches(&alice, long, "RUNNING").get("TimeLimit"), "00:20:00");
    let (second, third) = (submit(&alice, "-t5"), submit(&alice, "-t5 --qos=long"));
    shows(&alice, second, "Reason", "AssocGrpCpuLimit");
    shows(&alice, third, "AccrueTime", "Unknown");

    sacctmgr(&cluster, "modify user backup set QOS-=long");
    sacctmgr(&cluster, "modify account physics set GrpTRES=cpu=-1");
    reaches(&alice, second, "RUNNING");
    shows(&alice, third, "Reason", "InvalidQOS");
    sacctmgr(&cluster, "modify user backup set QOS+=long");
    reaches(&alice, third, "RUNNING");

    sacctmgr(
        &cluster,
        "add resource Name=solver Server=flex Count=40 PercentAllowed=5 Cluster=try Type=License",
    );
    let licensed = submit(&alice, "-t5 -L solver@flex:2");
    reaches(&alice, licensed, "RUNNING");
    refused(&alice, "-t5 -L solver@flex:3", "Invalid license");
    cluster.assert_healthy();
}

#[test]
fn tracked_resources_are_billed_until_usage_is_reset() {
    let shape = ClusterSpec::small()
        .accounting(Accounting::Embedded)
        .node_words("Gres=widget:2")
        .line("GresTypes=widget")
        .line("Licenses=lic:4")
        .line("AccountingStorageEnforce=limits")
        .line("AccountingStorageTRES=gres/widget,license/lic")
        .line("PriorityType=priority/multifactor")
        .partition("PartitionName=dear Nodes=ALL TRESBillingWeights=CPU=1,Mem=2G,GRES/widget=20");
    let cluster = Cluster::start(&shape);
    let alice = cluster.client().user(ALICE);
    sacctmgr(&cluster, "add account physics Fairshare=3");
    sacctmgr(&cluster, "add user backup Account=physics");
    let shares = |fields: &str| alice.run("sshare", &["-nPU", "-o", fields]).ok().trim().to_owned();
    eventually("the user has shares", || match shares("Account,NormShares") {
        row if row == "physics|1.000000" => Ok(()),
        row => Err(row),
    });
    let job = submit(&alice, "-t5 -p dear -w n1 --mem=1536 --gres=widget:1 -L lic:1");
    reaches(&alice, job, "RUNNING");
    let held = alice.run("squeue", &["-h", "-O", "tres-alloc:80"]).ok();
    assert_eq!(held.trim(), "cpu=1,mem=1.50G,node=1,billing=24,gres/widget=1,license/lic=1");
    eventually("the step shows its GRES", || {
        let ran = alice.run("scontrol", &["show", "step", &format!("{job}.0")]);
        if ran.out.contains("gres/widget=1") { Ok(()) } else { Err(ran) }
    });
    let node = alice.node("n1");
    assert_eq!(node.get("AllocTRES"), "cpu=1,mem=1.50G,gres/widget=1");
    assert!(node.get("CfgTRES").ends_with(",gres/widget=2"), "{node:?}");
    assert!(shares("TRESRunMins%200").contains(",gres/widget="));
    let usage_is = |what: &str, wanted: fn(u64) -> bool| {
        eventually(what, || match shares("RawUsage") {
            usage if usage.parse().is_ok_and(wanted) => Ok(()),
            usage => Err(usage),
        });
    };
    // slurmctld charges whole seconds: when a job ends under `limits`, else every PriorityCalcPeriod.
    eventually("the job has run for a second", || match alice.job(job) {
        record if record.get("RunTime") > "00:00:01" => Ok(()),
        record => Err(record),
    });
    alice.run("scancel", &[&job.to_string()]).ok();
    cluster.wait_idle();
    usage_is("24 units a second are charged", |usage| usage >= 24);
    sacctmgr(&cluster, "modify account physics set RawUsage=0");
    usage_is("the usage is reset", |usage| usage == 0);
    cluster.assert_healthy();
}

/// A cluster in which Alice is in the account `lab` below `science`, with a QOS for each of `qos`.
fn with_qos(shape: ClusterSpec, qos: &[&str]) -> Cluster {
    let cluster = Cluster::start(&shape.accounting(Accounting::Embedded));
    qos.iter().for_each(|words| sacctmgr(&cluster, &format!("add qos {words}")));
    sacctmgr(&cluster, "add account science");
    sacctmgr(&cluster, "add account lab Parent=science");
    sacctmgr(&cluster, "add user backup Account=lab");
    cluster
}

#[test]
fn limits_apply_to_the_resources_that_a_job_gets() {
    let shape = ClusterSpec::small()
        .node_words("Gres=widget:2")
        .line("GresTypes=widget")
        .line("AccountingStorageEnforce=limits")
        .line("AccountingStorageTRES=gres/widget");
    let qos = [
        "budget GrpTRESMins=cpu=1000,gres/widget=0",
        "small MaxTRESPerJob=mem=100",
        "single MaxSubmitJobsPerUser=1 MaxWall=7",
        "narrow GrpTRES=node=1",
    ];
    let cluster = with_qos(shape, &qos);
    let alice = cluster.client().user(ALICE);
    shows(&alice, submit(&alice, "-q small --mem=0"), "Reason", "QOSMaxMemoryPerJob");
    shows(&alice, submit(&alice, "-q budget --gres=widget:1"), "Reason", "QOSGrpGRESMinutes");
    reaches(&alice, submit(&alice, "-q budget -w n1 --mem=10"), "RUNNING");
    reaches(&alice, submit(&alice, "-q budget -w n1 --mem=10 -t2000"), "RUNNING");
    shows(&alice, submit(&alice, "-q single -H"), "TimeLimit", "00:07:00");
    refused(&alice, "-q single", "sbatch: error: QOSMaxSubmitJobPerUserLimit\n");
    for options in ["-q narrow --mem=10 -w n2", "-q narrow --mem=10"] {
        assert_eq!(reaches(&alice, submit(&alice, options), "RUNNING").get("NodeList"), "n2");
    }
    cluster.assert_healthy();
}

#[test]
fn a_job_waits_until_its_partition_admits_it() {
    let rules = [
        ("AllowAccounts=arts", "PartitionConfig", "AllowAccounts=science"),
        ("DenyAccounts=science", "PartitionConfig", "DenyAccounts="),
        ("DenyQos=normal", "Job's QOS not permitted to use this partition", "DenyQos="),
        (
            "AllowGroups=daemon",
            "not in group permitted to use this partition",
            "AllowGroups=backup",
        ),
    ];
    let shape = ClusterSpec::small().line("AccountingStorageEnforce=associations");
    let cluster = with_qos(shape.partition("PartitionName=side Nodes=ALL"), &[]);
    sacctmgr(&cluster, "add account arts");
    let alice = cluster.client().user(ALICE);
    let update =
        |rule| cluster.client().run("scontrol", &["update", "PartitionName=side", rule]).ok();
    for (closed, reason, open) in rules {
        update(closed);
        let job = submit(&alice, "-p side --mem=10");
        eventually(closed, || match alice.run("squeue", &["-ah", "-tPD", "-o%r"]).ok() {
            shown if shown.contains(reason) => Ok(()),
            shown => Err(shown),
        });
        update(open);
        reaches(&alice, job, "RUNNING");
        update("AllowAccounts=ALL");
    }
    cluster.assert_healthy();
}
