//! `flurm conf diff`, `history` and `rollback`. Skipped against Slurm.

use std::fs;

use flurm_tests::client::Ran;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use super::members::replace;
use crate::{alice, ended, reaches};

/// Runs `flurm conf` from a copy that any user can execute.
fn conf(cluster: &Cluster, client: &Client, line: &str) -> Ran {
    let program = cluster.work().join("flurm");
    if !program.exists() {
        crate::copy_executable(&binary("flurm"), &program);
    }
    let arguments: Vec<&str> = ["conf"].into_iter().chain(line.split(' ')).collect();
    client.run(&program.display().to_string(), &arguments)
}

/// Asserts that `text` has each of `parts`, ignoring the width of columns.
#[track_caller]
fn has(text: &str, parts: &[&str]) {
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in parts {
        assert!(words.contains(part), "no `{part}` in:\n{text}");
    }
}

fn owner(client: &Client, id: u32) -> String {
    client.job(id).get("UserId").split('(').next().unwrap().to_owned()
}

/// Rewrites slurm.conf with n1 alone, and returns its previous text.
fn remove_n2(cluster: &Cluster) -> String {
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let (before, after) = text.split_once(" Port=[").unwrap();
    let (ports, rest) = after.split_once(']').unwrap();
    let (before, port) = (before.replace("n[1-2]", "n1"), ports.split('-').next().unwrap());
    replace(&cluster.slurm_conf(), &format!("{before} Port={port}{rest}"));
    text
}

#[test]
fn conf_diff_predicts_a_reconfigure_and_changes_nothing() {
    if against_slurm() {
        return skip("needs FLURM's controller");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let (root, alice) = (cluster.client(), alice(&cluster));
    for line in ["diff", "history", "rollback --yes"] {
        has(&conf(&cluster, &alice, line).refused(), &["permission denied"]);
    }
    has(&conf(&cluster, &root, "diff").ok(), &["No changes"]);
    has(&conf(&cluster, &root, "rollback").refused(), &["no earlier configuration"]);

    let [lost, again] = ["--no-requeue", "--requeue"].map(|option| {
        let id = alice.sbatch(&["-w", "n2", option], "sleep 600");
        reaches(&alice, id, "RUNNING");
        id
    });
    let held = alice.sbatch(&["-w", "n2", "--exclusive"], "true");
    root.run("scontrol", &["update", "PartitionName=main", "MaxTime=60"]).ok();
    let original = remove_n2(&cluster);
    let edited = fs::read_to_string(cluster.slurm_conf()).unwrap();
    replace(&cluster.slurm_conf(), &edited.replace("KillWait=3", "KillWait=4\nMaxJobCount=500"));
    let shown = conf(&cluster, &root, "diff").ok();
    has(&shown, &["KillWait: 3 -> 4", "MaxJobCount: 10000 -> 500", "node n2 removed"]);
    has(&shown, &["Nodes: n[1-2] -> n1", "MaxTime: 60 -> UNLIMITED"]);
    let user = owner(&alice, lost);
    for (id, effect) in [(lost, "ended"), (again, "requeued"), (held, "held")] {
        has(&shown, &[&format!("{id} {user} {effect} node n2 was removed")]);
    }
    has(&conf(&cluster, &root, "diff --json").ok(), &["\"effect\": \"ended\""]);
    assert_eq!(conf(&cluster, &root, "diff").ok(), shown);
    assert_eq!(alice.job(lost).get("JobState"), "RUNNING");

    replace(&cluster.slurm_conf(), &format!("{original}MaxJobCount=many\n"));
    let ran = conf(&cluster, &root, "diff");
    assert_eq!(ran.status, 1);
    has(&ran.err, &["slurm.conf", "MaxJobCount"]);
    replace(&cluster.slurm_conf(), &original);
}

#[test]
fn conf_rollback_needs_confirmation_and_survives_failover() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let (root, alice) = (cluster.client(), alice(&cluster));
    let original = remove_n2(&cluster);
    root.run("scontrol", &["reconfigure"]).ok();
    replace(&cluster.slurm_conf(), &format!("{original}PartitionName=extra Nodes=n1\n"));
    root.run("scontrol", &["reconfigure"]).ok();
    cluster.kill("n2");
    cluster.start_daemon("n2");
    let job = alice.sbatch(&["-w", "n2", "--no-requeue"], "sleep 600");
    reaches(&alice, job, "RUNNING");

    let first = cluster.wait_leader();
    cluster.kill(&first);
    let history = || {
        eventually("a leader answers", || {
            let ran = conf(&cluster, &root, "history");
            if ran.status == 0 { Ok(ran.out) } else { Err(ran) }
        })
    };
    has(&history(), &["no node n2 removed", "yes node n2 added, partition extra added"]);
    has(&conf(&cluster, &root, "rollback 99").refused(), &["no configuration 99"]);
    let requested = conf(&cluster, &root, "rollback");
    has(&requested.out, &["node n2 removed", &format!("{job} {} ended", owner(&alice, job))]);
    has(&requested.refused(), &["--yes"]);
    assert_eq!(alice.job(job).get("JobState"), "RUNNING");
    has(&conf(&cluster, &root, "rollback --yes").ok(), &["as number 4", "files are unchanged"]);
    assert_eq!(ended(&alice, job).get("JobState"), "NODE_FAIL");

    // Neither a restarted controller nor another election applies the files.
    cluster.start_daemon(&first);
    eventually("all controllers are up", || {
        let ping = root.run("scontrol", &["ping"]);
        if ping.out.matches(" is UP").count() == 3 { Ok(()) } else { Err(ping) }
    });
    cluster.kill(&cluster.wait_leader());
    has(history().lines().last().unwrap(), &["4 ", "yes", "(same as 2)"]);
    root.run("scontrol", &["show", "partition", "extra"]).refused();
    has(&conf(&cluster, &root, "diff").ok(), &["partition extra added"]);
    has(&conf(&cluster, &root, "rollback 3").ok(), &["partition extra added", "as number 5"]);
    has(&conf(&cluster, &root, "diff").ok(), &["No changes"]);
}
