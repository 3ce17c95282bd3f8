//! Estimates the text that a command adds to the outboxes and the accounting storage.
//!
//! The tasks of an array share their spec in the state, but each has its own copy in its records.
//! `apply` does not use these estimates.

use flurm_base::JobId;

use super::jobs::{LONG_TEXT_BYTES_MAX, TEXT_BYTES_MAX};
use crate::job::update::changed_spec;
use crate::{
    Actor, Cluster, Command, Job, JobChanges, JobSpec, Operation, StepSpec, TaskAct, TaskSet,
    store_flags,
};

/// The text of a record that is free. `MaxJobCount` and `MaxStepCount` bound the sum.
const FREE_RECORD_BYTES: u64 = 4 << 10;
/// The same for a stored script with its environment.
const FREE_SCRIPT_BYTES: u64 = 256 << 10;
/// The runs of a cron job that are charged in advance: the most in an hour.
const CRON_RUNS: u64 = 60;

fn text_bytes(texts: &[&Option<String>], each_max: usize) -> u64 {
    texts.iter().copied().flatten().map(|text| text.len().min(each_max) as u64).sum()
}

/// The cost of one record of a job.
fn record_cost(spec: &JobSpec, is_task: bool) -> u64 {
    let (requests, streams) = (&spec.requests, &spec.streams);
    let short = [
        &spec.account,
        &spec.qos,
        &spec.features,
        &requests.prefer,
        &requests.wckey,
        &requests.licenses,
        &requests.mcs_label,
        &requests.container,
        &requests.dependency,
        &requests.reservation,
        &streams.std_in,
        &streams.std_out,
        &streams.std_err,
    ];
    let long = [&spec.comment, &spec.admin_comment, &requests.extra];
    let long_max = if is_task { TEXT_BYTES_MAX } else { LONG_TEXT_BYTES_MAX };
    let bytes = (spec.name.len() + spec.work_dir.len()) as u64
        + text_bytes(&short, TEXT_BYTES_MAX)
        + text_bytes(&long, long_max)
        + spec.submit_line.as_ref().map_or(0, |line| line.len().min(long_max) as u64);
    bytes.saturating_sub(FREE_RECORD_BYTES)
}

fn step_cost(spec: &StepSpec) -> u64 {
    let bytes = spec.name.len() as u64
        + text_bytes(&[&spec.submit_line, &spec.container, &spec.work_dir], TEXT_BYTES_MAX)
        + text_bytes(&spec.std_streams.each_ref(), TEXT_BYTES_MAX);
    bytes.saturating_sub(FREE_RECORD_BYTES)
}

/// The cost of recording a job again, after `changes` or else after a requeue. An operator pays only
/// for added text, and so can always manage the jobs of others.
fn change_cost(job: &Job, by: Actor, changes: Option<&JobChanges>) -> u64 {
    let before = record_cost(&job.spec, job.array.is_some());
    let after =
        changes.map_or(before, |it| record_cost(&changed_spec(job, it), job.array.is_some()));
    if by.privileged { after.saturating_sub(before) } else { after }
}

impl Cluster {
    /// The bytes of unusually long text in the records that `command` leads to. It is 0 for ordinary
    /// jobs, for cancellations, and for the repetition of an accepted submission.
    pub fn recording_cost(&self, command: &Command) -> u64 {
        if !self.is_recording() {
            return 0;
        }
        let of_job = |id, by, changes| self.job(id).map_or(0, |job| change_cost(job, by, changes));
        match &command.operation {
            Operation::Submit { key: Some(key), .. }
            | Operation::Allocate { key: Some(key), .. }
            | Operation::SubmitHet { key: Some(key), .. }
                if self.submitted(key).is_some() =>
            {
                0
            }
            Operation::Submit { spec, .. } | Operation::Allocate { spec, .. } => {
                self.submission_cost(std::slice::from_ref(spec), 1)
            }
            Operation::SubmitHet { specs, .. } => self.submission_cost(specs, 1),
            Operation::SetCrontab { specs, .. } => self.submission_cost(specs, CRON_RUNS),
            Operation::PlaceStep { spec, .. } => step_cost(spec),
            Operation::Update { job, by, changes, .. } => {
                let tasks = self.job(*job).map_or(1, |job| job.tasks_waiting().max(1));
                of_job(*job, *by, Some(&**changes)) * u64::from(tasks)
            }
            Operation::Requeue { job, by, .. } => of_job(*job, *by, None),
            Operation::OfHet { leader, by, act, .. } => {
                let het = self.job(*leader).and_then(|job| job.het.as_ref());
                self.selection_cost(
                    het.into_iter().flat_map(|het| het.members.iter()),
                    None,
                    *by,
                    act,
                )
            }
            Operation::OfTasks { array, tasks, by, act, .. } => {
                let records = self.array_index(*array).into_iter().flat_map(|it| it.records.iter());
                self.selection_cost(records, tasks.as_ref(), *by, act)
            }
            _ => 0,
        }
    }

    fn submission_cost(&self, specs: &[JobSpec], runs: u64) -> u64 {
        let stored =
            |flag, bytes| if self.settings.recording.flags & flag == 0 { 0 } else { bytes };
        let (mut records, mut scripts) = (0, 0);
        for spec in specs {
            let tasks = spec.array.as_ref().map_or(1, |array| array.tasks.count());
            records += record_cost(spec, spec.array.is_some()) * u64::from(tasks) * runs;
            let Some(batch) = &spec.batch else { continue };
            let environment: usize = batch.environment.iter().map(String::len).sum();
            let bytes = stored(store_flags::SCRIPT, batch.script.len())
                + stored(store_flags::ENVIRONMENT, environment);
            scripts += (bytes as u64).saturating_sub(FREE_SCRIPT_BYTES);
        }
        if scripts > 0 {
            // The storage has equal scripts once, but similar ones in full.
            let new = self.distinct_batch_bytes(specs);
            scripts = scripts.min(new.saturating_sub(FREE_SCRIPT_BYTES));
        }
        records + scripts
    }

    fn selection_cost<'a>(
        &self,
        records: impl Iterator<Item = &'a JobId>,
        tasks: Option<&TaskSet>,
        by: Actor,
        act: &TaskAct,
    ) -> u64 {
        let changes: Option<&JobChanges> = match act {
            TaskAct::Update(changes) => Some(changes),
            TaskAct::Requeue(_) => None,
            TaskAct::Kill { .. } | TaskAct::Suspend { .. } => return 0,
        };
        let (mut total, mut by_spec) = (0, std::collections::BTreeMap::new());
        for job in records.filter_map(|id| self.job(*id)) {
            let selected = job.array.as_ref().map_or(1, |array| match (array.task, tasks) {
                (Some(task), _) => tasks.is_none_or(|tasks| tasks.contains(task)).into(),
                (None, Some(tasks)) => array.undivided.common(tasks).count(),
                (None, None) => array.undivided.count(),
            });
            if selected > 0 {
                let cost = by_spec.entry(std::sync::Arc::as_ptr(&job.spec).addr());
                total +=
                    *cost.or_insert_with(|| change_cost(job, by, changes)) * u64::from(selected);
            }
        }
        total
    }
}
