//! Checks that each array task runs as one job, within the array's throttle.

use std::collections::{BTreeMap, BTreeSet};

use super::Oracle;
use crate::workload::{TASKS, TASKS_AT_ONCE};
use crate::world::Nanos;
use crate::world::history::{Answer, Effect, History};

/// An accepted array runs exactly one job per task, and no more at once than its `%` limit. Source:
/// `--array` in sbatch(1). Only for scenarios whose nodes stay in service, because the controller
/// stops counting tasks on a lost node.
pub(super) struct ArraysAreWhole;

#[derive(Default)]
struct Seen {
    tasks: Option<u64>,
    at_once: Option<u64>,
    accepted: bool,
    jobs: BTreeSet<u32>,
    /// The job of each live process.
    running: BTreeMap<(crate::world::MachineId, u32), Option<u32>>,
}

impl Oracle for ArraysAreWhole {
    const NAME: &'static str = "arrays_are_whole";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut arrays: BTreeMap<&str, Seen> = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, value } if what == TASKS => {
                    arrays.entry(who).or_default().tasks = Some(*value);
                }
                Effect::Observed { who, what, value } if what == TASKS_AT_ONCE => {
                    arrays.entry(who).or_default().at_once = Some(*value);
                }
                Effect::Submitted { key, answer: Answer::Accepted(_) } => {
                    if let Some(array) = arrays.get_mut(key.as_str()) {
                        array.accepted = true;
                    }
                }
                // A task may be preempted before its script starts.
                Effect::Listed { jobs, .. } => {
                    for job in jobs
                        .iter()
                        .filter(|job| job.state == crate::reference::job_state::PREEMPTED)
                    {
                        arrays.entry(&job.name).and_modify(|array| array.jobs.extend([job.job]));
                    }
                }
                Effect::Started(process) | Effect::Gone(process, _) if !process.left_behind => {
                    let Some(key) = process.key.as_deref() else { continue };
                    let Some(array) = arrays.get_mut(key) else { continue };
                    if matches!(effect, Effect::Gone(..)) {
                        array.running.remove(&(process.machine, process.pid));
                        continue;
                    }
                    array.running.insert((process.machine, process.pid), process.job);
                    array
                        .running
                        .retain(|_, job| !job.is_some_and(|job| has_ended(history, job, *at)));
                    array.jobs.extend(process.job);
                    over(key, array).map_or(Ok(()), |text| Err((*at, text)))?;
                }
                _ => {}
            }
        }
        let Some(healed) = history.healed_at() else { return Ok(()) };
        for (key, array) in arrays.iter().filter(|(_, array)| array.accepted) {
            let (ran, tasks) = (array.jobs.len() as u64, array.tasks.unwrap_or(0));
            if ran < tasks {
                return Err((healed, format!("{ran} of {tasks} tasks of array {key} ran")));
            }
        }
        Ok(())
    }
}

/// As in Slurm (`_job_array_comp`), a task that is completing does not count.
fn has_ended(history: &History, job: u32, now: Nanos) -> bool {
    let last = history.evidence.states_of(job).take_while(|(at, _)| *at <= now).last();
    last.is_some_and(|(_, status)| status.is_completing())
}

/// Describes the exceeded limit, if any.
fn over(key: &str, array: &Seen) -> Option<String> {
    let (ran, running) = (array.jobs.len() as u64, array.running.len() as u64);
    if let Some(tasks) = array.tasks.filter(|tasks| ran > *tasks) {
        return Some(format!("{ran} jobs ran for the {tasks} tasks of array {key}"));
    }
    let most = array.at_once.filter(|most| running > *most)?;
    Some(format!("{running} tasks of array {key} run at once, limit {most}"))
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on};
    use super::*;
    use crate::world::history::JobProcess;

    fn task(job: u32) -> JobProcess {
        JobProcess { key: Some("k".into()), ..on(1, job, "a") }
    }

    fn array(tasks: u64, at_once: u64) -> HistoryBuilder {
        let note =
            |what: &str, value| Effect::Observed { who: "k".into(), what: what.into(), value };
        let history =
            HistoryBuilder::new().then(note(TASKS, tasks)).then(note(TASKS_AT_ONCE, at_once));
        history.submitted("k", Answer::Accepted(7))
    }

    #[test]
    fn tasks_that_take_turns_are_fine() {
        let history = array(2, 1).starts(&task(8)).ends(&task(8), 0).starts(&task(7));
        let history = history.ends(&task(7), 0).then(Effect::Healed);
        assert_eq!(history.verdict::<ArraysAreWhole>(), "fine");
    }

    #[test]
    fn detects_exceeded_throttle_and_wrong_task_count() {
        let both = array(2, 1).starts(&task(8)).starts(&task(7));
        assert_eq!(both.verdict::<ArraysAreWhole>(), "2 tasks of array k run at once, limit 1");
        let twice = array(1, 2).starts(&task(8)).starts(&task(7));
        assert_eq!(twice.verdict::<ArraysAreWhole>(), "2 jobs ran for the 1 tasks of array k");
        let few = array(2, 1).starts(&task(8)).ends(&task(8), 0).then(Effect::Healed);
        assert_eq!(few.verdict::<ArraysAreWhole>(), "1 of 2 tasks of array k ran");
    }
}
