//! Resource usage and PIDs of steps on this node, for sstat and scontrol.

use flurm_ctld::Identity;
use flurm_node::attach::RunningTask;
use flurm_node::trial::fit_usage;
use flurm_node::usage::{account, tracks_gpu_usage, with_gpu_usage};
use flurm_rt::{Container, Env, Proc};
use flurm_wire::messages::{JobAcct, JobIdResponse, StepPids, StepStat};
use flurm_wire::{BATCH_STEP, EXTERN_STEP, Errno, JobRef, Message, StepId};

use crate::node::dispatch::code;
use crate::node::job::attempts::Part;
use crate::node::job::steps;
use crate::node::resources::energy;
use crate::node::state::NodeDaemon;
use crate::spool::report::gathers;
use crate::spool::{gpus, procfs, stepd_client};

/// Handles `REQUEST_JOB_STEP_STAT`.
pub(crate) async fn stat<E: Env>(
    daemon: &NodeDaemon<E>,
    wanted: StepId,
    caller: Identity,
) -> Message {
    let (part, pids, cpu_ms) = match inspect(daemon, wanted, caller).await {
        Ok(found) => found,
        Err(errno) => return code(errno),
    };
    // A script that waits for `Prolog` has no step yet.
    if part.step.is_none() && pids.is_empty() {
        return code(Errno::ESLURM_INVALID_JOB_ID);
    }
    let tasks = tasks(daemon, &part, &pids).await;
    let measure = flurm_node::usage::MemoryMeasure::of(&daemon.setup().conf());
    let (uses, _) = procfs::sample(daemon.env(), &tasks, &pids, measure).await;
    let node_id = steps::node_id(daemon, &part.dir).await;
    let joules = energy::since(daemon, &part.dir).await;
    let mut usage = account(&tasks, node_id, &uses, cpu_ms, joules);
    if tracks_gpu_usage(&daemon.setup().conf()) {
        let (of_gpus, _) = gpus::of_tasks(daemon.env(), &part.dir, &tasks, &pids).await;
        usage = with_gpu_usage(usage, node_id, &of_gpus);
    }
    let controller = daemon.setup().controllers().controller();
    // sstat indexes the arrays of all nodes by the TRES list of the first reply.
    let jobacct = match controller.tres_list() {
        None => Some(usage),
        tres_list => fit_usage(&controller, usage).map(|usage| JobAcct { tres_list, ..usage }),
    };
    // slurmstepd counts the tasks whose usage it gathers.
    let is_counted = gathers(&daemon.setup().conf()) || part.step == Some(EXTERN_STEP);
    Message::ResponseJobStepStat(Box::new(StepStat {
        return_code: 0,
        num_tasks: if is_counted { u32::try_from(tasks.len()).unwrap_or(u32::MAX) } else { 0 },
        jobacct,
        step_pids: StepPids { node_name: Some(daemon.conf().name.clone()), pids },
    }))
}

/// Handles `REQUEST_JOB_STEP_PIDS`.
pub(crate) async fn pids<E: Env>(
    daemon: &NodeDaemon<E>,
    wanted: StepId,
    caller: Identity,
) -> Message {
    match inspect(daemon, wanted, caller).await {
        Ok((_, pids, _)) => Message::ResponseJobStepPids(StepPids {
            node_name: Some(daemon.conf().name.clone()),
            pids,
        }),
        Err(errno) => code(errno),
    }
}

/// Maps a PID to its job for `scontrol pidinfo`. Open to all users; a PID outside any job gets
/// `ESLURM_INVALID_JOB_ID` (source: `_rpc_pid2jid`).
pub(crate) async fn job_of<E: Env>(daemon: &NodeDaemon<E>, pid: u32) -> Message {
    for attempt in daemon.live_attempts() {
        for part in attempt.parts().await {
            let found = processes(daemon, &part).await;
            if found.is_some_and(|(pids, _)| pids.contains(&pid)) {
                let job = JobRef::job(attempt.job.0);
                return Message::ResponseJobId(JobIdResponse { job, return_code: 0 });
            }
        }
    }
    code(Errno::ESLURM_INVALID_JOB_ID)
}

/// Finds a step and checks that the caller may access it. Returns it with its [`processes`].
async fn inspect<E: Env>(
    daemon: &NodeDaemon<E>,
    wanted: StepId,
    caller: Identity,
) -> Result<(Part, Vec<u32>, u64), Errno> {
    let live = daemon.ledger().live_attempt(wanted);
    let (job, attempt) = live.ok_or(Errno::ESLURM_INVALID_JOB_ID)?;
    let parts = daemon.attempt(job, attempt).parts().await;
    let part = parts.into_iter().find(|part| match part.step {
        None => wanted.step_id == BATCH_STEP,
        Some(step) => wanted.means(step),
    });
    let part = part.ok_or(Errno::ESLURM_INVALID_JOB_ID)?;
    if !steps::owns(daemon, &part.dir, caller).await {
        tracing::warn!(job = job.0, "uid {} may not query this step", caller.uid);
        return Err(Errno::ESLURM_USER_ID_MISSING);
    }
    let (pids, cpu_ms) = processes(daemon, &part).await.ok_or(Errno::ESLURM_INVALID_JOB_ID)?;
    Ok((part, pids, cpu_ms))
}

/// Returns a step's PIDs and its CPU time in milliseconds, including exited processes.
pub(crate) async fn processes<E: Env>(
    daemon: &NodeDaemon<E>,
    part: &Part,
) -> Option<(Vec<u32>, u64)> {
    let container = daemon.env().proc().container(&part.container).await.ok()?;
    let pids = container.pids().await.ok()?;
    let used = container.usage().await.unwrap_or_default();
    Some((pids, used.user_us.saturating_add(used.system_us) / 1_000))
}

/// Returns the running tasks. A batch script counts as one task.
async fn tasks<E: Env>(daemon: &NodeDaemon<E>, part: &Part, pids: &[u32]) -> Vec<RunningTask> {
    if part.step.is_some() {
        return match stepd_client::tasks(daemon.env(), &part.dir.socket()).await {
            Ok(answer) => answer.tasks,
            Err(text) => {
                tracing::info!("could not list a step's tasks: {text}");
                Vec::new()
            }
        };
    }
    let first = pids.first().copied();
    first.map(|pid| RunningTask { task: 0, pid, program: String::new() }).into_iter().collect()
}
