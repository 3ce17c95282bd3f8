//! Passes a request to the leader, and serves the requests that other controllers pass here.

use std::sync::Arc;

use flurm_base::Span;
use flurm_base::codec;
use flurm_base::knob::Knob;
use flurm_raft::{ForwardError, ForwardFuture};
use flurm_rt::Env;
use flurm_wire::{Errno, Release};

use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::rpc::reply::code;
use crate::controller::rpc::{admission, dispatch, read};
use crate::controller::state::Controller;
use crate::controller::{accounting, admin, federation, peer_query, replica};
use crate::log_target::CONTROLLER_RPC;

/// Timeout before a forwarded request is retried, since the leader may be partitioned. The retry
/// keeps its idempotency key.
pub(super) static FORWARD_MAX: Knob<Span> =
    Knob::new("host.session.forward_max", Span::secs(3), Span::millis(500), Span::secs(8));

/// Has the leader, which may be this controller, answer once. Returns `None` if there is no leader or no reply.
pub(crate) async fn call_leader<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    wait: Span,
) -> Option<ForwardedAnswer> {
    if controller.leading().is_some() {
        return Some(dispatch::as_leader(controller, request).await);
    }
    to_leader(controller, request, wait).await.ok()
}

/// Sends the request to another controller that leads.
pub(super) async fn to_leader<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    wait: Span,
) -> Result<ForwardedAnswer, ForwardError> {
    let raft = controller.raft();
    let leader = raft.leader().filter(|leader| leader.id != raft.status().id);
    let leader = leader.ok_or(ForwardError::Unreachable)?;
    match raft.forward(leader.id, request.encode(), wait.min(FORWARD_MAX.get())).await {
        Ok(bytes) => codec::decode(&bytes).or(Err(ForwardError::Unknown)),
        Err(ForwardError::Unknown) => {
            flurm_base::sometimes!("a forwarded request got no answer");
            if flurm_base::planted::is("host_refuses_what_it_may_have_taken")
                && let Some(release) = Release::from_version(request.release)
            {
                let message = code(Errno::SLURM_ERROR);
                let body = message.to_bytes(release);
                return Ok(ForwardedAnswer::Reply { msg_type: message.msg_type(), body });
            }
            Err(ForwardError::Unknown)
        }
        Err(error) => Err(error),
    }
}

/// Answers requests that other controllers forward here.
pub(crate) fn serve_forwarded<E: Env>(controller: &Controller<E>) {
    // The controller owns the Raft node, which owns this handler: avoid a reference cycle.
    let answering = controller.downgrade();
    controller.raft().on_forward(Arc::new(move |peer, bytes: Vec<u8>| -> ForwardFuture {
        let controller = answering.upgrade();
        Box::pin(async move {
            let answer = match (controller, codec::decode::<Forwarded>(&bytes)) {
                (Some(controller), Ok(request)) => serve(&controller, peer, &request).await,
                (None, _) => ForwardedAnswer::NotLeader,
                (Some(_), Err(error)) => {
                    tracing::error!(target: CONTROLLER_RPC, "could not decode a forwarded request: {error}");
                    ForwardedAnswer::NotLeader
                }
            };
            answer.encode()
        })
    }));
}

/// Calls the handler that [`Forwarded::release`] selects.
async fn serve<E: Env>(
    controller: &Controller<E>,
    peer: u64,
    request: &Forwarded,
) -> ForwardedAnswer {
    let body = &request.body;
    match request.release {
        peer_query::RELEASE => peer_query::serve(controller, body).await,
        accounting::PEER_RELEASE => accounting::serve_peer(controller, peer, body).await,
        replica::peer::RELEASE => Box::pin(replica::peer::serve(controller, peer, body)).await,
        admin::RELEASE => Box::pin(admin::serve_peer(controller, request)).await,
        read::RELEASE => read::serve_peer(controller, body).await,
        federation::RELEASE => federation::serve_peer(controller, body).await,
        // A client's request is answered once it has a slot here too.
        _ => match admission::admit_forwarded(controller, request).await {
            Some(_slot) => dispatch::as_leader(controller, request).await,
            None => ForwardedAnswer::NotLeader,
        },
    }
}
