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
use flurm_wire::UnixTime;
use flurm_wire::records::JobInfo;

pub use forecast::{Forecasts, JobForecast};
pub use report::{Explanation, Finding, JobExplanation};
pub use work::ExplainWork;
use work::Record;

use crate::access::visibility::Visibility;
use crate::job::target::{Found, Target};
use crate::view::context::{ViewContext, clipped};

#[derive(Debug, thiserror::Error)]
pub(crate) enum IdError {
    #[error("{UNKNOWN_JOB}")]
    Unknown,
    #[error("{UNKNOWN_JOB}; the forms are 12, 12_3, 12_[1-5] and 12+1")]
    Syntax,
}

/// FLURM's flag in a single-job query that requests the full explanation. Slurm uses only the lower
/// bits (slurm.h, `SHOW_*`).
pub const SHOW_FINDINGS: u16 = 1 << 15;

/// Prefix of a line that names an obstacle.
pub const OBSTACLE: &str = "- ";
/// Prefix of a line that suggests a change with which the job would start.
pub const WAY_OUT: &str = "+ ";
/// Slurm's text for a job that does not exist or that the caller may not see.
pub const UNKNOWN_JOB: &str = "Invalid job id specified";

/// Maximum records of an array or hetjob in one explanation.
const RECORDS_MAX: usize = 8;

impl ViewContext<'_> {
    /// Begins to explain a job ID expression.
    pub(crate) fn explain_prepare_id(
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
        Ok(self.explain_work(explanation, records.collect()))
    }

    /// Completes an explanation after [`ExplainWork::compute`].
    pub(crate) fn explain_finish(
        &self,
        work: ExplainWork,
        visibility: Visibility<'_>,
    ) -> Explanation {
        let describe = |record| self.explain_describe(record, &work.components, visibility);
        Explanation { jobs: work.records.iter().map(describe).collect(), ..work.explanation }
    }

    fn explain_work(&self, explanation: Explanation, records: Vec<Record>) -> ExplainWork {
        let is_open = |record: &Record| record.shown.pending && record.shown.findings.is_empty();
        let diagnoser = records.iter().any(is_open).then(|| Diagnoser::new(self.cluster, self.now));
        ExplainWork {
            explanation,
            records,
            components: BTreeMap::new(),
            components_max: usize::MAX,
            diagnoser,
        }
    }

    /// Copies a record. `tasks` selects among those that it stands for.
    fn explain_record(&self, job: &Job, tasks: Option<&TaskSet>) -> Record {
        let info = self.job(job);
        let text = |text: &Option<flurm_wire::Text>| text.as_ref().map(|it| it.as_str().to_owned());
        let fence = self.fence_obstacle(job).and_then(|line| {
            let (reason, text) = line.strip_prefix(OBSTACLE)?.split_once(": ")?;
            Some(Finding::new(reason, "fence", text.to_owned()))
        });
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

    /// Explains one record in a single step. The caller holds the lock, so the work is limited.
    fn explain_job(&self, job: &Job, visibility: Visibility<'_>) -> JobExplanation {
        let work = self.explain_work(Explanation::default(), vec![self.explain_record(job, None)]);
        let work = ExplainWork { components_max: RECORDS_MAX, ..work };
        let explanation = self.explain_finish(work.compute(), visibility);
        explanation.jobs.into_iter().next().unwrap_or_default()
    }

    /// Builds a job record whose `state_desc` lists all obstacles instead of Slurm's single reason.
    pub(crate) fn explained(&self, job: &Job, visibility: Visibility<'_>) -> JobInfo {
        let mut info = self.job(job);
        let found = self.explain_job(job, visibility);
        if !found.pending {
            return info;
        }
        let obstacles = found.findings.iter().map(|one| format!("{OBSTACLE}{}", one.line()));
        let suggestions = found.suggestions.iter().map(|one| format!("{WAY_OUT}{one}"));
        let lines = obstacles.chain(suggestions).map(|line| line.replace(char::is_control, " "));
        info.state_desc = Some(lines.collect::<Vec<_>>().join("\n").into());
        if let Some(start) = found.expected_start {
            info.start_time = UnixTime(start);
            info.sched_nodes = found.expected_nodes.map(Into::into);
        }
        info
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
