//! Passes a request to the leader, and serves the requests that other controllers pass here.

use std::sync::Arc;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_raft::{ForwardError, ForwardFuture};
use flurm_rt::{AsyncRuntime, Clock, Env, Net, Select2};
use flurm_wire::{Errno, Release, names};

use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::rpc::dispatch;
use crate::controller::rpc::reply::code;
use crate::controller::state::Controller;
use crate::controller::{accounting, admin, survey};
use crate::log_target::CONTROLLER_RPC;

/// Interval between checks whether a client that waits for a leader has disconnected.
static WAIT_PAUSE: Knob<Duration> = Knob::new(
    "host.session.wait_pause",
    Duration::from_millis(50),
    Duration::from_millis(1),
    Duration::from_millis(500),
);
/// Timeout before a forwarded request is retried, since the leader may be partitioned. The retry
/// keeps its idempotency key.
static FORWARD_MAX: Knob<Span> =
    Knob::new("host.session.forward_max", Span::secs(3), Span::millis(500), Span::secs(8));

/// Retries the request at the leader until it is answered, the client disconnects, or `HoldTime`
/// expires.
pub(crate) async fn through_leader<E: Env>(
    controller: &Controller<E>,
    stream: &<E::Net as Net>::Stream,
    request: &Forwarded,
) -> Option<(u16, Vec<u8>)> {
    let clock = controller.env().clock();
    let deadline = clock.monotonic() + controller.hold_max();
    let mut retried = false;
    loop {
        // slurmd closes the connection as soon as it has sent this report.
        let is_one_way = request.msg_type == names::MESSAGE_EPILOG_COMPLETE;
        if <E::Net as Net>::hung_up(stream) && !is_one_way {
            flurm_base::sometimes!("a client hung up before its request was taken");
            return None;
        }
        let left = deadline - clock.monotonic();
        if left == Span(0) {
            flurm_base::sometimes!("a client was sent to another controller");
            let message = code(Errno::ESLURM_IN_STANDBY_MODE);
            let release = Release::from_version(request.release)?;
            return Some((message.msg_type(), message.to_bytes(release)));
        }
        match ask_leader(controller, request, left).await {
            Some(ForwardedAnswer::Reply { msg_type, body }) => {
                if retried {
                    flurm_base::sometimes!("a request was answered after a change of leaders");
                }
                return Some((msg_type, body));
            }
            Some(ForwardedAnswer::NotLeader) | None => {
                retried = true;
                wait_for_leader(controller).await;
            }
        }
    }
}

/// Sends the request to the leader once. Returns `None` if there is no leader or no reply.
pub(crate) async fn ask_leader<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    wait: Span,
) -> Option<ForwardedAnswer> {
    if controller.leading().is_some() || dispatch::planted_stale_read(request.msg_type) {
        return Some(dispatch::as_leader(controller, request).await);
    }
    let raft = controller.raft();
    let leader = raft.leader().filter(|leader| leader.id != raft.status().id)?;
    match raft.forward(leader.id, request.encode(), wait.min(FORWARD_MAX.get())).await {
        Ok(bytes) => ForwardedAnswer::decode(&bytes).ok(),
        Err(ForwardError::Unknown) => {
            flurm_base::sometimes!("a forwarded request got no answer");
            if flurm_base::planted::is("host_refuses_what_it_may_have_taken") {
                let message = code(Errno::SLURM_ERROR);
                let body = message.to_bytes(Release::from_version(request.release)?);
                return Some(ForwardedAnswer::Reply { msg_type: message.msg_type(), body });
            }
            None
        }
        Err(_) => None,
    }
}

/// Waits for a leader change, but only briefly, because the client may disconnect.
async fn wait_for_leader<E: Env>(controller: &Controller<E>) {
    let mut watch = controller.raft().watch();
    let seen = watch.current().leader;
    let leader_change = async {
        while watch.current().leader == seen {
            if !watch.changed().await {
                // Raft has stopped; only the timer ends the wait.
                std::future::pending::<()>().await;
            }
        }
    };
    let pause = E::Rt::sleep(WAIT_PAUSE.get());
    match E::Rt::select2(Box::pin(leader_change), Box::pin(pause)).await {
        Select2::First(()) | Select2::Second(()) => {}
    }
}

/// Answers requests that other controllers forward here.
pub(crate) fn serve_forwarded<E: Env>(controller: &Controller<E>) {
    // The controller owns the Raft node, which owns this handler: avoid a reference cycle.
    let answering = controller.downgrade();
    controller.raft().on_forward(Arc::new(move |peer, bytes: Vec<u8>| -> ForwardFuture {
        let controller = answering.upgrade();
        Box::pin(async move {
            let answer = match (controller, Forwarded::decode(&bytes)) {
                (Some(controller), Ok(request)) if request.release == survey::RELEASE => {
                    survey::serve(&controller, &request.body).await
                }
                (Some(controller), Ok(request)) if request.release == accounting::PEER_RELEASE => {
                    accounting::serve_peer(&controller, peer, &request.body).await
                }
                (Some(controller), Ok(request)) if request.release == admin::RELEASE => {
                    Box::pin(admin::serve_peer(&controller, &request)).await
                }
                (Some(controller), Ok(request)) => dispatch::as_leader(&controller, &request).await,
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
