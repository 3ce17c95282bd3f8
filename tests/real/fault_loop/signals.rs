//! Signals to one long job, which counts them.

use std::time::Duration;

use flurm_tests::{Cluster, eventually};

use super::client::{Violations, Workload, is_acknowledged};
use crate::alice;
use crate::execution::signals::{LOG_SIGNALS, logged_until};

/// The job's node. Its daemon is frozen but not killed, because a restart may repeat a signal.
pub(super) const NODE: &str = "n3";

pub(super) struct Signals {
    job: String,
    sent: usize,
    acknowledged: usize,
}

impl Signals {
    pub(super) fn start(cluster: &Cluster) -> Self {
        let job = alice(cluster).sbatch(&["-w", NODE], &format!("exec {LOG_SIGNALS}")).to_string();
        logged_until(cluster, NODE, "ready");
        Self { job, sent: 0, acknowledged: 0 }
    }

    fn send(&self, cluster: &Cluster, signal: &str) -> bool {
        is_acknowledged(&alice(cluster).run("scancel", &["--ctld", "-b", "-s", signal, &self.job]))
    }
}

impl Workload for Signals {
    fn step(&mut self, cluster: &Cluster) -> Duration {
        self.sent += 1;
        self.acknowledged += usize::from(self.send(cluster, "40"));
        Duration::from_millis(200)
    }

    fn check(&self, cluster: &Cluster, violations: &mut Violations) -> String {
        eventually("a last signal is accepted", || {
            self.send(cluster, "41").then_some(()).ok_or(())
        });
        let received = logged_until(cluster, NODE, "41").iter().filter(|it| *it == "40").count();
        let Self { sent, acknowledged, .. } = *self;
        let summary = format!("{acknowledged} of {sent} signals accepted, {received} received");
        violations.require(
            "commands_apply_once",
            (acknowledged..=sent).contains(&received),
            &summary,
        );
        violations.require("work_is_done", acknowledged > 0, &summary);
        summary
    }
}
