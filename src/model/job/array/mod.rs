//! Job arrays: jobs that differ only in their task ID.
//!
//! One meta record, with the array's job ID, represents all tasks that have not been split off. A
//! task gets its own record and job ID when it starts or is updated individually; the last task
//! keeps the array's ID (slurmctld's `job_array_split`). Memory and log size therefore grow with
//! started tasks, not with pending ones.

pub(crate) mod control;
pub(crate) mod task_set;
#[cfg(test)]
mod tests;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use flurm_base::JobId;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::{Job, JobBase, JobFlags, TaskSet};

/// `--array` as submitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArrayRequest {
    /// The tasks. Never empty in a submitted job.
    pub tasks: TaskSet,
    /// `%N`: how many may run at once.
    pub running_max: Option<u32>,
    /// The step of the first range, for `SLURM_ARRAY_TASK_STEP`.
    pub step: u32,
}

/// A job's membership in an array.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobArray {
    /// The array's job ID.
    pub job: JobId,
    /// The task ID; `None` for the meta record.
    pub task: Option<u32>,
    /// The tasks of the meta record; empty for a single task.
    pub undivided: TaskSet,
    /// How many tasks may run at once.
    pub running_max: Option<u32>,
}

impl JobArray {
    pub(crate) fn new(job: JobId, request: &ArrayRequest) -> Self {
        let running_max = request.running_max.filter(|most| *most > 0);
        Self { job, task: None, undivided: request.tasks.clone(), running_max }
    }
}

impl Job {
    /// Number of tasks in an array meta record; 0 for any other job.
    pub fn tasks_waiting(&self) -> u32 {
        self.array.as_ref().map_or(0, |array| array.undivided.count())
    }

    /// The job ID as displayed: `7`, `7_3` or `7_[4-9]`.
    pub fn name_in_words(&self) -> String {
        match self.array.as_deref() {
            None => self.id.to_string(),
            Some(JobArray { job, task: Some(task), .. }) => format!("{job}_{task}"),
            Some(JobArray { job, undivided, .. }) => format!("{job}_[{undivided}]"),
        }
    }
}

/// Index of the job records of one array.
#[derive(Clone, Debug, Default)]
pub struct ArrayIndex {
    /// All records.
    pub records: OrdSet<JobId>,
    /// Single-task records by task ID.
    pub tasks: OrdMap<u32, JobId>,
    /// Number of running and suspended tasks.
    pub running: u32,
    /// The records that represent undivided tasks: the meta record, until its last task.
    pub(crate) undivided: BTreeSet<JobId>,
    pub(crate) tally: Tally,
    copy: OnceLock<Arc<ArrayIndexCopy>>,
}

/// The records of an array by state, so that the end of one task need not read the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) pending: u32,
    /// With a start time.
    pub(crate) started: u32,
    /// Not yet ended and cleaned up.
    pub(crate) unfinished: u32,
    /// Finished in a state other than COMPLETED.
    pub(crate) failed: u32,
    pub(crate) special_exit: u32,
}

impl Tally {
    fn count(&mut self, job: &Job, add: bool) {
        let counters = [
            (&mut self.pending, job.base == JobBase::Pending),
            (&mut self.started, job.start.is_some()),
            (&mut self.unfinished, !job.is_finished()),
            (&mut self.failed, job.is_finished() && job.base != JobBase::Completed),
            (&mut self.special_exit, job.flags.has(JobFlags::SPECIAL_EXIT)),
        ];
        for (counter, _) in counters.into_iter().filter(|(_, applies)| *applies) {
            *counter = if add { *counter + 1 } else { *counter - 1 };
        }
    }
}

impl ArrayIndex {
    pub(crate) fn as_use(&self) -> &ArrayIndexCopy {
        self.copy.get_or_init(|| {
            let records = self.records.iter().copied().collect();
            let tasks = self.tasks.iter().map(|(task, id)| (*task, *id)).collect();
            Arc::new(ArrayIndexCopy { records, tasks, running: self.running })
        })
    }
}

impl PartialEq for ArrayIndex {
    fn eq(&self, other: &Self) -> bool {
        (&self.records, &self.tasks, self.running) == (&other.records, &other.tasks, other.running)
            && (&self.undivided, self.tally) == (&other.undivided, other.tally)
    }
}

/// A copy of an [`ArrayIndex`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArrayIndexCopy {
    /// All records.
    pub records: BTreeSet<JobId>,
    /// Single-task records by task ID.
    pub tasks: BTreeMap<u32, JobId>,
    /// Number of running and suspended tasks.
    pub running: u32,
}

/// Adds a job to the array index, or removes it.
pub(crate) fn count(arrays: &mut OrdMap<JobId, ArrayIndex>, job: &Job, add: bool) {
    let Some(membership) = &job.array else { return };
    let array = arrays.entry(membership.job).or_default();
    array.copy.take();
    let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
    array.tally.count(job, add);
    if add {
        array.records.insert(job.id);
        array.undivided.extend((!membership.undivided.is_empty()).then_some(job.id));
        array.tasks.extend(membership.task.map(|task| (task, job.id)));
        array.running += u32::from(runs);
        return;
    }
    array.records.remove(&job.id);
    array.undivided.remove(&job.id);
    if let Some(task) = membership.task {
        array.tasks.remove(&task);
    }
    array.running -= u32::from(runs);
    if array.records.is_empty() {
        arrays.remove(&membership.job);
    }
}
