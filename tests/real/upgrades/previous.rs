//! Rolling upgrades from builds of earlier releases. 0.2.0 shapes jobs and steps by other rules.

use std::path::{Path, PathBuf};

use flurm_tests::accounting::Accounting;
use flurm_tests::cluster::binary;
use flurm_tests::process::Daemon;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use super::rolling::{VERSION_0_2_0, VERSION_0_3_0, assert_versions, own_version, put_script};
use super::shaped_jobs::{JobSet, cluster_shape, create_gpus};
use super::{flurm, healthy, under_load};
use crate::{alice, first_text};

const ALL: &[&str] = &["c1", "c2", "c3", "n1", "n2"];

/// The name of each phase, the daemons that run this build in it, and the number of its leader.
const PHASES: [(&str, &[&str], u8); 4] = [
    ("old-leader", &["c2", "n1"], 3),
    ("new-leader", &["c1", "c2", "n1"], 2),
    ("rolled-back", &[], 3),
    ("upgraded", ALL, 2),
];

/// Installs this build for the `upgraded` daemons, and the one in `previous` for the others. All
/// start by the same paths, so a script chooses by the daemon's name among its arguments.
fn install(dir: &Path, previous: &Path, upgraded: &[&str]) {
    for program in ["flurmctld", "flurmd"] {
        let script = format!(
            "program='{}'\n\
             for name in {}; do [[ \" $* \" != *\" $name \"* ]] || program='{}'; done\n\
             exec -a \"$0\" \"$program\" \"$@\"",
            previous.join(program).display(),
            upgraded.join(" "),
            binary(program).display(),
        );
        put_script(dir, program, &script);
    }
}

/// Reloads every daemon. That fails unless the controllers' state digests agree.
#[track_caller]
fn reload_and_compare(cluster: &Cluster) {
    healthy(cluster);
    flurm(&cluster.client(), &["upgrade", "apply"]).ok();
}

fn transfer_leadership(cluster: &Cluster, number: u8) {
    cluster.client().run("scontrol", &["takeover", &(number - 1).to_string()]).ok();
    eventually(&format!("c{number} leads"), || {
        let leader = cluster.wait_leader();
        if leader == format!("c{number}") { Ok(()) } else { Err(leader) }
    });
}

#[test]
fn shaped_jobs_survive_a_rolling_upgrade_from_0_2_0() {
    upgrade_from("FLURM_PREVIOUS_BIN_DIR", VERSION_0_2_0);
}

#[test]
fn shaped_jobs_survive_a_rolling_upgrade_from_0_3_0() {
    upgrade_from("FLURM_0_3_0_BIN_DIR", VERSION_0_3_0);
}

#[test]
fn jobs_get_slurms_cgroup_paths_once_no_rollback_is_possible() {
    let Some(previous) = std::env::var_os("FLURM_0_3_0_BIN_DIR").map(PathBuf::from) else {
        return skip("ci/upgrade builds the earlier releases");
    };
    let shape = ClusterSpec::small().controllers(3).line("ProctrackType=proctrack/cgroup");
    let cluster = Cluster::prepared(&shape, |dir| install(dir, &previous, &[]));
    let client = alice(&cluster);
    let switch = |upgraded| {
        install(&cluster.folder, &previous, upgraded);
        reload_and_compare(&cluster);
    };
    let start = |name: &str| {
        let id = client.sbatch(&["-w", "n1"], &format!("echo $$ > {name}; sleep 1000"));
        (id, first_text(&cluster.work().join(name)).trim().parse().unwrap())
    };
    let cancel = |(id, pid): (u32, u32)| {
        let script = Daemon::found(pid).expect("the job has survived");
        client.run("scancel", &[&id.to_string()]).ok();
        script.wait_gone();
    };
    let has_slurms_paths =
        || client.run("srun", &["-w", "n2", "cat", "/proc/self/cgroup"]).ok().contains("/step_0");
    let old = start("old");
    switch(ALL);
    let new = start("new");
    assert!(!has_slurms_paths());
    switch(&[]);
    cancel(new);
    switch(ALL);
    flurm(&cluster.client(), &["upgrade", "finalize"]).ok();
    eventually("new jobs have Slurm's paths", || has_slurms_paths().then_some(()).ok_or("not yet"));
    cancel(old);
    cluster.wait_idle();
}

/// Upgrades from the programs in the directory that `variable` names, which have `version`.
fn upgrade_from(variable: &str, version: u8) {
    let Some(previous) = std::env::var_os(variable).map(PathBuf::from) else {
        return skip("ci/upgrade builds the earlier releases");
    };
    // Clients wait while a reloaded controller replays its log, which is slow in a debug build.
    let shape = cluster_shape().accounting(Accounting::Embedded).line("MessageTimeout=60");
    let cluster = Cluster::prepared(&shape, |dir| {
        create_gpus(dir);
        install(dir, &previous, &[]);
    });
    healthy(&cluster);
    assert_versions(&cluster, version, version, ALL.len());
    let running_throughout = JobSet::submit(&cluster, "running-throughout").start();
    let pending_throughout = JobSet::submit(&cluster, "pending-throughout");
    // These jobs are submitted in one phase, start in the next, and end in the one after it.
    let mut running = JobSet::submit(&cluster, "running").start();
    let mut pending = JobSet::submit(&cluster, "pending");

    under_load(&cluster, || {
        for (phase, upgraded, leader) in PHASES {
            println!("phase {phase}");
            install(&cluster.folder, &previous, upgraded);
            reload_and_compare(&cluster);
            assert_versions(&cluster, version, own_version(), upgraded.len());
            transfer_leadership(&cluster, leader);
            running.finish();
            running = pending.start();
            pending = JobSet::submit(&cluster, phase);
            if (1..ALL.len()).contains(&upgraded.len()) {
                // The state holds the resources of a step only while it runs.
                reload_and_compare(&cluster);
                let refusal = flurm(&cluster.client(), &["upgrade", "finalize"]).refused();
                assert!(refusal.contains("c3, n2 first"), "{refusal}");
            }
        }

        println!("phase finalized");
        flurm(&cluster.client(), &["upgrade", "finalize"]).ok();
        assert_versions(&cluster, own_version(), own_version(), ALL.len());
        let finalized = JobSet::submit(&cluster, "finalized").start();
        reload_and_compare(&cluster);
        for jobs in [running_throughout, running, finalized] {
            jobs.finish();
        }
        for jobs in [pending_throughout, pending] {
            jobs.start().finish();
        }
    });
    cluster.wait_idle();
    healthy(&cluster);
    // The PIDs have not changed.
    cluster.assert_healthy();
}
