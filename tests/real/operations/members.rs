//! Raft membership changes: adding, replacing and removing controllers under load.
//!
//! These tests need replicated controllers and are skipped against Slurm.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use flurm_tests::client::submitted;
use flurm_tests::cluster::Daemons;
use flurm_tests::conf::{against_slurm, controller};
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::{alice, ended, first_text};

/// Replaces a file atomically, since daemons may read it at any time.
pub(super) fn replace(path: &Path, text: &str) {
    let new = path.with_extension("new");
    fs::write(&new, text).unwrap();
    fs::rename(&new, path).unwrap();
}

/// Sets the flag when dropped, so that threads also stop if the test panics.
pub(crate) struct Stop<'a>(pub(crate) &'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Waits until `count` controllers answer `scontrol ping`.
fn are_up(client: &Client, count: usize) {
    eventually(&format!("{count} controllers are up"), || {
        let ping = client.run("scontrol", &["ping"]);
        if ping.out.matches(" is UP").count() == count { Ok(()) } else { Err(ping) }
    });
}

/// Lists these controllers in slurm.conf and their IDs in flurm.conf.
pub(super) fn configure(cluster: &Cluster, numbers: &[u16]) {
    let host = |number: &u16| {
        let (name, address) = controller(Daemons::Flurm, *number);
        format!("SlurmctldHost={name}({address})")
    };
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let rest = text.lines().filter(|line| !line.starts_with("SlurmctldHost=")).map(String::from);
    let lines: Vec<String> = numbers.iter().map(host).chain(rest).collect();
    replace(&cluster.slurm_conf(), &(lines.join("\n") + "\n"));
    let peer = |number: &u16| format!("Peer=c{number} Id={number}\n");
    let peers: String = numbers.iter().map(peer).collect();
    replace(&cluster.folder.join("flurm.conf"), &(cluster.flurm_conf() + &peers));
}

/// Submits until `stop` is set and returns the acknowledged IDs. Each job records its ID.
fn submit_until(stop: &AtomicBool, client: &Client) -> Vec<u32> {
    let mut acknowledged = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let body = "#!/bin/sh\necho $SLURM_JOB_ID >> ran\n";
        let ran = client.run_with_input("sbatch", &["-o", "/dev/null"], body);
        acknowledged.extend(submitted(&ran.out).filter(|_| ran.status == 0));
    }
    acknowledged
}

fn logged(cluster: &Cluster, name: &str, text: &str) -> Result<(), String> {
    let log = fs::read_to_string(cluster.log(name)).unwrap_or_default();
    if log.contains(text) { Ok(()) } else { Err(cluster.tail(name)) }
}

/// Repeats `scontrol reconfigure` until the controllers accept the new membership.
fn reconfigure(root: &Client) {
    eventually("reconfigure succeeds", || {
        let ran = root.run("scontrol", &["reconfigure"]);
        if ran.status == 0 { Ok(()) } else { Err(ran) }
    });
}

/// Waits until any controller has logged `text`.
fn wait_logged(cluster: &Cluster, text: &str) {
    eventually(&format!("a controller logs: {text}"), || {
        let names = cluster.controller_names();
        let message = names.iter().any(|name| logged(cluster, name, text).is_ok());
        if message {
            Ok(())
        } else {
            Err(names.iter().map(|name| cluster.tail(name)).collect::<String>())
        }
    });
}

#[test]
fn membership_changes_under_load() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let mut cluster = Cluster::start(&ClusterSpec::replicated().cpus(8).line("MinJobAge=3600"));
    let client = alice(&cluster);
    let long =
        client.sbatch(&[], "echo on >> began; while [ ! -e go ]; do sleep 0.1; done; exit 5");
    first_text(&cluster.work().join("began"));
    let stop = AtomicBool::new(false);
    let acknowledged = thread::scope(|scope| {
        let submitting = scope.spawn(|| submit_until(&stop, &client));
        let stopping = Stop(&stop);
        let root = cluster.client();
        cluster.controllers = 5;

        configure(&cluster, &[1, 2, 3, 4, 5]);
        root.run("scontrol", &["reconfigure"]).ok();
        cluster.start_daemon("c4");
        cluster.start_daemon("c5");
        wait_logged(&cluster, "c4 promoted to voter");
        wait_logged(&cluster, "c5 promoted to voter");
        are_up(&root, 5);
        // A quorum of three out of five requires the new members' votes.
        cluster.kill("c1");
        cluster.kill("c2");
        let id = client.sbatch(&[], "exit 3");
        assert_eq!(ended(&client, id).get("ExitCode"), "3:0");
        cluster.start_daemon("c1");
        cluster.start_daemon("c2");
        are_up(&root, 5);

        // Remove all original members, whichever is leader.
        configure(&cluster, &[4, 5]);
        reconfigure(&root);
        for name in ["c1", "c2", "c3"] {
            eventually(&format!("{name} stops"), || {
                let daemon = cluster.daemon(name).expect("it was started");
                if daemon.alive() { Err(cluster.tail(name)) } else { Ok(()) }
            });
            logged(&cluster, name, "removed from the Raft membership; shutting down").unwrap();
        }
        eventually("enough jobs have run", || {
            let ran = fs::read_to_string(cluster.work().join("ran")).unwrap_or_default();
            if ran.lines().count() > 20 { Ok(()) } else { Err(ran) }
        });
        drop(stopping);
        submitting.join().expect("a submitter ends")
    });
    assert!(acknowledged.len() > 10, "submissions continued: {acknowledged:?}");
    let ping = client.run("scontrol", &["ping"]).ok();
    assert_eq!(ping.matches(" is UP").count(), 2, "{ping}");
    assert!(!ping.contains("c1"), "{ping}");

    // This job's step daemon was started under the original controllers.
    fs::write(cluster.work().join("go"), "").unwrap();
    assert_eq!(ended(&client, long).get("ExitCode"), "5:0");
    assert_eq!(fs::read_to_string(cluster.work().join("began")).unwrap(), "on\n", "it ran once");
    for id in &acknowledged {
        assert_eq!(ended(&client, *id).get("JobState"), "COMPLETED");
    }
    let mut ran: BTreeMap<u32, u32> = BTreeMap::new();
    for line in fs::read_to_string(cluster.work().join("ran")).unwrap().lines() {
        *ran.entry(line.parse().unwrap()).or_default() += 1;
    }
    assert!(ran.values().all(|times| *times == 1), "{ran:?}");
    assert!(acknowledged.iter().all(|id| ran.contains_key(id)), "{ran:?}");
    cluster.assert_no_panic();
}

#[test]
fn unsafe_membership_changes_are_rejected() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let root = cluster.client();
    let leader = cluster.wait_leader();
    let numbered = |name: &String| name[1..].parse::<u16>().expect("controllers are numbered");
    let names = cluster.controller_names();
    let dead = names.iter().find(|name| **name != leader).unwrap();
    cluster.kill(dead);
    let mut left = [numbered(&leader), numbered(dead)];
    left.sort_unstable();
    configure(&cluster, &left);
    let stderr = eventually("the leader notices", || {
        let ran = root.run("scontrol", &["reconfigure"]);
        if ran.status == 0 { Err(ran) } else { Ok(ran.err) }
    });
    let text = format!("would have no majority: no connection to {dead}");
    assert!(logged(&cluster, &leader, &text).is_ok(), "{stderr} {}", cluster.tail(&leader));

    // Without explicit IDs, controllers are numbered by position: c2 would get the ID of c1.
    configure(&cluster, &[2, 3]);
    fs::write(cluster.folder.join("flurm.conf"), cluster.flurm_conf()).unwrap();
    root.run("scontrol", &["reconfigure"]).refused();
    wait_logged(&cluster, "Id 1 belonged to c1: give c2 its own Id in flurm.conf");

    configure(&cluster, &[1, 2, 3]);
    cluster.start_daemon(dead);
    root.run("scontrol", &["reconfigure"]).ok();
    let id = alice(&cluster).sbatch(&[], "exit 0");
    assert_eq!(ended(&alice(&cluster), id).get("JobState"), "COMPLETED");
    cluster.assert_healthy();
}

#[test]
fn unlisted_controller_runs_until_its_removal_commits() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let (root, client) = (cluster.client(), alice(&cluster));
    let stops = |text: &str| {
        eventually("c3 stops", || {
            let daemon = cluster.daemon("c3").expect("it was started");
            if daemon.alive() { Err(cluster.tail("c3")) } else { Ok(()) }
        });
        logged(&cluster, "c3", text).unwrap();
    };
    cluster.wait_leader();
    configure(&cluster, &[1, 2]);
    cluster.kill("c3");
    cluster.kill("c1");
    // The removal is not committed, so c3 is still needed for a quorum.
    cluster.start_daemon("c3");
    let id = client.sbatch(&[], "exit 0");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    logged(&cluster, "c3", "running until removed from the Raft membership").unwrap();

    cluster.start_daemon("c1");
    cluster.kill("c3");
    reconfigure(&root);
    wait_logged(&cluster, "c3 removed from the membership");
    // c3 was down when it was removed.
    cluster.start_daemon("c3");
    stops("removed from the Raft membership; shutting down");
    cluster.start_daemon("c3");
    stops("c3 is not listed in SlurmctldHost: c1, c2");
    cluster.assert_no_panic();
}
