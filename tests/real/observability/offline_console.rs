//! `flurm console` on data directories and backups, which it must not change.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use flurm_tests::client::repository;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Ran, skip};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::{alice, ended, reaches};

/// The checksum and modification time of a directory's files.
fn checksums(directory: &Path) -> BTreeMap<PathBuf, (Vec<u8>, SystemTime)> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let of = |path: PathBuf| {
        let sum = Sha256::digest(fs::read(&path).unwrap_or_default()).to_vec();
        let modified = fs::metadata(&path).unwrap().modified().unwrap();
        (path, (sum, modified))
    };
    paths.chain([directory.to_owned()]).map(of).collect()
}

/// A console on a directory or backup. It is given no slurm.conf.
struct Offline<'a>(&'a str, &'a Path);

impl Offline<'_> {
    fn run(&self, options: &[&str], script: &str) -> Ran {
        let client = Client::new(Path::new("/nonexistent"), &std::env::temp_dir());
        let arguments = [&["console", self.0, self.1.to_str().unwrap()], options].concat();
        client.run_with_input(binary("flurm").to_str().unwrap(), &arguments, script)
    }

    #[track_caller]
    fn text(&self, script: &str) -> String {
        self.run(&[], script).ok()
    }

    /// The result of the script's last command.
    #[track_caller]
    fn json(&self, script: &str) -> Value {
        serde_json::from_str(self.run(&["--json"], script).ok().lines().last().unwrap()).unwrap()
    }
}

#[test]
fn console_reads_every_retained_index_and_changes_nothing() {
    if against_slurm() {
        return skip("needs FLURM's data directories");
    }
    let cluster = Cluster::prepared(&ClusterSpec::small().nodes(1), |dir| {
        let conf = format!("RunDir={}/run\nSnapshotEvery=10\n", dir.display());
        fs::write(dir.join("flurm.conf"), conf).unwrap();
    });
    let client = alice(&cluster);
    let done = client.sbatch(&[], "exit 3");
    ended(&client, done);
    let running = client.sbatch(&["-c3", "-t10"], "sleep 300");
    reaches(&client, running, "RUNNING");
    let pending = client.sbatch(&["-c2", "-t5"], "exit 0");
    let directory = cluster.folder.join("state/flurm-c1");
    let offline = Offline("--data-dir", &directory);
    let shortage = "needs 2 CPUs on one node; the most free in partition main is 1 (n1)";
    assert!(offline.text(&format!("explain {pending}")).contains(shortage), "while it is in use");
    let backup = cluster.folder.join("backup");
    cluster
        .client()
        .run(binary("flurm").to_str().unwrap(), &["backup", backup.to_str().unwrap()])
        .ok();
    client.sbatch(&["-H"], "exit 0");
    cluster.kill("c1");

    let before = checksums(&directory);
    travels(&offline, done);
    assert_eq!(offline.json("plan")["jobs"]["rows"][0]["job_id"], pending);
    let denied = client.run(
        &super::explain::program(&cluster),
        &["console", "--data-dir", directory.to_str().unwrap()],
    );
    assert!(denied.refused().contains("only SlurmUser and root"));
    assert!(
        Offline("--data-dir", directory.parent().unwrap())
            .run(&[], "")
            .refused()
            .contains("flurm-c1")
    );
    assert_eq!(checksums(&directory), before);
    torn_and_damaged(&offline);

    let saved = Offline("--backup", &backup);
    assert_eq!(saved.text("count jobs"), "3\n");
    assert!(saved.text(&format!("explain {pending}")).contains(shortage));
    assert!(saved.run(&[], "prev").refused().contains("no log"));
    // A restored directory begins with a snapshot.
    fs::remove_dir_all(&directory).unwrap();
    let restore = ["restore", "--host=c1", backup.to_str().unwrap()];
    cluster.client().run(binary("flurm").to_str().unwrap(), &restore).ok();
    assert_eq!(offline.text("count jobs"), "3\n");
    assert!(offline.run(&["--at", "0"], "").refused().contains("the states from 1 to 1"));
    let whole = fs::read(&backup).unwrap();
    fs::write(&backup, &whole[..whole.len() - 1]).unwrap();
    assert!(saved.run(&[], "").refused().contains("damaged or incomplete"));
    cluster.assert_no_panic();
}

/// Visits every index in both directions, and follows the job that has failed.
fn travels(offline: &Offline<'_>, job: u32) {
    let raft = offline.json("raft");
    let last = raft["last_index"].as_u64().unwrap();
    assert!(raft["first_index"] == 0 && raft["snapshot_index"].is_u64(), "{raft}");
    let counts = |start: u64, step: &str| -> Vec<String> {
        let script =
            format!("count jobs\n{}", format!("{step}\ncount jobs\n").repeat(last as usize));
        let printed = offline.run(&["--at", &start.to_string()], &script).ok();
        printed.lines().step_by(2).map(str::to_owned).collect()
    };
    let (mut forward, mut backward) = (counts(0, "next"), counts(last, "prev"));
    backward.reverse();
    assert_eq!(forward, backward);
    forward.dedup();
    assert_eq!(forward, ["0", "1", "2", "3", "4"]);

    let history = offline.json(&format!("history {job}"));
    let entries = history["entries"].as_array().unwrap();
    for (event, state) in [("submitted", "PENDING"), ("started", "RUNNING"), ("finished", "FAILED")]
    {
        let entry = entries.iter().find(|entry| entry["event"] == event);
        let index = &entry.unwrap_or_else(|| panic!("no {event} in {history}"))["index"];
        assert_eq!(offline.json(&format!("at {index}\njob {job}"))["job"]["state"], state);
        let row = offline.text(&format!("log {index} {index}"));
        assert!(row.contains(&format!("job {job} {event}")), "{row}");
    }
    let range = format!("the states from 0 to {last}");
    assert!(offline.run(&["--at", &(last + 1).to_string()], "").refused().contains(&range));
    assert!(offline.run(&[], "next").refused().contains(&range));
    let rows = offline.json(&format!("log 0 {last}"));
    for row in rows.as_array().unwrap() {
        assert_eq!(
            row["committed"],
            row["index"].as_u64() <= raft["commit_index"].as_u64(),
            "{row}"
        );
    }
}

fn torn_and_damaged(offline: &Offline<'_>) {
    let segment = offline.1.join("log-0000000000000001");
    let last = offline.json("raft")["last_index"].clone();
    fs::OpenOptions::new().append(true).open(&segment).unwrap().write_all(&[9; 700]).unwrap();
    let before = checksums(offline.1);
    let torn = offline.run(&["--json"], "raft");
    assert!(torn.err.contains("the end of the log is incomplete"), "{}", torn.err);
    assert!(torn.ok().contains(&format!("\"last_index\":{last}")));
    assert_eq!(checksums(offline.1), before);
    let mut bytes = fs::read(&segment).unwrap();
    bytes[520] ^= 1;
    fs::write(&segment, bytes).unwrap();
    let before = checksums(offline.1);
    assert!(offline.run(&[], "").refused().contains("log-0000000000000001"));
    assert_eq!(checksums(offline.1), before);
}

#[test]
fn console_opens_the_data_directory_of_0_1_0() {
    let dir = std::env::temp_dir().join(format!("flurm-{}-console", std::process::id()));
    fs::create_dir_all(&dir).unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(repository().join("tests/real/upgrades/archives/0.1.0.tar.gz"));
    assert!(tar.arg("-C").arg(&dir).arg("state").status().unwrap().success());
    let directory = dir.join("state/flurm-c1");
    let (offline, before) = (Offline("--data-dir", &directory), checksums(&directory));
    assert_eq!(offline.json("job 1")["job"]["exit_code"], "3:0");
    assert_eq!(offline.text("count jobs name=array"), "3\n");
    assert_eq!(offline.json("node n2")["node"]["reason"], "fan");
    assert!(offline.text("explain 4").contains("Dependency: afternotok:2"));
    assert!(offline.text("history 1").contains("ExitCode=3:0"));
    assert!(offline.text("at 0\ncount jobs").ends_with("\n0\n"));
    assert_eq!(checksums(&directory), before);
    fs::remove_dir_all(dir).unwrap();
}
