//! A job with leases and a plain job, which run side by side on all nodes under all faults.

use std::time::Duration;

use flurm_tests::{Cluster, Release};

use super::client::{Violations, Workload};
use crate::{alice, reaches};

/// The lease outlasts the longest freeze of a node daemon.
pub(super) const CONF: &str = "SlurmctldParameters=enable_expedited_requeue,job_lease=20";

pub(super) struct Leases([u32; 2]);

impl Leases {
    pub(super) fn start(cluster: &Cluster) -> Self {
        let client = alice(cluster).release(Release::V26_05);
        Self([("leased", "--requeue=expedite"), ("plain", "--requeue")].map(|(name, option)| {
            let script = format!("srun sh -c 'echo >> {name}.starts; exec sleep infinity'");
            let job = client.sbatch(&["-J", name, "-N3", option], &script);
            reaches(&client, job, "RUNNING");
            flurm_tests::eventually("the tasks run", || match starts(cluster, name) {
                3 => Ok(()),
                count => Err(count),
            });
            job
        }))
    }
}

fn starts(cluster: &Cluster, name: &str) -> usize {
    std::fs::read(cluster.work().join(format!("{name}.starts"))).unwrap_or_default().len()
}

impl Workload for Leases {
    fn step(&mut self, _: &Cluster) -> Duration {
        Duration::from_secs(1)
    }

    fn check(&self, cluster: &Cluster, violations: &mut Violations) -> String {
        for (id, name) in self.0.into_iter().zip(["leased", "plain"]) {
            let job = alice(cluster).job(id);
            let found = (job.get("JobState"), job.get("Restarts"), starts(cluster, name));
            violations.require("connected_jobs_keep_running", found == ("RUNNING", "0", 3), found);
            alice(cluster).run("scancel", &[&id.to_string()]).ok();
        }
        "a leased and a plain job".to_owned()
    }
}
