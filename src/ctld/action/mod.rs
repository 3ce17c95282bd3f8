//! The leader's entry point: turns a request into an authorised, admitted [`Action`].
//!
//! [`decide`] is a pure function of the request, the replicated state and the time. The host
//! resolves names before it and does the I/O after it, so tests and the simulator run the same
//! decisions as production.
//!
//! ```text
//! host    authenticate, look up users and groups, run the job_submit plugins
//!           |
//! decide  size bounds -> SLUID to job ID -> other cluster's job? -> permission -> handler
//!           |                                                                       |
//!           |        data budget, could the job ever run? <------- command ---------+
//!           v                        |                                              |
//!         refusal                 Propose                              Reply, or work for the host
//!                                    |
//! host                     commit, Cluster::apply, committed() -> reply
//! ```
//!
//! Each stage reads a column of the request's row in [`crate::requests`].
//!
//! Other commands may commit between `decide` and `apply`, so `apply` checks its preconditions
//! again. A check belongs only here if it is costly, needs a lookup, or is stricter than that of a
//! released version, whose log must still replay to the state that was acknowledged.
//!
//! A retried submission that would now be refused, as after a limit was lowered, gets
//! [`Action::Replay`] if its first attempt committed: the client must learn of the job.

mod command_inputs;
#[cfg(test)]
mod tests;

use flurm_base::Time;
use flurm_model::{AllocClient, Cluster, Command, Errno, NodeName, Refusal, Reply};
use flurm_wire::Message;
use flurm_wire::messages::JobNotify;
use flurm_wire::records::SbcastBody;

pub use self::command_inputs::CommandInputs;
use crate::access::identity::Identity;
use crate::access::job::job_to_notify;
use crate::dispatch::answer;
use crate::job::{admission, data_budget, sluid};
use crate::request::{Gather, ReplyKind, Request};
use crate::requests::size;

/// The work that the host does for a request. It needs no further permission check.
#[derive(Debug)]
pub enum Action {
    /// Send this reply.
    Reply(Message),
    /// Reply to a retried submission as if it had just been committed with this result.
    Replay(ReplyKind, Reply),
    /// Propose the command, then reply as [`ReplyKind`] describes.
    Propose(Box<Command>, ReplyKind),
    /// Propose the commands in order, then reply with [`crate::committed_many`].
    ProposeMany(Vec<Box<Command>>, Gather),
    /// Reload the configuration on all daemons.
    Reconfigure,
    /// Reply with the sdiag statistics.
    Statistics {
        /// Reset the counters first.
        reset: bool,
    },
    /// Sign this sbcast credential and reply with it.
    SignSbcast(Box<SbcastBody>),
    /// Reply with the output of `slurm_bb_get_status` for these arguments.
    BurstBufferStatus(Vec<String>),
    /// Send a message to the salloc or srun that holds an allocation.
    NotifyClient(AllocClient, JobNotify),
    /// Send a message to the node that runs a batch script.
    NotifyBatchHost(NodeName, JobNotify),
    /// Read the accounting storage's tables again, and apply the resets of usage among these.
    AccountingUpdate(Vec<flurm_wire::dbd::Update>),
    /// Resolve these nodes' hosts, and reply with a credential of their addresses and ports.
    SignAddresses(Vec<(NodeName, String, u16)>),
}

/// Decides a request: runs its handler ([`answer`]), checks that any new job could ever run, and
/// returns any command as it is to be proposed.
pub fn decide(request: &Request<'_>, cluster: &Cluster, now: Time) -> Action {
    if let Some(refusal) = size::exceeded_limit(request.message, request.key, cluster) {
        return Action::Reply(refusal);
    }
    let action = match sluid::with_job_id(request.message, cluster) {
        Ok(None) => admit(request, cluster, now),
        Ok(Some(message)) => admit(&Request { message: &message, ..request.clone() }, cluster, now),
        Err(refused) => Action::Reply(refused.into()),
    };
    request.command_inputs.finish(action, request.message, cluster)
}

fn admit(request: &Request<'_>, cluster: &Cluster, now: Time) -> Action {
    if let Some(elsewhere) = crate::federation::reroute(request.message, request.release, cluster) {
        return Action::Reply(elsewhere);
    }
    match data_budget::enforce(answer(request, cluster, now), cluster, None) {
        Action::Reply(reply) => {
            match admission::accepted_before(request.message, request.key, cluster) {
                Some((kind, earlier)) => Action::Replay(kind, earlier),
                None => Action::Reply(reply),
            }
        }
        Action::Propose(mut command, mut kind) => {
            match crate::job::feasibility::refuse_infeasible(&mut command, &mut kind, cluster) {
                Some(refusal) => Action::Reply(refusal),
                None => Action::Propose(command, kind),
            }
        }
        other => other,
    }
}

/// The script decides what the caller may see (`bb_p_get_status`).
pub(crate) fn burst_buffer_status(caller: Identity, arguments: &[String]) -> Action {
    let ids = [caller.uid, caller.gid].map(|id| id.to_string());
    Action::BurstBufferStatus([&ids[..], arguments].concat())
}

/// Selects the recipient of `scontrol notify`.
pub(crate) fn notify(
    caller: Identity,
    notice: &JobNotify,
    cluster: &Cluster,
) -> Result<Action, Refusal> {
    let job = job_to_notify(caller, cluster, notice.step_id.job_id)?;
    if let Some(client) = cluster.steps_of(job.id).and_then(|steps| steps.client.clone()) {
        return Ok(Action::NotifyClient(client, notice.clone()));
    }
    let allocation =
        job.allocation.as_ref().filter(|_| job.is_batch()).ok_or(Errno::ESLURM_DISABLED)?;
    Ok(Action::NotifyBatchHost(allocation.batch_host().clone(), notice.clone()))
}
