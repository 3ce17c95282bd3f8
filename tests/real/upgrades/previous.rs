//! The rolling upgrade from a build of release 0.4.0.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use flurm_tests::accounting::Accounting;
use flurm_tests::cluster::binary;
use flurm_tests::{Cluster, eventually, skip};

use super::rolling::{assert_versions, own_version, put_script};
use super::shaped_jobs::{JobSet, cluster_shape, create_gpus};
use super::{flurm, healthy, under_load};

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

/// Waits until each of the controllers has written a snapshot, which the load makes them do.
fn await_snapshots(cluster: &Cluster, controllers: &[&str]) {
    let begun = SystemTime::now();
    for name in controllers {
        let path = cluster.folder.join(format!("state/flurm-{name}/snapshot"));
        eventually(&format!("{name} writes a snapshot"), || {
            let written = path.metadata().and_then(|file| file.modified()).ok();
            (written > Some(begun)).then_some(()).ok_or(written)
        });
    }
}

#[test]
fn shaped_jobs_survive_a_rolling_upgrade_from_0_4_0() {
    let Some(previous) = std::env::var_os("FLURM_0_4_0_BIN_DIR").map(PathBuf::from) else {
        return skip("ci/upgrade builds the earlier releases");
    };
    let version = 27;
    // Clients wait while a reloaded controller replays its log, which is slow in a debug build.
    let shape = cluster_shape().accounting(Accounting::Embedded).line("MessageTimeout=60");
    let cluster = Cluster::prepared(&shape, |dir| {
        create_gpus(dir);
        install(dir, &previous, &[]);
        let path = dir.join("flurm.conf");
        std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + "SnapshotEvery=100\n")
            .unwrap();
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
                // The rollback then reads what this build has written.
                await_snapshots(&cluster, &upgraded[..upgraded.len() - 1]);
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
