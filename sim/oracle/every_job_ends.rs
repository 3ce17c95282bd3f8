//! Liveness: checks that every accepted job finishes once faults stop.

use std::collections::{BTreeMap, BTreeSet};

use super::{Oracle, last_listing, last_sightings, state};
use crate::workload::{NEEDS_NO_PROCESS, is_het_follower};
use crate::world::Nanos;
use crate::world::history::{Effect, Gone, History, SeenJob};

/// After healing, every submission is answered and every accepted job finishes. A COMPLETED job had
/// a process that exited 0. Source: the semantics of a job queue.
pub(super) struct EveryJobEnds;

fn has_broken_node(history: &History, nodes: &str) -> bool {
    let broken = &history.left_broken;
    !broken.is_empty()
        && flurm_base::Hostlist::parse(nodes)
            .is_ok_and(|it| it.iter().any(|node| broken.contains(&node)))
}

/// Describes the unfinished work.
pub(super) fn waiting_for(history: &History) -> Vec<String> {
    let mut missing = Vec::new();
    let mut open: BTreeMap<&str, u32> = BTreeMap::new();
    for (_, effect) in history.effects() {
        match effect {
            Effect::Submitting { key, tries } => {
                open.insert(key, *tries);
            }
            Effect::Submitted { key, .. } => {
                open.remove(key.as_str());
            }
            _ => {}
        }
    }
    for (key, tries) in open {
        missing.push(format!("submission {key} has no answer after {} tries", tries + 1));
    }
    let Some(healed) = history.healed_at() else { return missing };
    // An earlier listing would not show the last job, or in a federation the last requeue.
    let is_answer = |effect: &Effect| match effect {
        Effect::Ordered(..) => !history.sites.is_empty(),
        _ => matches!(effect, Effect::Submitted { .. }),
    };
    let submitted = history.effects().iter().rfind(|(_, effect)| is_answer(effect));
    let since = submitted.map_or(healed, |(at, _)| healed.max(*at));
    let Some(listing) = last_listing(history, since) else {
        missing.push("no queue listing succeeded after healing".into());
        return missing;
    };
    // Jobs on a permanently broken node cannot finish.
    let held = |nodes: &str| has_broken_node(history, nodes);
    for job in listing.iter().filter(|job| !state::is_over(job.state) && !held(&job.nodes)) {
        let (id, name, state) = (job.job, &job.name, state::name(job.state));
        missing.push(format!("job {id} ({name}) is {state}: {} {}", job.reason, job.nodes));
    }
    for process in live(history) {
        missing.push(process);
    }
    missing
}

/// Whether the last listing shows unfinished jobs. Cheaper than [`waiting_for`] on a long history.
pub(super) fn is_waiting(history: &History) -> bool {
    let healed = history.healed_at();
    let listing = healed.and_then(|healed| last_listing(history, healed));
    let open = |job: &SeenJob| !state::is_over(job.state) && !has_broken_node(history, &job.nodes);
    listing.is_none_or(|jobs| jobs.iter().any(open))
}

fn live(history: &History) -> Vec<String> {
    let mut live = BTreeMap::new();
    for (at, effect) in history.effects() {
        match effect {
            Effect::Started(process) => {
                live.insert((process.machine, process.pid), (*at, process));
            }
            Effect::Gone(process, _) => {
                live.remove(&(process.machine, process.pid));
            }
            _ => {}
        }
    }
    let reached = |(_, process): &&(Nanos, &crate::world::history::JobProcess)| {
        !history.left_broken.contains(history.machine_name(process.machine))
    };
    let words = |(_, process): &(Nanos, &crate::world::history::JobProcess)| {
        let job = process.job.map_or_else(|| "no job".to_owned(), |job| format!("job {job}"));
        let machine = history.machine_name(process.machine);
        format!("process {} of {job} still runs on {machine}", process.pid)
    };
    live.values().filter(reached).map(words).collect()
}

impl Oracle for EveryJobEnds {
    const NAME: &'static str = "every_job_ends";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let end = history.effects().last().map_or(0, |(at, _)| *at);
        if let Some(text) = waiting_for(history).into_iter().next() {
            return Err((end, text));
        }
        let jobs = last_sightings(history).into_values().map(|(_, job)| job);
        let ran_well: BTreeSet<u32> = history
            .effects()
            .iter()
            .filter_map(|(_, effect)| match effect {
                Effect::Gone(process, Gone::Ended(0)) if !process.left_behind => process.job,
                Effect::Observed { what, value, .. } if what == NEEDS_NO_PROCESS => {
                    (*value).try_into().ok()
                }
                _ => None,
            })
            .collect();
        for job in jobs.filter(|job| !is_het_follower(&job.name)) {
            if state::base(job.state) == state::COMPLETED && !ran_well.contains(&job.job) {
                let text =
                    format!("job {} is COMPLETED but none of its processes exited 0", job.job);
                return Err((end, text));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on, seen};
    use super::*;
    use crate::world::history::Answer;

    fn started() -> HistoryBuilder {
        HistoryBuilder::new().submitted("k1", Answer::Accepted(1)).starts(&on(1, 1, "a"))
    }

    #[test]
    fn a_job_that_ended_and_ran_is_fine() {
        let history =
            started().ends(&on(1, 1, "a"), 0).then(Effect::Healed).listed(0, &[seen(1, 3)]);
        assert_eq!(history.verdict::<EveryJobEnds>(), "fine");
        assert!(waiting_for(history.history()).is_empty());
    }

    #[test]
    fn lists_unfinished_work() {
        let history = started().then(Effect::Submitting { key: "k2".into(), tries: 3 });
        let history = history.then(Effect::Healed).listed(0, &[seen(1, 1)]);
        let expected = [
            "submission k2 has no answer after 4 tries",
            "job 1 (k1) is RUNNING: None ",
            "process 101 of job 1 still runs on n1",
        ];
        assert_eq!(waiting_for(history.history()), expected);
        assert_eq!(history.verdict::<EveryJobEnds>(), expected[0]);
    }

    #[test]
    fn a_listing_from_before_the_last_submission_does_not_settle_the_run() {
        let history = HistoryBuilder::new().then(Effect::Healed).listed(0, &[]);
        let history = history.submitted("k1", Answer::Accepted(1));
        assert_eq!(waiting_for(history.history()), ["no queue listing succeeded after healing"]);
    }

    #[test]
    fn detects_completion_without_a_successful_process() {
        let history =
            started().ends(&on(1, 1, "a"), 9).then(Effect::Healed).listed(0, &[seen(1, 3)]);
        let text = "job 1 is COMPLETED but none of its processes exited 0";
        assert_eq!(history.verdict::<EveryJobEnds>(), text);
    }
}
