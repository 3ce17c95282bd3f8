//! Accepts and authenticates persistent connections.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_dbd::cost::OpenTransactions;
use flurm_dbd::{Caller, Refusal};
use flurm_rt::{Addr, AsyncRuntime, Env, Listener, Net, Peer};
use flurm_wire::persist::{self, PersistInit, PersistRc, persist_types};
use flurm_wire::{DbdMessage, Errno, Frame, Message, Release};

use super::daemon::Process;
use super::session::Session;
use super::statistics::Statistics;
use super::{Backend, GREETING, daemon};
use crate::auth::{Unverified, Verified};
use crate::drain::{Active, Drain};
use crate::net::frame_io::{FrameError, write_frame};
use crate::net::incoming::Incoming;
use crate::net::sessions::{Connection, Connections, FREE_BYTES};
use crate::task::detach;

/// Open connections of all users, and of one who is not root or SlurmUser.
const CONNECTIONS_MAX: usize = 4_096;
const USER_CONNECTIONS_MAX: usize = 512;
/// Size limit of the cluster name that a client gives. Each of its writes carries it.
const CLUSTER_NAME_MAX: usize = 255;
/// Timeout for the first message, and for its reply.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// Pause while no connection can be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Pause before a request tries again to take a unit of a [`Quota`].
const QUEUE_PAUSE: Duration = Duration::from_millis(5);
/// The accepted connection types. `sacctmgr ping` sends 0, persist_conn.h's `PERSIST_TYPE_NONE`.
const CONNECTION_TYPES: [u16; 2] = [0, persist_types::DBD];

/// Counts something per user.
#[derive(Clone, Default)]
pub(super) struct Quota(Arc<Mutex<BTreeMap<u32, usize>>>);

/// One unit of a [`Quota`], until it is dropped.
pub(super) struct Permit(Quota, u32);

impl Quota {
    /// Takes a unit unless the user has `most`.
    pub(super) fn take(&self, uid: u32, most: usize) -> Option<Permit> {
        let mut counts = self.0.lock();
        let count = counts.entry(uid).or_default();
        (*count < most).then(|| {
            *count += 1;
            Permit(self.clone(), uid)
        })
    }

    /// Takes a unit as soon as the user has fewer than `most`.
    pub(super) async fn wait<E: Env>(&self, uid: u32, most: usize) -> Permit {
        loop {
            match self.take(uid, most) {
                Some(permit) => return permit,
                None => E::Rt::sleep(QUEUE_PAUSE).await,
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock();
        let left = counts.remove(&self.1).unwrap_or(1) - 1;
        counts.extend((left > 0).then_some((self.1, left)));
    }
}

/// The state that the connections of a server share.
#[derive(Clone, Default)]
pub(crate) struct Server {
    /// The connections of users. Closing it closes the port.
    sessions: Drain,
    /// `None` if the server is part of a controller.
    process: Option<Process>,
    connections: Quota,
    pub(super) listings: Quota,
    pub(super) queries: Quota,
    pub(super) large_requests: Quota,
    pub(super) transactions: OpenTransactions,
    pub(super) statistics: Statistics,
}

impl Server {
    pub(crate) fn new(sessions: Drain, process: Option<Process>) -> Self {
        Self { sessions, process, ..Self::default() }
    }

    /// Serves the connections of one of `listeners` sockets until the sessions are closed. Dropping
    /// the future closes the socket and leaves open connections running.
    pub(crate) async fn accept<E: Env>(
        &self,
        backend: &impl Backend<E>,
        mut listener: <E::Net as Net>::Listener,
        listeners: usize,
    ) {
        let pool = backend.env().net().connections_max().div_ceil(listeners.max(1));
        let connections = Connections::new(CONNECTIONS_MAX, pool);
        let user_max = USER_CONNECTIONS_MAX.min(pool.div_ceil(2));
        let _accepting = self.sessions.enter();
        let shared = self.process.is_none().then(|| listener.share_with_guard());
        let serve = |(stream, peer): (<E::Net as Net>::Stream, Peer)| {
            let counted = (connections.add(&peer), self.sessions.enter());
            detach::<E>(self.clone().serve(backend.clone(), counted, stream, peer, user_max));
        };
        loop {
            if connections.is_full() {
                E::Rt::sleep(ACCEPT_PAUSE).await;
                continue;
            }
            match self.sessions.accept::<E>(&mut listener).await {
                Some(Ok(accepted)) => serve(accepted),
                Some(Err(error)) => {
                    tracing::warn!("could not accept an accounting connection: {error}");
                    E::Rt::sleep(ACCEPT_PAUSE).await;
                }
                None => break,
            }
        }
        drop(shared);
        listener.close().into_iter().for_each(serve);
    }

    /// Authenticates the first request; `None` if it is one of `flurm`, which ends the connection.
    async fn first_request<E: Env>(
        &self,
        backend: &impl Backend<E>,
        mut request: Incoming,
        connection: &mut Connection,
        stream: &mut <E::Net as Net>::Stream,
    ) -> Option<Result<(Caller, PersistInit), Refusal>> {
        let auth = backend.auth();
        let (msg_type, claim) = match request.frame() {
            Ok(head) => (head.header.msg_type, auth.claim(head.auth.as_ref()).await),
            Err(error) => {
                request.discard::<E>(connection, stream).await;
                let errno = Errno::SLURM_PROTOCOL_VERSION_ERROR;
                return Some(Err(Refusal::new(errno, error.to_string())));
            }
        };
        let verified = request.authenticate::<E>(connection, stream, claim).await;
        if msg_type == crate::admin::MSG_TYPE {
            let reply = self.process.as_ref()?.answer(&auth, verified).await;
            crate::admin::send_reply::<E>(stream, &reply).await;
            return None;
        }
        Some(identify(backend, verified).await)
    }

    async fn serve<E: Env, B: Backend<E>>(
        self,
        backend: B,
        (mut connection, active): (Connection, Active),
        mut stream: <E::Net as Net>::Stream,
        peer: Peer,
        user_max: usize,
    ) {
        let read = Incoming::read_head::<E>(&mut connection, &mut stream, HANDSHAKE_MAX);
        let request = match read.await {
            Ok(request) => request,
            Err(FrameError::TooLong(start)) if crate::http::is_method(start) => {
                drop(active);
                let options = backend.conf().file.parameters("CommunicationParameters");
                let process = self.process.as_ref().filter(|_| !options.has("disable_http"));
                let Some(process) = process else { return };
                let route = |request| backend.route(process, request);
                return crate::http::serve::<E, _>(connection, stream, start, route).await;
            }
            Err(_) => return,
        };
        let admitted = self.first_request(&backend, request, &mut connection, &mut stream).await;
        let Some(admitted) = admitted else { return };
        connection.release();
        let admitted = admitted.and_then(|(caller, init)| {
            let most = if caller.is_daemon { usize::MAX } else { user_max };
            let text = format!("user {} has {user_max} open accounting connections", caller.name);
            let permit = self.connections.take(caller.uid, most);
            Ok((
                permit.ok_or_else(|| Refusal::new(Errno::ESLURM_DB_CONNECTION, text))?,
                caller,
                init,
            ))
        });
        let reply = match &admitted {
            Ok((_, caller, _)) => PersistRc {
                comment: Some(GREETING.into()),
                flags: daemon::connection_flags(&backend.conf().file),
                rc: 0,
                ret_info: caller.version,
            },
            Err(refusal) => {
                tracing::info!("refused an accounting connection: {refusal}");
                refusal_reply(refusal, flurm_wire::names::REQUEST_PERSIST_INIT)
            }
        };
        let reply = persist::build_message(&DbdMessage::PersistRc(reply), Release::NEWEST);
        let sent = write_frame::<E, _>(&mut stream, &reply, HANDSHAKE_MAX).await;
        let (Ok(()), Ok((_permit, caller, init))) = (sent, admitted) else { return };
        let host = match peer.addr {
            Addr::Ip(addr) => addr.ip().to_canonical().to_string(),
            Addr::Local(_) => String::new(),
        };
        let is_controller = caller.is_daemon && init.port != 0;
        // A controller keeps its connection open, and repeats what was not acknowledged.
        let _active = (!caller.is_daemon || init.port == 0).then_some(active);
        Session::new(self, backend, caller, host, is_controller).run(stream).await;
    }
}

async fn identify<E: Env>(
    backend: &impl Backend<E>,
    verified: Result<(Frame<'_>, Verified), Unverified>,
) -> Result<(Caller, PersistInit), Refusal> {
    let auth = backend.auth();
    let verified = verified.inspect_err(|_| backend.rpc_metrics().auth_failed());
    let (frame, verified) =
        verified.map_err(|refused| Refusal::new(refused.errno, refused.text))?;
    if verified.replayed {
        return Err(Refusal::new(
            Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR,
            "replayed credential",
        ));
    }
    // The session keeps the names in this message, outside the port's budget.
    let init = match (frame.body.len() <= FREE_BYTES).then(|| frame.message()) {
        Some(Ok(Message::RequestPersistInit(init)))
            if CONNECTION_TYPES.contains(&init.persist_type) =>
        {
            init
        }
        _ => {
            let text = "expected a connection to the accounting storage, without TLS";
            return Err(Refusal::new(Errno::SLURM_UNEXPECTED_MSG_ERROR, text));
        }
    };
    if init.cluster_name.as_ref().is_some_and(|name| name.len() > CLUSTER_NAME_MAX) {
        let text = format!("the cluster name is longer than {CLUSTER_NAME_MAX} bytes");
        return Err(Refusal::new(Errno::ESLURM_INVALID_CLUSTER_NAME, text));
    }
    let uid = verified.identity.uid;
    let is_daemon = auth.is_slurm_user(uid);
    let name = match auth.users().user_by_id(uid).await {
        Ok(Some(user)) => user.name,
        Err(error) if !is_daemon => {
            let text = format!("could not look up uid {uid}: {error}");
            return Err(Refusal::new(Errno::ESLURM_DB_CONNECTION, text));
        }
        Ok(None) | Err(_) => verified.user.map_or_else(|| uid.to_string(), |user| user.name),
    };
    let version = Release::from_version(init.version).unwrap_or(frame.header.release).version();
    let cluster = init.cluster_name.as_deref().unwrap_or_default().to_lowercase();
    Ok((Caller { uid, name, is_daemon, cluster, version }, init))
}

/// The reply to a request of type `msg_type` that was refused.
pub(super) fn refusal_reply(refusal: &Refusal, msg_type: u16) -> PersistRc {
    let errno = match refusal {
        Refusal::Request { errno, .. } => *errno,
        Refusal::Store(_) => Errno::ESLURM_DB_CONNECTION,
    };
    let comment = Some(refusal.to_string()).filter(|text| !text.is_empty());
    PersistRc { comment, flags: 0, rc: errno.0, ret_info: msg_type }
}
