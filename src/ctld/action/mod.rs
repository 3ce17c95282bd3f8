//! The leader's entry point: turns a request into an authorised, admitted [`Action`].

pub(crate) mod limits;
#[cfg(test)]
mod tests;

use flurm_base::Time;
use flurm_model::{AllocClient, Cluster, Command, Errno, NodeName, Reply};
use flurm_wire::Message;
use flurm_wire::messages::JobNotify;
use flurm_wire::records::SbcastBody;

use crate::access::identity::Identity;
use crate::access::job::{job_to_notify, sbcast_credential};
use crate::access::rpc::{STATS_RESET, unsupported};
use crate::dispatch::answer;
use crate::job::{admission, data_budget, sluid, will_run};
use crate::refused::Refused;
use crate::request::{Decision, Gather, ReplyKind, Request};
use crate::view::context::ViewContext;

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

/// Decides a request: runs its handler ([`answer`]), then checks that any new job could ever run.
pub fn decide(request: &Request<'_>, cluster: &Cluster, now: Time) -> Action {
    if let Some(refusal) = limits::exceeded_limit(request.message, request.key, cluster) {
        return Action::Reply(refusal);
    }
    match sluid::with_job_id(request.message, cluster) {
        Ok(None) => admit(request, cluster, now),
        Ok(Some(message)) => admit(&Request { message: &message, ..request.clone() }, cluster, now),
        Err(refused) => Action::Reply(refused.message()),
    }
}

fn admit(request: &Request<'_>, cluster: &Cluster, now: Time) -> Action {
    if let Some(elsewhere) = crate::federation::reroute(request.message, request.release, cluster) {
        return Action::Reply(elsewhere);
    }
    let view = ViewContext::new(cluster, now);
    match data_budget::enforce(answer(request, cluster, now), cluster) {
        Decision::Reply(reply) => {
            match admission::accepted_before(request.message, request.key, cluster) {
                Some((kind, earlier)) => Action::Replay(kind, earlier),
                None => Action::Reply(reply),
            }
        }
        Decision::Propose(mut command, mut kind) => {
            match crate::job::feasibility::refuse_infeasible(&mut command, &mut kind, cluster) {
                Some(refusal) => Action::Reply(refusal),
                None => Action::Propose(command, kind),
            }
        }
        Decision::ProposeMany(commands, gather) => Action::ProposeMany(commands, gather),
        Decision::WillRun(query) => Action::Reply(will_run::forecast(&view, &query)),
        Decision::Elsewhere => {
            host_action(request, &view).unwrap_or_else(|refused| Action::Reply(refused.message()))
        }
    }
}

/// Decides the requests that need I/O or the leader's local state.
pub(crate) fn host_action(
    request: &Request<'_>,
    view: &ViewContext<'_>,
) -> Result<Action, Refused> {
    let caller = request.identity;
    match request.message {
        Message::RequestReconfigure => Ok(Action::Reconfigure),
        Message::RequestStatsInfo(query) => {
            Ok(Action::Statistics { reset: query.command_id == STATS_RESET })
        }
        Message::RequestJobSbcastCred(query) => {
            Ok(Action::SignSbcast(Box::new(sbcast_credential(caller, query.step_id, view)?)))
        }
        Message::RequestBurstBufferStatus(query) => {
            // The script decides what the caller may see (`bb_p_get_status`).
            let ids = [caller.uid, caller.gid].map(|id| id.to_string());
            Ok(Action::BurstBufferStatus([&ids[..], &query.argv].concat()))
        }
        Message::AccountingUpdateMsg(all) => Ok(Action::AccountingUpdate(all.updates.clone())),
        Message::AccountingFirstReg | Message::AccountingRegisterCtld => {
            Ok(Action::AccountingUpdate(Vec::new()))
        }
        Message::RequestNodeAliasAddrs(query) => {
            Ok(Action::SignAddresses(crate::node::addresses::endpoints(query, view.cluster)?))
        }
        Message::RequestJobNotify(notice) => notify(caller, notice, view.cluster),
        other => Err(unsupported(other)),
    }
}

/// Selects the recipient of `scontrol notify`.
fn notify(caller: Identity, notice: &JobNotify, cluster: &Cluster) -> Result<Action, Refused> {
    let job = job_to_notify(caller, cluster, notice.step_id.job_id)?;
    if let Some(client) = cluster.steps_of(job.id).and_then(|steps| steps.client.clone()) {
        return Ok(Action::NotifyClient(client, notice.clone()));
    }
    let allocation = job.allocation.as_ref().filter(|_| job.is_batch()).ok_or(Errno::Disabled)?;
    Ok(Action::NotifyBatchHost(allocation.batch_host().clone(), notice.clone()))
}
