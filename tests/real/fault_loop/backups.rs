//! Backups. Some are restored on a new cluster, and must hold what was listed before they began.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use flurm_tests::{Accounting, Cluster};

use super::client::{Violations, Workload};
use super::jobs::queue;
use crate::upgrades::flurm;

/// Number of backups that are restored, spread over the run.
const RESTORED_MAX: usize = 4;

struct Backup {
    file: PathBuf,
    queued: BTreeSet<String>,
    recorded: BTreeSet<String>,
}

/// Returns the names of the completed jobs in embedded storage, which backups include.
fn recorded(cluster: &Cluster) -> BTreeSet<String> {
    if cluster.accounting() != Accounting::Embedded {
        return BTreeSet::new();
    }
    let ran = cluster.client().run("sacct", &["-anPX", "-S", "now-2days", "-o", "JobName,State"]);
    ran.out.lines().filter_map(|line| line.strip_suffix("|COMPLETED")).map(str::to_owned).collect()
}

impl Backup {
    /// Restores on one controller with keys of its own and no nodes, so that no job runs again.
    fn check(&self, source: &Cluster, violations: &mut Violations) {
        let is_embedded = source.accounting() == Accounting::Embedded;
        let shape = super::shape(if is_embedded { Accounting::Embedded } else { Accounting::None });
        let dir = format!("flurm-restored-{}", source.folder.file_name().unwrap().display());
        let cluster = Cluster::lay_out(&shape.controllers(1), &source.folder.with_file_name(dir));
        let file = self.file.to_str().unwrap();
        let ran = flurm(&cluster.client(), &["restore", file, "--host", "c1", "--yes"]);
        if ran.status != 0 {
            return violations.require("backups_are_whole", false, ran);
        }
        cluster.start_daemon("c1");
        let queued = queue(&cluster.client()).into_keys().collect();
        violations.settle(|found| {
            let recorded = recorded(&cluster);
            let lost = [&self.queued - &queued, &self.recorded - &recorded];
            found.require("backups_are_whole", lost.iter().all(BTreeSet::is_empty), (file, &lost));
        });
    }
}

#[derive(Default)]
pub(super) struct Backups(Vec<Backup>);

impl Workload for Backups {
    fn step(&mut self, cluster: &Cluster) -> Duration {
        let file = cluster.folder.join(format!("{}.bak", self.0.len()));
        let (queued, recorded) =
            (queue(&cluster.client()).into_keys().collect(), recorded(cluster));
        if flurm(&cluster.client(), &["backup", file.to_str().unwrap()]).status == 0 {
            self.0.push(Backup { file, queued, recorded });
        }
        Duration::from_secs(4)
    }

    fn check(&self, cluster: &Cluster, violations: &mut Violations) -> String {
        violations.require("work_is_done", !self.0.is_empty(), "no backup succeeded");
        for backup in self.0.iter().rev().step_by(self.0.len().div_ceil(RESTORED_MAX).max(1)) {
            backup.check(cluster, violations);
        }
        format!("{} backups", self.0.len())
    }
}
