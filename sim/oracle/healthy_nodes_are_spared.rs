//! Checks that faults elsewhere neither take healthy nodes out of service nor end their jobs.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Hostlist;

use super::nothing_is_disturbed::NothingIsDisturbed;
use super::{Oracle, SICK, state};
use crate::world::Nanos;
use crate::world::history::{Effect, Gone, History, Order, SeenNode};

/// A node is healthy unless it has lost power, was observed as [`SICK`] or was set DOWN by an
/// operator. It is never listed as DOWN or left out, and a job that has only healthy nodes is not
/// killed without cause and does not end as `NODE_FAIL`. While all nodes are healthy,
/// [`NothingIsDisturbed`] holds too. Source: `SlurmdTimeout` in slurm.conf(5).
pub(super) struct HealthyNodesAreSpared;

const NODE_FAIL: u32 = 7;
const NODE_BASE: u32 = 0xf;
const NODE_DOWN: u32 = 1;

#[derive(Default)]
struct Seen<'a> {
    sick: BTreeSet<&'a str>,
    /// Jobs that were cancelled or requeued on request.
    touched: BTreeSet<u32>,
    /// Keys of the submissions that have a time limit.
    limited: BTreeSet<&'a str>,
    /// The nodes on which each job was listed or had a process.
    nodes: BTreeMap<u32, BTreeSet<String>>,
}

impl<'a> Seen<'a> {
    fn note(&mut self, history: &'a History, effect: &'a Effect) {
        match effect {
            Effect::Observed { who, what, .. } if what == SICK => self.sick.extend([who.as_str()]),
            Effect::Ordering(Order::Down(node)) => self.sick.extend([node.as_str()]),
            Effect::PowerLost(machine) => {
                self.sick.extend(history.machines.get(machine).map(|(name, ..)| name.as_str()));
            }
            Effect::Cancelling { job } | Effect::Ordering(Order::Requeue(job)) => {
                self.touched.insert(*job);
            }
            Effect::Wanted { key, time_limit_min: Some(_), .. } => {
                self.limited.insert(key);
            }
            Effect::Started(process) => {
                let Some(job) = process.job else { return };
                let node = history.machine_name(process.machine).to_owned();
                self.nodes.entry(job).or_default().insert(node);
            }
            Effect::Listed { jobs, .. } => {
                for job in jobs {
                    let Ok(nodes) = Hostlist::parse(&job.nodes) else { continue };
                    self.nodes.entry(job.job).or_default().extend(nodes.iter());
                }
            }
            _ => {}
        }
    }

    /// Whether nothing has happened to the job or to any of its known nodes.
    fn is_protected(&self, job: u32) -> bool {
        let healthy = |nodes: &BTreeSet<String>| {
            !nodes.is_empty() && nodes.iter().all(|node| !self.sick.contains(node.as_str()))
        };
        !self.touched.contains(&job) && self.nodes.get(&job).is_some_and(healthy)
    }

    fn check_nodes(&self, history: &History, listed: &[SeenNode]) -> Option<String> {
        let states: BTreeMap<&str, u32> =
            listed.iter().map(|node| (node.name.as_str(), node.state & NODE_BASE)).collect();
        let names = history.machines.values().map(|(name, ..)| name.as_str());
        names.filter(|name| !self.sick.contains(name)).find_map(|name| match states.get(name) {
            None => Some(format!("healthy node {name} is no longer listed")),
            Some(&NODE_DOWN) => Some(format!("healthy node {name} is DOWN")),
            Some(_) => None,
        })
    }

    fn check(&self, history: &History, effect: &Effect) -> Option<String> {
        match effect {
            Effect::NodesListed { nodes, .. } => self.check_nodes(history, nodes),
            Effect::Listed { jobs, .. } => {
                let mut failed = jobs.iter().filter(|job| state::base(job.state) == NODE_FAIL);
                let job = failed.find(|job| self.is_protected(job.job))?;
                Some(format!("job {} is NODE_FAIL, but its nodes are healthy", job.job))
            }
            Effect::Gone(process, Gone::Ended(status)) if status & 0x7f != 0 => {
                let is_script = !process.left_behind && process.task.is_none();
                let limited = process.key.as_deref().is_some_and(|key| self.limited.contains(key));
                let job =
                    process.job.filter(|job| is_script && !limited && self.is_protected(*job))?;
                Some(format!(
                    "job {job} was killed on healthy {}",
                    history.machine_name(process.machine)
                ))
            }
            _ => None,
        }
    }
}

impl Oracle for HealthyNodesAreSpared {
    const NAME: &'static str = "healthy_nodes_are_spared";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut seen = Seen::default();
        for (at, effect) in history.effects() {
            seen.note(history, effect);
            if let Some(text) = seen.check(history, effect) {
                return Err((*at, text));
            }
        }
        if seen.sick.is_empty() { NothingIsDisturbed::judge(history) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on, seen};
    use super::*;
    use crate::world::history::SeenJob;

    fn with_sick_n2() -> HistoryBuilder {
        HistoryBuilder::new().then(Effect::Observed {
            who: "n2".into(),
            what: SICK.into(),
            value: 1,
        })
    }

    #[test]
    fn only_a_sick_node_may_be_down_or_missing() {
        let verdict = |name: &str, state| {
            let nodes = vec![SeenNode { name: name.into(), state }];
            with_sick_n2()
                .then(Effect::NodesListed { client: 1, nodes })
                .verdict::<HealthyNodesAreSpared>()
        };
        assert_eq!(verdict("n1", 2), "fine");
        assert_eq!(verdict("n1", NODE_DOWN), "healthy node n1 is DOWN");
        assert_eq!(verdict("n2", 2), "healthy node n1 is no longer listed");
    }

    #[test]
    fn only_a_job_with_a_sick_node_may_be_ended() {
        let killed = |node| with_sick_n2().starts(&on(node, 7, "a")).ends(&on(node, 7, "a"), 9);
        assert_eq!(killed(2).verdict::<HealthyNodesAreSpared>(), "fine");
        assert_eq!(killed(1).verdict::<HealthyNodesAreSpared>(), "job 7 was killed on healthy n1");
        let failed = |nodes: &str| {
            let job = SeenJob { nodes: nodes.into(), ..seen(7, NODE_FAIL) };
            with_sick_n2().listed(1, &[job]).verdict::<HealthyNodesAreSpared>()
        };
        assert_eq!(failed("n[1-2]"), "fine");
        assert_eq!(failed("n1"), "job 7 is NODE_FAIL, but its nodes are healthy");
    }
}
