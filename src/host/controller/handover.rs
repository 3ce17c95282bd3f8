//! Transfers leadership without failing a request: for `scontrol takeover`, SIGTERM and reloads.
//!
//! The leader first turns new requests away, which makes their controllers hold them, and finishes
//! those that it has begun. So no proposal is left with an unknown outcome.

use std::cmp::Reverse;
use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env};

use crate::controller::leader::fitness;
use crate::controller::peer_query::{self, Answer, PeerQuery};
use crate::controller::state::Controller;
use crate::task::detach;

/// How long the leader waits for its peers' positions, and then for the requests it has begun.
const PREPARE_MAX: Duration = Duration::from_millis(500);
/// How long the successor may take to win its election.
const ELECTION_MAX: Duration = Duration::from_millis(1_500);
/// How long a stopping controller waits for its open connections: the default `MessageTimeout`. With
/// the limits above, it stays within the 15 seconds that a daemon has to stop.
pub(crate) const STOP_DRAIN_MAX: Duration = Duration::from_secs(10);
/// The same before a reload. It is shorter, because new clients wait meanwhile.
pub(crate) const RELOAD_DRAIN_MAX: Duration = Duration::from_secs(2);
/// Number of entries by which a successor may be behind.
const BEHIND_MAX: u64 = 1_000;
/// Pause before a transfer is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Interval at which a voter that clients do not know tries to give leadership back.
const HAND_BACK_PAUSE: Duration = Duration::from_secs(2);

/// Why this controller did not become the leader.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TakeoverError {
    #[error("could not take over: this controller's Raft member has stopped")]
    Stopped,
    #[error("could not take over: there is no quorum, or this controller is not up to date")]
    Timeout,
}

/// The index of this controller's last log entry, unless it is stopping or stalled, cannot sign
/// requests, or stands aside because of its accounting store.
pub(crate) async fn candidacy<E: Env>(controller: &Controller<E>) -> Option<u64> {
    let is_fit = !controller.is_stopping()
        && controller.locked().stall().is_none()
        && !controller.accounting().stands_aside()
        && fitness::check(controller, &[]).await.is_ok();
    controller.raft().status().last_log.filter(|_| is_fit)
}

fn is_listed<E: Env>(controller: &Controller<E>, id: u64) -> bool {
    let setup = controller.setup();
    setup.position_of(id).is_some_and(|at| at < setup.conf().controllers.len())
}

/// Transfers leadership to the best of the voters that `is_wanted` selects.
///
/// # Errors
/// This controller does not lead, none of them is able to, or none was elected in time.
pub(crate) async fn step_down<E: Env>(
    controller: &Controller<E>,
    is_wanted: impl Fn(u64) -> bool,
) -> Result<(), &'static str> {
    let _one_at_a_time = controller.local().handover_lock.lock().await;
    controller.leading().ok_or("this controller is not the leader")?;
    let status = controller.raft().status();
    let others = status.voters.iter().copied().filter(|id| *id != status.id && is_wanted(*id));
    let others: Vec<u64> = others.collect();
    let answers =
        peer_query::query_within(controller, &others, &PeerQuery::Candidacy, PREPARE_MAX).await;
    let needed = status.last_log.unwrap_or(0).saturating_sub(BEHIND_MAX);
    let able = others.iter().zip(answers).filter_map(|(id, answer)| match answer {
        Some(Answer::Index(last)) if needed <= last => {
            // Clients try the controllers in order, and the first one forwards unless it leads.
            let position = Reverse(controller.setup().position_of(*id).unwrap_or(usize::MAX));
            Some((is_listed(controller, *id), last, position, *id))
        }
        _ => None,
    });
    let (.., successor) = able.max().ok_or("no other controller is up to date")?;
    let requests = &controller.local().leader_requests;
    requests.set_closed(true);
    requests.idle_within::<E>(PREPARE_MAX).await;
    tracing::info!("transferring leadership to the controller with Id {successor}");
    controller.raft().transfer_leadership(successor).await;
    let mut watch = controller.raft().watch();
    let elected = watch.until(|now| now.leader.is_some_and(|leader| leader.id != now.id));
    let elected = E::Rt::timeout(ELECTION_MAX, elected).await;
    requests.set_closed(false);
    flurm_base::sometimes!(elected.is_ok(), "a leader handed over on request");
    elected.map(drop).map_err(|_| "the successor was not elected in time")
}

/// Handles `scontrol takeover`: makes this controller the leader. The former one keeps running.
pub(crate) async fn take_over<E: Env>(controller: &Controller<E>) -> Result<(), TakeoverError> {
    let (raft, own) = (controller.raft(), controller.raft().status().id);
    let attempts = async {
        while controller.leading().is_none() {
            if let Some(leader) = raft.leader().filter(|leader| leader.id != own) {
                peer_query::query_one(controller, leader.id, &PeerQuery::HandOver(own)).await;
            }
            let mut watch = raft.watch();
            let elected = watch.until(|now| now.leading().is_some());
            if let Ok(None) = E::Rt::timeout(RETRY_PAUSE, elected).await {
                return Err(TakeoverError::Stopped);
            }
        }
        Ok(())
    };

    let outcome = E::Rt::timeout(controller.hold_max().duration(), attempts).await;
    outcome.unwrap_or(Err(TakeoverError::Timeout))
}

/// Hands over, closes the client ports and gives the requests in flight `drain_max` to finish.
pub(crate) async fn retire<E: Env>(controller: &Controller<E>, drain_max: Duration) {
    controller.begin_stopping();
    if controller.leading().is_some()
        && controller.raft().status().voters.len() > 1
        && let Err(text) = step_down(controller, |_| true).await
    {
        tracing::warn!("could not transfer leadership: {text}");
    }
    controller.local().sessions.set_closed(true);
    if !controller.local().sessions.idle_within::<E>(drain_max).await {
        tracing::warn!("closing connections that are still open after {drain_max:?}");
    }
}

/// On a leader that only flurm.conf names, gives leadership to a `SlurmctldHost` once one is able.
pub(crate) fn hand_back<E: Env>(controller: &Controller<E>, term: u64) {
    let own = controller.raft().status().id;
    if is_listed(controller, own) || controller.setup().position_of(own).is_none() {
        return;
    }
    let controller = controller.clone();
    detach::<E>(async move {
        while controller.leading() == Some(term) {
            E::Rt::sleep(HAND_BACK_PAUSE).await;
            // Until one is able, this controller leads.
            let _ = step_down(&controller, |id| is_listed(&controller, id)).await;
        }
    });
}
