//! Serves a connection from a client or node: one request, one reply.

use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_ctld::overload::back_off;
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Listener, Net, Peer};
use flurm_wire::header::flags;
use flurm_wire::{Errno, Frame, Header, Message, Release, frame, names};

use crate::auth::{Claim, Unverified, Verified};
use crate::controller::error::ControllerError;
use crate::controller::identity::RaftIdentity;
use crate::controller::peers::Forwarded;
use crate::controller::rpc::admission;
use crate::controller::rpc::reply::{Recipient, Response, code, send};
use crate::controller::rpc::respond::{respond, unavailable};
use crate::controller::state::Controller;
use crate::controller::{accounting, admin, events, federation};
use crate::drain::Active;
use crate::http;
use crate::log_target::CONTROLLER_RPC;
use crate::net::frame_io::FrameError;
use crate::net::incoming::{Incoming, NO_ROOM};
use crate::net::sessions::Connection;
use crate::task::detach;

/// Timeout for reading a request.
static REQUEST_MAX: Knob<Duration> = Knob::new(
    "host.session.request_max",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(30),
);
/// Pause after a failure to accept, such as too many open files.
static ACCEPT_PAUSE: Knob<Duration> = Knob::new(
    "host.session.accept_pause",
    Duration::from_millis(50),
    Duration::from_millis(5),
    Duration::from_millis(500),
);

/// Binds the controller's client ports.
pub(crate) async fn listen<E: Env>(
    controller: &Controller<E>,
    own_identity: &RaftIdentity,
) -> Result<Vec<<E::Net as Net>::Listener>, ControllerError> {
    let mut listeners = Vec::new();
    for addr in own_identity.listen_addrs(controller.setup()).await? {
        let listener = controller.env().net().listen(&Addr::Ip(addr)).await;
        listeners.push(listener.map_err(|source| ControllerError::Listen { addr, source })?);
        tracing::info!(target: CONTROLLER_RPC, "listening for clients on {addr}");
    }
    Ok(listeners)
}

/// Accepts connections until the controller stops.
pub(crate) async fn accept<E: Env>(
    controller: Controller<E>,
    mut listener: <E::Net as Net>::Listener,
) {
    let connections = controller.admission().connections();
    let _accepting = controller.local().sessions.enter();
    let shared = listener.share_with_guard();
    let serve = |(stream, peer): (<E::Net as Net>::Stream, Peer)| {
        let counted = (connections.add(&peer), controller.local().sessions.enter());
        let controller = controller.clone();
        // The session's future is large, and spawning would copy it several times.
        detach::<E>(async move { Box::pin(session(&controller, counted, stream, &peer)).await });
    };
    loop {
        if connections.is_full() {
            E::Rt::sleep(ACCEPT_PAUSE.get()).await;
            continue;
        }
        match controller.local().sessions.accept::<E>(&mut listener).await {
            Some(Ok(accepted)) => serve(accepted),
            Some(Err(error)) => {
                tracing::warn!(target: CONTROLLER_RPC, "could not accept a connection: {error}");
                E::Rt::sleep(ACCEPT_PAUSE.get()).await;
            }
            None => break,
        }
    }
    drop(shared);
    listener.close().into_iter().for_each(serve);
}

/// Whether the request is verified with the accounting daemon's key. That key is valid for
/// accounting messages and the calls of other clusters, and with `TrustAccountingKey` for Slurm's RPCs.
fn uses_storage_key<E: Env>(controller: &Controller<E>, header: &Header) -> bool {
    let accounting = names::ACCOUNTING_UPDATE_MSG..=names::ACCOUNTING_NODES_CHANGE_DB;
    header.flags & flags::GLOBAL_AUTH_KEY != 0
        && (accounting.contains(&header.msg_type)
            || [names::REQUEST_PERSIST_INIT, federation::MSG_TYPE].contains(&header.msg_type)
            || header.msg_type != crate::admin::MSG_TYPE
                && controller.setup().flurm().trust_accounting_key)
}

async fn session<E: Env>(
    controller: &Controller<E>,
    (mut connection, active): (Connection, Active),
    mut stream: <E::Net as Net>::Stream,
    peer: &Peer,
) {
    let read = Incoming::read_head::<E>(&mut connection, &mut stream, REQUEST_MAX.get());
    let mut request = match read.await {
        Ok(request) => request,
        Err(FrameError::Closed) => return,
        Err(FrameError::TooLong(start))
            if http::is_method(start) && http::is_enabled(&controller.setup().conf()) =>
        {
            // A stream of events must not delay a shutdown.
            drop(active);
            let route = |request| crate::controller::http::route(controller, request);
            return http::serve::<E, _>(connection, stream, start, route).await;
        }
        Err(error) => {
            tracing::info!(target: CONTROLLER_RPC, "refused a connection: {error}");
            return;
        }
    };
    let arrived = controller.env().clock().monotonic();
    let (release, msg_type, claim) = match request.frame() {
        Ok(head) => {
            (head.header.release, head.header.msg_type, claim(controller, &head, peer).await)
        }
        Err(error) => {
            tracing::info!(target: CONTROLLER_RPC, "refused a message: {error}");
            request.discard::<E>(&mut connection, &mut stream).await;
            return answer_unreadable(controller, &mut stream, &error).await;
        }
    };
    let verified = match claim {
        Ok(claim) => {
            let verified = request.authenticate::<E>(&mut connection, &mut stream, claim).await;
            verified.map_err(|unverified| refusal(controller, release, msg_type, unverified))
        }
        Err(refusal) => {
            request.discard::<E>(&mut connection, &mut stream).await;
            Err(refusal)
        }
    };
    match verified {
        Ok((frame, verified)) if msg_type == names::REQUEST_PERSIST_INIT && !verified.replayed => {
            // slurmdbd keeps it open, and reconnects.
            drop(active);
            return persistent(controller, &mut stream, &frame, &verified).await;
        }
        Ok((frame, verified)) if msg_type == crate::admin::MSG_TYPE => {
            let counted = (connection, active);
            return Box::pin(tool(controller, counted, &mut stream, &frame, &verified)).await;
        }
        Ok((frame, verified)) if msg_type == federation::MSG_TYPE => {
            return Box::pin(federation::serve(controller, &mut stream, &frame, &verified)).await;
        }
        Ok((frame, verified)) => {
            rpc(controller, &mut stream, &frame, verified, (peer, arrived)).await
        }
        Err(refusal) => {
            let response = Response::of(&refusal, release);
            send(controller, &mut stream, release, response, Recipient::Unknown).await;
        }
    }
    controller.answered();
}

/// Serves a Slurm RPC. Its slot is held until the reply is written, which for a listing is most of
/// the work.
async fn rpc<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    frame: &Frame<'_>,
    verified: Verified,
    (peer, arrived): (&Peer, Span),
) {
    let release = frame.header.release;
    let signer = match frame.header.flags & flags::GLOBAL_AUTH_KEY {
        0 => Recipient::User,
        _ if uses_storage_key(controller, &frame.header) => Recipient::Storage,
        _ => Recipient::OtherCluster,
    };
    let recipient = signer(verified.kind, verified.identity.uid);
    let slot = admission::admit(controller, frame, &verified, (peer, arrived)).await;
    let response = match &slot {
        Ok(_) => {
            let response = respond(controller, stream, frame, verified, peer).await;
            let took = controller.env().clock().monotonic() - arrived;
            controller.metrics().rpc.observe(frame.header.msg_type, took);
            response
        }
        Err(refusal) => Some(Response::of(refusal, release)),
    };
    if let Some(response) = response {
        send(controller, stream, release, response, recipient).await;
    }
}

/// Serves a request of `flurm`.
async fn tool<E: Env>(
    controller: &Controller<E>,
    (mut connection, active): (Connection, Active),
    stream: &mut <E::Net as Net>::Stream,
    frame: &Frame<'_>,
    verified: &Verified,
) {
    let request = crate::admin::parse(&controller.setup().auth(), frame, verified);
    if let Ok(crate::admin::Request::Events(poll)) = request {
        // A waiting reader has a limit of its own, and must not delay a shutdown.
        drop(active);
        connection.end_session();
        return events::serve(controller, stream, poll, verified).await;
    }
    if let Some(request) = crate::admin::parse_newer(&request, frame) {
        // These have limits of their own too, and may wait for a node.
        drop(active);
        connection.end_session();
        return Box::pin(admin::serve_user(controller, stream, request, verified)).await;
    }
    let (_slot, request) = match admission::admit_tool(controller, frame, verified.identity).await {
        Ok(slot) => (Some(slot), request),
        Err(error) => (None, Err(error)),
    };
    admin::serve(controller, stream, request, verified).await;
}

/// Serves a persistent connection, which only slurmdbd opens.
async fn persistent<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    frame: &Frame<'_>,
    verified: &Verified,
) {
    let Ok(Message::RequestPersistInit(init)) = frame.message() else { return };
    let sender =
        Forwarded::of_client(verified.identity, frame.header.release, frame.header.msg_type);
    accounting::updates::serve_connection(controller, stream, &init, sender).await;
}

/// Reports a malformed frame, in a protocol version that the peer is likely to understand.
async fn answer_unreadable<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    error: &frame::FrameError,
) {
    let (errno, release) = match error {
        frame::FrameError::Version { .. } => (Errno::SLURM_PROTOCOL_VERSION_ERROR, Release::OLDEST),
        _ => (Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET, Release::NEWEST),
    };
    let response = Response::of(&code(errno), release);
    send(controller, stream, release, response, Recipient::Unknown).await;
}

/// Verifies the credential in a request's head. The outer error is the reply to a request that got
/// no slot.
async fn claim<E: Env>(
    controller: &Controller<E>,
    head: &Frame<'_>,
    peer: &Peer,
) -> Result<Result<Claim, Unverified>, Message> {
    let _slot = admission::before_verification(controller, head, peer).await?;
    let setup = controller.setup();
    let is_storage_key = uses_storage_key(controller, &head.header);
    let auth = if is_storage_key { setup.storage_auth() } else { setup.auth() };
    Ok(auth.claim(head.auth.as_ref()).await.map_err(|mut unverified| {
        if head.header.flags & flags::GLOBAL_AUTH_KEY != 0 && !is_storage_key {
            unverified.text +=
                "; the key of AccountingStoragePass needs TrustAccountingKey=yes in flurm.conf";
        }
        unverified
    }))
}

/// Logs a request that was not authenticated, and returns the reply.
fn refusal<E: Env>(
    controller: &Controller<E>,
    release: Release,
    msg_type: u16,
    unverified: Unverified,
) -> Message {
    tracing::warn!(target: CONTROLLER_RPC, msg_type, "refused a message: {unverified}");
    if unverified.errno == NO_ROOM {
        return back_off(release);
    }
    controller.metrics().rpc.auth_failed();
    match unverified.errno {
        Errno::EAGAIN => unavailable(controller, unverified.text).into(),
        errno => code(errno),
    }
}
