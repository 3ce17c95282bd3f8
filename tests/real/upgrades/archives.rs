//! Killed clusters of every release open whole. `archives/record.sh` wrote them, with their listings.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use flurm_tests::accounting::Accounting;
use flurm_tests::client::repository;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, Release, eventually, skip};

use super::{flurm, healthy};
use crate::{alice, ended, reaches};

/// Lays out a cluster with the files of an archive, and starts no daemon.
pub(super) fn unpack(archive: &str, shape: &ClusterSpec, purpose: &str) -> Cluster {
    let name = format!("flurm-{}-{purpose}-{archive}", std::process::id());
    let dir = std::env::temp_dir().join(name);
    let cluster = Cluster::lay_out(&shape.clone().line("MinJobAge=2000000000"), &dir);
    let path = repository().join(format!("tests/real/upgrades/archives/{archive}.tar.gz"));
    let mut tar = Command::new("tar");
    assert!(tar.arg("-xzf").arg(path).arg("-C").arg(&dir).status().unwrap().success());
    cluster
}

/// The configuration of the recording.
fn shape(archive: &str) -> ClusterSpec {
    let storage =
        if archive.starts_with("0.1.0") { Accounting::None } else { Accounting::Embedded };
    let lines = "Licenses=solver:4\nDefMemPerCPU=100\nPriorityType=priority/basic";
    ClusterSpec::small().accounting(storage).line(lines)
}

/// Compares the words of each listing, apart from the time that a job has run by now.
#[track_caller]
fn assert_listings(cluster: &Cluster) {
    let client = cluster.client().release(Release::V22_05);
    let client = client.with("TZ", "UTC").with("SLURM_TIME_FORMAT", "%s");
    let files = Vec::from_iter(std::fs::read_dir(cluster.folder.join("listings")).unwrap());
    assert!(files.len() >= 6);
    for file in files {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        let (command, recorded) = text.split_once('\n').unwrap();
        let shown = eventually(command, || {
            let ran = client.run("sh", &["-c", command]);
            if ran.status == 0 { Ok(ran.out) } else { Err(ran.err) }
        });
        assert_eq!(recorded.lines().count(), shown.lines().count(), "{command}: {shown}");
        for (recorded, shown) in recorded.lines().zip(shown.lines()) {
            let may_differ = |word: &str| {
                // Releases before 0.3.0 never showed a `LastSchedEval` of a job that had not started.
                word == "LastSchedEval=Unknown"
                    || word.starts_with("RunTime=") && recorded.contains("JobState=RUNNING")
            };
            let mut expected = Vec::from_iter(recorded.split(' '));
            let found = Vec::from_iter(shown.split(' '));
            for (word, now) in expected.iter_mut().zip(&found).filter(|(word, _)| may_differ(word))
            {
                *word = now;
            }
            assert_eq!(found, expected, "{command}");
        }
    }
}

/// The log segments and the snapshot in a directory.
fn raft_files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let names = std::fs::read_dir(dir).into_iter().flatten();
    let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let names = names.filter(|name| name.starts_with("log-") || name == "snapshot");
    names.map(|name| (name.clone(), std::fs::read(dir.join(name)).unwrap())).collect()
}

#[track_caller]
fn assert_version(cluster: &Cluster, version: u8) {
    let status = flurm(&alice(cluster), &["upgrade", "status"]).ok();
    assert!(status.starts_with(&format!("Cluster version: {version}\n")), "{status}");
}

/// Starts the nodes, and runs the jobs that have waited.
fn assert_jobs_run(cluster: &Cluster) {
    cluster.node_names().iter().for_each(|name| cluster.start_daemon(name));
    let (root, client) = (cluster.client(), alice(cluster));
    // The ledger has job 5, whose processes are gone.
    assert_eq!(ended(&client, 5).get("JobState"), "NODE_FAIL");
    root.run("scontrol", &["release", "2"]).ok();
    assert_eq!(ended(&client, 2).get("ExitCode"), "7:0");
    reaches(&client, 4, "COMPLETED");
    cluster.assert_healthy();
}

fn opens(archive: &str) {
    if against_slurm() {
        return skip("needs FLURM's data directories");
    }
    let cluster = unpack(archive, &shape(archive), "open");
    let dir = cluster.folder.join("state/flurm-c1");
    let stored = raft_files(&dir);
    assert_eq!(stored.contains_key("snapshot"), archive.ends_with("snapshot"));
    cluster.start_daemon("c1");
    healthy(&cluster);
    assert_version(&cluster, 27);
    assert_listings(&cluster);

    let is_converted = !archive.starts_with("0.4.0");
    if is_converted {
        eventually("a snapshot follows the conversion", || {
            let is_new = raft_files(&dir).get("snapshot") != stored.get("snapshot");
            is_new.then_some(()).ok_or("not yet")
        });
    }
    cluster.kill("c1");
    cluster.start_daemon("c1");
    healthy(&cluster);
    assert_listings(&cluster);
    let copy = raft_files(&dir.join("replaced-before-27"));
    assert!(if is_converted { copy == stored } else { copy.is_empty() }, "{:?}", copy.keys());

    assert!(flurm(&cluster.client(), &["upgrade", "finalize"]).ok().contains("is now"));
    assert_listings(&cluster);
    assert_jobs_run(&cluster);
    assert_eq!(alice(&cluster).sbatch(&["-H"], "exit 0"), 10);
}

/// Runs `flurm restore` on an empty controller, or `flurm recover` on the archive's files.
fn begins_an_epoch(archive: &str, action: &str) {
    if against_slurm() {
        return skip("needs FLURM's data directories");
    }
    let cluster = unpack(archive, &shape(archive), action);
    let backup = cluster.folder.join("flurm.bak");
    let mut arguments = vec![action, "--host", "c1", "--yes"];
    if action == "restore" {
        std::fs::remove_dir_all(cluster.folder.join("state/flurm-c1")).unwrap();
        arguments.push(backup.to_str().unwrap());
    }
    flurm(&cluster.client(), &arguments).ok();
    cluster.start_daemon("c1");
    assert_listings(&cluster);
    assert_version(&cluster, 27);
    assert!(!cluster.folder.join("state/flurm-c1/replaced-before-27").exists());
    assert_jobs_run(&cluster);
}

#[test]
fn the_log_of_0_1_0_opens() {
    opens("0.1.0-log");
}

#[test]
fn the_snapshot_of_0_1_0_opens() {
    opens("0.1.0-snapshot");
}

#[test]
fn the_log_of_0_2_0_opens() {
    opens("0.2.0-log");
}

#[test]
fn the_snapshot_of_0_2_0_opens() {
    opens("0.2.0-snapshot");
}

#[test]
fn the_log_of_0_3_0_opens() {
    opens("0.3.0-log");
}

#[test]
fn the_snapshot_of_0_3_0_opens() {
    opens("0.3.0-snapshot");
}

#[test]
fn the_log_of_0_4_0_opens() {
    opens("0.4.0-log");
}

#[test]
fn the_snapshot_of_0_4_0_opens() {
    opens("0.4.0-snapshot");
}

#[test]
fn the_backup_of_0_2_0_is_restored() {
    begins_an_epoch("0.2.0-log", "restore");
}

#[test]
fn the_backup_of_0_3_0_is_restored() {
    begins_an_epoch("0.3.0-log", "restore");
}

#[test]
fn the_backup_of_0_4_0_is_restored() {
    begins_an_epoch("0.4.0-log", "restore");
}

#[test]
fn the_log_of_0_1_0_is_recovered() {
    begins_an_epoch("0.1.0-log", "recover");
}

/// This archive has no listings.
#[test]
fn the_data_and_spool_directories_of_0_1_0_open_whole() {
    if against_slurm() {
        return skip("needs FLURM's data directories");
    }
    let cluster = unpack("0.1.0", &ClusterSpec::small(), "open");
    cluster.start_all();
    healthy(&cluster);
    let (root, client) = (cluster.client(), alice(&cluster));
    assert_eq!(client.job(1).get("ExitCode"), "3:0");
    assert_eq!(client.job(2).get("Comment"), "kept");
    assert_eq!(client.run("squeue", &["-hr", "-n", "array"]).ok().lines().count(), 3);
    assert!(client.run("scontrol", &["show", "reservation", "r"]).ok().contains("Users=backup"));
    // The ledger has job 5, whose processes are gone.
    assert_eq!(ended(&client, 5).get("JobState"), "NODE_FAIL");
    assert!(cluster.tail("n1").contains("of an earlier run"), "{}", cluster.tail("n1"));
    assert!(client.node("n2").get("State").contains("DRAIN"));
    assert!(flurm(&root, &["upgrade", "finalize"]).ok().contains("is now"));
    root.run("scontrol", &["release", "2"]).ok();
    assert_eq!(ended(&client, 2).get("ExitCode"), "7:0");
    reaches(&client, 4, "COMPLETED");
    assert_eq!(client.sbatch(&["-H"], "exit 0"), 6);
    cluster.assert_healthy();
}
