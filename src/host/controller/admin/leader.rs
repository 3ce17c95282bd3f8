//! The requests of `flurm` that need the leader. They are retried across a failover, with one key.

use std::time::Duration;

use flurm_base::Span;
use flurm_base::codec;
use flurm_raft::ForwardError;
use flurm_rt::{AsyncRuntime, Clock, Env};

use super::{NO_QUORUM, RELEASE, conf, nodes, version};
use crate::admin::RefusalCode;
use crate::admin::{self, Json, Request, json, json_of};
use crate::auth::Verified;
use crate::controller::leader::leases;
use crate::controller::once::{self, Attempt, IN_DOUBT};
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::state::{Controller, ProposeFailure};
use crate::controller::{digest, inspect};

/// How long the leader may take.
const LEADER_WAIT: Span = Span::secs(60);
const LEADER_RETRY: Duration = Duration::from_millis(50);

/// Has the leader answer a request.
pub(super) async fn ask<E: Env>(
    controller: &Controller<E>,
    request: &Request,
    sender: &Verified,
) -> Json {
    let body = serde_json::to_vec(request).expect("a request can be written as JSON");
    let mut forwarded = Forwarded::between_peers(sender.identity.uid, RELEASE, body);
    forwarded.key = Some(sender.key.unwrap_or_else(|| once::fresh_key(controller)).0);
    let clock = controller.env().clock();
    let (mut deadline, mut is_in_doubt) = (clock.monotonic() + controller.hold_max(), false);
    while clock.monotonic() < deadline {
        match ask_once(controller, &forwarded).await {
            Some(Err(text)) if RefusalCode::decode(&text) == Some(RefusalCode::OutcomeUnknown) => {
                // The attempt may have outlasted the deadline.
                if !is_in_doubt {
                    deadline = clock.monotonic() + controller.hold_max();
                }
                is_in_doubt = true;
            }
            Some(reply) => return reply,
            None => {}
        }
        E::Rt::sleep(LEADER_RETRY).await;
    }
    Err(if is_in_doubt { IN_DOUBT } else { NO_QUORUM }.to_owned())
}

/// Returns `None` if no leader has taken the request.
async fn ask_once<E: Env>(controller: &Controller<E>, forwarded: &Forwarded) -> Option<Json> {
    let raft = controller.raft();
    let leader = raft.leader()?;
    let answer = if leader.id == raft.status().id {
        Ok(serve_peer(controller, forwarded).await)
    } else {
        match raft.forward(leader.id, forwarded.encode(), LEADER_WAIT).await {
            Ok(bytes) => codec::decode(&bytes).map_err(|error| error.to_string()),
            Err(ForwardError::Unknown) => Err(IN_DOUBT.to_owned()),
            Err(ForwardError::Unreachable | ForwardError::Refused(_)) => return None,
        }
    };
    match answer {
        Ok(ForwardedAnswer::Reply { body, .. }) => {
            Some(serde_json::from_slice(&body).unwrap_or_else(|error| Err(error.to_string())))
        }
        Ok(ForwardedAnswer::NotLeader) => None,
        Err(text) => Some(Err(text)),
    }
}

/// Answers a request that needs the leader.
pub(crate) async fn serve_peer<E: Env>(
    controller: &Controller<E>,
    forwarded: &Forwarded,
) -> ForwardedAnswer {
    let request = serde_json::from_slice(&forwarded.body).ok();
    if let Some(Request::Inspect(query)) = &request {
        return inspect::serve_peer(controller, forwarded, query).await;
    }
    let is_current = controller.raft().read_barrier().await.is_ok();
    if !is_current || controller.leading().is_none() {
        return ForwardedAnswer::NotLeader;
    }
    let result = match Attempt::begin(controller, forwarded) {
        Ok(attempt) => {
            let reply = answer(&attempt, request, forwarded.uid).await;
            attempt.finish(reply.ok_or(ProposeFailure::NotLeader))
        }
        Err(failure) => Err(failure),
    };
    let reply = match result {
        Ok(reply) => reply,
        Err(ProposeFailure::Unknown) => Err(IN_DOUBT.to_owned()),
        Err(_) => return ForwardedAnswer::NotLeader,
    };
    let body = serde_json::to_vec(&reply).expect("a JSON value can be written");
    ForwardedAnswer::Reply { msg_type: admin::MSG_TYPE, body }
}

/// Returns `None` if this replica no longer leads. A handler that changes the state takes `attempt`.
async fn answer<E: Env>(
    attempt: &Attempt<'_, E>,
    request: Option<Request>,
    uid: u32,
) -> Option<Json> {
    let controller = attempt.controller();
    let unknown = || Err(RefusalCode::UnknownToLeader.encode().to_owned());
    let Some(request) = request else { return Some(unknown()) };
    Some(match request {
        Request::Verify => json(digest::verify(controller).await?),
        Request::Finalize => json_of(version::finalize(controller, uid).await),
        Request::Nodes | Request::ChangeNodes { .. }
            if !controller.locked().cluster().is_configured() =>
        {
            return None;
        }
        Request::Nodes => nodes::list(controller).await,
        Request::ChangeNodes { nodes, action } => {
            Box::pin(nodes::change(attempt, &nodes, &action, uid)).await?
        }
        Request::ConfApply => {
            let _counted = controller.local().leader_requests.try_enter()?;
            Box::pin(conf::apply(attempt)).await
        }
        Request::ReportLease { holder, report } => {
            json(Box::pin(leases::on_report(controller, &holder, report)).await)
        }
        Request::ConfDiff => json_of(conf::diff(controller).await),
        Request::ConfHistory => conf::history(controller).await,
        Request::ConfRollbackConfirmed { number, replaces } => {
            conf::rollback(attempt, Some(number), Some(replaces), uid).await
        }
        Request::ConfRollback(number) => conf::rollback(attempt, number, None, uid).await,
        _ => unknown(),
    })
}
