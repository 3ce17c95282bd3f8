//! Answers the read-only queries of [`flurm_query::inspect`], for `flurm console` and the dashboard.
//!
//! Any controller takes a query and forwards it to the leader, which alone has the backfill plan.

mod blocking;
mod controllers;
mod gate;
mod leader;

use std::sync::Arc;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::codec;
use flurm_ctld::explain::Forecasts;
use flurm_query::inspect::{Caller, ErrorKind, Query, QueryError, Reply};
use flurm_raft::ForwardError;
use flurm_rt::{AsyncRuntime, Clock, Env};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use gate::Gate;

use crate::admin::RefusalCode;
use crate::admin::admission::Admitted;
use crate::admin::{self, Request};
use crate::auth::Verified;
use crate::controller::admin::{NO_QUORUM, RELEASE};
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::state::Controller;

/// How long a query waits for a leader. A failover takes less.
const LEADER_WAIT: Span = Span::secs(5);
const LEADER_RETRY: Duration = Duration::from_millis(50);
/// How long the leader may take for a forwarded query.
const REPLY_WAIT: Span = Span::secs(20);

/// Answers a query with what the RPCs would show `caller`.
pub(crate) async fn answer<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
    query: &Query,
) -> Result<Reply, QueryError> {
    if *query == Query::Controllers {
        return Ok(Reply::Controllers(controllers::survey(controller).await));
    }
    let identity = caller.identity;
    let admitted = controller.queries().admission.admit(identity.uid)?;
    let user = user_of(controller, caller).await?;
    let request = Forwarded { gid: identity.gid, user, ..request(identity.uid, query) };
    let (clock, raft) = (controller.env().clock(), controller.raft());
    let deadline = clock.monotonic() + LEADER_WAIT;
    while clock.monotonic() < deadline {
        let reply = match raft.leader() {
            Some(leader) if leader.id != raft.status().id => {
                forwarded_reply(raft.forward(leader.id, request.encode(), REPLY_WAIT).await)
            }
            Some(_) => as_leader(controller, &request, query, &admitted).await,
            None => None,
        };
        match reply {
            Some(reply) => return reply,
            None => E::Rt::sleep(LEADER_RETRY).await,
        }
    }
    Err(unavailable(match raft.leader() {
        Some(leader) if leader.id != raft.status().id => {
            "the leader does not reply; see `flurm status`"
        }
        _ => NO_QUORUM,
    }))
}

/// Explains a job, which checks that the caller may see it, and forecasts its start from this
/// controller's state.
pub(crate) async fn forecast<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
    id: String,
) -> Result<Forecasts, QueryError> {
    let Reply::Explain(explanation) = answer(controller, caller, &Query::Explain { id }).await?
    else {
        return Err(unavailable("the leader's reply is no explanation"));
    };
    let admitted = controller.queries().admission.admit(caller.identity.uid)?;
    let (cluster, now) = (controller.cluster(), controller.env().clock().wall());
    let done = E::Rt::spawn_blocking(move || {
        let _admitted = admitted;
        flurm_base::panics::contain(|| Forecasts::of(explanation, &cluster, now)).ok()
    });
    done.await.ok().flatten().ok_or_else(|| unavailable("the forecast failed"))
}

/// Answers a query that another controller has forwarded.
pub(crate) async fn serve_peer<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    query: &Query,
) -> ForwardedAnswer {
    if *query == Query::Controllers {
        return encode(&Ok(controllers::own(controller)));
    }
    let reply = match controller.queries().admission.admit(request.uid) {
        Ok(admitted) => as_leader(controller, request, query, &admitted).await,
        Err(busy) => Some(Err(busy)),
    };
    reply.as_ref().map_or(ForwardedAnswer::NotLeader, encode)
}

/// Returns `None` unless this controller leads and has applied all that was acknowledged.
async fn as_leader<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    query: &Query,
    admitted: &Arc<Admitted>,
) -> Option<Result<Reply, QueryError>> {
    E::Rt::timeout(LEADER_WAIT.duration(), controller.raft().read_barrier()).await.ok()?.ok()?;
    controller.leading()?;
    Some(leader::answer(controller, request, query, admitted).await)
}

/// Resolves the caller's name and gids: from the credential, or else from the name service.
async fn user_of<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
) -> Result<Option<(String, Vec<u32>)>, QueryError> {
    if let Some(user) = &caller.user {
        return Ok(Some((user.name.clone(), user.groups.clone())));
    }
    let uid = caller.identity.uid;
    match controller.setup().users().current_user(uid).await {
        Ok(user) => Ok(user.map(|user| (user.name, user.groups))),
        Err(error) if needs_groups(controller, uid) => Err(lookup_failed("uid", uid, &error)),
        Err(_) => Ok(None),
    }
}

/// Whether the jobs and partitions that `uid` may list depend on the name service.
fn needs_groups<E: Env>(controller: &Controller<E>, uid: u32) -> bool {
    !controller.setup().auth().is_slurm_user(uid)
        && Caller::needs_groups(controller.locked().cluster())
}

fn lookup_failed(kind: &str, id: u32, error: &std::io::Error) -> QueryError {
    unavailable(format!("could not look up {kind} {id}: {error}"))
}

fn unavailable(text: impl Into<String>) -> QueryError {
    QueryError::new(ErrorKind::Unavailable, text)
}

/// Wraps a query as a request of `flurm`, which an older controller refuses in a known way.
fn request(uid: u32, query: &Query) -> Forwarded {
    let body = serde_json::to_vec(&Request::Inspect(query.clone()));
    Forwarded::between_peers(uid, RELEASE, body.expect("a query can be written as JSON"))
}

/// Returns `None` if the query should be sent again.
fn forwarded_reply(answer: Result<Vec<u8>, ForwardError>) -> Option<Result<Reply, QueryError>> {
    match answer.map(|bytes| codec::decode(&bytes)) {
        Ok(Ok(ForwardedAnswer::Reply { body, .. })) => Some(decode(&body)),
        Ok(Err(text)) => Some(Err(unavailable(format!("the leader's reply is invalid: {text}")))),
        Ok(Ok(ForwardedAnswer::NotLeader)) | Err(_) => None,
    }
}

/// Encodes the result inside the `Result` of all forwarded requests of `flurm`.
fn encode<T: Serialize>(result: &Result<T, QueryError>) -> ForwardedAnswer {
    let body =
        serde_json::to_vec(&Ok::<_, String>(result)).expect("a reply can be written as JSON");
    ForwardedAnswer::Reply { msg_type: admin::MSG_TYPE, body }
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, QueryError> {
    match serde_json::from_slice::<Result<Result<T, QueryError>, String>>(body) {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(unavailable(RefusalCode::UnknownQuery.encode())),
        Err(error) => Err(unavailable(format!("the leader's reply is invalid: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_of_an_older_leader_names_the_remedy() {
        let body = br#"{"Err":"the leader does not know the request; it is older"}"#.to_vec();
        let answer = ForwardedAnswer::Reply { msg_type: admin::MSG_TYPE, body }.encode();
        let error = forwarded_reply(Ok(answer)).unwrap().unwrap_err();
        assert_eq!(error.kind, ErrorKind::Unavailable);
        assert!(error.message.contains("older") && error.message.contains("upgrade"), "{error}");
    }

    #[test]
    fn errors_keep_their_kind_when_forwarded() {
        let denied: Result<Reply, _> = Err(QueryError::new(ErrorKind::Denied, "no"));
        assert_eq!(forwarded_reply(Ok(encode(&denied).encode())), Some(denied));
        assert_eq!(forwarded_reply(Ok(ForwardedAnswer::NotLeader.encode())), None);
        assert_eq!(forwarded_reply(Err(ForwardError::Unknown)), None);
    }
}
