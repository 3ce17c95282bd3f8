//! Tells slurmctld of a job that could not start here, or whose batch step is lost.
//!
//! slurmctld would record the completion that flurmctld gets as the job's own result, and never
//! requeue it. It expects the node to ask for the requeue (source: `_launch_job_fail`).

use flurm_base::Hostlist;
use flurm_base::slurm::job_state;
use flurm_base::slurm::signal::SIGKILL;
use flurm_rt::Env;
use flurm_wire::messages::{JobAllocInfo, JobStepKill, Requeue};
use flurm_wire::{Errno, JobRef, Message, StepId};

use crate::node::job::attempts::Attempt;
use crate::node::job::prolog;
use crate::node::state::NodeDaemon;
use crate::node::trial::slurmctld;
use crate::spool::report::{call_with_retries, send_until_acknowledged};

/// Requeues the job, or cancels it if that is refused. Unless `errno` is
/// `ESLURMD_STEP_NOTRUNNING`, also drains this node.
///
/// Returns `false`, having done neither, if the controller is flurmctld.
pub(crate) async fn give_up<E: Env>(attempt: &Attempt<E>, errno: Errno) -> bool {
    let (daemon, job) = (&attempt.daemon, attempt.job);
    if slurmctld(daemon).is_none() {
        return false;
    }
    let step_id = StepId::job(job.0).with_sluid(attempt.id.0);
    let is_here = is_allocated_here(daemon, step_id).await;
    if slurmctld(daemon).is_none() {
        return false;
    }
    let is_lost = errno == Errno::ESLURMD_STEP_NOTRUNNING;
    if errno == Errno::ESLURMD_PROLOG_FAILED {
        prolog::drain(daemon.clone(), prolog::REASON).await;
    } else if !is_lost {
        prolog::drain(daemon.clone(), "Job env setup error").await;
    }
    // A requeue also applies to a job that has ended, or runs elsewhere by now.
    if !is_here {
        return true;
    }
    let flags = if is_lost { 0 } else { job_state::LAUNCH_FAILED };
    let requeue = Requeue { job: JobRef(step_id), job_id_str: None, flags };
    let refusal =
        send_until_acknowledged(daemon.setup(), &Message::RequestJobRequeue(requeue)).await;
    if ![Errno::SLURM_SUCCESS, Errno::ESLURM_JOB_PENDING].contains(&refusal) {
        tracing::warn!(job = job.0, "cancelling the job, which cannot be requeued: {refusal}");
        let kill = JobStepKill { step_id, sjob_id: None, sibling: None, signal: SIGKILL, flags: 0 };
        send_until_acknowledged(daemon.setup(), &Message::RequestCancelJobStep(kill)).await;
    }
    true
}

async fn is_allocated_here<E: Env>(daemon: &NodeDaemon<E>, job: StepId) -> bool {
    let ask = JobAllocInfo { job: JobRef(job), req_cluster: None };
    let reply = call_with_retries(daemon.setup(), &Message::RequestJobAllocationInfo(ask)).await;
    let Message::ResponseJobAllocationInfo(granted) = reply else { return false };
    let hosts = Hostlist::parse(granted.node_list.as_deref().unwrap_or_default());
    hosts.is_ok_and(|hosts| hosts.contains(&daemon.conf().name))
}
