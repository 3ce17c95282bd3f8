//! `scontrol requeue` and `scontrol requeuehold`.

use flurm_base::slurm::job_state;
use flurm_model::{Refusal, RequeueFlags, TaskAct};
use flurm_wire::messages::Requeue;

use crate::access::job::modifiable_target;
use crate::action::Action;
use crate::job::target::Target;
use crate::request::Rpc;

/// The bit that scontrol sends for `Incomplete`.
const JOB_INCOMPLETE: u32 = job_state::RUNNING;

pub(crate) fn answer(rpc: Rpc<'_>, requeue: &Requeue) -> Result<Action, Refusal> {
    let Rpc { request, cluster, .. } = rpc;
    requeue_job(rpc, requeue).or_else(|refused| {
        Ok(Action::Reply(crate::refusal_reply(request.message, &refused, cluster)))
    })
}

fn requeue_job(rpc: Rpc<'_>, requeue: &Requeue) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let named = requeue.job_id_str.as_deref().filter(|text| !text.is_empty());
    if crate::slurmd::is_launch_failure(requeue) {
        return crate::slurmd::launch_failed(rpc, requeue.job.0);
    }
    let target = match named {
        Some(text) => Target::parse(text, cluster.settings().array_size_max())?,
        None => Target::of(requeue.job.0),
    };
    let (found, _) = modifiable_target(caller, cluster, &target)?;
    let flags = RequeueFlags {
        hold: requeue.flags & job_state::REQUEUE_HOLD != 0,
        special_exit: requeue.flags & job_state::SPECIAL_EXIT != 0,
        incomplete_only: requeue.flags & JOB_INCOMPLETE != 0,
    };
    let act = TaskAct::Requeue(flags);
    let (command, kind) = found.command(now, caller.actor(cluster.settings()), act);
    Ok(Action::Propose(Box::new(command), kind))
}
