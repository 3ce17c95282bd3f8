//! A controller's data directory belongs to one process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::alice;

/// The modification time and content of each file.
fn files(dir: &Path) -> BTreeMap<PathBuf, (SystemTime, Vec<u8>)> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| {
        let modified = path.metadata().unwrap().modified().unwrap();
        let content = std::fs::read(&path).unwrap();
        (path, (modified, content))
    };
    paths.map(read).collect()
}

/// Whether every thread of a process is stopped.
fn is_stopped(pid: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let mut states = threads.flat_map(|it| std::fs::read_to_string(it.path().join("status")));
    states.all(|status| status.contains("State:\tT"))
}

#[test]
fn a_second_flurmctld_exits_and_changes_nothing() {
    if against_slurm() {
        return skip("needs a Raft data directory");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let client = alice(&cluster);
    let id = client.sbatch(&["-H"], "true");
    let (first, dir) = (cluster.daemon("c1").unwrap(), cluster.folder.join("state/flurm-c1"));
    first.signal("STOP");
    eventually("the controller is stopped", || is_stopped(first.pid).then_some(()).ok_or(()));

    let before = files(&dir);
    let mut second = Command::new(flurm_tests::cluster::binary("flurmctld"));
    second.args(["-D", "--host", "c1"]).env("SLURM_CONF", cluster.slurm_conf());
    let second = second.output().unwrap();
    let message = String::from_utf8_lossy(&second.stderr);
    assert_eq!(second.status.code(), Some(1), "{message}");
    assert!(
        message.contains(&format!("{} is locked: another flurmctld", dir.display())),
        "{message}"
    );
    assert!(files(&dir) == before, "the second process changed the data directory");

    // The lock ends with its process.
    cluster.kill("c1");
    cluster.start_daemon("c1");
    eventually("the controller is back", || client.find_job(id));
    cluster.assert_healthy();
}
