//! Checks that launches happen at most once.

use std::collections::{BTreeMap, BTreeSet};

use super::{Oracle, state};
use crate::workload::{LEASED, UNFINISHED};
use crate::world::Nanos;
use crate::world::history::{Effect, History, JobProcess, Order};

/// A job's script never runs twice concurrently, and no attempt starts twice. Source: FLURM's
/// launch guarantee.
pub(super) struct NoDoubleLaunch;

fn place(history: &History, process: &JobProcess) -> String {
    format!("{} (process {})", history.machine_name(process.machine), process.pid)
}

fn overlap(history: &History, job: u32, process: &JobProcess, other: &JobProcess) -> String {
    format!("job {job} starts on {} and runs on {}", place(history, process), place(history, other))
}

/// Whether every request to requeue the job was answered before `at`.
fn is_requeue_over(history: &History, job: u32, at: Nanos) -> bool {
    let requeues = history.evidence.exchanges.iter().filter(|exchange| {
        let flurm_wire::Message::RequestJobRequeue(request) = &exchange.request else {
            return false;
        };
        let named = request.job_id_str.as_deref().and_then(|it| it.split('_').next()?.parse().ok());
        named.unwrap_or(request.job.0.job_id) == job
    });
    requeues.map(|exchange| exchange.answered()).max().is_some_and(|last| last < at)
}

impl Oracle for NoDoubleLaunch {
    const NAME: &'static str = "no_double_launch";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut live: BTreeMap<u32, Vec<&JobProcess>> = BTreeMap::new();
        let mut started = BTreeSet::new();
        let mut over: BTreeSet<u32> = BTreeSet::new();
        // An explicit requeue may restart a finished job.
        let mut requeued: BTreeSet<u32> = BTreeSet::new();
        let mut leased: BTreeSet<u64> = BTreeSet::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Started(process) => {
                    let Some(job) = process.job else { continue };
                    let running = live.entry(job).or_default();
                    if over.contains(&job) {
                        return Err((
                            *at,
                            format!("job {job} starts after it was seen to be over"),
                        ));
                    }
                    // The workload `run_steps` checks the tasks of steps.
                    if !process.left_behind && process.task.is_none() {
                        // An srun from outside may be quicker than the script.
                        let is_own_task =
                            |it: &JobProcess| it.task.is_some() && it.attempt == process.attempt;
                        if let Some(other) = running.iter().find(|it| !is_own_task(it)) {
                            return Err((*at, overlap(history, job, process, other)));
                        }
                        if let Some(attempt) = &process.attempt
                            && !started.insert((job, attempt))
                        {
                            let text = format!("attempt {attempt} of job {job} is started twice");
                            return Err((*at, text));
                        }
                    }
                    // A node that was fenced by its lease must refuse a late step too.
                    if leased.contains(&u64::from(job))
                        && let Some(other) = running.iter().find(|it| it.attempt != process.attempt)
                    {
                        return Err((*at, overlap(history, job, process, other)));
                    }
                    running.push(process);
                }
                Effect::Gone(process, _) => {
                    if let Some(running) = process.job.and_then(|job| live.get_mut(&job)) {
                        running.retain(|other| *other != process);
                    }
                }
                Effect::Listed { jobs, asked: requested, .. } => {
                    let is_final = |job: &u32| {
                        !requeued.contains(job) || is_requeue_over(history, *job, *requested)
                    };
                    let ended = jobs.iter().filter(|job| state::is_over(job.state));
                    let ended = ended.map(|job| job.job).filter(is_final);
                    over.extend(ended);
                }
                // A recovery has lost the end of this job, so it may run again, but not concurrently.
                Effect::Observed { what, value, .. } if what == UNFINISHED => {
                    over.retain(|job| u64::from(*job) != *value);
                }
                Effect::Observed { what, value, .. } if what == LEASED => _ = leased.insert(*value),
                Effect::Ordering(Order::Requeue(job)) => {
                    over.remove(job);
                    requeued.insert(*job);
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
    fn a_new_attempt_after_the_end_of_the_old_one_is_fine() {
        let history = HistoryBuilder::new().starts(&on(1, 7, "a")).ends(&on(1, 7, "a"), 9);
        let history = history.starts(&on(2, 7, "b")).ends(&on(2, 7, "b"), 0);
        assert_eq!(history.verdict::<NoDoubleLaunch>(), "fine");
    }

    #[test]
    fn two_places_at_once_are_caught() {
        let history = HistoryBuilder::new().starts(&on(1, 7, "a")).starts(&on(2, 7, "b"));
        let text = "job 7 starts on n2 (process 107) and runs on n1 (process 107)";
        assert_eq!(history.verdict::<NoDoubleLaunch>(), text);
    }

    #[test]
    fn a_task_may_run_only_beside_its_own_attempt() {
        let task = JobProcess { task: Some((0, 0)), ..on(2, 7, "a") };
        let verdict = |first: &JobProcess, second: &JobProcess| {
            let leased = Effect::Observed { who: "k7".into(), what: LEASED.into(), value: 7 };
            HistoryBuilder::new()
                .then(leased)
                .starts(first)
                .starts(second)
                .verdict::<NoDoubleLaunch>()
        };
        assert_eq!(verdict(&task, &on(1, 7, "a")), "fine");
        assert_ne!(verdict(&task, &on(1, 7, "b")), "fine");
        assert_ne!(verdict(&on(1, 7, "b"), &task), "fine");
    }

    #[test]
    fn one_attempt_twice_is_caught_even_one_after_the_other() {
        let first = on(1, 7, "a");
        let history = HistoryBuilder::new().starts(&first).ends(&first, 0);
        let history = history.then(Effect::DiskLost(first.machine)).starts(&first);
        assert_eq!(history.verdict::<NoDoubleLaunch>(), "attempt a of job 7 is started twice");
    }

    #[test]
    fn a_process_left_behind_still_counts_as_running() {
        let mut child = on(1, 7, "a");
        child.left_behind = true;
        child.pid = 900;
        let history =
            HistoryBuilder::new().starts(&on(1, 7, "a")).starts(&child).ends(&on(1, 7, "a"), 0);
        assert_eq!(history.verdict::<NoDoubleLaunch>(), "fine");
        let history = history.starts(&on(2, 7, "b"));
        let text = "job 7 starts on n2 (process 107) and runs on n1 (process 900)";
        assert_eq!(history.verdict::<NoDoubleLaunch>(), text);
    }

    #[test]
    fn a_job_that_was_seen_over_does_not_start_again() {
        let history = HistoryBuilder::new().starts(&on(1, 7, "a")).ends(&on(1, 7, "a"), 0);
        let history = history.listed(1, &[seen(7, 3)]).starts(&on(2, 7, "b"));
        assert_eq!(
            history.verdict::<NoDoubleLaunch>(),
            "job 7 starts after it was seen to be over"
        );
    }
}
