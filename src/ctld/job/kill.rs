//! `scancel`: signals jobs, array tasks and steps.

use std::collections::BTreeSet;

use flurm_base::{JobId, Time};
use flurm_model::{Cluster, Command, Errno, Job, Reply, TaskAct};
use flurm_wire::messages::{JobStepKill, KillJobs, KillJobsResponse, KilledJob, SelectedStep};
use flurm_wire::{Errno as WireErrno, Message, NO_VAL, StepId};

use crate::access::identity::Identity;
use crate::access::job::{modifiable_job, modifiable_target};
use crate::job::target::{Found, Target};
use crate::refused::Refused;
use crate::request::{Decision, Gather, ReplyKind, code};

/// The largest signal number.
const SIGNAL_MAX: u16 = 64;

pub(crate) fn kill_job(
    caller: Identity,
    kill: &JobStepKill,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let named = kill.sjob_id.as_deref().filter(|text| !text.is_empty());
    let target = match named {
        Some(text) => Target::parse(text, cluster.settings().array_size_max())?,
        None => Target::number(kill.step_id.job_id),
    };
    let (found, _) = modifiable_target(caller, cluster, &target)?;
    check_signal(kill.signal)?;
    let act = TaskAct::Kill { signal: kill.signal, flags: kill.flags };
    let (command, kind) = found.command(now, caller.actor(cluster.settings()), act);
    Ok(Decision::Propose(Box::new(command), kind))
}

/// Cancels or signals a step.
pub(crate) fn cancel_step(
    caller: Identity,
    kill: &JobStepKill,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let job = modifiable_job(caller, cluster, kill.step_id.job_id, Errno::AccessDenied)?;
    let mut commands = match crate::job::steps::signal(job, kill, cluster, now)? {
        Some(commands) => commands,
        None => vec![kill_command(caller, job.id, kill, cluster, now)?],
    };
    if commands.len() > 1 {
        let commands = commands.into_iter().map(Box::new).collect();
        return Ok(Decision::ProposeMany(commands, Gather::FirstRefusal));
    }
    let command = commands.pop().expect("a step is signalled by one command at least");
    Ok(Decision::Propose(Box::new(command), ReplyKind::Code))
}

fn kill_command(
    caller: Identity,
    job: JobId,
    kill: &JobStepKill,
    cluster: &Cluster,
    now: Time,
) -> Result<Command, Refused> {
    check_signal(kill.signal)?;
    let by = caller.actor(cluster.settings());
    Ok(Command::Kill { at: now, job, by, signal: kill.signal, flags: kill.flags })
}

fn check_signal(signal: u16) -> Result<(), Refused> {
    if signal > SIGNAL_MAX {
        let text = format!("signal {signal} does not exist");
        return Err(Refused::because(Errno::NotSupported.number(), text));
    }
    Ok(())
}

/// `scancel --ctld`: signals every job that matches the filters and that the caller may modify.
pub(crate) fn kill_jobs(
    caller: Identity,
    kill: &KillJobs,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    check_signal(kill.signal)?;
    let settings = cluster.settings();
    let by = caller.actor(settings);
    let act = || TaskAct::Kill { signal: kill.signal, flags: kill.flags };
    let mut commands = Vec::new();
    let mut ids = Vec::new();
    let (mut records, mut arrays) = (BTreeSet::new(), BTreeSet::new());
    for text in &kill.jobs {
        let (found, job) =
            modifiable_target(caller, cluster, &Target::parse(text, settings.array_size_max())?)?;
        match found {
            Found::Job(id) | Found::Het(id) | Found::First(id) => _ = records.insert(id),
            Found::Tasks(array, None) => _ = arrays.insert(array),
            Found::Tasks(array, tasks) if matches_filters(kill, job) => {
                ids.push(array);
                commands.push(Box::new(Found::Tasks(array, tasks).command(now, by, act()).0));
            }
            Found::Tasks(..) => {}
        }
    }
    records.extend(arrays.iter().filter_map(|id| cluster.array(*id)).flat_map(|all| &all.records));
    let listed = |job: &&Job| kill.jobs.is_empty() || records.contains(&job.id);
    let mine = cluster.jobs().filter(listed).filter(|job| matches_filters(kill, job));
    // Signalling a hetjob leader reaches components that may have other accounts.
    let whole = |job: &Job| modifiable_target(caller, cluster, &Target::number(job.id.0)).is_ok();
    let allowed =
        |job: &&Job| caller.may_change(job, settings) && (job.het.is_none() || whole(job));
    let mine: Vec<&Job> = mine.filter(allowed).collect();
    let chosen: BTreeSet<JobId> = mine.iter().map(|job| job.id).collect();
    for job in mine {
        let found = match &job.het {
            // Signalling the hetjob leader covers all components.
            Some(het) if job.is_led() && chosen.contains(&het.leader) => continue,
            Some(_) if !job.is_led() => Found::Het(job.id),
            _ => Found::Job(job.id),
        };
        ids.push(job.id);
        commands.push(Box::new(found.command(now, by, act()).0));
    }
    Ok(Decision::ProposeMany(commands, Gather::Killed(ids)))
}

/// Whether a job passes the filters of `scancel --ctld`.
fn matches_filters(kill: &KillJobs, job: &Job) -> bool {
    let same = |wanted: &Option<String>, have: &str| match wanted {
        Some(text) if !text.is_empty() => text == have,
        Some(_) | None => true,
    };
    let spec = &job.spec;
    let of_user = kill.user_id == NO_VAL || kill.user_id == spec.uid;
    let state = kill.state == NO_VAL
        || kill.state == 0 && kill.jobs.is_empty()
        || kill.state == job.base.number();
    of_user
        && state
        && !job.base.is_terminal()
        && same(&kill.job_name, &spec.name)
        && same(&kill.partition, &job.partition)
        && same(&kill.account, spec.account.as_deref().unwrap_or(""))
        && same(&kill.qos, spec.qos.as_deref().unwrap_or(""))
}

/// Builds the reply for several committed commands. `replies` are in command order.
pub fn committed_many(gather: &Gather, replies: &[Reply]) -> Message {
    let errno = |reply: &Reply| match reply {
        Reply::Refused(refusal) => refusal.errno.number(),
        Reply::Tasks { outcomes, .. } => {
            let refusals = outcomes.iter().filter_map(|outcome| outcome.refusal.as_ref());
            refusals.map(|refusal| refusal.errno.number()).max().unwrap_or(0)
        }
        _ => WireErrno::SLURM_SUCCESS.0,
    };
    let jobs = match gather {
        Gather::FirstRefusal => {
            let refused = replies.iter().find_map(|reply| match reply {
                Reply::Refused(refusal) => Some(Refused::from(refusal.clone())),
                _ => None,
            });
            return refused.map_or_else(|| code(0), |refused| refused.message());
        }
        Gather::Rebooted { names, tells } => {
            return crate::node::power::rebooted(names, *tells, replies);
        }
        Gather::Killed(jobs) => jobs,
    };
    let outcome = |(job, reply): (&JobId, &Reply)| KilledJob {
        error_code: errno(reply),
        error_msg: None,
        id: SelectedStep { step_id: StepId::job(job.0), ..SelectedStep::default() },
        real_job_id: job.0,
        sibling_name: None,
    };
    let jobs = jobs.iter().zip(replies).map(outcome).collect();
    Message::ResponseKillJobs(KillJobsResponse { jobs })
}
