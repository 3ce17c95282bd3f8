//! Questions that controllers ask each other about their own condition.
//!
//! They travel like forwarded requests, with a protocol version that no client can have.

use std::time::Duration;

use flurm_base::{Span, codec};
use flurm_model::FilesStamp;
use flurm_rt::{AsyncRuntime, Clock, Env};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::controller::dashboard::sign_in::SecretDigest;
use crate::controller::digest::Digest;
use crate::controller::handover;
use crate::controller::leader::fitness;
use crate::controller::peers::{self, ForwardedAnswer};
use crate::controller::state::Controller;

/// [`peers::Forwarded::release`] of a question.
pub(crate) const RELEASE: u16 = 0;
/// How long a peer may take to answer.
const ANSWER_MAX: Span = Span::secs(5);

/// A question for another controller. Append new variants: an older release answers none of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Question {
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
    /// For how many bytes of job data does your disk have room?
    Room,
    /// Have you issued a sign-in link with this UID and digest? It is then used up.
    RedeemLink(u32, SecretDigest),
}

/// The answer to the [`Question`] of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    FilesInForce(FilesStamp),
    /// The digest of the files; `None` if the configuration has changed since the start.
    StartedWith(Option<u64>),
    Fitness(bool),
    VersionMax(u8),
    Digest(Digest),
    Index(u64),
    Room(u64),
    Redeemed(bool),
}

/// Asks one controller, which may be this one. Returns `None` if it does not answer.
pub(crate) async fn ask<E: Env>(
    controller: &Controller<E>,
    id: u64,
    question: &Question,
) -> Option<Answer> {
    if id == controller.raft().status().id {
        return answer(controller, question).await;
    }
    peers::ask(controller, id, RELEASE, codec::encode(question), ANSWER_MAX).await
}

/// Asks the controllers `ids` concurrently. The answers have the same order.
pub(crate) async fn ask_each<E: Env>(
    controller: &Controller<E>,
    ids: &[u64],
    question: &Question,
) -> Vec<Option<Answer>> {
    let requested: Vec<_> = ids.iter().map(|id| ask(controller, *id, question)).collect();
    join_all(requested).await
}

/// Like [`ask_each`], but waits at most `limit`.
pub(crate) async fn ask_within<E: Env>(
    controller: &Controller<E>,
    ids: &[u64],
    question: &Question,
    limit: Duration,
) -> Vec<Option<Answer>> {
    let ask = |id: &u64| E::Rt::timeout(limit, ask(controller, *id, question));
    let requested: Vec<_> = ids.iter().map(ask).collect();
    join_all(requested).await.into_iter().map(|answer| answer.ok().flatten()).collect()
}

/// Answers the encoded question of a peer.
pub(crate) async fn serve<E: Env>(controller: &Controller<E>, body: &[u8]) -> ForwardedAnswer {
    let Ok(question) = codec::decode(body) else { return ForwardedAnswer::NotLeader };
    if let Question::HandOver(to) = question
        && let Err(text) = handover::step_down(controller, |id| id == to).await
    {
        tracing::warn!("could not hand over to the controller with Id {to}: {text}");
    }
    ForwardedAnswer::of(answer(controller, &question).await)
}

async fn answer<E: Env>(controller: &Controller<E>, question: &Question) -> Option<Answer> {
    match question {
        Question::FilesInForce => {
            controller.leading()?;
            let replica = controller.locked();
            let cluster = replica.cluster();
            cluster.is_configured().then(|| Answer::FilesInForce(cluster.settings().files))
        }
        Question::StartedWith(serial) => {
            Some(Answer::StartedWith(controller.start_files().offer(*serial)))
        }
        Question::Fitness(hosts) => {
            Some(Answer::Fitness(fitness::check(controller, hosts).await.is_ok()))
        }
        Question::VersionMax => {
            Some(Answer::VersionMax(controller.executable().running().cluster_version_max))
        }
        Question::Digest(index) => controller.local().digests.at(*index).map(Answer::Digest),
        Question::ReadIndex => controller.raft().read_barrier().await.ok().map(Answer::Index),
        Question::Candidacy => handover::candidacy(controller).await.map(Answer::Index),
        Question::Room => super::disk_room::measure(controller).await.map(Answer::Room),
        Question::RedeemLink(uid, secret) => {
            let now = controller.env().clock().monotonic();
            Some(Answer::Redeemed(controller.local().links.redeem(*uid, secret, now)))
        }
        // Only a peer asks this; see `serve`.
        Question::HandOver(_) => None,
    }
}
