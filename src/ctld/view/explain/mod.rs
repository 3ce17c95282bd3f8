//! Explains why a job is pending, for `flurm explain` and for squeue with `ExplainInQueue`.
//!
//! An explanation takes three steps, of which the expensive one needs no lock on the state:
//! `explain_prepare_id`, [`ExplainWork::compute`] and `explain_finish`.

mod findings;
mod forecast;
mod limits;
mod report;
mod resources;
mod work;

use std::collections::BTreeMap;

use flurm_base::Span;
use flurm_model::{Job, JobBase, Reason, TaskSet};
use flurm_sched::{Diagnoser, JobsAhead};

pub use forecast::{Forecasts, JobForecast};
pub use report::{Explanation, Finding, JobExplanation};
pub use work::ExplainWork;
use work::Record;

use crate::access::visibility::Visibility;
use crate::job::target::{Found, Target};
use crate::view::context::{ViewContext, clipped};

/// Why an ID names no job to explain.
#[derive(Debug, thiserror::Error)]
pub enum IdError {
    /// No such job is visible.
    #[error("{UNKNOWN_JOB}")]
    Unknown,
    /// It is no job ID.
    #[error("{UNKNOWN_JOB}; the forms are 12, 12_3, 12_[1-5] and 12+1")]
    Syntax,
}

/// Slurm's text for a job that does not exist or that the caller may not see.
pub const UNKNOWN_JOB: &str = "Invalid job id specified";

/// Maximum records of an array or hetjob in one explanation.
const RECORDS_MAX: usize = 8;

impl ViewContext<'_> {
    /// Begins to explain a job ID expression.
    pub fn explain_prepare_id(
        &self,
        id: &str,
        visibility: Visibility<'_>,
    ) -> Result<ExplainWork, IdError> {
        let target = Target::parse(id, self.cluster.settings().array_size_max())
            .map_err(|_| IdError::Syntax)?;
        let found = target.find(self.cluster).ok().filter(|(_, job)| visibility.job(job));
        let (found, _) = found.ok_or(IdError::Unknown)?;
        let selected = found.records(self.cluster);
        let (mut pending, others): (Vec<_>, Vec<_>) =
            selected.into_iter().partition(|(job, _)| job.base == JobBase::Pending);
        let mut not_pending = others.iter().map(|(_, count)| *count as usize).sum();
        if pending.is_empty() && others.len() <= 1 {
            (pending, not_pending) = (vec![*others.first().ok_or(IdError::Unknown)?], 0);
        }
        let tasks = match &found {
            Found::Tasks(_, tasks) => tasks.as_ref(),
            Found::Job(_) | Found::Het(_) | Found::First(_) => None,
        };
        let records =
            pending.iter().take(RECORDS_MAX).map(|(job, _)| self.explain_record(job, tasks));
        let omitted = pending.len().saturating_sub(RECORDS_MAX);
        let explanation = Explanation { id: id.to_owned(), jobs: Vec::new(), omitted, not_pending };
        let records: Vec<Record> = records.collect();
        let is_open = |record: &Record| record.shown.pending && record.shown.findings.is_empty();
        let diagnoser = records.iter().any(is_open).then(|| Diagnoser::new(self.cluster, self.now));
        Ok(ExplainWork { explanation, records, components: BTreeMap::new(), diagnoser })
    }

    /// Completes an explanation after [`ExplainWork::compute`].
    pub fn explain_finish(&self, work: ExplainWork, visibility: Visibility<'_>) -> Explanation {
        let describe = |record| self.explain_describe(record, &work.components, visibility);
        Explanation { jobs: work.records.iter().map(describe).collect(), ..work.explanation }
    }

    /// Copies a record. `tasks` selects among those that it stands for.
    fn explain_record(&self, job: &Job, tasks: Option<&TaskSet>) -> Record {
        let info = self.job(job);
        let text = |text: &Option<flurm_wire::Text>| text.as_ref().map(|it| it.as_str().to_owned());
        let fence = self.fence_finding(job);
        let (mut id, mut tasks_before) = (shown_id(job), 0);
        if let (Some(array), Some(tasks)) =
            (job.array.as_ref().filter(|it| it.task.is_none()), tasks)
        {
            let own = array.undivided.common(tasks);
            let first = own.first().unwrap_or(0);
            tasks_before = array.undivided.iter().take_while(|task| *task < first).count();
            id = tasks_id(array.job, &own);
        }
        let is_pending = job.base == JobBase::Pending;
        let start = Some(info.start_time.0).filter(|start| is_pending && *start > self.now.secs());
        let shown = JobExplanation {
            id,
            job_id: job.id.0,
            name: clipped(&job.spec.name).into_owned(),
            partition: text(&info.partition).unwrap_or_default(),
            state: crate::plugins::mail::state(job.base).to_owned(),
            pending: is_pending || fence.is_some(),
            findings: fence.into_iter().collect(),
            suggestions: Vec::new(),
            expected_start: start,
            expected_nodes: start.and(text(&info.sched_nodes)).filter(|nodes| !nodes.is_empty()),
        };
        Record {
            job: job.clone(),
            shown,
            tasks_before,
            blockers: None,
            ahead: JobsAhead::default(),
            suggestions: Vec::new(),
            forecast: None,
        }
    }
}

/// A record's ID as squeue prints it.
fn shown_id(job: &Job) -> String {
    match (&job.array, &job.het) {
        (Some(array), _) => match array.task {
            Some(task) => format!("{}_{task}", array.job),
            None => tasks_id(array.job, &array.undivided),
        },
        (None, Some(het)) => format!("{}+{}", het.leader, het.offset),
        (None, None) => job.id.to_string(),
    }
}

fn tasks_id(array: flurm_base::JobId, tasks: &TaskSet) -> String {
    match tasks.count() {
        1 => format!("{array}_{tasks}"),
        _ => clipped(&format!("{array}_[{tasks}]")).into_owned(),
    }
}

/// A span as Slurm writes it: `D-HH:MM:SS`.
pub fn duration(span: Span) -> String {
    let secs = span.as_secs();
    let (days, hours, minutes) = (secs / 86_400, secs / 3_600 % 24, secs / 60 % 60);
    let rest = format!("{hours:02}:{minutes:02}:{:02}", secs % 60);
    if days > 0 { format!("{days}-{rest}") } else { rest }
}

/// Formats a detailed pending reason for squeue.
pub fn in_queue(reason: Reason, text: &str) -> String {
    format!("{}: {text}", reason.text())
}
