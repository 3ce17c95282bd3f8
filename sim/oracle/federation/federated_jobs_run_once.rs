//! Checks that only one cluster starts a job.

use std::collections::{BTreeMap, BTreeSet};

use super::script_of;
use crate::oracle::Oracle;
use crate::system::cluster_name;
use crate::workload::VIABLE_SITES;
use crate::world::history::{Effect, History, JobProcess, Order};
use crate::world::{MachineId, Nanos};

/// A job starts on a viable cluster, never beside a process of its own, and once per attempt. Only
/// a requeue request or a power loss of its node begins another attempt, so no node may be silent
/// for `SlurmdTimeout`. Source: docs/decisions/federation.md.
pub(in crate::oracle) struct FederatedJobsRunOnce;

#[derive(Default)]
struct Starts<'h> {
    viable: BTreeMap<&'h str, u64>,
    live: Vec<&'h JobProcess>,
    attempts: BTreeSet<(u32, usize, &'h Option<String>)>,
    /// The node of each job's last start, unless it has lost power since.
    ran_on: BTreeMap<u32, MachineId>,
    /// A requeue request is retried, so it can take effect more than once.
    requeued: BTreeSet<u32>,
}

impl<'h> Starts<'h> {
    fn check(&mut self, history: &History, job: u32, script: &'h JobProcess) -> Result<(), String> {
        let place = |machine| {
            let cluster = cluster_name(history.site_of(machine));
            format!("{} of {cluster}", history.machine_name(machine))
        };
        let (site, here) = (history.site_of(script.machine), place(script.machine));
        let viable = script.key.as_deref().and_then(|key| self.viable.get(key));
        if viable.is_some_and(|viable| viable >> site & 1 == 0) {
            return Err(format!("job {job} starts on {here}, which is not viable"));
        }
        if let Some(other) = self.live.iter().find(|other| other.job == script.job) {
            return Err(format!("job {job} starts on {here} and runs on {}", place(other.machine)));
        }
        let earlier = self.ran_on.insert(job, script.machine);
        if let Some(earlier) = earlier.filter(|_| !self.requeued.contains(&job)) {
            let there = place(earlier);
            return Err(format!(
                "job {job} ran on {there}, and starts on {here} without a requeue"
            ));
        }
        match self.attempts.insert((job, site, &script.attempt)) {
            true => Ok(()),
            false => Err(format!("an attempt of job {job} starts twice on {here}")),
        }
    }
}

impl Oracle for FederatedJobsRunOnce {
    const NAME: &'static str = "federated_jobs_run_once";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut starts = Starts::default();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, value } if what == VIABLE_SITES => {
                    starts.viable.insert(who, *value);
                }
                Effect::Started(process) => {
                    if let Some(job) = script_of(process) {
                        starts.check(history, job, process).map_err(|text| (*at, text))?;
                    }
                    starts.live.push(process);
                }
                Effect::Gone(process, _) => starts.live.retain(|other| *other != process),
                Effect::PowerLost(machine) => starts.ran_on.retain(|_, node| node != machine),
                Effect::Ordering(Order::Requeue(job)) => {
                    starts.requeued.insert(*job);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::{HistoryBuilder, on};

    fn verdict(history: &HistoryBuilder) -> String {
        history.verdict::<FederatedJobsRunOnce>()
    }

    fn ran() -> HistoryBuilder {
        HistoryBuilder::federated().starts(&on(1, 7, "a")).ends(&on(1, 7, "a"), 0)
    }

    #[test]
    fn a_requeue_does_not_excuse_two_clusters_at_once() {
        let history = HistoryBuilder::federated().starts(&on(1, 7, "a"));
        let history = history.then(Effect::Ordering(Order::Requeue(7))).starts(&on(2, 7, "b"));
        assert_eq!(verdict(&history), "job 7 starts on n2 of sim2 and runs on n1 of sim");
    }

    #[test]
    fn a_second_start_needs_a_requeue_or_a_power_loss_of_its_node() {
        let after = |cause| verdict(&ran().then(cause).starts(&on(2, 7, "b")));
        assert_eq!(after(Effect::Ordering(Order::Requeue(7))), "fine");
        assert_eq!(after(Effect::PowerLost(MachineId(1))), "fine");
        let text = "job 7 ran on n1 of sim, and starts on n2 of sim2 without a requeue";
        assert_eq!(after(Effect::PowerLost(MachineId(2))), text);
    }

    #[test]
    fn an_attempt_starts_once() {
        let history = ran().then(Effect::PowerLost(MachineId(1))).starts(&on(1, 7, "a"));
        assert_eq!(verdict(&history), "an attempt of job 7 starts twice on n1 of sim");
    }

    #[test]
    fn a_job_starts_on_a_viable_cluster() {
        let limited = || HistoryBuilder::federated().observed("k7", VIABLE_SITES, 0b10);
        assert_eq!(verdict(&limited().starts(&on(2, 7, "a"))), "fine");
        let text = "job 7 starts on n1 of sim, which is not viable";
        assert_eq!(verdict(&limited().starts(&on(1, 7, "a"))), text);
    }
}
