//! Parses the Standard Workload Format of the Parallel Workloads Archive.
//!
//! Each line is a job with 18 numbers, where -1 means unknown; some archives append more columns.
//! Lines starting with `;` are comments, some of which describe the machine. Queue and partition
//! numbers are site-specific, so all jobs go to the default partition.

use flurm_base::{Span, Time};
use flurm_model::{JobSpec, Limit, Memory, Size, job_spec};

use super::RecordedJob;

/// Why a line is no job.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Fault {
    #[error("column {column} is too large: {value}")]
    TooLarge { column: usize, value: i64 },
    #[error("the submit time in column 2 is unknown")]
    UnknownSubmit,
    #[error("expected {COLUMNS} numbers, but column {column} is {word:?}")]
    NotANumber { column: usize, word: String },
    #[error("expected {COLUMNS} numbers, but found {0}")]
    ColumnCount(usize),
}

/// An invalid line of a trace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {fault}")]
pub struct SwfError {
    line: usize,
    fault: Fault,
}

/// A trace in the Standard Workload Format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SwfTrace {
    /// The jobs that ran.
    pub jobs: Vec<RecordedJob>,
    /// The number of the others.
    pub skipped: usize,
    /// `MaxProcs`.
    pub cpus: Option<u32>,
    /// `MaxNodes`.
    pub nodes: Option<u32>,
}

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
const COLUMNS: usize = 18;

fn is_comment(line: &str) -> bool {
    line.trim_start().chars().next().is_none_or(|first| matches!(first, ';' | '#'))
}

impl SwfTrace {
    /// Returns whether the first line that is not a comment starts with several numbers.
    pub fn matches(text: &str) -> bool {
        let first = text.lines().find(|line| !is_comment(line));
        let words = first.unwrap_or_default().split_whitespace().take(RUN + 1);
        words.filter_map(number).count() == RUN + 1
    }

    /// Reads a trace.
    ///
    /// # Errors
    /// Names the first invalid line.
    pub fn parse(text: &str) -> Result<Self, SwfError> {
        let (trace, errors) = Self::parse_valid_lines(text);
        errors.into_iter().next().map_or(Ok(trace), Err)
    }

    /// Reads the valid lines of a trace, and returns an error for each other one.
    pub fn parse_valid_lines(text: &str) -> (Self, Vec<SwfError>) {
        let header = |key: &str| {
            text.lines().find_map(|line| {
                let (name, value) = line.trim_start().strip_prefix(';')?.split_once(':')?;
                value.trim().parse::<u32>().ok().filter(|_| name.trim() == key)
            })
        };
        let begun = Time::from_secs(header("UnixStartTime").unwrap_or(0).into());
        let mut trace =
            Self { cpus: header("MaxProcs"), nodes: header("MaxNodes"), ..Self::default() };
        let (mut previous, mut errors) = (None, Vec::new());
        for (at, line) in (1..).zip(text.lines()).filter(|(_, line)| !is_comment(line)) {
            let read = numbers(line).and_then(|columns| {
                // The parts of a checkpointed job (status 2 to 4) follow the line that sums them up.
                let is_same_job = previous.replace(columns[JOB]) == Some(columns[JOB]);
                if !(is_same_job && (2..=4).contains(&columns[STATUS])) {
                    match job(&columns, begun)? {
                        Some(job) => trace.jobs.push(job),
                        None => trace.skipped += 1,
                    }
                }
                Ok(())
            });
            errors.extend(read.err().map(|fault| SwfError { line: at, fault }));
        }
        (trace, errors)
    }
}

/// Returns the job of a line; `None` if it never ran.
fn job(columns: &[i64; COLUMNS], begun: Time) -> Result<Option<RecordedJob>, Fault> {
    let counted = [SUBMIT, WAIT, RUN, PROCESSORS, PROCESSORS_REQUESTED];
    if let Some(at) = counted.into_iter().find(|at| columns[*at] > u32::MAX.into()) {
        return Err(Fault::TooLarge { column: at + 1, value: columns[at] });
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
    let arrived = begun + seconds(SUBMIT).ok_or(Fault::UnknownSubmit)?;
    let memory = positive(MEMORY_KB_REQUESTED).or(positive(MEMORY_KB));
    let size = Size {
        tasks: Some(cpus),
        cpus_min: cpus,
        nodes_min: 1,
        memory: memory.map(|kb| Memory::PerCpu(kb.div_ceil(1_024).into())),
        ..Size::default()
    };
    let spec = job_spec! {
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
fn numbers(line: &str) -> Result<[i64; COLUMNS], Fault> {
    let parse = |(at, word): (usize, &str)| {
        number(word).ok_or_else(|| Fault::NotANumber { column: at, word: word.to_owned() })
    };
    let numbers: Vec<i64> =
        (1..=COLUMNS).zip(line.split_whitespace()).map(parse).collect::<Result<_, _>>()?;
    let found = numbers.len();
    numbers.try_into().map_err(|_| Fault::ColumnCount(found))
}

/// Parses a number, truncating the fraction that some traces contain.
fn number(word: &str) -> Option<i64> {
    word.parse::<f64>().ok().filter(|number| number.is_finite()).map(|number| number as i64)
}
