//! Small requests that expand to much data are charged to their user.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, Ran, Release, eventually, skip};

use crate::{ALICE, BOB, alice};

pub(super) fn sacctmgr(client: &Client, words: &str) -> Ran {
    client.run("sacctmgr", &Vec::from_iter(["-inP"].into_iter().chain(words.split(' '))))
}

/// A cluster in which [`ALICE`] coordinates the account `lab`.
pub(super) fn site(shape: ClusterSpec) -> Cluster {
    let cluster = Cluster::start(&shape.nodes(1));
    let root = cluster.client();
    eventually("the cluster has registered", || {
        let shown = sacctmgr(&root, "show cluster format=cluster").out;
        if shown == "try\n" { Ok(()) } else { Err(shown) }
    });
    sacctmgr(&root, "add account lab").ok();
    sacctmgr(&root, &format!("add user {ALICE},{BOB} account=lab")).ok();
    sacctmgr(&root, &format!("add coordinator account=lab names={ALICE}")).ok();
    cluster
}

/// Returns the ID of a cancelled array whose tasks each have a record.
pub(super) fn recorded_array(client: &Client, tasks: usize) -> u32 {
    let id = client.sbatch(&["-H", &format!("--array=1-{tasks}")], "true");
    client.run("scontrol", &["update", &format!("JobId={id}_[2-{tasks}]"), "Nice=1"]).ok();
    client.run("scancel", &[&id.to_string()]).ok();
    eventually("the tasks are recorded", || {
        let listed = client.run("sacct", &["-nPX", "-oState", &format!("-j{id}")]).out;
        if listed.matches("CANCELLED").count() == tasks { Ok(()) } else { Err(listed) }
    });
    id
}

#[track_caller]
fn assert_over_allowance(ran: Ran) {
    let printed = ran.refused();
    assert!(
        printed.contains("allowance") || printed.contains("exceeds size limit"),
        "{printed:.900}"
    );
}

#[test]
fn sacctmgr_changes_are_charged_for_each_copy_of_their_text() {
    if against_slurm() {
        return skip("slurmdbd has no allowances");
    }
    for storage in [Accounting::Embedded, Accounting::Sqlite] {
        let cluster = site(ClusterSpec::small().accounting(storage));
        let (alice, bob) = (alice(&cluster).release(Release::V24_11), cluster.client().user(BOB));
        let comment = |client: &Client, id: u32, bytes: usize| {
            sacctmgr(
                client,
                &format!("modify job where jobid={id} set comment={}", "x".repeat(bytes)),
            )
        };
        let own = recorded_array(&alice, 100);
        assert_over_allowance(comment(&alice, own, 100_000));
        comment(&alice, own, 50_000).ok();
        assert_over_allowance(comment(&alice, own, 50_001));
        comment(&alice, own, 100).ok();
        comment(&bob, recorded_array(&bob, 100), 50_000).ok();

        let names = Vec::from_iter((0..500).map(|number| format!("a{number}"))).join(",");
        let add = |text: &str| {
            sacctmgr(&alice, &format!("add account {names} parent=lab description={text}"))
        };
        assert_over_allowance(add(&"x".repeat(65_000)));
        assert_eq!(sacctmgr(&alice, "show account format=account").ok(), "lab\nroot\n");
        add("short").ok();
        cluster.assert_healthy();
    }
}

#[test]
fn an_array_is_charged_for_the_record_of_each_task() {
    if against_slurm() {
        return skip("slurmctld has no allowances");
    }
    let cluster = site(ClusterSpec::small().accounting(Accounting::Embedded));
    let alice = alice(&cluster);
    let paths = ["-i", "-o", "-e", "-D"].map(|option| format!("{option}/{}", "x".repeat(4_000)));
    let long = [&["-H", "--array=1-900"][..], &paths.each_ref().map(String::as_str)].concat();
    // Each has 17 MiB beyond the free part, and the allowance is 39 MiB.
    let ids = [(); 2].map(|()| alice.sbatch(&long, "true"));
    let printed = alice.try_sbatch(&long, "true").refused();
    assert!(printed.contains("long texts to accounting records"), "{printed}");
    let update = ["update", &format!("JobId={}", ids[0]), "TimeLimit=5"];
    alice.run("scontrol", &update).refused();
    cluster.client().run("scontrol", &update).ok();
    alice.run("scancel", &[&ids[0].to_string()]).ok();
    alice.sbatch(&long[..2], "true");
    cluster.client().user(BOB).sbatch(&long, "true");
}
