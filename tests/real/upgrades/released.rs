//! Upgrades from builds of the releases before 0.4.0, whose daemons stop while their jobs run.

use std::os::unix::fs::symlink;
use std::path::PathBuf;

use flurm_tests::accounting::Accounting;
use flurm_tests::{Cluster, ClusterSpec, skip};

use super::shaped_jobs::{JobSet, cluster_shape, create_gpus};
use super::{flurm, healthy};
use crate::{UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

/// Stops all daemons of a cluster that runs the programs in its `bin`, and starts this build's.
pub(super) fn restart_with_this_build(cluster: &Cluster) {
    let names = [cluster.controller_names(), cluster.node_names()].concat();
    names.iter().for_each(|name| cluster.stop(name));
    std::fs::remove_file(cluster.folder.join("bin")).unwrap();
    names.iter().for_each(|name| cluster.start_daemon(name));
    healthy(cluster);
}

#[test]
fn shaped_jobs_survive_an_upgrade_from_0_2_0() {
    upgrade_from("FLURM_0_2_0_BIN_DIR");
}

#[test]
fn shaped_jobs_survive_an_upgrade_from_0_3_0() {
    upgrade_from("FLURM_0_3_0_BIN_DIR");
}

#[test]
fn the_copy_of_a_converted_store_opens_with_0_3_0() {
    let Some(released) = std::env::var_os("FLURM_0_3_0_BIN_DIR").map(PathBuf::from) else {
        return skip("ci/upgrade builds the earlier releases");
    };
    let shape = ClusterSpec::replicated().nodes(1);
    let cluster = Cluster::prepared(&shape, |dir| symlink(&released, dir.join("bin")).unwrap());
    let (root, client) = (cluster.client(), alice(&cluster));
    let held = client.sbatch(&["-H"], "exit 7");
    restart_with_this_build(&cluster);

    let names = [cluster.controller_names(), cluster.node_names()].concat();
    names.iter().for_each(|name| cluster.stop(name));
    for name in cluster.controller_names() {
        let dir = cluster.folder.join(format!("state/flurm-{name}"));
        let line = format!("cd {}; rm -f log-* snapshot; cp replaced-before-27/* .", dir.display());
        root.run("sh", &["-ec", &line]).ok();
    }
    symlink(&released, cluster.folder.join("bin")).unwrap();
    names.iter().for_each(|name| cluster.start_daemon(name));
    root.run("scontrol", &["release", &held.to_string()]).ok();
    assert_eq!(ended(&client, held).get("ExitCode"), "7:0");
}

/// Upgrades from the programs in the directory that `variable` names.
fn upgrade_from(variable: &str) {
    let Some(released) = std::env::var_os(variable).map(PathBuf::from) else {
        return skip("ci/upgrade builds the earlier releases");
    };
    let shape = cluster_shape().accounting(Accounting::Embedded).line("MessageTimeout=60");
    let cluster = Cluster::prepared(&shape, |dir| {
        create_gpus(dir);
        symlink(&released, dir.join("bin")).unwrap();
    });
    let root = cluster.client();
    let running = JobSet::submit(&cluster, "running").start();
    let pending = JobSet::submit(&cluster, "pending");
    let refusal = flurm(&root, &["upgrade", "apply"]).refused();
    assert!(refusal.contains("stop all controllers and start them with this"), "{refusal}");

    restart_with_this_build(&cluster);
    let converted = JobSet::submit(&cluster, "converted").start();
    // This also compares the replicas, which have replayed the old log.
    flurm(&root, &["upgrade", "apply"]).ok();
    flurm(&root, &["upgrade", "finalize"]).ok();
    running.finish();
    converted.finish();
    pending.start().finish();
    cluster.wait_idle();
    healthy(&cluster);
}

#[test]
fn jobs_keep_running_while_0_1_0_is_replaced() {
    let Some(released) = std::env::var_os("FLURM_0_1_0_BIN_DIR").map(PathBuf::from) else {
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

    restart_with_this_build(&cluster);
    reaches(&client, client.sbatch(&[], "exit 0"), "COMPLETED");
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
