//! The upgrade from release 0.1.0, which has no cluster version.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use flurm_tests::client::repository;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, skip};

use super::{flurm, healthy};
use crate::{UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

/// `record.sh` wrote the archive, and shows what it holds.
#[test]
fn the_data_and_spool_directories_of_0_1_0_open_whole() {
    if against_slurm() {
        return skip("needs FLURM's data directories");
    }
    let dir = std::env::temp_dir().join(format!("flurm-{}-released", std::process::id()));
    let cluster =
        Cluster::lay_out(&ClusterSpec::small().nodes(2).line("MinJobAge=2000000000"), &dir);
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(repository().join("tests/real/upgrades/0.1.0.tar.gz")).arg("-C").arg(&dir);
    assert!(tar.args(["state", "spool"]).status().unwrap().success());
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

#[test]
fn jobs_keep_running_while_0_1_0_is_replaced() {
    let Some(released) = std::env::var_os("FLURM_RELEASED_BIN_DIR").map(PathBuf::from) else {
        return skip("ci/upgrade builds release 0.1.0");
    };
    let cluster = Cluster::prepared(&ClusterSpec::replicated().nodes(1).cpus(4), |dir| {
        symlink(&released, dir.join("bin")).unwrap();
    });
    let (root, client) = (cluster.client(), alice(&cluster));
    let step = format!(
        "srun sh -c 'trap \"echo > signalled\" USR1; echo > began; {UNTIL_FINISHED}; exit 7'"
    );
    let (running, killed) = (client.sbatch(&[], &step), client.sbatch(&[], "srun sleep 300"));
    first_text(&cluster.work().join("began"));
    reaches(&client, killed, "RUNNING");
    let held = client.sbatch(&["-H"], "exit 0");

    std::fs::remove_file(cluster.folder.join("bin")).unwrap();
    cluster.controller_names().iter().for_each(|name| cluster.stop(name));
    cluster.controller_names().iter().for_each(|name| cluster.start_daemon(name));
    healthy(&cluster);
    assert!(flurm(&root, &["upgrade", "status"]).ok().contains("FLURM 0.1.0"));
    reaches(&client, client.sbatch(&[], "exit 0"), "COMPLETED");
    cluster.stop("n1");
    cluster.start_daemon("n1");
    // This also compares the replicas, which have replayed the old log.
    flurm(&root, &["upgrade", "apply"]).ok();
    flurm(&root, &["upgrade", "finalize"]).ok();

    client.run("scancel", &["--signal=USR1", &format!("{running}.0")]).ok();
    first_text(&cluster.work().join("signalled"));
    client.run("scancel", &[&killed.to_string()]).ok();
    finish(&cluster, running);
    let record = ended(&client, running);
    assert_eq!((record.get("ExitCode"), record.get("Restarts")), ("7:0", "0"));
    root.run("scontrol", &["release", &held.to_string()]).ok();
    reaches(&client, held, "COMPLETED");
    cluster.wait_idle();
}
