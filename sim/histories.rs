//! Job histories: each job's committed transitions interleaved with the starts and exits of its
//! script. The model checker validates them against `tla/Step/History.tla`.

use std::collections::BTreeMap;

use flurm_base::{AttemptId, JobId};
use flurm_model::NodeName;
use flurm_tla::{AttemptNumbers, JobEvent, JobHistory, LogHistory, RaftHistory};

use crate::steps::Kept;
use crate::world::history::{Effect, History, JobProcess};

/// The histories of one run.
#[derive(Debug, Default)]
pub struct Histories {
    /// History of each job.
    pub jobs: BTreeMap<JobId, JobHistory>,
    /// History of the replicated log.
    pub log: LogHistory,
    /// History of the members' votes and logs; only in full worlds.
    pub raft: RaftHistory,
}

/// Merges the recorded steps and effects into histories.
pub(crate) fn histories(history: &History, kept: Kept) -> Histories {
    let mut by_job: BTreeMap<JobId, JobHistory> = BTreeMap::new();
    let mut steps = kept.steps.into_iter().peekable();
    for (nth, (_, effect)) in history.effects().iter().enumerate() {
        while let Some((_, job, step)) = steps.next_if(|(effects, ..)| *effects <= nth) {
            by_job.entry(job).or_default().0.push(JobEvent::Command(step));
        }
        let (process, begins) = match effect {
            Effect::Started(process) => (process, true),
            Effect::Gone(process, _) => (process, false),
            _ => continue,
        };
        let Some((job, attempt)) = script_of(process, &kept.attempts) else { continue };
        let node = NodeName::from(history.machine_name(process.machine));
        let seen =
            if begins { JobEvent::Begins(attempt, node) } else { JobEvent::Ends(attempt, node) };
        by_job.entry(job).or_default().0.push(seen);
    }
    for (_, job, step) in steps {
        by_job.entry(job).or_default().0.push(JobEvent::Command(step));
    }
    Histories { jobs: by_job, log: LogHistory(kept.log), raft: RaftHistory(kept.raft) }
}

/// Returns the job ID and attempt number if `process` is a batch script.
fn script_of(process: &JobProcess, attempts: &AttemptNumbers) -> Option<(JobId, i64)> {
    if process.left_behind || process.task.is_some() {
        return None;
    }
    let job = JobId(process.job?);
    // An attempt's directory name ends with the attempt ID in hexadecimal.
    let (_, digits) = process.attempt.as_deref()?.rsplit_once('.')?;
    let attempt = AttemptId(u64::from_str_radix(digits, 16).ok()?);
    Some((job, attempts.number(job, attempt)))
}
