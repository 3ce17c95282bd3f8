//! Job dependencies (`--dependency`): parsing, evaluation and display.
//!
//! The syntax is sbatch(1)'s: conditions joined by `,` (all) or `?` (any). Evaluation follows
//! slurmctld's `test_job_dependency`: a condition on a purged job counts as satisfied.

pub(crate) mod deferred;
pub(crate) mod dependents;
pub(crate) mod remote;
pub(crate) mod singleton;
#[cfg(test)]
mod singleton_tests;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use flurm_base::{JobId, Span, Time, work};
use serde::{Deserialize, Serialize};

use crate::{Errno, Reason, Refusal, TaskSet};

/// How many conditions one job may have.
const CONDITIONS_MAX: usize = 1_000;

/// The condition on the target job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DependencyKind {
    /// `after`: it has started, this many minutes ago, or was cancelled.
    After {
        /// Minutes.
        delay_min: u32,
    },
    /// `afterany`: it has ended.
    AfterAny,
    /// `afterok`: it has completed with exit code zero.
    AfterOk,
    /// `afternotok`: it has ended otherwise.
    AfterNotOk,
    /// `aftercorr`: the array task with the same task ID has completed.
    AfterCorr,
    /// `afterburstbuffer`: it has ended and its data are staged out.
    AfterBurstBuffer,
    /// `singleton`: no earlier job of the same name and user is left.
    Singleton,
}

impl DependencyKind {
    const fn keyword(self) -> &'static str {
        match self {
            Self::After { .. } => "after",
            Self::AfterAny => "afterany",
            Self::AfterOk => "afterok",
            Self::AfterNotOk => "afternotok",
            Self::AfterCorr => "aftercorr",
            Self::AfterBurstBuffer => "afterburstbuffer",
            Self::Singleton => "singleton",
        }
    }
}

/// The tasks of the target job that a condition refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DependencyTasks {
    /// The target is not an array.
    None,
    /// Its whole array.
    All,
    /// One task.
    One(u32),
}

/// The state of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DependencyState {
    /// Not yet met.
    Waits,
    /// Met from this time on.
    Due(Time),
    /// Met.
    Met,
    /// It can never be met.
    Failed,
}

/// One condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    /// The dependency type.
    pub kind: DependencyKind,
    /// The target job; 0 for `singleton`.
    pub job: JobId,
    /// The target's tasks.
    pub tasks: DependencyTasks,
    /// The result of the last evaluation.
    pub state: DependencyState,
    /// A task of the target array failed. Stored because its record may be purged before the last
    /// task ends.
    pub saw_failure: bool,
}

/// All conditions of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependencies {
    /// Whether one satisfied condition is enough (`?`).
    pub any: bool,
    /// The conditions. Never empty.
    pub list: Vec<Dependency>,
}

impl Dependencies {
    /// Parses a `--dependency` value; `None` if it is empty or `0`. Task IDs must be below
    /// `size_max`.
    pub fn parse(text: &str, size_max: u32) -> Result<Option<Self>, Refusal> {
        if text.is_empty() || text == "0" {
            return Ok(None);
        }
        let mut conditions = Conditions::default();
        for part in split(text) {
            parse_part(part, size_max, &mut conditions)?;
            conditions.check_count()?;
        }
        Ok(Some(Self { any: text.contains('?'), list: conditions.list }))
    }

    /// An upper bound on the conditions that [`Self::parse`] examines, duplicates included.
    pub fn parse_cost(text: &str) -> u64 {
        let cost = |job: &str| if job.contains(['[', '-']) { CONDITIONS_MAX + 1 } else { 1 };
        text.split([':', ',', '?']).map(cost).sum::<usize>() as u64
    }

    /// The pending reason at `now`; `None` once satisfied.
    pub fn reason(&self, now: Time) -> Option<Reason> {
        let met = |one: &Dependency| match one.state {
            DependencyState::Met => true,
            DependencyState::Due(at) => at <= now,
            DependencyState::Waits | DependencyState::Failed => false,
        };
        let failed = |one: &Dependency| one.state == DependencyState::Failed;
        let (done, never) =
            match self.any || flurm_base::planted::is("model_accepts_any_dependency") {
                true => (self.list.iter().any(met), self.list.iter().all(failed)),
                false => (self.list.iter().all(met), self.list.iter().any(failed)),
            };
        match (done, never) {
            (true, _) => None,
            (false, true) => Some(Reason::DependencyNeverSatisfied),
            (false, false) => Some(Reason::Dependency),
        }
    }

    /// The time at which delays alone stop blocking the job; `None` if none does.
    pub(crate) fn met_at(&self) -> Option<Time> {
        let due = self.list.iter().filter_map(|one| match one.state {
            DependencyState::Due(at) => Some(at),
            DependencyState::Waits | DependencyState::Met | DependencyState::Failed => None,
        });
        let takes_first = self.any || flurm_base::planted::is("model_wakes_at_the_first_delay");
        if takes_first { due.min() } else { due.max() }
    }
}

impl std::fmt::Display for Dependencies {
    /// Formats like squeue's `%E` and scontrol, omitting satisfied conditions.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let separator = if self.any { "?" } else { "," };
        let open = self.list.iter().filter(|one| one.state != DependencyState::Met);
        for (nth, one) in open.enumerate() {
            f.write_str(if nth == 0 { "" } else { separator })?;
            f.write_str(one.kind.keyword())?;
            match (one.kind, one.tasks) {
                (DependencyKind::Singleton, _) => {}
                (_, DependencyTasks::None) => write!(f, ":{}", one.job)?,
                (_, DependencyTasks::All) => write!(f, ":{}_*", one.job)?,
                (_, DependencyTasks::One(task)) => write!(f, ":{}_{task}", one.job)?,
            }
            if let DependencyKind::After { delay_min } = one.kind
                && delay_min > 0
            {
                write!(f, "+{delay_min}")?;
            }
            let failed = one.state == DependencyState::Failed;
            f.write_str(if failed { "(failed)" } else { "(unfulfilled)" })?;
        }
        Ok(())
    }
}

/// The state of a dependency's target job or tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The job or one of its tasks is pending.
    pub(crate) pending: bool,
    /// When it started.
    pub(crate) start: Option<Time>,
    /// Every task has ended and is cleaned up.
    pub(crate) ended: bool,
    /// Every task that has ended succeeded.
    pub(crate) succeeded: bool,
    /// It was requeued in SPECIAL_EXIT.
    pub(crate) special: bool,
}

/// Evaluates a condition against its target's progress.
pub(crate) fn evaluate(kind: DependencyKind, progress: Progress) -> DependencyState {
    use DependencyState::{Due, Failed, Met, Waits};
    let Progress { pending, start, ended, succeeded, special } = progress;
    match kind {
        DependencyKind::After { .. } if pending => Waits,
        DependencyKind::After { delay_min: 0 } => Met,
        DependencyKind::After { delay_min } => {
            start.map_or(Met, |start| Due(start + Span::secs(u64::from(delay_min) * 60)))
        }
        DependencyKind::AfterNotOk if special => Met,
        _ if !ended => Waits,
        DependencyKind::AfterAny | DependencyKind::AfterBurstBuffer => Met,
        DependencyKind::AfterOk | DependencyKind::AfterCorr => {
            if succeeded {
                Met
            } else {
                Failed
            }
        }
        DependencyKind::AfterNotOk => {
            if succeeded {
                Failed
            } else {
                Met
            }
        }
        DependencyKind::Singleton => Waits,
    }
}

fn refuse(text: impl Into<String>) -> Refusal {
    Refusal::new(Errno::ESLURM_DEPENDENCY, text)
}

/// Splits at separators outside brackets.
fn split(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let (mut begin, mut depth) = (0, 0_u32);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'[' => depth += 1,
            b']' => depth = depth.saturating_sub(1),
            b',' | b'?' if depth == 0 => {
                parts.push(&text[begin..at]);
                begin = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[begin..]);
    parts
}

fn parse_part(part: &str, size_max: u32, list: &mut Conditions) -> Result<(), Refusal> {
    let unknown = || refuse(format!("invalid dependency {part:?}"));
    let lower = part.to_ascii_lowercase();
    if let Some(("singleton", state)) = parse_state(&lower) {
        list.add(DependencyKind::Singleton, JobId(0), DependencyTasks::None, state);
        return Ok(());
    }
    let (keyword, jobs) = match lower.split_once(':') {
        Some((keyword, jobs)) => (keyword, jobs),
        // Legacy syntax: a bare job ID.
        None if lower.bytes().next().is_some_and(|byte| byte.is_ascii_digit()) => {
            ("afterany", lower.as_str())
        }
        None => return Err(unknown()),
    };
    for job in jobs.split(':') {
        let (job, state) = parse_state(job).ok_or_else(unknown)?;
        let (job, delay) = match job.split_once('+') {
            Some((job, delay)) => (job, delay.parse::<u32>().ok().filter(|min| *min > 0)),
            None => (job, Some(0)),
        };
        let delay_min = delay.ok_or_else(unknown)?;
        let kind = match keyword {
            "after" => DependencyKind::After { delay_min },
            "afterany" => DependencyKind::AfterAny,
            "afterok" => DependencyKind::AfterOk,
            "afternotok" => DependencyKind::AfterNotOk,
            "aftercorr" => DependencyKind::AfterCorr,
            "afterburstbuffer" => DependencyKind::AfterBurstBuffer,
            "expand" => {
                return Err(Refusal::new(
                    Errno::ESLURM_NOT_SUPPORTED,
                    "job expansion is not supported",
                ));
            }
            _ => return Err(unknown()),
        };
        parse_job(job, kind, state, size_max, list).ok_or_else(unknown)?;
        // Each further job can add a whole range of tasks.
        list.check_count()?;
    }
    Ok(())
}

/// `7`, `7_3`, `7_*` or `7_[1-3]`.
fn parse_job(
    text: &str,
    kind: DependencyKind,
    state: DependencyState,
    size_max: u32,
    list: &mut Conditions,
) -> Option<()> {
    let (job, tasks) = match text.split_once('_') {
        None => (text, None),
        Some((job, tasks)) => (job, Some(tasks)),
    };
    let job = JobId(job.parse::<u32>().ok().filter(|job| *job > 0)?);
    match tasks {
        None => list.add(kind, job, DependencyTasks::None, state),
        Some("*") => list.add(kind, job, DependencyTasks::All, state),
        Some(tasks) => {
            for task in TaskSet::parse(tasks, size_max).ok()?.iter().take(CONDITIONS_MAX + 1) {
                list.add(kind, job, DependencyTasks::One(task), state);
            }
        }
    }
    Some(())
}

/// Splits off a state suffix such as `(failed)`, present in text copied from scontrol's output.
fn parse_state(text: &str) -> Option<(&str, DependencyState)> {
    match text.split_once('(') {
        None => Some((text, DependencyState::Waits)),
        Some((text, state)) => match state.strip_suffix(')')? {
            "failed" => Some((text, DependencyState::Failed)),
            _ => Some((text, DependencyState::Waits)),
        },
    }
}

/// The distinct conditions parsed so far, in order.
#[derive(Default)]
struct Conditions {
    list: Vec<Dependency>,
    seen: BTreeSet<(DependencyKind, JobId, DependencyTasks)>,
}

impl Conditions {
    /// Adds a condition unless it is a duplicate.
    fn add(
        &mut self,
        kind: DependencyKind,
        job: JobId,
        tasks: DependencyTasks,
        state: DependencyState,
    ) {
        work::tick();
        if self.seen.insert((kind, job, tasks)) {
            self.list.push(Dependency { kind, job, tasks, state, saw_failure: false });
        }
    }

    fn check_count(&self) -> Result<(), Refusal> {
        match self.list.len() > CONDITIONS_MAX {
            true => Err(refuse(format!("more than {CONDITIONS_MAX} conditions"))),
            false => Ok(()),
        }
    }
}
