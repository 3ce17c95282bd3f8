//! Asks a controller that predates structured explanations. It returns lines of text in a job
//! record, and takes only numeric job IDs.

use std::path::Path;

use flurm_base::slurm::{SHOW_ALL, job_state};
use flurm_ctld::explain::{Explanation, Finding, JobExplanation, OBSTACLE, SHOW_FINDINGS, WAY_OUT};
use flurm_host::inquiry;
use flurm_model::TaskSet;
use flurm_rt_tokio::Tokio;
use flurm_wire::messages::{JobQuery, ReturnCode};
use flurm_wire::records::JobInfo;
use flurm_wire::{Errno, JobRef, Message, NO_VAL, Text};

use super::ExplainError;

/// Maximum records that are explained, each with a request of its own.
const RECORDS_MAX: usize = 8;
/// The largest `MaxArraySize` (slurm.conf(5)).
const ARRAY_SIZE_MAX: u32 = 4_000_001;

/// The records that an expression selects.
enum Part {
    All,
    Tasks(TaskSet),
    Component(u32),
}

fn parse(id: &str) -> Option<(u32, Part)> {
    let (job, part) = match (id.split_once('_'), id.split_once('+')) {
        (Some((job, "*")), _) => (job, Part::All),
        (Some((job, tasks)), _) => {
            let tasks = tasks.split('%').next()?;
            (job, Part::Tasks(TaskSet::parse(tasks, ARRAY_SIZE_MAX).ok()?))
        }
        (None, Some((job, offset))) => (job, Part::Component(offset.parse().ok()?)),
        (None, None) => (id, Part::All),
    };
    Some((job.parse().ok()?, part))
}

pub(super) async fn ask(conf: &Path, id: &str) -> Result<Explanation, ExplainError> {
    let (number, part) = parse(id).ok_or(ExplainError::UnknownJob)?;
    let records = records(conf, number, SHOW_ALL).await?;
    let selected = records.iter().filter_map(|info| Some((info, selection(info, &part)?)));
    let (mut pending, mut others): (Vec<_>, Vec<_>) =
        selected.partition(|(info, _)| info.job_state & job_state::BASE == 0);
    if pending.is_empty() && others.len() <= 1 {
        pending.push(others.pop().ok_or(ExplainError::UnknownJob)?);
    }
    let mut explanation = Explanation {
        id: id.to_owned(),
        jobs: Vec::new(),
        omitted: pending.len().saturating_sub(RECORDS_MAX),
        not_pending: others.len(),
    };
    for (info, shown) in pending.into_iter().take(RECORDS_MAX) {
        let explained = self::records(conf, info.step_id.job_id, SHOW_FINDINGS).await?;
        explanation.jobs.push(convert(explained.first().ok_or(ExplainError::UnknownJob)?, shown));
    }
    Ok(explanation)
}

async fn records(conf: &Path, job: u32, show_flags: u16) -> Result<Vec<JobInfo>, ExplainError> {
    let message = Message::RequestJobInfoSingle(JobQuery { job: JobRef::job(job), show_flags });
    match inquiry::ask(Tokio::new(), conf, &super::caller(), &message)
        .await
        .map_err(ExplainError::Controller)?
    {
        Message::ResponseJobInfo(answer) => Ok(answer.jobs.into_iter().collect()),
        Message::ResponseSlurmRc(ReturnCode { return_code }) => match Errno(return_code) {
            Errno::ESLURM_INVALID_JOB_ID => Err(ExplainError::UnknownJob),
            other => Err(ExplainError::Errno(other)),
        },
        Message::ResponseSlurmRcMsg(answer) => {
            Err(ExplainError::Controller(answer.err_msg.unwrap_or_default()))
        }
        other => Err(ExplainError::UnexpectedMessage(other.name().to_owned())),
    }
}

fn text(text: &Option<Text>) -> &str {
    text.as_ref().map_or("", |text| text.as_str())
}

/// The ID of what `part` selects of a record; `None` if that is nothing.
fn selection(info: &JobInfo, part: &Part) -> Option<String> {
    let (array, leader) = (info.array_job_id, info.het_job_id);
    let tasks = || match info.array_task_id {
        NO_VAL => tasks_of_mask(text(&info.array_task_str)),
        task => std::iter::once(task).collect(),
    };
    let tasks = match part {
        Part::All if array != 0 => tasks(),
        Part::Tasks(wanted) if array != 0 => tasks().common(wanted),
        Part::Component(offset) if *offset != info.het_job_offset => return None,
        Part::All | Part::Component(_) if leader != 0 => {
            return Some(format!("{leader}+{}", info.het_job_offset));
        }
        Part::All => return Some(info.step_id.job_id.to_string()),
        Part::Tasks(_) | Part::Component(_) => return None,
    };
    match tasks.count() {
        0 => None,
        1 => Some(format!("{array}_{tasks}")),
        _ => Some(format!("{array}_[{tasks}]")),
    }
}

/// Decodes a bit mask such as `0x1E`.
fn tasks_of_mask(mask: &str) -> TaskSet {
    let digits = mask.trim_start_matches("0x").chars().rev().map(|it| it.to_digit(16).unwrap_or(0));
    let bits = digits.flat_map(|digit| (0..4).map(move |bit| (digit >> bit) & 1 == 1));
    (0..).zip(bits).filter(|(_, is_set)| *is_set).map(|(task, _)| task).collect()
}

fn convert(info: &JobInfo, id: String) -> JobExplanation {
    let lines = |mark| text(&info.state_desc).lines().filter_map(move |it| it.strip_prefix(mark));
    let finding = |line: &str| {
        let (reason, text) = line.split_once(": ").unwrap_or((line, ""));
        let (reason, kind, text) = (reason.to_owned(), String::from("other"), text.to_owned());
        Finding { reason, kind, text, ..Finding::default() }
    };
    let findings: Vec<Finding> = lines(OBSTACLE).map(finding).collect();
    let state = info.job_state & job_state::BASE;
    let start = Some(info.start_time.0).filter(|start| state == 0 && *start > 0);
    let nodes = Some(text(&info.sched_nodes)).filter(|nodes| start.is_some() && !nodes.is_empty());
    JobExplanation {
        id,
        job_id: info.step_id.job_id,
        name: text(&info.name).to_owned(),
        partition: text(&info.partition).to_owned(),
        state: flurm_ctld::inspect::job_state_name(state).to_owned(),
        pending: state == 0 || !findings.is_empty(),
        findings,
        suggestions: lines(WAY_OUT).map(str::to_owned).collect(),
        expected_start: start,
        expected_nodes: nodes.map(str::to_owned),
    }
}
