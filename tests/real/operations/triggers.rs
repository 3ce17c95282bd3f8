//! Event triggers (`strigger`).

use std::fs;
use std::os::unix::fs::PermissionsExt;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::{UNTIL_FINISHED, alice, each_release_on, ended, finish};

/// A cluster with a trigger program that logs its user and arguments.
fn cluster() -> Cluster {
    let shape = ClusterSpec::replicated().line("SlurmctldParameters=allow_user_triggers");
    Cluster::prepared(&shape, |dir| {
        let reported = dir.join("work/told");
        fs::write(&reported, "").unwrap();
        fs::set_permissions(&reported, fs::Permissions::from_mode(0o666)).unwrap();
        let program = dir.join("tell");
        let script = format!("#!/bin/sh\necho \"$(id -un) $*\" >> {}\n", reported.display());
        fs::write(&program, script).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    })
}

/// Waits until exactly `count` triggers are left, and returns their listing.
fn remaining(root: &Client, count: usize) -> String {
    eventually(&format!("{count} triggers are left"), || {
        let left = root.run("strigger", &["--get", "-N"]).ok();
        if left.lines().count() == count { Ok(left) } else { Err(left) }
    })
}

fn set(cluster: &Cluster, client: &Client, words: &[&str], argument: &str) {
    let program = format!("--program={} {argument}", cluster.folder.join("tell").display());
    client.run("strigger", &[&["--set", &program], words].concat()).ok();
}

/// Waits until the program has logged `line`, and returns how often it has.
#[track_caller]
fn wait_calls(cluster: &Cluster, line: &str) -> usize {
    eventually(&format!("the trigger program logs {line:?}"), || {
        let text = fs::read_to_string(cluster.work().join("told")).unwrap_or_default();
        let count = text.lines().filter(|reported| *reported == line).count();
        if count > 0 { Ok(count) } else { Err(text) }
    })
}

#[test]
fn triggers_fire_on_job_end_and_node_down_and_up() {
    each_release_on(cluster(), |cluster, client| {
        let release = client.of_release().number();
        let root = cluster.client().release(client.of_release());
        let job = client.sbatch(&["-t5"], UNTIL_FINISHED);
        let id = format!("--jobid={job}");
        set(cluster, client, &[&id, "--fini"], release);
        let listed = client.run("strigger", &["--get", &id]).ok();
        let row: Vec<&str> = listed.lines().nth(1).unwrap_or("").split_whitespace().collect();
        assert_eq!(row[1..6], ["job", &job.to_string(), "fini", "0", "backup"], "{listed}");
        set(cluster, &root, &["--node", "--down", "--flags=PERM"], release);
        set(cluster, &root, &["--node=n1", "--up"], release);
        root.run("scontrol", &["update", "NodeName=n1", "State=DOWN", "Reason=test"]).ok();
        assert_eq!(wait_calls(cluster, &format!("root {release} n1")), 1);
        finish(cluster, job);
        ended(client, job);
        assert_eq!(wait_calls(cluster, &format!("backup {release} {job}")), 1);
        root.run("scontrol", &["update", "NodeName=n1", "State=RESUME"]).ok();
        eventually("the up trigger fires", || {
            let count = wait_calls(cluster, &format!("root {release} n1"));
            if count == 2 { Ok(()) } else { Err(count) }
        });
        let left = remaining(&root, 1);
        let left: Vec<&str> = left.lines().collect();
        assert!(left.len() == 1 && left[0].contains("PERM"), "{left:?}");
        let number = left[0].split_whitespace().next().unwrap();
        let clear = ["--clear", &format!("--id={number}")];
        let rejection = client.run("strigger", &clear).refused();
        assert!(rejection.contains("Access/permission denied"), "{rejection}");
        root.run("strigger", &clear).ok();
        let rejection = root.run("strigger", &clear).refused();
        assert!(rejection.contains("No such process"), "{rejection}");
    });
}

#[test]
fn invalid_triggers_are_refused() {
    each_release_on(cluster(), |cluster, client| {
        let program = format!("--program={}", cluster.folder.join("tell").display());
        let refused = |words: &[&str], wanted: &str| {
            let rejection = client.run("strigger", &[&["--set"], words].concat()).refused();
            assert!(rejection.contains(wanted), "{words:?}: {rejection}");
        };
        refused(&["--jobid=999999", "--fini", &program], "Invalid job id specified");
        refused(&["--node=n9", "--down", &program], "Invalid node name specified");
        refused(&["--node", "--down", "--program=/etc/passwd"], "Access/permission denied");
        client.run("strigger", &["--set", "--node", "--fail", &program]).ok();
        refused(&["--node", "--fail", &program], "Duplicate event trigger");
        client.run("strigger", &["--clear", "--user=34"]).ok();
    });
}

#[test]
fn trigger_survives_and_reports_a_failover() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = cluster();
    let (client, root) = (alice(&cluster), cluster.client());
    let job = client.sbatch(&["-t5"], UNTIL_FINISHED);
    set(&cluster, &client, &[&format!("--jobid={job}"), "--fini"], "");
    let leader = cluster.wait_leader();
    let moves = ["--backup_slurmctld_assumed_control", "--primary_slurmctld_resumed_control"];
    let event = if leader == "c1" { moves[0] } else { moves[1] };
    set(&cluster, &root, &[event], "");
    // The event fires only if leadership moves to or from the first controller.
    cluster.kill(&leader);
    let next = cluster.wait_leader();
    cluster.start_daemon(&leader);
    finish(&cluster, job);
    assert_eq!(wait_calls(&cluster, &format!("backup {job}")), 1);
    if (leader == "c1") != (next == "c1") {
        let word = event.trim_start_matches("--");
        assert_eq!(wait_calls(&cluster, &format!("root {word}")), 1);
    }
    cluster.assert_healthy();
}

#[test]
fn triggers_cover_followers() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = cluster();
    let root = cluster.client();
    let fails = ["--backup_slurmctld_failure", "--backup_slurmctld_resumed_operation"];
    for event in fails {
        set(&cluster, &root, &[event], "");
    }
    // Without accounting these never fire, as in Slurm without slurmdbd.
    let never = ["--primary_slurmctld_acct_buffer_full", "--primary_slurmdbd_failure"];
    let never = never.iter().chain(&["--primary_database_resumed_operation", "--burst_buffer"]);
    for event in never {
        set(&cluster, &root, &[event], "");
    }
    let leader = cluster.wait_leader();
    let other = if leader == "c2" { "c3" } else { "c2" };
    cluster.kill(other);
    assert_eq!(wait_calls(&cluster, "root backup_slurmctld_failure"), 1);
    cluster.start_daemon(other);
    assert_eq!(wait_calls(&cluster, "root backup_slurmctld_resumed_operation"), 1);
    remaining(&root, 4);
    cluster.assert_healthy();
}
