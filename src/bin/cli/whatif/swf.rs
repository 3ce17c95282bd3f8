//! Parses the Standard Workload Format of the Parallel Workloads Archive.
//!
//! Each line is a job with 18 numbers, where -1 means unknown; some archives append more columns.
//! Lines starting with `;` are comments, of which only `UnixStartTime` is used. Queue and partition
//! numbers are site-specific, so all jobs go to the default partition.

use flurm_base::{Span, Time};
use flurm_model::{JobSpec, Limit, Memory, Size};
use flurm_sched::RecordedJob;

use super::Workload;
use super::error::WhatifError;

// Columns, from 0.
const JOB: usize = 0;
const SUBMIT: usize = 1;
const WAIT: usize = 2;
const RUN: usize = 3;
const PROCESSORS: usize = 4;
const MEMORY_KB: usize = 6;
const PROCESSORS_REQUESTED: usize = 7;
const TIME_REQUESTED: usize = 8;
const MEMORY_KB_REQUESTED: usize = 9;
const STATUS: usize = 10;
const USER: usize = 11;
const GROUP: usize = 12;
pub(super) const COLUMNS: usize = 18;

/// Returns whether the first line that is not a comment starts with several numbers.
pub(super) fn is_trace(text: &str) -> bool {
    let first = text.lines().find(|line| !is_comment(line));
    let words = first.unwrap_or_default().split_whitespace().take(RUN + 1);
    words.filter_map(number).count() == RUN + 1
}

fn is_comment(line: &str) -> bool {
    line.trim_start().chars().next().is_none_or(|first| matches!(first, ';' | '#'))
}

/// Reads every job that ran.
pub(super) fn parse(text: &str) -> Result<Workload, WhatifError> {
    let begun = text.lines().find_map(|line| {
        let (name, value) = line.trim_start().strip_prefix(';')?.split_once(':')?;
        value.trim().parse::<u32>().ok().filter(|_| name.trim() == "UnixStartTime")
    });
    let begun = Time::from_secs(begun.unwrap_or(0).into());
    let (mut workload, mut previous) = (Workload::default(), None);
    for (at, line) in (1..).zip(text.lines()).filter(|(_, line)| !is_comment(line)) {
        let wrong = |error| WhatifError::Line { number: at, source: Box::new(error) };
        let columns = numbers(line).map_err(wrong)?;
        // The parts of a checkpointed job (status 2 to 4) follow the line that sums them up.
        let is_same_job = previous.replace(columns[JOB]) == Some(columns[JOB]);
        if is_same_job && (2..=4).contains(&columns[STATUS]) {
            continue;
        }
        match job(&columns, begun).map_err(wrong)? {
            Some(job) => {
                workload.cpus.push(job.spec.size.cpus_min);
                workload.jobs.push(job);
            }
            None => workload.skipped += 1,
        }
    }
    Ok(workload)
}

/// Returns the job of a line; `None` if it never ran.
fn job(columns: &[i64; COLUMNS], begun: Time) -> Result<Option<RecordedJob>, WhatifError> {
    let counted = [SUBMIT, WAIT, RUN, PROCESSORS, PROCESSORS_REQUESTED];
    if let Some(at) = counted.into_iter().find(|at| columns[*at] > u32::MAX.into()) {
        return Err(WhatifError::TooLarge { column: at + 1, value: columns[at] });
    }
    let known = |at: usize| u32::try_from(columns[at]).ok();
    let positive = |at: usize| known(at).filter(|value| *value > 0);
    let seconds = |at: usize| known(at).map(|seconds| Span::secs(seconds.into()));
    // A job that failed (0) or completed (1) may have taken less than a second.
    let ran = seconds(RUN).filter(|_| columns[RUN] > 0 || matches!(columns[STATUS], 0 | 1));
    let (Some(cpus), Some(ran)) = (positive(PROCESSORS_REQUESTED).or(positive(PROCESSORS)), ran)
    else {
        return Ok(None);
    };
    let arrived = begun + seconds(SUBMIT).ok_or(WhatifError::UnknownSubmit)?;
    let memory = positive(MEMORY_KB_REQUESTED).or(positive(MEMORY_KB));
    let size = Size {
        tasks: Some(cpus),
        cpus_min: cpus,
        nodes_min: 1,
        memory: memory.map(|kb| Memory::PerCpu(kb.div_ceil(1_024).into())),
        ..Size::default()
    };
    let spec = JobSpec {
        uid: positive(USER).unwrap_or(u32::MAX),
        gid: positive(GROUP).unwrap_or(u32::MAX),
        user_name: Some(format!("user{}", columns[USER])),
        time_limit: positive(TIME_REQUESTED).map(|seconds| Limit::Max(seconds.div_ceil(60))),
        size,
        ..JobSpec::default()
    };
    Ok(Some(RecordedJob { arrived, started: seconds(WAIT).map(|wait| arrived + wait), ran, spec }))
}

/// Parses the standard columns of a line.
fn numbers(line: &str) -> Result<[i64; COLUMNS], WhatifError> {
    let parse = |(at, word): (usize, &str)| {
        number(word).ok_or_else(|| WhatifError::NotANumber { column: at, word: word.to_owned() })
    };
    let numbers: Vec<i64> =
        (1..=COLUMNS).zip(line.split_whitespace()).map(parse).collect::<Result<_, _>>()?;
    let found = numbers.len();
    numbers.try_into().map_err(|_| WhatifError::ColumnCount(found))
}

/// Parses a number, truncating the fraction that some traces contain.
fn number(word: &str) -> Option<i64> {
    word.parse::<f64>().ok().filter(|number| number.is_finite()).map(|number| number as i64)
}
