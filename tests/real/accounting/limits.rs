//! Associations, QOS and wckeys that sacctmgr changes, as the scheduler enforces them.

use flurm_tests::{Accounting, Client, Cluster, Shape, eventually};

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
    let shape = Shape::small()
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
    let shape = Shape::small()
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
