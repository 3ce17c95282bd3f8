//! Large jobs: the limits on job data, and its size in a snapshot.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::{BOB, alice, first_text};

const SCRIPT_BYTES: usize = 700_000;

fn start(flurm_conf: &str) -> Cluster {
    Cluster::prepared(&ClusterSpec::small().nodes(1).line("MinJobAge=2"), |dir| {
        let text = fs::read_to_string(dir.join("flurm.conf")).unwrap() + flurm_conf;
        fs::write(dir.join("flurm.conf"), text).unwrap();
    })
}

/// A script of about `SCRIPT_BYTES` that prints `word`.
fn script(word: &str) -> String {
    format!("echo {word}\n#{}", "x".repeat(SCRIPT_BYTES))
}

#[test]
fn job_data_is_limited_for_each_user_and_for_the_cluster() {
    if against_slurm() {
        return skip("needs flurm.conf");
    }
    let cluster = start("MaxUserJobDataMB=1\nMaxJobDataMB=2\n");
    let client = alice(&cluster);
    let first = client.sbatch(&["-H"], &script("a"));
    let refusal = client.try_sbatch(&["-H"], &script("b")).refused();
    assert!(refusal.contains("MaxUserJobDataMB (1)"), "{refusal}");
    let equal = client.sbatch(&["-H", "--array=1-100"], &script("a"));
    cluster.client().user(BOB).sbatch(&["-H"], &script("b"));

    // As at MaxJobCount, sbatch reports the refusal and then retries for two minutes.
    fs::write(cluster.work().join("third"), format!("#!/bin/sh\n{}", script("c"))).unwrap();
    let mut third = cluster.client().user("games").command("sbatch", &["-H", "third"]);
    let mut third = third.stderr(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(third.stderr.take().unwrap()).lines();
    let refusal = lines.next().unwrap().unwrap();
    assert!(refusal.contains("MaxJobDataMB (2)"), "{refusal}");

    client.run("scancel", &[&first.to_string(), &equal.to_string()]).ok();
    assert!(third.wait().unwrap().success(), "a retry fits once the jobs are purged");
    assert_eq!(client.run("squeue", &["-h", "-u", "games", "-o", "%j"]).ok().trim(), "third");
    cluster.assert_healthy();
}

#[test]
fn a_snapshot_stores_the_script_of_a_divided_array_once() {
    if against_slurm() {
        return skip("needs flurm.conf");
    }
    let cluster = start("SnapshotEvery=10\n");
    let client = alice(&cluster);
    let id = client.sbatch(&["-H", "--array=0-200", "-o", "out"], &script("restored"));
    client.run("scontrol", &["update", &format!("JobId={id}_[1-200]"), "Nice=1"]).ok();
    let snapshot = cluster.folder.join("state/flurm-c1/snapshot");
    let bytes = eventually("a snapshot holds the divided tasks", || {
        client.run("scontrol", &["update", &format!("JobId={id}_0"), "Comment=filler"]).ok();
        let bytes = fs::metadata(&snapshot).map_or(0, |file| file.len() as usize);
        if bytes > SCRIPT_BYTES + 200 * 100 { Ok(bytes) } else { Err(bytes) }
    });
    assert!(bytes < 2 * SCRIPT_BYTES, "{bytes} bytes");

    cluster.kill("c1");
    cluster.start_daemon("c1");
    let task = id + 200;
    eventually("the controller is back", || client.find_job(task));
    client.run("scontrol", &["release", &format!("{id}_200")]).ok();
    assert_eq!(first_text(&cluster.work().join("out")), "restored\n");
    cluster.assert_healthy();
}
