//! Loss of the quorum, backups, and new epochs.

use std::os::unix::fs::PermissionsExt;

use flurm_tests::accounting::Accounting;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use super::{flurm, healthy, runbook};
use crate::{UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

fn wipe(cluster: &Cluster, name: &str) {
    std::fs::remove_dir_all(cluster.folder.join(format!("state/flurm-{name}"))).unwrap();
}

#[track_caller]
fn halts(cluster: &Cluster, name: &str, reason: &str) {
    cluster.daemon(name).unwrap().wait_gone();
    assert!(cluster.tail(name).contains(reason), "{}", cluster.tail(name));
}

#[track_caller]
fn runs_a_job(client: &Client) -> u32 {
    let id = client.sbatch(&[], "exit 0");
    reaches(client, id, "COMPLETED");
    id
}

#[test]
fn a_lagging_survivor_recovers_and_an_old_member_is_fenced() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated().nodes(1).cpus(4));
    let (root, client) = (cluster.client(), alice(&cluster));
    let running = client.sbatch(&["--no-requeue"], UNTIL_FINISHED);
    reaches(&client, running, "RUNNING");
    let held = client.sbatch(&["-H"], "exit 0");
    assert!(flurm(&root, &["recover", "--host", "c1", "--yes"]).refused().contains("has a quorum"));
    eventually("c1 has everything", || {
        let json = flurm(&client, &["status", "--json"]).out;
        if json.matches("\"lag\": 0").count() == 3 { Ok(()) } else { Err(json) }
    });
    cluster.stop("c1");
    let lost =
        client.sbatch(&[], "trap 'echo > terminated; exit' TERM; echo > began; sleep 300 & wait");
    first_text(&cluster.work().join("began"));
    ["c2", "c3"].iter().for_each(|name| cluster.kill(name));
    wipe(&cluster, "c2");
    ["c1", "c2"].iter().for_each(|name| cluster.start_daemon(name));

    eventually("the status names the remedy", || {
        let ran = flurm(&client, &["status"]);
        let says = ran.out.contains("Quorum: no") && ran.out.contains("flurm recover --host c1");
        if says && ran.status == 1 { Ok(()) } else { Err(ran.out) }
    });
    assert!(!client.run("scontrol", &["ping"]).out.contains("UP"));
    eventually("it is logged", || cluster.tail("c1").contains("no quorum").then_some(()).ok_or(()));
    assert!(flurm(&root, &["recover", "--host", "c1", "--yes"]).refused().contains("is locked"));
    cluster.stop("c1");
    assert!(flurm(&root, &["rejoin", "--host", "c1"]).refused().contains("no quorum"));
    let unconfirmed = flurm(&root, &["recover", "--host", "c1"]);
    assert!(unconfirmed.out.contains("may be lost"), "{}", unconfirmed.out);
    assert!(unconfirmed.refused().contains("nothing was changed"));
    runbook(&cluster, "Recover from a lost quorum", 0).ok();
    cluster.start_daemon("c1");

    // Twice: it must not come back by a restart either.
    for _ in 0..2 {
        cluster.start_daemon("c3");
        halts(&cluster, "c3", "this controller is fenced");
    }
    eventually("the others have a quorum", || {
        let status = flurm(&client, &["status"]).out;
        if status.contains("Quorum: yes") { Ok(()) } else { Err(status) }
    });
    runbook(&cluster, "Replace a controller", 0).ok();
    cluster.start_daemon("c3");
    healthy(&cluster);
    let status: serde_json::Value =
        serde_json::from_str(&flurm(&client, &["status", "--json"]).out).unwrap();
    for term in [&status["term"], &status["controllers"][0]["term"]] {
        assert!((1..1 << 53).contains(&term.as_u64().unwrap()), "a double rounds {term}");
    }
    first_text(&cluster.work().join("terminated"));
    assert!(runs_a_job(&client) > lost);
    cluster.kill("c1");
    finish(&cluster, running);
    assert_eq!(ended(&client, running).get("JobState"), "COMPLETED");
    root.run("scontrol", &["release", &held.to_string()]).ok();
    reaches(&client, held, "COMPLETED");
}

#[test]
fn a_backup_restores_jobs_and_accounting_on_other_hosts() {
    if against_slurm() {
        return skip("needs FLURM's backups");
    }
    let shape = ClusterSpec::small().nodes(1).accounting(Accounting::Embedded);
    let source = Cluster::start(&shape);
    let (root, client) = (source.client(), alice(&source));
    root.run("sacctmgr", &["-i", "add", "account", "physics"]).ok();
    let finished = runs_a_job(&client);
    let held = client.sbatch(&["-H", "-D", "/tmp", "-o", "/dev/null"], "exit 7");
    assert!(flurm(&client, &["backup", "stolen"]).refused().contains("permission denied"));
    runbook(&source, "Back up", 0).ok();
    let file = source.work().join("flurm.bak");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let later = client.sbatch(&["-H"], "exit 0");

    let cluster = Cluster::prepared(&shape.controllers(3), |_| {});
    cluster.controller_names().iter().for_each(|name| cluster.kill(name));
    let (root, client, copy) =
        (cluster.client(), alice(&cluster), cluster.work().join("flurm.bak"));
    let mut bytes = std::fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&copy, &bytes).unwrap();
    assert!(runbook(&cluster, "Restore", 0).refused().contains("damaged"));
    std::fs::copy(&file, &copy).unwrap();
    runbook(&cluster, "Restore", 0).ok();
    cluster.start_daemon("c1");
    for name in ["c2", "c3"] {
        eventually("c1 leads", || match flurm(&root, &["rejoin", "--host", name]) {
            ran if ran.status == 0 => Ok(()),
            ran => Err(ran.err),
        });
    }
    ["c2", "c3"].iter().for_each(|name| cluster.start_daemon(name));
    healthy(&cluster);
    assert!(runs_a_job(&client) > later);
    root.run("scontrol", &["release", &held.to_string()]).ok();
    assert_eq!(ended(&client, held).get("ExitCode"), "7:0");
    eventually("the history is whole", || {
        let jobs = format!("{finished},{held}");
        let listed = client.run("sacct", &["-nPX", "-j", &jobs, "-o", "State"]).out;
        if listed == "COMPLETED\nFAILED\n" { Ok(()) } else { Err(listed) }
    });
    assert!(client.run("sacctmgr", &["-nP", "list", "account"]).ok().contains("physics"));
}

#[test]
fn nodes_accept_a_cleared_cluster_and_a_wiped_one() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated().nodes(1));
    let (client, names) = (alice(&cluster), cluster.controller_names());
    runs_a_job(&client);
    let held = client.sbatch(&["-H"], "exit 0");
    names.iter().for_each(|name| cluster.stop(name));
    names.iter().for_each(|name| cluster.start_with(name, &["-c"]));
    healthy(&cluster);
    assert!(client.find_job(held).is_err());
    assert!(runs_a_job(&client) > held);

    names.iter().for_each(|name| cluster.kill(name));
    names.iter().for_each(|name| wipe(&cluster, name));
    // An epoch is numbered by the second in which it begins.
    std::thread::sleep(std::time::Duration::from_secs(2));
    names.iter().for_each(|name| cluster.start_daemon(name));
    assert_eq!(runs_a_job(&client), 1);
}
