//! Serves a connection from a client or node: one request, one reply.
//!
//! Any replica accepts any request. A follower authenticates it and forwards it to the leader.
//! Without a leader the request is held, and only shortly before the client would time out is it
//! redirected to another controller.

use std::sync::Arc;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{RequestKey, Span};
use flurm_ctld::Refused;
use flurm_raft::{ForwardError, ForwardFuture};
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Listener, Net, Peer, Select2};
use flurm_wire::header::flags;
use flurm_wire::messages::ReturnCode;
use flurm_wire::{AuthBlock, Errno, Frame, Header, Message, Release, frame, names};

use crate::auth::Verified;
use crate::auth::munge::UID_ANY;
use crate::auth::settings::Kind;
use crate::controller::identity::RaftIdentity;
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::rpc::{dispatch, lookup};
use crate::controller::state::Controller;
use crate::controller::{accounting, admin, events, survey};
use crate::drain::Active;
use crate::http;
use crate::log_target::CONTROLLER_RPC;
use crate::net::frame_io::{FrameError, write_frame};
use crate::net::rpc::TRY_AGAIN;
use crate::net::sessions::{Connection, Connections};
use crate::task::detach;

/// Number of requests in progress at which further connections wait in the listen backlog.
static SESSIONS_MAX: Knob<usize> = Knob::new("host.session.sessions_max", 1_024, 4, 1_024);
/// Timeout for reading a request.
static REQUEST_MAX: Knob<Duration> = Knob::new(
    "host.session.request_max",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(30),
);
/// Timeout for writing a reply.
static REPLY_MAX: Knob<Duration> = Knob::new(
    "host.session.reply_max",
    Duration::from_secs(30),
    Duration::from_secs(2),
    Duration::from_secs(60),
);
/// Pause after a failure to accept, such as too many open files.
static ACCEPT_PAUSE: Knob<Duration> = Knob::new(
    "host.session.accept_pause",
    Duration::from_millis(50),
    Duration::from_millis(5),
    Duration::from_millis(500),
);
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

/// Binds the controller's client ports.
pub(crate) async fn listen<E: Env>(
    controller: &Controller<E>,
    own_identity: &RaftIdentity,
) -> Result<Vec<<E::Net as Net>::Listener>, String> {
    let mut listeners = Vec::new();
    for addr in own_identity.listen_addrs(controller.setup()).await? {
        let listener = controller.env().net().listen(&Addr::Ip(addr)).await;
        listeners.push(listener.map_err(|error| format!("could not listen on {addr}: {error}"))?);
        tracing::info!(target: CONTROLLER_RPC, "listening for clients on {addr}");
    }
    Ok(listeners)
}

/// Accepts connections until the controller stops.
pub(crate) async fn accept<E: Env>(
    controller: Controller<E>,
    mut listener: <E::Net as Net>::Listener,
) {
    // The listeners divide one pool of file descriptors.
    let (conf, flurm) = (controller.setup().conf(), controller.setup().flurm());
    let listeners = conf.slurmctld_ports.iter().count() * flurm.listen_addrs.len().max(1);
    let pool = controller.env().net().connections_max();
    let connections = Connections::new(SESSIONS_MAX.get(), pool.div_ceil(listeners.max(1)));
    let _accepting = controller.sessions().enter();
    let serve = |(stream, peer): (<E::Net as Net>::Stream, Peer)| {
        let counted = (connections.add(), controller.sessions().enter());
        let controller = controller.clone();
        detach::<E>(async move { session(&controller, counted, stream, &peer).await });
    };
    loop {
        if connections.is_full() {
            E::Rt::sleep(ACCEPT_PAUSE.get()).await;
            continue;
        }
        match controller.sessions().accept::<E>(&mut listener).await {
            Some(Ok(accepted)) => serve(accepted),
            Some(Err(error)) => {
                tracing::warn!(target: CONTROLLER_RPC, "could not accept a connection: {error}");
                E::Rt::sleep(ACCEPT_PAUSE.get()).await;
            }
            None => return listener.close().into_iter().for_each(serve),
        }
    }
}

/// The recipient of a reply, which determines how it is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recipient {
    /// An unauthenticated peer: sign with the daemon's own auth type.
    Unknown,
    /// The auth type and uid of the request's credential.
    User(Kind, u32),
    /// The same for the accounting daemon, whose munged may be another.
    Storage(Kind, u32),
}

/// Whether the accounting daemon signed the request with its own key. That key is valid only for
/// accounting messages.
fn is_from_storage(header: &Header) -> bool {
    let accounting = names::ACCOUNTING_UPDATE_MSG..=names::ACCOUNTING_NODES_CHANGE_DB;
    header.flags & flags::GLOBAL_AUTH_KEY != 0
        && (accounting.contains(&header.msg_type) || header.msg_type == names::REQUEST_PERSIST_INIT)
}

async fn session<E: Env>(
    controller: &Controller<E>,
    (mut connection, active): (Connection, Active),
    mut stream: <E::Net as Net>::Stream,
    peer: &Peer,
) {
    let bytes = match connection.read_request::<E, _>(&mut stream, REQUEST_MAX.get()).await {
        Ok(bytes) => bytes,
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
    let frame = match frame::split(&bytes) {
        Ok(frame) => frame,
        Err(error) => {
            tracing::info!(target: CONTROLLER_RPC, "refused a message: {error}");
            answer_unreadable(controller, &mut stream, &error).await;
            return;
        }
    };
    let release = frame.header.release;
    let (clock, metrics) = (controller.env().clock(), &controller.metrics().rpc);
    let began = clock.monotonic();
    let reply = match verify(controller, &frame).await {
        Ok(verified)
            if frame.header.msg_type == names::REQUEST_PERSIST_INIT && !verified.replayed =>
        {
            // slurmdbd keeps it open, and reconnects.
            drop(active);
            return persistent(controller, &mut stream, &frame, &verified).await;
        }
        Ok(verified) if frame.header.msg_type == crate::admin::MSG_TYPE => {
            let request = crate::admin::parse(&controller.setup().auth(), &frame, &verified);
            if let Ok(crate::admin::Request::Events(poll)) = request {
                // A waiting reader must neither keep RPCs out nor delay a shutdown.
                drop(active);
                connection.end_session();
                return Box::pin(events::serve(controller, &mut stream, poll, &verified)).await;
            }
            return Box::pin(admin::serve(controller, &mut stream, request, &verified)).await;
        }
        Ok(verified) => {
            let signer =
                if is_from_storage(&frame.header) { Recipient::Storage } else { Recipient::User };
            let recipient = signer(verified.kind, verified.identity.uid);
            let reply = respond(controller, &stream, &frame, verified, peer).await;
            metrics.observe(frame.header.msg_type, clock.monotonic() - began);
            reply.map(|(msg_type, body)| (msg_type, body, recipient))
        }
        Err(refused) => {
            let message = refused.message();
            Some((message.msg_type(), message.to_bytes(release), Recipient::Unknown))
        }
    };
    if let Some((msg_type, body, recipient)) = reply {
        send(controller, &mut stream, release, msg_type, &body, recipient).await;
    }
    controller.answered();
}

/// Serves a persistent connection, which only slurmdbd opens.
async fn persistent<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    frame: &Frame<'_>,
    verified: &Verified,
) {
    let Ok(Message::RequestPersistInit(init)) = frame.message() else { return };
    let sender = Forwarded {
        uid: verified.identity.uid,
        gid: verified.identity.gid,
        key: None,
        user: None,
        peer: String::new(),
        release: frame.header.release.version(),
        msg_type: frame.header.msg_type,
        body: Vec::new(),
    };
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
    let message = code(errno);
    let body = message.to_bytes(release);
    send(controller, stream, release, message.msg_type(), &body, Recipient::Unknown).await;
}

async fn verify<E: Env>(
    controller: &Controller<E>,
    frame: &Frame<'_>,
) -> Result<Verified, Refused> {
    let setup = controller.setup();
    let auth = if is_from_storage(&frame.header) { setup.storage_auth() } else { setup.auth() };
    let msg_type = frame.header.msg_type;
    let verified = auth.verify(frame.auth.as_ref(), msg_type, frame.body).await;
    verified.map_err(|unverified| {
        controller.metrics().rpc.auth_failed();
        tracing::warn!(target: CONTROLLER_RPC, msg_type, "refused a message: {unverified}");
        match unverified.errno {
            TRY_AGAIN => unavailable(controller, unverified.text),
            errno => Refused::plain(errno.0),
        }
    })
}

/// Refuses a request because munged or the name service failed on this machine. The sender is sent
/// on to the next controller, if there is one.
fn unavailable<E: Env>(controller: &Controller<E>, text: String) -> Refused {
    match controller.setup().conf().controllers.len() {
        1 => Refused::because(TRY_AGAIN.0, text),
        _ => Refused::plain(Errno::ESLURM_IN_STANDBY_MODE.0),
    }
}

/// Returns the reply's message type and body; `None` if the client disconnected.
async fn respond<E: Env>(
    controller: &Controller<E>,
    stream: &<E::Net as Net>::Stream,
    frame: &Frame<'_>,
    verified: Verified,
    peer: &Peer,
) -> Option<(u16, Vec<u8>)> {
    let release = frame.header.release;
    let plain = |message: Message| Some((message.msg_type(), message.to_bytes(release)));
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
    if let Some(reply) = dispatch::locally(controller, &message, release, verified.identity).await {
        return plain(reply);
    }
    let user = match lookup::user_of(controller, &message, &verified).await {
        Ok(user) => user,
        Err(text) => {
            flurm_base::sometimes!(
                "a request was turned away because its user was not found in time"
            );
            tracing::warn!(target: CONTROLLER_RPC, "refused {}: {text}", message.name());
            return plain(unavailable(controller, text).message());
        }
    };
    let forwarded = Forwarded {
        uid: verified.identity.uid,
        gid: verified.identity.gid,
        key: Some(verified.key.unwrap_or_else(|| fresh_key(controller)).0),
        user,
        peer: super::submit_host::sender(controller, &peer.addr),
        release: release.version(),
        msg_type: frame.header.msg_type,
        body: frame.body.to_vec(),
    };
    through_leader(controller, stream, &forwarded).await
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
    flurm_ctld::is_accepted(verified.key, controller.replica().cluster())
}

fn fresh_key<E: Env>(controller: &Controller<E>) -> RequestKey {
    let mut key = [0; 16];
    controller.env().random(&mut key);
    RequestKey(key)
}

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

async fn send<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    release: Release,
    msg_type: u16,
    body: &[u8],
    recipient: Recipient,
) {
    // Clients of 22.05 require signed replies; later ones accept them unsigned, as slurmctld sends
    // them.
    let signed = release < Release::V23_02;
    let mut auth: Option<AuthBlock> = None;
    if signed {
        let signer = controller.setup().auth();
        let block = match recipient {
            Recipient::Unknown => signer.sign(release, msg_type, body, UID_ANY).await,
            Recipient::User(kind, uid) => signer.sign_as(kind, release, msg_type, body, uid).await,
            Recipient::Storage(kind, uid) => {
                controller.setup().storage_auth().sign_as(kind, release, msg_type, body, uid).await
            }
        };
        match block {
            Ok(block) => auth = Some(block),
            Err(error) => {
                tracing::error!(target: CONTROLLER_RPC, "could not sign a reply: {error}");
                return;
            }
        }
    }
    let bytes = frame::build(Header::new(release, msg_type), auth.as_ref(), body);
    if let Err(error) = write_frame::<E, _>(stream, &bytes, REPLY_MAX.get()).await {
        tracing::debug!(target: CONTROLLER_RPC, "could not send a reply: {error}");
    }
}

fn code(errno: Errno) -> Message {
    Message::ResponseSlurmRc(ReturnCode { return_code: errno.0 })
}
