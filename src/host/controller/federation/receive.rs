//! Answers the calls of other clusters, and applies their batches.

use flurm_base::Span;
use flurm_base::codec;
use flurm_model::{
    BATCH_ENTRIES_MAX, Exchange, FederationAct, JobBatch, Notice, Offered, member_bit,
};
use flurm_rt::{Clock, Env, Net};
use flurm_wire::Frame;

use super::error::LinkError;
use super::transport::{self, MSG_TYPE};
use super::{commit, exchange_for, sender_of};
use crate::auth::Verified;
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::rpc::{decide, sibling};
use crate::controller::state::{Controller, ProposeFailure};

/// [`Forwarded::release`] of a call that a follower passes on.
pub(crate) const RELEASE: u16 = 4;
/// How long a follower waits for its leader.
const FORWARD_MAX: Span = Span::secs(4);
/// Time after which the remaining offers of a batch are left for the next call.
const ADMISSION_MAX: Span = Span::secs(1);
/// Most questions that one call asks, and most controllers that a peer can name.
pub(super) const QUESTIONS_MAX: usize = 1_000;
pub(super) const CONTROLLERS_MAX: usize = 16;
/// Size limit of a call: twice that of the log entry that its batch must fit.
pub(super) const CALL_BYTES_MAX: usize = 16 << 20;

/// Serves a call on any controller.
pub(crate) async fn serve<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    frame: &Frame<'_>,
    sender: &Verified,
) {
    let body = match transport::check_sender(controller, sender) {
        Ok(()) => through_leader(controller, sender.identity.uid, frame.body).await,
        Err(text) => {
            tracing::warn!("refused a call of another cluster: {text}");
            transport::reply_body(&Err(text))
        }
    };
    if let Err(text) = transport::send_reply(controller, stream, &body).await {
        tracing::debug!("could not answer another cluster: {text}");
    }
}

async fn through_leader<E: Env>(controller: &Controller<E>, uid: u32, body: &[u8]) -> Vec<u8> {
    let raft = controller.raft();
    let answer = match raft.leader() {
        Some(leader) if leader.id == raft.status().id => Some(serve_peer(controller, body).await),
        Some(leader) => {
            let forwarded = Forwarded::between_peers(uid, RELEASE, body.to_vec()).encode();
            let answer = raft.forward(leader.id, forwarded, FORWARD_MAX).await;
            answer.ok().and_then(|bytes| codec::decode(&bytes).ok())
        }
        None => None,
    };
    match answer {
        Some(ForwardedAnswer::Reply { body, .. }) => body,
        Some(ForwardedAnswer::NotLeader) | None => transport::reply_body(&Err(LinkError::NoLeader)),
    }
}

/// Answers a verified call on the leader.
pub(crate) async fn serve_peer<E: Env>(controller: &Controller<E>, body: &[u8]) -> ForwardedAnswer {
    let body = transport::reply_body(&Box::pin(answer(controller, body)).await);
    ForwardedAnswer::Reply { msg_type: MSG_TYPE, body }
}

async fn answer<E: Env>(controller: &Controller<E>, body: &[u8]) -> Result<Exchange, LinkError> {
    if body.len() > CALL_BYTES_MAX {
        return Err(LinkError::TooLarge);
    }
    let mut request = Exchange::decode(body)?;
    if request.batch.entries.len() > BATCH_ENTRIES_MAX {
        return Err(LinkError::TooManyEntries);
    }
    // A deposed leader would keep the caller from its successor, and take new jobs for purged ones.
    if controller.raft().read_barrier().await.is_err() || controller.leading().is_none() {
        return Err(LinkError::NoLeader);
    }
    let peer = sender_of(controller.locked().cluster(), &request)?;
    controller.local().contacts.lock().insert(peer, controller.env().clock().monotonic());
    let known = controller.locked().cluster().peer(peer).cloned().unwrap_or_default();
    if known.is_down {
        request.controllers.truncate(CONTROLLERS_MAX);
        let is_first = known.controllers.is_empty();
        let controllers = Some(if is_first { request.controllers } else { known.controllers });
        let linked = commit(controller, FederationAct::Link { peer, controllers }).await;
        linked?;
    }
    let position = request.batch.received;
    apply(controller, peer, request.batch).await?;
    let cluster = controller.cluster();
    let mut reply =
        exchange_for(controller, &cluster, peer, Some(position)).ok_or(LinkError::NoLeader)?;
    let questions = request.questions;
    let is_long = decide::is_many(cluster.jobs_count()) && !questions.is_empty();
    let work = move || questions.iter().take(QUESTIONS_MAX).map(|it| cluster.answer(it)).collect();
    reply.questions = decide::run::<E, _>(is_long, work).await?;
    Ok(reply)
}

/// Admits the offers of a batch and commits it, unless it would change nothing.
pub(super) async fn apply<E: Env>(
    controller: &Controller<E>,
    peer: u8,
    mut batch: JobBatch,
) -> Result<(), ProposeFailure> {
    let cluster = controller.cluster();
    let Some(after) = cluster.wanted_after(peer, &batch) else { return Ok(()) };
    let origin = cluster.federation().map(|it| it.names(member_bit(peer))).unwrap_or_default();
    let deadline = controller.env().clock().monotonic() + ADMISSION_MAX;
    let mut entries = std::mem::take(&mut batch.entries);
    entries.retain(|entry| entry.changed > after);
    batch.after = batch.after.max(after);
    for mut entry in entries {
        if controller.env().clock().monotonic() > deadline {
            batch.through = entry.changed - 1;
            break;
        }
        if let Notice::Offer(offer) = &mut entry.notice {
            let known = cluster.federated(entry.job).map(|record| record.generation);
            offer.job = match &offer.job {
                _ if known == Some(entry.generation) => Offered::Known,
                Offered::Submitted(spec) => {
                    let admitted = sibling::admit(controller, spec, offer.client.as_ref(), &origin);
                    Box::pin(admitted)
                        .await
                        .map_or_else(|error| Offered::Refused(error.to_string()), Offered::Admitted)
                }
                _ => Offered::Refused("the offer has no job".into()),
            };
        }
        batch.entries.push(entry);
    }
    match commit(controller, FederationAct::Receive { peer, batch: batch.clone() }).await {
        // A batch is closed at a small size, so its last job is to blame.
        Err(ProposeFailure::TooLarge) => {
            if let Some(Notice::Offer(offer)) = batch.entries.last_mut().map(|it| &mut it.notice) {
                offer.job = Offered::Refused("the job is too large".into());
            }
            commit(controller, FederationAct::Receive { peer, batch }).await.map(drop)
        }
        outcome => outcome.map(drop),
    }
}
