//! An upgrade keeps the order of the queue and the access rules of 0.2.0.

use std::os::unix::fs::symlink;
use std::path::PathBuf;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use super::archives::unpack;
use super::released::restart_with_this_build;
use super::{flurm, healthy};
use crate::{alice, reaches};

const BASIC: &str = "PriorityType=priority/basic";

fn shape() -> ClusterSpec {
    ClusterSpec::small()
        .nodes(1)
        .partition("PartitionName=closed Nodes=ALL State=DOWN")
        .partition("PartitionName=lab Nodes=ALL AllowAccounts=science")
}

fn edit(cluster: &Cluster, file: &str, change: impl FnOnce(String) -> String) {
    let path = cluster.folder.join(file);
    std::fs::write(&path, change(std::fs::read_to_string(&path).unwrap())).unwrap();
}

/// Fills the queue, and returns the ID of a running job.
fn submit_jobs(cluster: &Cluster) -> String {
    let (root, client) = (cluster.client(), alice(cluster));
    let running = client.sbatch(&[], "sleep 600");
    reaches(&client, running, "RUNNING");
    let queue = |name, nice| client.sbatch(&["-p", "closed", "-J", name, nice], "true").to_string();
    queue("nice", "--nice=10000");
    let demoted = queue("demoted", "--nice=0");
    queue("plain", "--nice=0");
    root.run("scontrol", &["top", &queue("urgent", "--nice=0")]).ok();
    root.run("scontrol", &["update", "job", &demoted, "priority=5"]).ok();
    running.to_string()
}

/// Checks the rules of 0.2.0 on the jobs of [`submit_jobs`] and on new ones.
#[track_caller]
fn assert_policies(cluster: &Cluster, running: &str) {
    let client = alice(cluster);
    let later = client.sbatch(&["-p", "closed", "-J", "later"], "true");
    let order = client.run("squeue", &["-h", "-p", "closed", "-S", "-p,i", "-o", "%j"]).ok();
    assert_eq!(Vec::from_iter(order.lines()), ["urgent", "plain", "later", "nice", "demoted"]);
    client.run("scancel", &[&later.to_string()]).ok();
    let refusal = client.try_sbatch(&["-p", "lab", "-A", "arts"], "true").refused();
    assert!(refusal.contains("Invalid account"), "{refusal}");
    client.sbatch(&["-p", "lab", "-A", "science", "-H"], "true");
    let refusal = client.run("scontrol", &["suspend", running]).refused();
    assert!(refusal.contains("denied"), "{refusal}");
}

fn priority_type(cluster: &Cluster) -> String {
    let config = cluster.client().run("scontrol", &["show", "config"]).ok();
    let line = config.lines().find(|line| line.starts_with("PriorityType")).unwrap();
    line.replace(' ', "")
}

/// Finalizes a cluster that runs this build, and checks its policies until the files change them.
fn finalize_and_check(cluster: &Cluster, running: &str) {
    let root = cluster.client();
    assert_policies(cluster, running);
    flurm(&root, &["upgrade", "finalize"]).ok();
    root.run("scontrol", &["reconfigure"]).ok();
    assert_policies(cluster, running);
    assert_eq!(priority_type(cluster), BASIC);

    edit(cluster, "slurm.conf", |text| text + "\nPriorityType=priority/multifactor\n");
    cluster.controller_names().iter().for_each(|name| cluster.stop(name));
    cluster.controller_names().iter().for_each(|name| cluster.start_daemon(name));
    eventually("the restart applies the new line", || match priority_type(cluster) {
        line if line == BASIC => Err(line),
        _ => Ok(()),
    });
    assert!(alice(cluster).try_sbatch(&["-p", "lab"], "true").refused().contains("account"));
    root.run("scancel", &[running]).ok();
}

#[test]
fn a_stored_cluster_of_0_2_0_keeps_its_policies() {
    if against_slurm() {
        return skip("needs FLURM's data directories");
    }
    let cluster = unpack("0.2.0-log", &shape().nodes(2).line("Licenses=solver:4"), "policy");
    cluster.start_all();
    healthy(&cluster);
    finalize_and_check(&cluster, &submit_jobs(&cluster));
}

#[test]
fn an_upgrade_from_0_2_0_keeps_its_policies() {
    let Some(released) = std::env::var_os("FLURM_0_2_0_BIN_DIR").map(PathBuf::from) else {
        return skip("ci/upgrade builds release 0.2.0");
    };
    let shape = shape().controllers(3);
    let cluster = Cluster::prepared(&shape, |dir| symlink(&released, dir.join("bin")).unwrap());
    let running = submit_jobs(&cluster);
    assert_policies(&cluster, &running);
    restart_with_this_build(&cluster);
    finalize_and_check(&cluster, &running);
}

#[test]
fn apply_reloads_no_daemon_while_a_line_is_refused() {
    if against_slurm() {
        return skip("needs hot reloads");
    }
    let cluster = Cluster::start(&shape());
    for (line, error) in [
        ("AuthAltParameters=use_jwt_client_ids", "`use_jwt_client_ids` is refused"),
        ("MaxJobCount=many", "no daemon was reloaded, because this release refuses"),
    ] {
        edit(&cluster, "slurm.conf", |text| format!("{text}\n{line}\n"));
        let stopped = flurm(&cluster.client(), &["upgrade", "apply"]);
        assert_eq!(stopped.out, "", "a daemon was reloaded");
        let refusal = stopped.refused();
        assert!(refusal.contains("slurm.conf:") && refusal.contains(error), "{refusal}");
        edit(&cluster, "slurm.conf", |text| text.replace(line, ""));
    }
    flurm(&cluster.client(), &["upgrade", "apply", "--accept", "preemption-order"]).ok();
}
