//! The read index protocol between a follower and the leader.
//!
//! A follower has one request in flight, which serves all reads that arrived before it was sent. The
//! messages travel like forwarded requests, with a protocol version that no client can have. An
//! older leader answers them with [`ForwardedAnswer::NotLeader`], and is then sent the reads.

use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_base::{Time, codec};
use flurm_ctld::StartEstimates;
use flurm_rt::{AsyncRuntime, Clock, Env, Oneshot, OneshotSender, Select2};
use serde::{Deserialize, Serialize};

use super::Unserved;
use super::counts::{self, Served};
use super::estimates::{self, Fetched, Update, Version};
use crate::controller::accounting;
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::rpc::decide;
use crate::controller::rpc::forward::FORWARD_MAX;
use crate::controller::state::Controller;
use crate::setup::Files;
use crate::task::detach;

/// [`Forwarded::release`] of a [`PeerRequest`].
pub(crate) const RELEASE: u16 = 3;

/// A follower's message to the leader. Append new variants.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum PeerRequest {
    /// Answered with an `Option<ReadIndex>`, which is `None` unless a quorum confirms the leader.
    ReadIndex { wants_estimates: bool, known_estimates: Option<Version> },
    /// Reads to count in sdiag. Answered with an empty body.
    Served(Vec<Served>),
}

#[derive(Debug, Serialize, Deserialize)]
struct ReadIndex {
    index: u64,
    now: Time,
    is_large: bool,
    files: FilesKey,
    estimates: Option<Update>,
}

/// The settings that affect reads and are not replicated. A follower whose files differ from the
/// leader's, for example before it has reloaded them, must not disclose what the leader would hide.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FilesKey {
    private_data: u16,
    default_topology: String,
}

impl FilesKey {
    pub(super) fn of(files: &Files) -> Self {
        Self {
            private_data: files.conf.private_data,
            default_topology: files.topologies.cluster_default().name.clone(),
        }
    }
}

/// The leader's permission to answer reads from a state that includes entry `index`.
#[derive(Clone)]
pub(super) struct Grant {
    pub(super) index: u64,
    /// The leader's wall clock. A client compares it with the times of later changes.
    pub(super) now: Time,
    /// Whether the leader's state [`decide::is_large`].
    pub(super) is_large: bool,
    pub(super) files: FilesKey,
    /// Current only if they were asked for.
    pub(super) estimates: Arc<StartEstimates>,
}

type Outcome = Result<Grant, Unserved>;
type Promise<E> = <<<E as Env>::Rt as AsyncRuntime>::Oneshot as Oneshot>::Sender<Outcome>;

/// The reads that wait for the next round.
pub(super) struct Rounds<E: Env>(Mutex<Queue<E>>);

struct Queue<E: Env> {
    /// Each read, and whether it shows start estimates.
    waiting: Vec<(Promise<E>, bool)>,
    /// The estimates fetched so far; `None` while a task runs rounds, which then owns them.
    idle: Option<Fetched>,
}

impl<E: Env> Default for Rounds<E> {
    fn default() -> Self {
        Self(Mutex::new(Queue { waiting: Vec::new(), idle: Some(Fetched::default()) }))
    }
}

/// Obtains a read index in a round that begins after this call.
pub(super) async fn ask<E: Env>(controller: &Controller<E>, wants_estimates: bool) -> Outcome {
    let (promise, outcome) = <E::Rt as AsyncRuntime>::Oneshot::channel();
    let idle = {
        let mut queue = controller.reads().rounds.0.lock();
        queue.waiting.push((promise, wants_estimates));
        queue.idle.take()
    };
    if let Some(fetched) = idle {
        detach::<E>(run_rounds(controller.clone(), fetched));
    }
    outcome.await.unwrap_or(Err(Unserved::NoLeader))
}

/// Runs rounds until no read waits.
async fn run_rounds<E: Env>(controller: Controller<E>, mut fetched: Fetched) {
    loop {
        let waiting = {
            let mut queue = controller.reads().rounds.0.lock();
            if queue.waiting.is_empty() {
                queue.idle = Some(fetched);
                return;
            }
            std::mem::take(&mut queue.waiting)
        };
        let wants_estimates = waiting.iter().any(|(_, wants)| *wants);
        let outcome = round(&controller, wants_estimates, &mut fetched).await;
        for (promise, _) in waiting {
            // The read may have timed out.
            drop(promise.send(outcome.clone()));
        }
    }
}

async fn round<E: Env>(
    controller: &Controller<E>,
    wants_estimates: bool,
    fetched: &mut Fetched,
) -> Outcome {
    let request = PeerRequest::ReadIndex { wants_estimates, known_estimates: fetched.version() };
    let body = call_leader(controller, &request).await?;
    let answer: Option<ReadIndex> = codec::decode(&body).or(Err(Unserved::Forward))?;
    let ReadIndex { index, now, is_large, files, estimates } = answer.ok_or(Unserved::NoLeader)?;
    if let Some(update) = estimates {
        *fetched =
            estimates::receive::<E>(fetched.clone(), update).await.ok_or(Unserved::Forward)?;
    }
    Ok(Grant { index, now, is_large, files, estimates: fetched.estimates() })
}

/// Returns the body of the leader's answer. Gives up as soon as the leader changes.
pub(super) async fn call_leader<E: Env>(
    controller: &Controller<E>,
    request: &PeerRequest,
) -> Result<Vec<u8>, Unserved> {
    let (raft, mut watch) = (controller.raft(), controller.raft().watch());
    let status = watch.current();
    let leader = status.leader.filter(|leader| leader.id != status.id).ok_or(Unserved::NoLeader)?;
    let uid = controller.setup().slurm_uid();
    let request = Forwarded::between_peers(uid, RELEASE, codec::encode(request));
    let call = raft.forward(leader.id, request.encode(), FORWARD_MAX.get());
    let replaced = Box::pin(watch.until(move |status| status.leader != Some(leader)));
    let Select2::First(Ok(bytes)) = E::Rt::select2(call, replaced).await else {
        return Err(Unserved::NoLeader);
    };
    match codec::decode(&bytes) {
        Ok(ForwardedAnswer::Reply { body, .. }) => Ok(body),
        Ok(ForwardedAnswer::NotLeader) | Err(_) => Err(Unserved::Forward),
    }
}

/// Answers the encoded [`PeerRequest`] of a follower.
pub(crate) async fn serve_peer<E: Env>(controller: &Controller<E>, body: &[u8]) -> ForwardedAnswer {
    let body = match codec::decode(body) {
        Ok(PeerRequest::ReadIndex { wants_estimates, known_estimates }) => {
            codec::encode(&grant(controller, wants_estimates, known_estimates).await)
        }
        Ok(PeerRequest::Served(reads)) => {
            counts::add_to_sdiag(controller, &reads);
            Vec::new()
        }
        Err(_) => return ForwardedAnswer::NotLeader,
    };
    ForwardedAnswer::Reply { msg_type: 0, body }
}

async fn grant<E: Env>(
    controller: &Controller<E>,
    wants_estimates: bool,
    known: Option<Version>,
) -> Option<ReadIndex> {
    accounting::await_first_associations(controller).await;
    // Read before the barrier, so that a change that the index lacks is not stamped much earlier.
    let now = controller.env().clock().wall();
    let index = controller.raft().read_barrier().await.ok()?;
    let term = controller.leading()?;
    let estimates = match wants_estimates {
        true => Some(estimates::publish(controller, term, known).await?),
        false => None,
    };
    let is_large = decide::is_large(controller.locked().cluster());
    let files = FilesKey::of(&controller.setup().files());
    Some(ReadIndex { index, now, is_large, files, estimates })
}
