//! Handles an authenticated request as the leader.
//!
//! The leader performs the lookups, lets [`flurm_ctld::decide`] choose an action, commits any
//! commands, and replies. A panic while deciding or replying fails only that request.

use std::borrow::Cow;
use std::pin::pin;

use flurm_base::panics::contain;
use flurm_base::{Span, Time};
use flurm_ctld::overload::RecordCharge;
use flurm_ctld::requests;
use flurm_ctld::{Action, ReplyKind, topology_names};
use flurm_model::{Cluster, SubmitKey};
use flurm_rt::{Clock, Env};
use flurm_wire::{Errno, Message, Release};

use crate::controller::once::{self, Attempt};
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::replica::SharedDiagnostics;
use crate::controller::rpc::decide::{self, Inputs, LeaderView, internal_error, log_refusal};
use crate::controller::rpc::execute::{Additions, execute, reply_for};
use crate::controller::rpc::job_submit::{self, Filtered};
use crate::controller::rpc::leadership::{Leadership, require_serving};
use crate::controller::rpc::lookup::{self, Resolved};
use crate::controller::rpc::reply::{Response, code};
use crate::controller::rpc::{allocations, read, resume, submit_host};
use crate::controller::state::{Controller, ProposeFailure};
use crate::controller::{accounting, slurmd, trace};
use crate::task::contain_future;

/// How long a request waits for two clusters to agree which of them controls its job. Clients follow
/// reroutes without a pause or a limit.
const TRANSIT_WAIT_MAX: Span = Span::secs(1);

/// Decodes and answers a request that a controller has forwarded, if this replica leads.
pub(super) async fn as_leader<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
) -> ForwardedAnswer {
    let Some(release) = Release::from_version(request.release) else {
        return ForwardedAnswer::NotLeader;
    };
    let (response, is_listing) = match decode(request, release) {
        Ok(message) => {
            (serve(controller, request, &message, release).await, requests::is_listing(&message))
        }
        Err(refusal) => (Some(Response::of(&refusal, release)), false),
    };
    let Some(response) = response else { return ForwardedAnswer::NotLeader };
    // A streamed listing is assembled here.
    let is_long = is_listing && decide::is_large(controller.locked().cluster());
    let parts = decide::run::<E, _>(is_long, move || response.into_parts()).await;
    let (msg_type, body) =
        parts.unwrap_or_else(|panic| Response::of(&internal_error(panic), release).into_parts());
    ForwardedAnswer::Reply { msg_type, body }
}

/// Decodes the body of `request`.
///
/// # Errors
/// The refusal.
pub(super) fn decode(request: &Forwarded, release: Release) -> Result<Message, Box<Message>> {
    let decoded = contain(|| Message::decode(request.msg_type, release, &request.body));
    decoded.map_err(|panic| Box::new(internal_error(panic)))?.map_err(|error| {
        tracing::warn!("could not decode a forwarded message: {error}");
        Box::new(code(Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET))
    })
}

/// Answers a decoded request; `None` if this replica does not lead. Ignores the body of `request`.
pub(super) async fn serve<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &Message,
    release: Release,
) -> Option<Response> {
    let begun = controller.env().clock().monotonic();
    let counters = controller.locked().diagnostics().clone();
    let _in_progress = InProgress::begin(&counters);
    let response = if requests::is_read(message) {
        Box::pin(read::as_leader(controller, request, message, release)).await?
    } else {
        let _counted = controller.local().leader_requests.try_enter()?;
        let reply = match answer(controller, request, message, release).await {
            Ok(reply) => {
                log_refusal(request.identity(), message, &reply);
                reply
            }
            Err(ProposeFailure::Unknown) if !requests::is_repeatable(message) => once::in_doubt(),
            Err(ProposeFailure::NotLeader | ProposeFailure::Unknown) => return None,
            Err(ProposeFailure::Busy) => code(Errno::SLURMCTLD_COMMUNICATIONS_BACKOFF),
            Err(ProposeFailure::TooLarge) => code(Errno::ESLURM_PATHNAME_TOO_LONG),
        };
        contain(|| Response::of(&reply, release))
            .unwrap_or_else(|panic| Response::of(&internal_error(panic), release))
    };
    let took = controller.env().clock().monotonic() - begun;
    counters.lock().message(request.msg_type, request.uid, took);
    Some(response)
}

/// Counts a request as in progress, for sdiag, until dropped.
struct InProgress<'a>(&'a SharedDiagnostics);

impl<'a> InProgress<'a> {
    fn begin(counters: &'a SharedDiagnostics) -> Self {
        counters.lock().enter();
        Self(counters)
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.0.lock().leave();
    }
}

/// Handles a request that only the leader can answer.
async fn answer<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &Message,
    release: Release,
) -> Result<Message, ProposeFailure> {
    let began = trace::begin(controller);
    let leadership = Leadership::presumed(controller).await?;
    let attempt = match requests::needs_receipt(message) {
        true => Attempt::begin(controller, request)?,
        false => Attempt::unkeyed(controller),
    };
    let earlier =
        attempt.earlier().filter(|_| !flurm_base::planted::is("host_validates_retries_again"));
    let result = match earlier {
        Some(receipt) => {
            let _shared = controller.local().node_lock.share_for(message).await;
            Box::pin(resume::answer(&attempt, leadership.term(), receipt)).await
        }
        None => answer_once(&attempt, leadership, request, (message, release), began).await,
    };
    // Whatever fails or refuses the retry of an accepted submission, its job exists.
    let has_failed =
        matches!(result, Err(_) | Ok(Message::ResponseSlurmRc(_) | Message::ResponseSlurmRcMsg(_)));
    let accepted =
        || flurm_ctld::accepted_before(message, request.key(), controller.locked().cluster());
    if let Some((kind, first)) = has_failed.then(accepted).flatten() {
        let reply = Box::pin(reply_for(controller, &kind, &first)).await;
        let reply = reply.or(Err(ProposeFailure::Unknown))?;
        // An `--immediate` job that did not start has ended, and the first refusal says why.
        if result.is_err() || !matches!(reply, Message::ResponseSlurmRc(_)) {
            return Ok(allocations::with_lookups(controller, request.release, reply).await);
        }
    }
    let reply = result.as_ref().ok();
    let rejected =
        || flurm_ctld::rejected_before(reply, request.key(), controller.locked().cluster());
    if let Some(first) = has_failed.then(rejected).flatten() {
        return Ok(first);
    }
    attempt.finish(result)
}

/// Like [`answer_new`], but a submission whose user's key is known gets the first job's ID, without
/// validation or plugins: limits and partitions may have changed since.
async fn answer_once<E: Env>(
    attempt: &Attempt<'_, E>,
    leadership: Leadership,
    request: &Forwarded,
    (message, release): (&Message, Release),
    began: Option<Time>,
) -> Result<Message, ProposeFailure> {
    let controller = attempt.controller();
    if !matches!(message, Message::RequestReconfigure) {
        require_serving(controller)?;
    }
    let reply = match flurm_ctld::submit_key(request.uid, message) {
        Ok(key) => {
            let repeated = || {
                let (key, now) = (key?, controller.env().clock().wall());
                let first = controller.locked().cluster().repeated_submission(&key, now)?;
                Some(flurm_ctld::committed(&ReplyKind::Submitted, &first))
            };
            if let Some(reply) = repeated() {
                reply
            } else {
                let reply =
                    answer_new(attempt, leadership, request, (message, release, key), began)
                        .await?;
                // A concurrent repetition may have been refused because of the job itself.
                let is_accepted = matches!(reply, Message::ResponseSubmitBatchJob(_));
                return Ok(if is_accepted { reply } else { repeated().unwrap_or(reply) });
            }
        }
        Err(refused) => refused.into(),
    };
    leadership.confirm(controller).await?;
    Ok(reply)
}

/// Handles a request that has no receipt: look up, decide, commit, reply.
async fn answer_new<E: Env>(
    attempt: &Attempt<'_, E>,
    leadership: Leadership,
    request: &Forwarded,
    (message, release, submit_key): (&Message, Release, Option<SubmitKey>),
    began: Option<Time>,
) -> Result<Message, ProposeFailure> {
    let controller = attempt.controller();
    // slurmdbd sends an update while it registers a new cluster, and waits for the reply.
    if !matches!(message, Message::AccountingUpdateMsg(_)) {
        accounting::await_first_associations(controller).await;
    }
    slurmd::await_confirmation(controller, message).await;
    let is_settled = |cluster: &Cluster| !flurm_ctld::federation::is_in_transit(message, cluster);
    if !is_settled(controller.locked().cluster()) {
        Box::pin(allocations::holds_within(controller, TRANSIT_WAIT_MAX, is_settled)).await;
    }
    let prepared = contain_future(pin!(prepare(controller, request, message))).await;
    let (resolved, Filtered { message, user_message, privileged }) =
        match prepared.map_err(internal_error) {
            Ok(Ok(prepared)) => prepared,
            Ok(Err(refusal)) | Err(refusal) => {
                leadership.confirm(controller).await?;
                return Ok(refusal);
            }
        };
    let _serialized = match flurm_ctld::changes_association(&message) {
        true => Some(controller.local().association_updates.lock().await),
        false => None,
    };
    let _shared = controller.local().node_lock.share_for(&message).await;
    let mut inputs = Inputs::new(request, release, resolved, LeaderView::own(controller));
    let of_update = privileged.first().cloned();
    (inputs.command.privileged, inputs.command.submit_key) = (privileged, submit_key);
    let (action, charge) = decide_and_charge(controller, inputs, &message).await;
    let second = match (&action, of_update) {
        (Action::Propose(command, _), Some(fields)) => fields.second_update(command),
        _ => None,
    };
    let additions = Additions { user_message, second: second.map(Box::new) };
    let reply = execute(attempt, leadership, (action, &additions), request.release, began).await?;
    if let Some(charge) = charge {
        controller.record_allowances().settle(request.uid, charge, &reply);
    }
    let reply = allocations::with_lookups(controller, request.release, reply).await;
    additions.complete(attempt, reply).await
}

/// Decides a request, and deducts the cost of its accounting records from the sender's allowance.
async fn decide_and_charge<E: Env>(
    controller: &Controller<E>,
    inputs: Inputs,
    message: &Message,
) -> (Action, Option<RecordCharge>) {
    let uid = inputs.identity.uid;
    let work = move |message: &Message, cluster: &Cluster| {
        let action = inputs.decide(message, cluster);
        let charge = RecordCharge::of(&action, cluster);
        (action, charge)
    };
    let is_covered = |charge| {
        controller.record_allowances().take(uid, charge, controller.env().clock().monotonic())
    };
    match decide::with_state(controller, message, work).await {
        Ok((_, Some(charge))) if !is_covered(charge) => (Action::Reply(charge.refusal()), None),
        Ok(decided) => decided,
        Err(panic) => (Action::Reply(internal_error(panic)), None),
    }
}

/// Checks limits and permissions, performs the lookups and runs the job_submit plugins. Returns the
/// lookup results and the filtered request, or else the refusal.
pub(super) async fn prepare<'a, E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &'a Message,
) -> Result<(Resolved, Filtered<'a>), Message> {
    // `decide` checks the limits again, on what the plugins have made of the request.
    decide::admit(request, message, controller.locked().cluster()).map_err(|refusal| *refusal)?;
    let resolved = lookup::resolve(controller, request, message).await;
    let resolved = resolved.map_err(|failure| failure.refusal_of(message))?;
    let renamed = topology_names::to_stored(message, &controller.setup().files().topologies);
    let message = match renamed? {
        Some(renamed) => Cow::Owned(renamed),
        None => submit_host::verified(controller, &request.peer, message).await,
    };
    let Filtered { message: filtered, user_message, privileged } =
        job_submit::run_plugins(controller, request, &resolved.group_names, &message).await?;
    let changed = match filtered {
        Cow::Owned(changed) => Some(changed),
        Cow::Borrowed(_) => None,
    };
    let message = changed.map_or(message, Cow::Owned);
    Ok((resolved, Filtered { message, user_message, privileged }))
}
