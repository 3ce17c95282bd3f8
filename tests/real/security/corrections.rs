//! Rights and limits that Slurm 26.05.5 gets wrong. The expected values are from the changelogs of
//! 26.05.6 to 26.11.2.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, eventually, skip};

use crate::{ALICE, BOB, alice, reaches};

fn run(client: &Client, line: &str) -> flurm_tests::Ran {
    let words = Vec::from_iter(line.split(' '));
    client.run(words[0], &words[1..])
}

/// Alice is in `lab`, below `top`. Bob has no association.
fn site(line: &str) -> Cluster {
    let shape = ClusterSpec::small().accounting(Accounting::Embedded).line(line);
    let cluster = Cluster::start(&shape.line("AccountingStorageEnforce=associations,limits"));
    for change in ["account top,other", "account lab Parent=top", "user backup Account=lab"] {
        run(&cluster.client(), &format!("sacctmgr -i add {change}")).ok();
    }
    cluster
}

#[test]
fn every_component_of_a_hetjob_counts_against_each_limit() {
    if against_slurm() {
        return skip("Slurm before 26.05.6 counts one");
    }
    let cluster = site("EnforcePartLimits=NO");
    let (root, alice) = (cluster.client(), alice(&cluster));
    let accepts = |components| {
        let options = format!("-H {}", vec!["-n1"; components].join(" : "));
        let ran = alice.try_sbatch(&Vec::from_iter(options.split(' ')), "true");
        run(&root, &format!("scancel -u {ALICE}")).ok();
        ran.status == 0
    };
    for (entity, limit) in [
        ("user backup", "MaxSubmitJobs="),
        ("account top", "GrpSubmitJobs="),
        ("account top", "GrpTRES=cpu="),
        ("qos normal", "MaxSubmitJobsPerUser="),
        ("qos normal", "MaxSubmitJobsPerAccount="),
        ("qos normal", "GrpSubmitJobs="),
    ] {
        for (value, most) in [("3", Some(3)), ("-1", None)] {
            run(&root, &format!("sacctmgr -i modify {entity} set {limit}{value}")).ok();
            eventually(&format!("{limit}{value} of {entity} holds"), || {
                let found = (accepts(3), accepts(4));
                if found == (true, most.is_none()) { Ok(()) } else { Err(found) }
            });
        }
    }
}

#[test]
fn a_flex_job_stays_off_the_nodes_that_only_an_overlapped_reservation_has() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let (root, alice) = (cluster.client(), alice(&cluster));
    let create = "scontrol create reservation StartTime=now Duration=60 ReservationName";
    run(&root, &format!("{create}=theirs Nodes=n[1-2] Users={BOB}")).ok();
    run(&root, &format!("{create}=mine Nodes=n1 Users={ALICE} Flags=FLEX,OVERLAP")).ok();
    let options = ["--reservation=mine", "-t5", "--exclusive"];
    let [first, second] = [(); 2].map(|()| alice.sbatch(&options, "sleep 600"));
    assert_eq!(reaches(&alice, first, "RUNNING").get("NodeList"), "n1");
    // The scheduler has considered the second job once it has started a later one.
    let later = root.clone().user(BOB).sbatch(&["--reservation=theirs", "-t5", "-w", "n2"], "true");
    reaches(&root, later, "COMPLETED");
    assert_eq!(alice.job(second).get("JobState"), "PENDING");
}

#[test]
fn a_user_without_an_association_has_no_rights_to_a_reservation_of_accounts() {
    if against_slurm() {
        return skip("Slurm before 26.05.7 gives them");
    }
    let cluster = site("PrivateData=reservations");
    let (root, alice, bob) = (cluster.client(), alice(&cluster), cluster.client().user(BOB));
    let fields = "StartTime=now Duration=60 Nodes=n1 Accounts=-other Flags=USER_DELETE";
    eventually("the reservation exists", || {
        let ran = run(&root, &format!("scontrol create ReservationName=private {fields}"));
        if ran.status == 0 { Ok(()) } else { Err(ran.err) }
    });
    assert!(!run(&bob, "scontrol show reservation").out.contains("private"));
    run(&bob, "scontrol delete ReservationName=private").refused();
    eventually("a member deletes it", || {
        let ran = run(&alice, "scontrol delete ReservationName=private");
        if ran.status == 0 { Ok(()) } else { Err(ran.err) }
    });
}

#[test]
fn an_update_of_a_partition_moves_no_usage_and_lifts_no_restriction() {
    if against_slurm() {
        return skip("Slurm before 26.11 changes the QOS");
    }
    let cluster = site("EnforcePartLimits=NO");
    let (root, alice) = (cluster.client(), alice(&cluster));
    let id = eventually("the association is known", || {
        let ran = alice.try_sbatch(&[], "sleep 600");
        flurm_tests::client::submitted(&ran.out).ok_or(ran.err)
    });
    reaches(&alice, id, "RUNNING");
    let update = |fields: &str| run(&root, &format!("scontrol update PartitionName=main {fields}"));
    assert!(update("QOS=normal").refused().contains("in use"));
    run(&alice, &format!("scancel {id}")).ok();
    reaches(&alice, id, "CANCELLED");
    update("QOS=normal RootOnly=YES").ok();
    update("ExclusiveUser=YES ExclusiveTopo=YES").ok();
    let shown = run(&root, "scontrol show partition main").ok();
    assert!(shown.contains("RootOnly=YES") && shown.contains("Hidden=NO"), "{shown}");
}
