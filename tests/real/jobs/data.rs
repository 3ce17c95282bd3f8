//! Large jobs: the limits on job data, and its size in a snapshot.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::Stdio;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::{BOB, alice, first_text};

const SCRIPT_BYTES: usize = 700_000;

fn start(flurm_conf: &str) -> Cluster {
    // A debug build on a busy machine can take more than 10 s to store a script of megabytes.
    let shape = ClusterSpec::small().nodes(1).line("MinJobAge=2").line("MessageTimeout=60");
    Cluster::prepared(&shape, |dir| {
        let text = fs::read_to_string(dir.join("flurm.conf")).unwrap() + flurm_conf;
        fs::write(dir.join("flurm.conf"), text).unwrap();
    })
}

/// A script of about `SCRIPT_BYTES` that prints `word`, and shares no text with that of another.
fn script(word: &str) -> String {
    format!("echo {word}\n#{}", word.repeat(SCRIPT_BYTES / word.len()))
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

#[test]
fn similar_jobs_store_their_differences_and_run_as_submitted() {
    const JOBS: usize = 12;
    if against_slurm() {
        return skip("needs flurm.conf");
    }
    // The jobs have 9 MB in all.
    let cluster = start("MaxUserJobDataMB=2\nSnapshotEvery=10\n");
    let common: String = (0..4_000).map(|nth| format!("/opt/module{nth}/bin:")).collect();
    let path = |nth: usize| format!("{common}/home/é{nth}");
    let body = |nth: usize| format!("echo {nth} \"$SEARCH\" > out{nth}\n{}", script("a"));
    let submit = |nth| alice(&cluster).with("SEARCH", &path(nth)).sbatch(&["-H"], &body(nth));
    let ids: Vec<u32> = (0..JOBS).map(submit).collect();

    // The first job's script and environment outlive its record.
    let client = alice(&cluster);
    client.run("scancel", &[&ids[0].to_string()]).ok();
    eventually("the first job is purged", || client.find_job(ids[0]).err().ok_or(()));
    cluster.kill("c1");
    cluster.start_daemon("c1");
    eventually("the controller is back", || client.find_job(ids[1]));
    for nth in [1, JOBS - 1] {
        let id = ids[nth].to_string();
        let stored = client.run("scontrol", &["write", "batch_script", &id, "-"]).ok();
        assert!(stored == format!("#!/bin/sh\n{}\n", body(nth)));
        client.run("scontrol", &["release", &id]).ok();
        let printed = first_text(&cluster.work().join(format!("out{nth}")));
        assert!(printed == format!("{nth} {}\n", path(nth)));
    }
    let files = fs::read_dir(cluster.folder.join("state/flurm-c1")).unwrap();
    // The reserve holds no data.
    let files = files.flatten().filter(|file| file.file_name() != "reserve");
    // The draft of a snapshot may be renamed meanwhile.
    let bytes: u64 = files.flat_map(|file| file.metadata()).map(|file| file.len()).sum();
    assert!(bytes < 4 * SCRIPT_BYTES as u64, "the log and the snapshot have {bytes} bytes");
    cluster.assert_healthy();
}

/// The size of the files without a name that the controller has open in its data directory.
fn spilled_bytes(cluster: &Cluster) -> u64 {
    let files = fs::read_dir(format!("/proc/{}/fd", cluster.daemon("c1").unwrap().pid)).unwrap();
    let is_spill_file = |link: &PathBuf| {
        fs::read_link(link).is_ok_and(|target| target.to_string_lossy().contains("/flurm-c1/#"))
    };
    let links = files.map(|file| file.unwrap().path()).filter(is_spill_file);
    links.map(|link| fs::metadata(link).unwrap().len()).sum()
}

#[test]
fn unshared_scripts_leave_memory_and_return_for_their_launch() {
    if against_slurm() {
        return skip("needs flurmctld");
    }
    let cluster = start("SnapshotEvery=10\n");
    let client = alice(&cluster);
    let body = |letter: char| format!("echo {letter}\n#{}", letter.to_string().repeat(3 << 20));
    let ids: Vec<u32> = ('a'..='h').map(|it| client.sbatch(&["-H"], &body(it))).collect();
    // Five of them fit into the 16 MiB that stay in memory.
    assert_eq!(spilled_bytes(&cluster) >> 20, 9);
    cluster.kill("c1");
    cluster.start_daemon("c1");
    eventually("the controller is back", || client.find_job(ids[7]));
    assert_eq!(spilled_bytes(&cluster) >> 20, 9);
    for (id, letter) in ids.iter().zip('a'..) {
        client.run("scontrol", &["release", &id.to_string()]).ok();
        let printed = first_text(&cluster.work().join(format!("slurm-{id}.out")));
        assert_eq!(printed, format!("{letter}\n"));
    }
    cluster.assert_healthy();
}
