//! The interface of the loop's workloads.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use flurm_tests::wait::PATIENCE;
use flurm_tests::{Accounting, Client, Cluster, Ran, seed};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use sha2::{Digest, Sha256};

/// A client that remembers what the cluster has acknowledged.
pub(super) trait Workload: Send {
    /// Sends the next requests, and returns the pause that follows them.
    fn step(&mut self, cluster: &Cluster) -> Duration;

    /// Checks the healed cluster, and returns a summary of the work done.
    fn check(&self, cluster: &Cluster, violations: &mut Violations) -> String;
}

/// A seeded source of choices.
pub(super) struct Dice(ChaCha8Rng);

impl Dice {
    pub(super) fn new(seed: &str) -> Self {
        Self(ChaCha8Rng::from_seed(Sha256::digest(seed).into()))
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0.next_u32() as usize % limit
    }

    pub(super) fn millis(&mut self, limit: u64) -> Duration {
        Duration::from_millis(self.0.next_u64() % limit)
    }
}

/// The guarantees that did not hold. `ci/nightly` searches the output for their names.
#[derive(Default)]
pub(super) struct Violations(Vec<String>);

impl Violations {
    pub(super) fn require(&mut self, guarantee: &str, holds: bool, evidence: impl Debug) {
        if !holds {
            self.0.push(format!("violated {guarantee}: {evidence:?}"));
        }
    }

    /// Repeats a check of something that is only eventually true, up to the usual deadline.
    pub(super) fn settle(&mut self, check: impl Fn(&mut Self)) {
        let began = Instant::now();
        loop {
            let mut found = Self::default();
            check(&mut found);
            if found.0.is_empty() || began.elapsed() > PATIENCE {
                return self.0.extend(found.0);
            }
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    pub(super) fn assert_none(&self) {
        assert!(self.0.is_empty(), "FLURM_SEED={}\n{}", seed(), self.0.join("\n"));
    }
}

/// Whether a command succeeded. sacctmgr and scancel exit with 0 after some errors. Any other
/// command may or may not have taken effect.
pub(super) fn is_acknowledged(ran: &Ran) -> bool {
    let is_fatal = |line: &str| line.contains("error") && !line.contains("Connection refused");
    ran.status == 0 && !ran.err.lines().any(is_fatal)
}

/// Returns, for each server of the accounting protocol, its address and a client that asks only it.
pub(super) fn stores(cluster: &Cluster) -> Vec<(String, Client)> {
    let count = match cluster.accounting() {
        Accounting::Embedded => usize::from(cluster.controllers),
        other => other.dbd_names().len(),
    };
    let conf = std::fs::read_to_string(cluster.slurm_conf()).unwrap();
    let conf = conf.replace("AccountingStorageBackupHost=", "#");
    let store = |number| {
        let address = format!("127.0.0.{number}");
        let path = cluster.folder.join(format!("store{number}.conf"));
        let text = conf.replace("StorageHost=127.0.0.1", &format!("StorageHost={address}"));
        std::fs::write(&path, text).unwrap();
        // slurmdbd refuses the clients of a later release.
        let release = cluster.client().of_release();
        (address, Client::new(&path, &cluster.work()).release(release))
    };
    (1..=count).map(store).collect()
}
