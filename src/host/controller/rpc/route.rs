//! Finds the controller that answers a request.
//!
//! Any replica accepts any request. A follower answers reads and forwards the rest to the leader.
//! Without a leader the request is held, and only shortly before the client would time out is it
//! redirected to another controller. A change that may have committed is never redirected, because
//! the client would send it with a new key.

use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_ctld::requests;
use flurm_model::Refusal;
use flurm_raft::ForwardError;
use flurm_rt::{AsyncRuntime, Clock, Env, Net};
use flurm_wire::{Errno, Message, Release, names};

use crate::auth::Verified;
use crate::controller::once;
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::rpc::read::{self, Unserved};
use crate::controller::rpc::reply::{Response, code};
use crate::controller::rpc::{dispatch, forward, lookup};
use crate::controller::state::Controller;

/// Interval between checks whether a client that waits for a leader has disconnected.
static WAIT_PAUSE: Knob<Duration> = Knob::new(
    "host.session.wait_pause",
    Duration::from_millis(50),
    Duration::from_millis(1),
    Duration::from_millis(500),
);

/// An authenticated, decoded request.
pub(super) struct Call<'a> {
    /// Its body stays empty until the request is forwarded.
    pub(super) sender: Forwarded,
    pub(super) release: Release,
    pub(super) message: &'a Message,
    /// The encoding of `message`.
    pub(super) body: &'a [u8],
}

/// Why an attempt has no reply for the client.
enum Unanswered {
    NoLeader,
    /// A leader may have committed the request.
    InDoubt,
}

/// Like [`route`], for an encoded request. Returns the reply's message type and body.
pub(crate) async fn through_leader<E: Env>(
    controller: &Controller<E>,
    stream: &<E::Net as Net>::Stream,
    request: &Forwarded,
) -> Option<(u16, Vec<u8>)> {
    let release = Release::from_version(request.release)?;
    let response = match dispatch::decode(request, release) {
        Ok(message) => {
            let (sender, body) = (request.clone(), &request.body);
            let call = Call { sender, release, message: &message, body };
            route(controller, Some(stream), call).await?
        }
        Err(refusal) => Response::of(&refusal, release),
    };
    Some(response.into_parts())
}

/// Answers a request that this controller makes for the authenticated `caller`.
pub(crate) async fn call_as<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
    message: &Message,
) -> Message {
    let failed = |text: String| Refusal::new(Errno::SLURM_ERROR, text).into();
    let user = match lookup::user_of(controller, message, caller).await {
        Ok(user) => user,
        Err(error) => return failed(error.to_string()),
    };
    let release = Release::NEWEST;
    let sender = Forwarded {
        key: Some(once::fresh_key(controller).0),
        user,
        ..Forwarded::of_client(caller.identity, release, message.msg_type())
    };
    let body = message.to_bytes(release);
    let response =
        Box::pin(route(controller, None, Call { sender, release, message, body: &body }));
    let Some((msg_type, body)) = response.await.map(Response::into_parts) else {
        return once::in_doubt();
    };
    Message::decode(msg_type, release, &body).unwrap_or_else(|error| failed(error.to_string()))
}

/// Retries a request until it is answered or `HoldTime` expires; `None` if the client disconnects.
pub(super) async fn route<E: Env>(
    controller: &Controller<E>,
    stream: Option<&<E::Net as Net>::Stream>,
    mut call: Call<'_>,
) -> Option<Response> {
    let clock = controller.env().clock();
    let deadline = clock.monotonic() + controller.hold_max();
    // slurmd closes the connection as soon as it has sent this report.
    let is_one_way = call.sender.msg_type == names::MESSAGE_EPILOG_COMPLETE;
    let (mut retried, mut is_in_doubt) = (false, false);
    loop {
        if !is_one_way && stream.is_some_and(<E::Net as Net>::hung_up) {
            flurm_base::sometimes!("a client hung up before its request was taken");
            return None;
        }
        if clock.monotonic() >= deadline {
            if is_in_doubt && !flurm_base::planted::is("host_redirects_requests_in_doubt") {
                return Some(Response::of(&once::in_doubt(), call.release));
            }
            flurm_base::sometimes!("a client was sent to another controller");
            return Some(Response::of(&code(Errno::ESLURM_IN_STANDBY_MODE), call.release));
        }
        let is_change = !requests::is_repeatable(call.message);
        let result = match attempt(controller, &mut call, deadline).await {
            Ok(response) if is_change => unless_in_doubt(response, call.release),
            other => other,
        };
        match result {
            Ok(response) => {
                flurm_base::sometimes!(retried, "a request was answered after a change of leaders");
                return Some(response);
            }
            Err(Unanswered::InDoubt) => is_in_doubt |= is_change,
            Err(Unanswered::NoLeader) => {}
        }
        retried = true;
        wait_for_leader(controller).await;
    }
}

fn unless_in_doubt(response: Response, release: Release) -> Result<Response, Unanswered> {
    let (msg_type, body) = response.into_parts();
    if msg_type == names::RESPONSE_SLURM_RC_MSG && body == once::in_doubt().to_bytes(release) {
        return Err(Unanswered::InDoubt);
    }
    Ok(Response::encoded(msg_type, body))
}

async fn attempt<E: Env>(
    controller: &Controller<E>,
    call: &mut Call<'_>,
    deadline: Span,
) -> Result<Response, Unanswered> {
    let Call { sender, release, message, body } = call;
    if controller.leading().is_some() || read::planted_stale_read(sender.msg_type) {
        return dispatch::serve(controller, sender, message, *release)
            .await
            .ok_or(Unanswered::NoLeader);
    }
    if requests::is_read(message) {
        match Box::pin(read::as_follower(controller, sender, message, *release, deadline)).await {
            Ok(response) => return Ok(response),
            Err(Unserved::NoLeader) => return Err(Unanswered::NoLeader),
            Err(Unserved::Forward) => {}
        }
    }
    // The leader may be of the earlier release, which does not recognize a retry.
    if controller.locked().cluster().is_legacy() {
        return Err(Unanswered::NoLeader);
    }
    if sender.body.is_empty() {
        sender.body = body.to_vec();
    }
    let left = deadline - controller.env().clock().monotonic();
    match forward::to_leader(controller, sender, left).await {
        Ok(ForwardedAnswer::Reply { msg_type, body }) => Ok(Response::encoded(msg_type, body)),
        Err(ForwardError::Unknown) => Err(Unanswered::InDoubt),
        Ok(ForwardedAnswer::NotLeader)
        | Err(ForwardError::Unreachable | ForwardError::Refused(_)) => Err(Unanswered::NoLeader),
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
    E::Rt::select2(Box::pin(leader_change), Box::pin(pause)).await;
}
