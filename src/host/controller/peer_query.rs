//! Queries between controllers about their own state.
//!
//! They travel like forwarded requests, with a protocol version that no client can have.

use std::time::Duration;

use flurm_base::{Span, codec};
use flurm_model::FilesStamp;
use flurm_rt::{AsyncRuntime, Clock, Env};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::controller::dashboard::sign_in::{self, SecretDigest};
use crate::controller::digest::Digest;
use crate::controller::handover;
use crate::controller::leader::fitness;
use crate::controller::peers::{self, ForwardedAnswer};
use crate::controller::state::Controller;

/// [`peers::Forwarded::release`] of a query.
pub(crate) const RELEASE: u16 = 0;
/// How long a peer may take to answer.
const ANSWER_MAX: Span = Span::secs(5);

/// A query for another controller. Append new variants: an older release answers none of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerQuery {
    /// For the leader: which files does the replicated configuration come from?
    FilesInForce,
    /// Did you start while the configuration had this serial number, and with which files?
    StartedWith(u64),
    /// Can you sign a request, and resolve one of these host names if there are any?
    Fitness(Vec<String>),
    /// Requests the highest cluster version that the executable supports.
    VersionMax,
    /// Requests the state digest at this log index.
    Digest(u64),
    /// For the leader: confirm your quorum. Answered with the commit [`Answer::Index`].
    ReadIndex,
    /// Can you lead? Answered with the [`Answer::Index`] of the last log entry.
    Candidacy,
    /// For the leader: transfer leadership to this member. Not answered.
    HandOver(u64),
    /// Requests the bytes of job data that fit on the disk.
    DiskSpace,
    /// Have you issued a sign-in link with this UID and digest? It is then used up.
    RedeemLink(u32, SecretDigest),
    /// For the leader: end the dashboard sessions of this UID.
    SignOut(u32),
}

/// The answer to the [`PeerQuery`] of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    FilesInForce(FilesStamp),
    /// The digest of the files; `None` if the configuration has changed since the start.
    StartedWith(Option<u64>),
    Fitness(bool),
    VersionMax(u8),
    Digest(Digest),
    Index(u64),
    DiskSpace(u64),
    Redeemed(bool),
    SignedOut,
}

/// Asks one controller, which may be this one. Returns `None` if it does not answer.
pub(crate) async fn query_one<E: Env>(
    controller: &Controller<E>,
    id: u64,
    query: &PeerQuery,
) -> Option<Answer> {
    if id == controller.raft().status().id {
        return answer(controller, query).await;
    }
    peers::ask(controller, id, RELEASE, codec::encode(query), ANSWER_MAX).await
}

/// Asks the controllers `ids` concurrently. The answers have the same order.
pub(crate) async fn query_each<E: Env>(
    controller: &Controller<E>,
    ids: &[u64],
    query: &PeerQuery,
) -> Vec<Option<Answer>> {
    let requested: Vec<_> = ids.iter().map(|id| query_one(controller, *id, query)).collect();
    join_all(requested).await
}

/// Like [`query_each`], but waits at most `limit`.
pub(crate) async fn query_within<E: Env>(
    controller: &Controller<E>,
    ids: &[u64],
    query: &PeerQuery,
    limit: Duration,
) -> Vec<Option<Answer>> {
    let send = |id: &u64| E::Rt::timeout(limit, query_one(controller, *id, query));
    let requested: Vec<_> = ids.iter().map(send).collect();
    join_all(requested).await.into_iter().map(|answer| answer.ok().flatten()).collect()
}

/// Answers the encoded question of a peer.
pub(crate) async fn serve<E: Env>(controller: &Controller<E>, body: &[u8]) -> ForwardedAnswer {
    let Ok(query) = codec::decode(body) else { return ForwardedAnswer::NotLeader };
    if let PeerQuery::HandOver(to) = query
        && let Err(text) = handover::step_down(controller, |id| id == to).await
    {
        tracing::warn!("could not transfer leadership to the controller with Id {to}: {text}");
    }
    ForwardedAnswer::of(answer(controller, &query).await)
}

async fn answer<E: Env>(controller: &Controller<E>, query: &PeerQuery) -> Option<Answer> {
    match query {
        PeerQuery::FilesInForce => {
            controller.leading()?;
            let replica = controller.locked();
            let cluster = replica.cluster();
            cluster.is_configured().then(|| Answer::FilesInForce(cluster.settings().files))
        }
        PeerQuery::StartedWith(serial) => {
            Some(Answer::StartedWith(controller.start_files().offer(*serial)))
        }
        PeerQuery::Fitness(hosts) => {
            Some(Answer::Fitness(fitness::check(controller, hosts).await.is_ok()))
        }
        PeerQuery::VersionMax => {
            Some(Answer::VersionMax(controller.executable().running().cluster_version_max))
        }
        PeerQuery::Digest(index) => controller.local().digests.at(*index).map(Answer::Digest),
        PeerQuery::ReadIndex => controller.raft().read_barrier().await.ok().map(Answer::Index),
        PeerQuery::Candidacy => handover::candidacy(controller).await.map(Answer::Index),
        PeerQuery::DiskSpace => super::disk_space::measure(controller).await.map(Answer::DiskSpace),
        PeerQuery::RedeemLink(uid, secret) => {
            let now = controller.env().clock().monotonic();
            Some(Answer::Redeemed(controller.local().links.redeem(*uid, secret, now)))
        }
        PeerQuery::SignOut(uid) => {
            Box::pin(sign_in::commit_sign_out(controller, *uid)).await.map(|()| Answer::SignedOut)
        }
        // Only a peer asks this; see `serve`.
        PeerQuery::HandOver(_) => None,
    }
}
