//! `scancel`: signals jobs, array tasks and steps.

use std::collections::BTreeSet;

use flurm_base::JobId;
use flurm_base::slurm::signal::{SIGKILL, SIGNAL_MAX};
use flurm_model::{Command, Errno, Job, JobBase, JobChanges, Operation, Refusal, Reply, TaskAct};
use flurm_wire::messages::{
    JobStepKill, KillJobs, KillJobsResponse, KilledJob, SelectedStep, kill_flags,
};
use flurm_wire::{Message, NO_VAL, StepId};

use crate::access::job::{modifiable_job, modifiable_target};
use crate::action::Action;
use crate::job::kill_filter::{KillFilter, NamedTasks};
use crate::job::target::{Found, Target};
use crate::request::{Gather, ReplyKind, Rpc, code};

/// Longest `--admin-comment`. Each signalled job gets a copy.
const ADMIN_COMMENT_BYTES_MAX: usize = 1_024;

pub(crate) fn kill_job(rpc: Rpc<'_>, kill: &JobStepKill) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let named = kill.sjob_id.as_deref().filter(|text| !text.is_empty());
    let target = match named {
        Some(text) => Target::parse(text, cluster.settings().array_size_max())?,
        None => Target::of(kill.step_id),
    };
    let (found, job) = modifiable_target(caller, cluster, &target)?;
    if let Some(removal) = crate::federation::routing::remove_sibling(kill, job.id, now) {
        return Ok(removal);
    }
    check_signal(kill.signal)?;
    let act = TaskAct::Kill { signal: kill.signal, flags: kill.flags };
    let (command, kind) = found.command(now, caller.actor(cluster.settings()), act);
    Ok(Action::Propose(Box::new(command), kind))
}

/// Cancels or signals a step.
pub(crate) fn cancel_step(rpc: Rpc<'_>, kill: &JobStepKill) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, .. } = rpc;
    let job = modifiable_job(caller, cluster, kill.step_id.job_id, Errno::ESLURM_ACCESS_DENIED)?;
    let mut commands = match crate::job::steps::signal(rpc, job, kill)? {
        Some(mut commands) if kill.signal == SIGKILL => {
            let others = kill_step_in_components(rpc, job, kill)?;
            if !others.is_empty() && cluster.step(job.id, kill.step_id.number()).is_none() {
                commands.clear();
            }
            commands.extend(others);
            commands
        }
        Some(commands) => commands,
        None => vec![kill_command(rpc, job.id, kill)?],
    };
    if commands.len() > 1 {
        let commands = commands.into_iter().map(Box::new).collect();
        return Ok(Action::ProposeMany(commands, Gather::FirstRefusal));
    }
    let command = commands.pop().expect("a step is signalled by one command at least");
    Ok(Action::Propose(Box::new(command), ReplyKind::Code))
}

/// SIGKILL for a step of a hetjob's leader reaches that step in the other components (`kill_job_step`).
fn kill_step_in_components(
    rpc: Rpc<'_>,
    job: &Job,
    kill: &JobStepKill,
) -> Result<Vec<Command>, Refusal> {
    let Rpc { caller, cluster, .. } = rpc;
    let others =
        job.het.iter().filter(|_| !job.is_led()).flat_map(|het| het.members.iter().skip(1));
    let mut commands = Vec::new();
    for id in others.filter(|id| cluster.step(**id, kill.step_id.number()).is_some()) {
        let component = modifiable_job(caller, cluster, id.0, Errno::ESLURM_ACCESS_DENIED)?;
        commands.extend(crate::job::steps::signal(rpc, component, kill)?.into_iter().flatten());
    }
    Ok(commands)
}

fn kill_command(rpc: Rpc<'_>, job: JobId, kill: &JobStepKill) -> Result<Command, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    check_signal(kill.signal)?;
    let by = caller.actor(cluster.settings());
    Ok(Operation::Kill { job, by, signal: kill.signal, flags: kill.flags }.at(now))
}

fn check_signal(signal: u16) -> Result<(), Refusal> {
    if signal > SIGNAL_MAX {
        let text = format!("signal {signal} does not exist");
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    Ok(())
}

/// `scancel --ctld`: signals every job that matches the filters and that the caller may modify.
pub(crate) fn kill_jobs(rpc: Rpc<'_>, kill: &KillJobs) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    check_signal(kill.signal)?;
    let settings = cluster.settings();
    let by = caller.actor(settings);
    let act = || TaskAct::Kill { signal: kill.signal, flags: kill.flags };
    let mut commands = Vec::new();
    let (mut ids, mut refused) = (Vec::new(), Vec::new());
    let filter = KillFilter::new(kill)?;
    let (mut records, mut arrays) = (BTreeSet::new(), BTreeSet::new());
    let mut named = NamedTasks::default();
    for text in &kill.jobs {
        let target = Target::parse(text, settings.array_size_max())?;
        let found = match modifiable_target(caller, cluster, &target) {
            Ok((found, _)) => found,
            // A job that is gone, or another user's, must not spare the others.
            Err(refusal) => {
                refused.push((target.job(), refusal.errno.0));
                continue;
            }
        };
        match found {
            Found::Job(id) | Found::Het(id) | Found::First(id) => _ = records.insert(id),
            Found::Tasks(array, None) => _ = arrays.insert(array),
            Found::Tasks(array, Some(tasks)) => named.add(array, tasks)?,
        }
    }
    for (array, tasks) in named.merged() {
        let tasks = filter.tasks(cluster, array, &tasks);
        if !tasks.is_empty() {
            ids.push(array);
            commands.push(Box::new(Found::Tasks(array, Some(tasks)).command(now, by, act()).0));
        }
    }
    records.extend(
        arrays.iter().filter_map(|id| cluster.array_index(*id)).flat_map(|all| &all.records),
    );
    let candidates: Box<dyn Iterator<Item = &Job>> = match (kill.jobs.is_empty(), filter.user()) {
        (false, _) => Box::new(records.iter().filter_map(|id| cluster.job(*id))),
        (true, Some(uid)) => Box::new(cluster.jobs_of_user(uid)),
        (true, None) => Box::new(cluster.jobs()),
    };
    let named_jobs = records.iter().filter_map(|id| cluster.job(*id));
    refused.extend(named_jobs.filter(|job| !filter.matches(job)).map(mismatch));
    let matching = candidates.filter(|job| filter.matches(job));
    // Signalling a hetjob leader reaches components that may have other accounts.
    let whole = |job: &Job| modifiable_target(caller, cluster, &Target::number(job.id.0)).is_ok();
    let allowed =
        |job: &&Job| caller.may_change(job, settings) && (job.het.is_none() || whole(job));
    let (pending, others): (Vec<&Job>, Vec<&Job>) =
        matching.filter(allowed).partition(|job| job.base == JobBase::Pending);
    // Pending jobs go first, or they would start on the nodes that the others free.
    for (id, found) in targets(&[pending, others].concat(), kill.signal) {
        ids.push(id);
        commands.push(Box::new(found.command(now, by, act()).0));
    }
    let mut all = comment_updates(kill, &commands)?;
    all.extend(commands.into_iter().map(|command| match command.operation {
        Operation::Kill { job, by, signal, flags } if cluster.job(job).is_some_and(Job::is_led) => {
            Box::new(Operation::KillComponent { job, by, signal, flags }.at(now))
        }
        _ => command,
    }));
    Ok(Action::ProposeMany(all, gather(kill, ids, refused)))
}

/// The updates for `--admin-comment`. They precede `kills`, because a finished job accepts none.
#[expect(clippy::vec_box, reason = "the type of `Action::ProposeMany`")]
fn comment_updates(kill: &KillJobs, kills: &[Box<Command>]) -> Result<Vec<Box<Command>>, Refusal> {
    let Some(text) = &kill.admin_comment else { return Ok(Vec::new()) };
    if text.len() > ADMIN_COMMENT_BYTES_MAX {
        let text = format!("--admin-comment may have at most {ADMIN_COMMENT_BYTES_MAX} bytes");
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    let changes =
        Box::new(JobChanges { admin_comment: Some(text.clone()), ..JobChanges::default() });
    let updates = kills.iter().filter_map(|kill| {
        let (found, by) = match &kill.operation {
            Operation::Kill { job, by, .. } => (Found::Job(*job), by),
            Operation::OfHet { leader, by, .. } => (Found::Het(*leader), by),
            Operation::OfTasks { array, tasks, by, .. } => {
                (Found::Tasks(*array, tasks.clone()), by)
            }
            _ => return None,
        };
        Some(Box::new(found.command(kill.at, *by, TaskAct::Update(changes.clone())).0))
    });
    Ok(updates.collect())
}

/// The error for a named job that the filters exclude.
fn mismatch(job: &Job) -> (JobId, u32) {
    match job.base.is_terminal() {
        true => (job.id, Errno::ESLURM_ALREADY_DONE.0),
        false => (job.id, Errno::ESLURM_JOB_SIGNAL_FAILED.0),
    }
}

fn gather(kill: &KillJobs, jobs: Vec<JobId>, refused: Vec<(JobId, u32)>) -> Gather {
    if kill.flags & kill_flags::VERBOSE == 0 {
        Gather::KillErrors { jobs, refused }
    } else if refused.is_empty() {
        Gather::Killed(jobs)
    } else {
        Gather::PartlyKilled { jobs, refused }
    }
}

/// The text of a job's error, which clients print as it is.
fn error_text(errno: u32) -> Option<&'static str> {
    Some(match Errno(errno) {
        Errno::SLURM_SUCCESS => return None,
        Errno::ESLURM_ACCESS_DENIED => "Access/permission denied",
        Errno::ESLURM_INVALID_JOB_ID => "Invalid job id specified",
        Errno::ESLURM_ALREADY_DONE => "Job/step already completing or completed",
        Errno::ESLURM_TRANSITION_STATE_NO_UPDATE => "Job can not be altered now, try again later",
        Errno::ESLURM_JOB_SCRIPT_MISSING => "Job script not specified",
        Errno::ESLURM_CANNOT_CANCEL_CRON_JOB => "Cannot cancel scrontab jobs without --cron flag.",
        _ => "Cannot signal job",
    })
}

/// The target for each job, except for hetjob components that signalling their leader covers.
/// A pending array task refuses other signals than SIGKILL, and its error names the task.
fn targets(jobs: &[&Job], signal: u16) -> impl Iterator<Item = (JobId, Found)> {
    let chosen: BTreeSet<JobId> =
        jobs.iter().filter(|job| job.het.is_some()).map(|job| job.id).collect();
    jobs.iter().filter_map(move |job| match &job.het {
        Some(het) if job.is_led() && chosen.contains(&het.leader) => None,
        Some(_) if !job.is_led() => Some((job.id, Found::Het(job.id))),
        _ => match job.array.as_ref().and_then(|array| Some((array.job, array.task?))) {
            Some((array, task)) if signal != SIGKILL && job.base == JobBase::Pending => {
                Some((array, Found::Tasks(array, Some([task].into_iter().collect()))))
            }
            _ => Some((job.id, Found::Job(job.id))),
        },
    })
}

/// Builds the reply for several committed commands. `replies` are in command order.
pub fn committed_many(gather: &Gather, replies: &[Reply]) -> Message {
    let errno = |reply: &Reply| match reply {
        Reply::Refused(refusal) => refusal.errno.0,
        Reply::Tasks { outcomes, .. } => {
            let refusals = outcomes.iter().filter_map(|outcome| outcome.refusal.as_ref());
            refusals.map(|refusal| refusal.errno.0).max().unwrap_or(0)
        }
        _ => Errno::SLURM_SUCCESS.0,
    };
    let (jobs, refused) = match gather {
        Gather::FirstRefusal => {
            let refused = replies.iter().find_map(|reply| match reply {
                Reply::Refused(refusal) => Some(refusal.clone()),
                _ => None,
            });
            return refused.map_or_else(|| code(0), Message::from);
        }
        Gather::Rebooted { names, tells } => {
            return crate::node::power::rebooted(names, *tells, replies);
        }
        Gather::Again => return Errno::EAGAIN.into(),
        Gather::Killed(jobs) => (jobs, &[][..]),
        Gather::PartlyKilled { jobs, refused } | Gather::KillErrors { jobs, refused } => {
            (jobs, &refused[..])
        }
    };
    let outcome = |(job, error_code): (JobId, u32), task: Option<u32>| KilledJob {
        error_code,
        error_msg: error_text(error_code).map(str::to_owned),
        id: SelectedStep {
            step_id: StepId::job(job.0),
            array_task_id: task.unwrap_or(NO_VAL),
            ..SelectedStep::default()
        },
        real_job_id: if error_code == Errno::ESLURM_INVALID_JOB_ID.0 { NO_VAL } else { job.0 },
        sibling_name: None,
    };
    let updates = replies.len().saturating_sub(jobs.len());
    let results = jobs.iter().zip(&replies[updates..]);
    let results = results.map(|(job, reply)| outcome((*job, errno(reply)), only_task(reply)));
    let is_quiet = matches!(gather, Gather::KillErrors { .. });
    let results = results.filter(|job| job.error_code != 0 || !is_quiet);
    let jobs = results.chain(refused.iter().map(|job| outcome(*job, None))).collect();
    Message::ResponseKillJobs(KillJobsResponse { jobs })
}

/// The array task that a reply is for, if it is for exactly one.
fn only_task(reply: &Reply) -> Option<u32> {
    let Reply::Tasks { outcomes, .. } = reply else { return None };
    let [outcome] = &outcomes[..] else { return None };
    outcome.tasks.last().filter(|_| outcome.tasks.count() == 1)
}
