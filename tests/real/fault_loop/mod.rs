//! The mixed fault loop of `ci/nightly`; see `docs/development/fault-loop.md`.
//!
//! Concurrent clients record what was acknowledged while daemons are killed, frozen and wiped. Once
//! the cluster has healed, each compares its record with the cluster. The seed fixes the faults and
//! each client's requests, but not their interleaving.

mod accounts;
mod backups;
mod client;
mod faults;
mod jobs;
mod leases;
mod reservations;
mod signals;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, Release, eventually, seed, skip};

use self::client::{Dice, Violations, Workload};
use self::faults::Faults;
use crate::upgrades::rolling::{install, own_version};
use crate::upgrades::{flurm, healthy};

/// Stops the workloads when dropped, so also after a panic.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Runs each workload on its own thread for the duration of `work`.
fn under_load(cluster: &Cluster, workloads: &mut [Box<dyn Workload>], work: impl FnOnce()) {
    let is_done = &AtomicBool::new(false);
    thread::scope(|scope| {
        for workload in workloads {
            scope.spawn(move || {
                while !is_done.load(Ordering::Acquire) {
                    let pause = workload.step(cluster);
                    thread::sleep(pause);
                }
            });
        }
        let _stop = Stop(is_done);
        work();
    });
}

/// Upgrades, rolls back, upgrades and finalizes, each during a fault. As the guide prescribes, a
/// command that the fault stops is run again.
fn upgrade(cluster: &Cluster, faults: &mut Faults) {
    let new = own_version();
    for (version, action) in [(new, "apply"), (new - 1, "apply"), (new, "apply"), (new, "finalize")]
    {
        println!("flurm upgrade {action}, with binaries of cluster version {version}");
        install(&cluster.folder, version);
        let run = || flurm(&cluster.client(), &["upgrade", action]);
        let first = thread::scope(|scope| {
            let running = scope.spawn(run);
            faults.strike(cluster);
            running.join().unwrap()
        });
        if first.status != 0 {
            println!("stopped: {}", first.err.trim());
            eventually("the upgrade command succeeds", || {
                let ran = run();
                if ran.status == 0 { Ok(()) } else { Err(ran) }
            });
        }
    }
    let status = flurm(&cluster.client(), &["upgrade", "status"]).ok();
    assert!(status.starts_with(&format!("Cluster version: {new}\n")), "{status}");
}

fn shape(storage: Accounting) -> ClusterSpec {
    let shape = ClusterSpec::replicated().nodes(3).cpus(10).accounting(storage);
    shape.line("MinJobAge=86400").line(leases::CONF)
}

fn run(storage: Accounting) {
    let Some(count) = std::env::var("FLURM_FAULTS").ok().filter(|_| !against_slurm()) else {
        return skip("runs in ci/nightly fault-loop");
    };
    let count: u32 = count.parse().expect("FLURM_FAULTS must be a number");
    let dice = |user: &str| Dice::new(&format!("{} {} {user}", seed(), storage.name()));
    let cluster = Cluster::prepared(&shape(storage), |dir| {
        install(dir, own_version() - 1);
        let conf = std::fs::read_to_string(dir.join("flurm.conf")).unwrap();
        std::fs::write(dir.join("flurm.conf"), conf + "SnapshotEvery=200\n").unwrap();
    });
    healthy(&cluster);
    let mut faults = Faults::new(dice("faults"));
    let mut workloads: Vec<Box<dyn Workload>> = vec![
        Box::new(jobs::Jobs::new(dice("jobs"))),
        Box::new(backups::Backups::default()),
        Box::new(leases::Leases::start(&cluster)),
    ];
    under_load(&cluster, &mut workloads, || upgrade(&cluster, &mut faults));

    // These rely on request keys, which the previous cluster version may lack.
    // With several clients, most failures of a leader find a command between commit and reply.
    for prefix in ["p", "q", "r", "s"] {
        workloads.push(Box::new(reservations::Reservations::new(prefix, dice(prefix))));
    }
    workloads.push(Box::new(signals::Signals::start(&cluster)));
    if storage != Accounting::None {
        workloads.push(Box::new(accounts::Accounts::new(dice("accounts"))));
    }
    under_load(&cluster, &mut workloads, || (0..count).for_each(|_| faults.strike(&cluster)));

    let mut violations = Violations::default();
    let done: Vec<_> = workloads.iter().map(|it| it.check(&cluster, &mut violations)).collect();
    println!("\nCI: {}: {} faults; {}", storage.name(), faults.count(), done.join("; "));
    violations.assert_none();
    // A reload makes the replicas compare their states.
    flurm(&cluster.client(), &["upgrade", "apply"]).ok();
    healthy(&cluster);
    cluster.assert_healthy();
}

#[test]
fn without_accounting() {
    run(Accounting::None);
}

#[test]
fn with_embedded_storage() {
    run(Accounting::Embedded);
}

#[test]
fn with_sqlite() {
    run(Accounting::Sqlite);
}

#[test]
fn with_postgresql() {
    run(Accounting::Postgres);
}

#[test]
fn with_two_flurmdbd() {
    run(Accounting::PostgresPair);
}

#[test]
fn with_slurmdbd() {
    run(Accounting::Slurmdbd(Release::V22_05));
}
