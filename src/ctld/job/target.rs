//! Job ID expressions: a job, an array, array tasks or a hetjob component.
//!
//! The forms are `7`, `7_3`, `7_[1-3,5]`, `7_[1-6%2]`, `7_*`, `7+1` and a SLUID (scontrol(1),
//! scancel(1)).

use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{
    Actor, Cluster, Command, Errno, Job, Operation, Refusal, Reply, TaskAct, TaskOutcome, TaskSet,
};
use flurm_wire::messages::{JobArrayError, JobArrayErrors, ReturnCode};
use flurm_wire::token::sluid_of;
use flurm_wire::{Message, StepId};

use crate::request::ReplyKind;

/// A parsed job ID expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    job: JobId,
    tasks: Option<TaskSet>,
    /// The component of a heterogeneous job.
    component: Option<u32>,
    /// The SLUID of one job record, which takes the place of the other fields.
    attempt: Option<AttemptId>,
}

/// A [`Target`] resolved against the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// A job, or one array task named by its own job ID.
    Job(JobId),
    /// An array, or some of its tasks.
    Tasks(JobId, Option<TaskSet>),
    /// All components of a heterogeneous job, by its leader.
    Het(JobId),
    /// The hetjob leader named as `7+0`. Updates affect only it; a kill or requeue affects all.
    First(JobId),
}

impl Target {
    /// Targets a plain job ID.
    pub(crate) fn number(job: u32) -> Self {
        Self { job: JobId(job), tasks: None, component: None, attempt: None }
    }

    /// Targets the record with the SLUID of `id`, or without one its job ID.
    pub(crate) fn of(id: StepId) -> Self {
        let attempt = (id.sluid != 0).then_some(AttemptId(id.sluid));
        Self { attempt, ..Self::number(id.job_id) }
    }

    /// The job or array that the expression names.
    pub fn job(&self) -> JobId {
        self.job
    }

    /// Parses an expression. Task IDs must be below `size_max`.
    pub fn parse(text: &str, size_max: u32) -> Result<Self, Refusal> {
        let text = text.trim();
        let invalid = || Refusal::from(Errno::ESLURM_INVALID_JOB_ID);
        let number = |text: &str| text.parse::<u32>().ok();
        if let Some(sluid) = sluid_of(text) {
            return Ok(Self::of(StepId::job(0).with_sluid(sluid)));
        }
        if let Some((job, offset)) = text.split_once('+') {
            let job = number(job).filter(|job| *job != 0).ok_or_else(invalid)?;
            let component = Some(number(offset).ok_or_else(invalid)?);
            return Ok(Self { component, ..Self::number(job) });
        }
        let (job, tasks) = match text.split_once('_') {
            None => (text, None),
            Some((job, "*")) => (job, None),
            Some((job, tasks)) => {
                let tasks = TaskSet::parse(without_throttle(tasks), size_max)
                    .map_err(|why| Refusal::new(Errno::ESLURM_INVALID_JOB_ID, why))?;
                (job, Some(tasks))
            }
        };
        let job = number(job).filter(|job| *job != 0).ok_or_else(invalid)?;
        Ok(Self { tasks, ..Self::number(job) })
    }

    /// Resolves the target. Also returns one of its jobs, for permission checks: all tasks of an
    /// array have the same owner.
    pub fn find<'a>(&self, cluster: &'a Cluster) -> Result<(Found, &'a Job), Refusal> {
        let invalid = || Refusal::from(Errno::ESLURM_INVALID_JOB_ID);
        if let Some(attempt) = self.attempt {
            let job = cluster.job_of_attempt(attempt).ok_or_else(invalid)?;
            let leads = job.het.is_some() && !job.is_led();
            return Ok((if leads { Found::First(job.id) } else { Found::Job(job.id) }, job));
        }
        if let Some(offset) = self.component {
            let job = cluster.component(self.job, offset).ok_or_else(invalid)?;
            return Ok((if offset == 0 { Found::First(job.id) } else { Found::Job(job.id) }, job));
        }
        let Some(array) = cluster.array_index(self.job) else {
            let job = cluster.job(self.job).filter(|_| self.tasks.is_none());
            let job = job.ok_or_else(invalid)?;
            let whole = job.het.is_some() && !job.is_led();
            return Ok((if whole { Found::Het(job.id) } else { Found::Job(job.id) }, job));
        };
        let first = array.records.get_min().and_then(|id| cluster.job(*id)).ok_or_else(invalid)?;
        Ok((Found::Tasks(self.job, self.tasks.clone()), first))
    }
}

/// Removes the `%N` that clients copy from a listing of a throttled array.
fn without_throttle(tasks: &str) -> &str {
    let is_count = |text: &str| text.strip_suffix(']').unwrap_or(text).parse::<u32>().is_ok();
    tasks.split_once('%').filter(|(_, most)| is_count(most)).map_or(tasks, |(list, _)| list)
}

impl Found {
    /// An upper bound on the job records that a command for this target changes.
    pub(crate) fn records_max(&self, cluster: &Cluster) -> u64 {
        let count = match self {
            Self::Job(_) | Self::First(_) => 1,
            Self::Het(id) => cluster.job(*id).map_or(0, |job| cluster.components(job).len()),
            Self::Tasks(_, Some(tasks)) => tasks.count() as usize,
            Self::Tasks(id, None) => {
                cluster.array_index(*id).map_or(0, |array| array.records.len())
            }
        };
        count as u64
    }

    /// Returns the selected job records, each with the number of its selected tasks.
    pub(crate) fn records<'a>(&self, cluster: &'a Cluster) -> Vec<(&'a Job, u32)> {
        let (ids, tasks) = match self {
            Self::Job(id) | Self::First(id) => (Some(vec![*id]), None),
            Self::Het(id) => (cluster.job(*id).map(|job| cluster.components(job)), None),
            Self::Tasks(id, tasks) => {
                let array = cluster.array_index(*id);
                (array.map(|array| array.records.iter().copied().collect()), tasks.as_ref())
            }
        };
        let count = |job: &Job| match (&job.array, tasks) {
            (Some(array), Some(tasks)) => match array.task {
                Some(task) => u32::from(tasks.contains(task)),
                None => array.undivided.common(tasks).count(),
            },
            _ => job.tasks_waiting().max(1),
        };
        let jobs = ids.into_iter().flatten().filter_map(|id| cluster.job(id));
        jobs.map(|job| (job, count(job))).filter(|(_, count)| *count > 0).collect()
    }

    /// Returns the command that applies `act`, and the kind of its reply.
    pub(crate) fn command(self, at: Time, by: Actor, act: TaskAct) -> (Command, ReplyKind) {
        match (self, act) {
            (Self::Tasks(array, tasks), act) => {
                let kind = match act {
                    TaskAct::Kill { .. } if tasks.is_none() => ReplyKind::ArrayKilled,
                    TaskAct::Kill { .. } => ReplyKind::TasksKilled,
                    TaskAct::Update(_) | TaskAct::Requeue(_) | TaskAct::Suspend { .. } => {
                        ReplyKind::Tasks
                    }
                };
                (Operation::OfTasks { by, array, tasks, act }.at(at), kind)
            }
            (Self::Het(leader), act)
            | (Self::First(leader), act @ (TaskAct::Kill { .. } | TaskAct::Requeue(_))) => {
                (Operation::OfHet { by, leader, act }.at(at), ReplyKind::Code)
            }
            (Self::Job(job) | Self::First(job), TaskAct::Update(changes)) => {
                (Operation::update(job, by, changes).at(at), ReplyKind::Code)
            }
            (Self::Job(job), TaskAct::Requeue(flags)) => {
                (Operation::Requeue { job, by, flags }.at(at), ReplyKind::Code)
            }
            (Self::Job(job), TaskAct::Kill { signal, flags }) => {
                (Operation::Kill { job, by, signal, flags }.at(at), ReplyKind::Code)
            }
            (Self::Job(job) | Self::First(job), TaskAct::Suspend { resume }) => {
                (Operation::Suspend { job, by, resume }.at(at), ReplyKind::Code)
            }
        }
    }
}

/// Builds the reply for an operation on array tasks; `None` unless `reply` is [`Reply::Tasks`].
pub(crate) fn tasks_reply(kind: &ReplyKind, reply: &Reply) -> Option<Message> {
    let Reply::Tasks { array, outcomes } = reply else { return None };
    let number = |outcome: &TaskOutcome| {
        outcome.refusal.as_ref().map_or(Errno::SLURM_SUCCESS.0, |refusal| refusal.errno.0)
    };
    let done = Errno::ESLURM_ALREADY_DONE.0;
    let numbers = outcomes.iter().map(number);
    let return_code = match kind {
        ReplyKind::ArrayKilled if numbers.clone().all(|number| number == done) => done,
        ReplyKind::ArrayKilled => numbers.filter(|number| *number != done).max().unwrap_or(0),
        ReplyKind::TasksKilled => numbers.max().unwrap_or(0),
        _ => {
            let warning = if let ReplyKind::Warning(errno) = kind { *errno } else { 0 };
            let result = |outcome: &TaskOutcome| {
                (outcome.tasks.clone(), outcome.refusal.clone().unwrap_or(Errno(warning).into()))
            };
            return Some(array_errors(*array, outcomes.iter().map(result).collect()));
        }
    };
    Some(Message::ResponseSlurmRc(ReturnCode { return_code }))
}

/// Builds the reply that groups an array's tasks by error.
pub(super) fn array_errors(array: JobId, results: Vec<(TaskSet, Refusal)>) -> Message {
    let mut groups: Vec<(Refusal, Vec<u32>)> = Vec::new();
    for (tasks, result) in results.into_iter().filter(|(tasks, _)| !tasks.is_empty()) {
        match groups.iter_mut().find(|(known, _)| known.errno == result.errno) {
            Some((_, list)) => list.extend(tasks.iter()),
            None => groups.push((result, tasks.iter().collect())),
        }
    }
    groups.iter_mut().for_each(|(_, tasks)| tasks.sort_unstable());
    groups.sort_by_key(|(_, tasks)| tasks.first().copied());
    let entry = |(Refusal { errno, text }, tasks): (Refusal, Vec<u32>)| {
        let range = |run: &[u32]| match run {
            [first, .., last] => format!("{first}-{last}"),
            _ => run[0].to_string(),
        };
        let ranges: Vec<String> = tasks.chunk_by(|one, next| one + 1 == *next).map(range).collect();
        // scontrol appends the text to the line that scripts match, so only this error has one.
        let err_msg = (errno == Errno::ESLURM_NOT_SUPPORTED && !text.is_empty()).then_some(text);
        JobArrayError {
            error_code: errno.0,
            job_array_id: Some(format!("{array}_[{}]", ranges.join(","))),
            err_msg,
        }
    };
    Message::ResponseJobArrayErrors(JobArrayErrors {
        outcomes: groups.into_iter().map(entry).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(text: &str) -> Option<(u32, String)> {
        let target = Target::parse(text, 1001).ok()?;
        Some((target.job.0, target.tasks.map_or("all".to_owned(), |tasks| tasks.to_string())))
    }

    #[test]
    fn parses_jobs_arrays_and_tasks() {
        let all = |job| Some((job, "all".to_owned()));
        assert_eq!(named("7"), all(7));
        assert_eq!(named(" 7_* "), all(7));
        assert_eq!(named("7_3"), Some((7, "3".to_owned())));
        assert_eq!(named("7_[1-3,9]"), Some((7, "1-3,9".to_owned())));
        assert_eq!(named("7_[1-3%2]"), Some((7, "1-3".to_owned())));
        assert_eq!(named("7_[1-3%x]"), None);
        for bad in ["", "0", "x", "7_", "7_x", "7_[2", "7+", "7+x", "-7", "7_1001", "4294967296"] {
            assert_eq!(named(bad).is_some(), bad == "7_[2", "{bad}");
        }
    }

    #[test]
    fn outcomes_are_gathered_by_their_error() {
        let outcome = |text: &str, refusal: Option<Errno>| TaskOutcome {
            tasks: TaskSet::parse(text, 99).unwrap(),
            refusal: refusal.map(Into::into),
        };
        let gone = Some(Errno::ESLURM_INVALID_JOB_ID);
        let outcomes = [outcome("4-5", None), outcome("9", gone), outcome("1", None)];
        let reply = Reply::Tasks { array: JobId(7), outcomes: outcomes.into() };
        let Some(Message::ResponseJobArrayErrors(JobArrayErrors { outcomes: groups })) =
            tasks_reply(&ReplyKind::Tasks, &reply)
        else {
            panic!("not a reply by task")
        };
        let text: Vec<_> =
            groups.iter().map(|one| (one.error_code, one.job_array_id.clone())).collect();
        assert_eq!(text, [(0, Some("7_[1,4-5]".to_owned())), (2017, Some("7_[9]".to_owned()))]);
    }
}
