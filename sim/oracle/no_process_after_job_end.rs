//! Checks that a finished job has no processes left.

use std::collections::{BTreeMap, BTreeSet};

use super::{Oracle, state};
use crate::world::history::{Effect, History, JobProcess, Order};
use crate::world::{MachineId, Nanos};

/// Once a job is listed as finished and not COMPLETING, none of its processes is alive, including
/// background ones. Exempt are nodes that an operator set DOWN, and lost nodes that the job's record
/// names as unconfirmed. Source: COMPLETING and SlurmdTimeout in slurm.conf(5).
pub(super) struct NoProcessAfterJobEnd;

/// Whether the node of a process went out of service, with cause, while its job held it.
fn was_down_under(history: &History, process: &JobProcess) -> bool {
    let Some(model) = crate::reference::Model::new(history) else { return true };
    let [node] = model.site.nodes_named(history.machine_name(process.machine))[..] else {
        return true;
    };
    model.changes().filter(|change| Some(change.job) == process.job).any(|change| {
        let had_it = change
            .before
            .is_some_and(|it| it.shares.iter().any(|it| it.node == node && !it.is_freed));
        had_it
            && !crate::reference::node_state::is_in_service(change.commit.nodes[node])
            && model.may_have_failed(node, change.commit.at)
    })
}

impl Oracle for NoProcessAfterJobEnd {
    const NAME: &'static str = "no_process_after_job_end";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut live: BTreeMap<u32, Vec<(Nanos, &JobProcess)>> = BTreeMap::new();
        let mut answered: BTreeSet<MachineId> = BTreeSet::new();
        let mut requeued: BTreeSet<u32> = BTreeSet::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Started(process) => {
                    if let Some(job) = process.job {
                        live.entry(job).or_default().push((*at, process));
                    }
                }
                Effect::Gone(process, _) => {
                    if let Some(here) = process.job.and_then(|job| live.get_mut(&job)) {
                        here.retain(|(_, other)| *other != process);
                    }
                }
                Effect::Ordering(Order::Down(node)) => {
                    let named = history.machines.iter().filter(|(_, (name, ..))| name == node);
                    answered.extend(named.map(|(id, _)| *id));
                }
                Effect::Ordering(Order::Requeue(job)) => {
                    requeued.insert(*job);
                }
                Effect::Listed { asked: requested, jobs, .. } => {
                    for job in jobs.iter().filter(|job| state::is_over(job.state)) {
                        let here = live.get(&job.job).into_iter().flatten();
                        // A listing may be as old as its request, and so predate a requeue.
                        let is_later =
                            |since: &Nanos| requested < since && requeued.contains(&job.job);
                        let here = here.filter(|(since, _)| !is_later(since)).map(|(_, it)| *it);
                        let disclosed =
                            |on| job.unconfirmed.iter().any(|n| n == history.machine_name(on));
                        let is_vouched = |p: &JobProcess| {
                            answered.contains(&p.machine) && was_down_under(history, p)
                        };
                        let mut left = here.filter(|p| !is_vouched(p));
                        let left =
                            left.find(|p| !(disclosed(p.machine) && was_down_under(history, p)));
                        let Some(left) = left else { continue };
                        let (id, state) = (job.job, state::name(job.state));
                        let machine = history.machine_name(left.machine);
                        let pid = left.pid;
                        let text = format!(
                            "job {id} is {state} and process {pid} still runs on {machine}"
                        );
                        return Err((*at, text));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on, seen};
    use super::*;

    #[test]
    fn a_completing_job_may_still_have_processes_and_an_ended_one_not() {
        let history =
            HistoryBuilder::new().starts(&on(1, 7, "a")).listed(1, &[seen(7, 4 | 0x8000)]);
        assert_eq!(history.verdict::<NoProcessAfterJobEnd>(), "fine");
        let text = "job 7 is CANCELLED and process 107 still runs on n1";
        assert_eq!(history.listed(1, &[seen(7, 4)]).verdict::<NoProcessAfterJobEnd>(), text);
    }

    #[test]
    fn a_listing_says_nothing_about_an_attempt_that_started_after_its_request() {
        let listed =
            |requested| Effect::Listed { client: 1, asked: requested, jobs: vec![seen(7, 3)] };
        let verdict = |ordered, requested| {
            let history = HistoryBuilder::new().then(Effect::Ordering(Order::Requeue(ordered)));
            history.starts(&on(1, 7, "b")).then(listed(requested)).verdict::<NoProcessAfterJobEnd>()
        };
        assert_eq!(verdict(7, 0), "fine");
        assert_ne!(verdict(7, Nanos::MAX), "fine");
        assert_ne!(verdict(8, 0), "fine");
    }

    #[test]
    fn what_a_script_leaves_behind_counts() {
        let mut child = on(1, 7, "a");
        (child.left_behind, child.pid) = (true, 900);
        let history =
            HistoryBuilder::new().starts(&on(1, 7, "a")).starts(&child).ends(&on(1, 7, "a"), 0);
        let text = "job 7 is COMPLETED and process 900 still runs on n1";
        assert_eq!(history.listed(1, &[seen(7, 3)]).verdict::<NoProcessAfterJobEnd>(), text);
    }

    #[test]
    fn only_the_nodes_listed_as_unconfirmed_are_exempt() {
        let verdict = |node: &str| {
            let job =
                crate::world::history::SeenJob { unconfirmed: vec![node.into()], ..seen(7, 4) };
            HistoryBuilder::new()
                .starts(&on(1, 7, "a"))
                .listed(1, &[job])
                .verdict::<NoProcessAfterJobEnd>()
        };
        assert_eq!(verdict("n1"), "fine");
        assert_eq!(verdict("n2"), "job 7 is CANCELLED and process 107 still runs on n1");
    }

    #[test]
    fn an_operator_answers_for_a_node_that_is_set_down() {
        let history = HistoryBuilder::new()
            .starts(&on(1, 7, "a"))
            .then(Effect::Ordering(Order::Down("n1".into())));
        assert_eq!(history.listed(1, &[seen(7, 4)]).verdict::<NoProcessAfterJobEnd>(), "fine");
    }
}
