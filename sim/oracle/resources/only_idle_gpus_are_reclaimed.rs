//! Checks the idle GPU policy against what the simulated GPUs really did.

use std::collections::BTreeMap;

use crate::oracle::{Oracle, state};
use crate::system::measured_idle_time;
use crate::workload::{IDLE_GRACE, IDLE_TIME};
use crate::world::history::{Effect, Gone, History, JobProcess};
use crate::world::programs::MAIL_PROGRAM;
use crate::world::{Nanos, SECOND};

/// The allowance for the time between two samples, and for the drift of clocks.
const SLACK: Nanos = 2 * SECOND;

/// A job is cancelled or requeued only if its GPUs were measured as idle for `IdleTime` and `GraceTime`, and
/// its owner was warned `GraceTime` before. After healing, a job that stays idle does not reach its end.
/// Source: docs/guide/generic-resources.md.
pub(in crate::oracle) struct OnlyIdleGpusAreReclaimed;

fn observed<'h>(history: &'h History, name: &'h str) -> impl Iterator<Item = (Nanos, u64)> {
    history.effects().iter().filter_map(move |(at, effect)| match effect {
        Effect::Observed { what, value, .. } if what == name => Some((*at, *value)),
        _ => None,
    })
}

/// When the owner of a job was first warned, in a run with an idle GPU policy.
pub(in crate::oracle) fn idle_warning_time(history: &History, job: u32) -> Option<Nanos> {
    observed(history, IDLE_TIME).next()?;
    observed(history, MAIL_PROGRAM).find(|(_, id)| *id == u64::from(job)).map(|(sent, _)| sent)
}

fn check_end(
    history: &History,
    job: u32,
    at: Nanos,
    [idle, grace]: [Nanos; 2],
) -> Result<(), String> {
    let process = history.effects().iter().rev().find_map(|(started, effect)| match effect {
        Effect::Started(process) if process.job == Some(job) && *started < at => {
            Some((*started, process))
        }
        _ => None,
    });
    let warned =
        idle_warning_time(history, job).filter(|sent| *sent <= at).ok_or("without a warning")?;
    if at + SLACK / 10 < warned + grace {
        return Err(format!("{} ms after its warning", (at - warned) * 1_000 / SECOND));
    }
    // A job whose launch is delayed leaves its GPUs idle too.
    let Some((started, process)) = process else { return Ok(()) };
    let (from, to) =
        measured_idle_time(history, process).ok_or("although its GPUs are busy or unmeasured")?;
    // Until a GPU has been seen busy, the leader's wall clock tells how much of its idle time is the job's.
    let has_waited = from < started + SLACK || at + SLACK >= from + idle + grace;
    let is_long = has_waited && to + SLACK >= warned + grace;
    is_long.then_some(()).ok_or_else(|| "although it has used its GPUs in time".to_owned())
}

impl Oracle for OnlyIdleGpusAreReclaimed {
    const NAME: &'static str = "only_idle_gpus_are_reclaimed";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let time = |name| observed(history, name).next().map(|(_, seconds)| seconds * SECOND);
        let (Some(idle), Some(grace)) = (time(IDLE_TIME), time(IDLE_GRACE)) else { return Ok(()) };
        let mut ends = BTreeMap::new();
        for commit in &history.evidence.commits {
            for (job, status) in
                commit.jobs.iter().filter_map(|(job, it)| Some((*job, it.as_ref()?)))
            {
                let count =
                    u32::from(status.restarts) + u32::from(status.base() == state::CANCELLED);
                if ends.insert(job, count).unwrap_or(0) < count {
                    let checked = check_end(history, job, commit.at, [idle, grace]);
                    checked.map_err(|text| (commit.at, format!("job {job} is ended {text}")))?;
                }
            }
        }
        let was_missed = |process: &JobProcess, at: Nanos| {
            let (from, to) = measured_idle_time(history, process)?;
            Some(
                from > history.healed_at()? + idle + SLACK
                    && to.min(at) > from + idle + grace + 5 * SLACK,
            )
        };
        history.effects().iter().try_for_each(|(at, effect)| match effect {
            Effect::Gone(process, Gone::Ended(0)) if was_missed(process, *at) == Some(true) => {
                Err((*at, format!("job {:?} has kept its idle GPUs", process.job)))
            }
            _ => Ok(()),
        })
    }
}
