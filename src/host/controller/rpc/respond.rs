//! Decodes an authenticated request, identifies its sender and has it answered.

use flurm_model::Refusal;
use flurm_rt::{Env, Net, Peer};
use flurm_wire::{Errno, Frame, Message, Release};

use crate::auth::Verified;
use crate::controller::once::fresh_key;
use crate::controller::peers::Forwarded;
use crate::controller::rpc::reply::{Response, code};
use crate::controller::rpc::route::{Call, route};
use crate::controller::rpc::{local, lookup};
use crate::controller::state::Controller;
use crate::log_target::CONTROLLER_RPC;

/// Size limit of a request that is not from SlurmUser or root: twice the most that one can store.
/// Decoding takes up to ten times as much memory.
const USER_BODY_BYTES_MAX: usize = 16 << 20;

/// Refuses a request because munged or the name service failed on this machine. The sender is sent
/// on to the next controller, if there is one.
pub(super) fn unavailable<E: Env>(controller: &Controller<E>, text: String) -> Refusal {
    match controller.setup().conf().controllers.len() {
        1 => Refusal::new(Errno::EAGAIN, text),
        _ => Refusal::from(Errno::ESLURM_IN_STANDBY_MODE),
    }
}

/// Returns the reply; `None` if the client disconnected.
pub(super) async fn respond<E: Env>(
    controller: &Controller<E>,
    stream: &<E::Net as Net>::Stream,
    frame: &Frame<'_>,
    verified: Verified,
    peer: &Peer,
) -> Option<Response> {
    let release = frame.header.release;
    let plain = |message: Message| Some(Response::of(&message, release));
    let length = frame.body.len();
    if length > USER_BODY_BYTES_MAX
        && !controller.setup().auth().is_slurm_user(verified.identity.uid)
    {
        let text = format!("request: {length} bytes exceed the limit of {USER_BODY_BYTES_MAX}");
        return plain(Refusal::new(Errno::ESLURM_PATHNAME_TOO_LONG, text).into());
    }
    let message = match frame.message() {
        Ok(message) => message,
        Err(error) => {
            tracing::info!(target: CONTROLLER_RPC, msg_type = frame.header.msg_type, "refused a message: {error}");
            return plain(code(unreadable_body(&error)));
        }
    };
    if verified.replayed && !is_retry(controller, &verified) {
        flurm_base::sometimes!("a repeated credential was refused");
        tracing::warn!(target: CONTROLLER_RPC, uid = verified.identity.uid, "refused a replayed credential");
        return plain(code(Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR));
    }
    tracing::debug!(target: CONTROLLER_RPC, uid = verified.identity.uid, from = ?peer.addr, "{}", message.name());
    if let Some(reply) = local::answer(controller, &message, release, verified.identity).await {
        return plain(reply);
    }
    let user = match lookup::user_of(controller, &message, &verified).await {
        Ok(user) => user,
        Err(error) => {
            flurm_base::sometimes!(
                "a request was turned away because its user was not found in time"
            );
            tracing::warn!(target: CONTROLLER_RPC, "refused {}: {error}", message.name());
            return plain(unavailable(controller, error.to_string()).into());
        }
    };
    let sender = Forwarded {
        key: Some(verified.key.unwrap_or_else(|| fresh_key(controller)).0),
        user,
        peer: super::submit_host::sender(controller, &peer.addr),
        ..Forwarded::of_client(verified.identity, release, frame.header.msg_type)
    };
    let call = Call { sender, release, message: &message, body: frame.body };
    Some(for_release(route(controller, Some(stream), call).await?, &message, release))
}

/// Errnos that older clients cannot print: each with its first release, and the one to send before.
const NEWER_ERRNOS: [(Errno, Release, Errno); 3] = [
    (Errno::ESLURM_CANNOT_CANCEL_CRON_JOB, Release::V23_02, Errno::ESLURM_ACCESS_DENIED),
    (
        Errno::ESLURM_REQUESTED_TOPO_CONFIG_UNAVAILABLE,
        Release::V24_11,
        Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE,
    ),
    (Errno::ESLURM_EXTERN_ONLY, Release::V26_05, Errno::ESLURM_JOB_NOT_PENDING),
];

/// Gives a plain refusal the most specific errno that the client can print.
fn for_release(mut response: Response, request: &Message, release: Release) -> Response {
    for (newer, _, older) in NEWER_ERRNOS.into_iter().filter(|(_, since, _)| release < *since) {
        response = response.replace_code(newer, older, release);
    }
    if release < Release::V25_11 || !matches!(request, Message::RequestUpdateNode(_)) {
        return response;
    }
    let specific = Errno::ESLURM_INVALID_NODE_STATE_TRANSITION;
    response.replace_code(Errno::ESLURM_INVALID_NODE_STATE, specific, release)
}

fn unreadable_body(error: &flurm_wire::DecodeError) -> Errno {
    match error.fault {
        flurm_wire::Fault::UnknownMessage { .. } => Errno::SLURM_UNEXPECTED_MSG_ERROR,
        _ => Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET,
    }
}

/// Returns whether a replayed credential is the retry of an accepted submission, the only replay
/// that is allowed.
fn is_retry<E: Env>(controller: &Controller<E>, verified: &Verified) -> bool {
    flurm_ctld::is_accepted(verified.key, controller.locked().cluster())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_clients_get_an_errno_that_they_can_print() {
        let (newer, older) = (Errno::ESLURM_EXTERN_ONLY, Errno::ESLURM_JOB_NOT_PENDING);
        for (release, expected) in [(Release::V24_11, older), (Release::V26_05, newer)] {
            let sent = for_release(Response::of(&code(newer), release), &code(newer), release);
            assert_eq!(sent.into_parts(), Response::of(&code(expected), release).into_parts());
        }
    }
}
