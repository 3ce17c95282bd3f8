//! RPC server of the node daemon: authenticates, forwards and dispatches one request per
//! connection.

mod batch;
mod kill;

use std::net::IpAddr;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_base::slurm::signal::SIGKILL;
use flurm_ctld::{Identity, SuspendOrder};
use flurm_node::access::{self, Caller, is_user_rpc};
use flurm_node::launch::LaunchError;
use flurm_node::machine;
use flurm_node::termination::signals;
use flurm_node::trial::adapt_returned;
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Net, Peer};
use flurm_wire::frame::FrameError;
use flurm_wire::header::Returned;
use flurm_wire::messages::{NodeEnergy, PingSlurmd, RcMsg, ReturnCode, SignalTasks};
use flurm_wire::records::Energy;
use flurm_wire::{Errno, Frame, Header, Message, Release, WireAddr, frame};

use self::batch::launch_batch;
use self::kill::{reason_of, signal_for_any_sender, terminate};
use crate::admin::Request;
use crate::admin::error::RequestError;
use crate::auth::munge::UID_ANY;
use crate::auth::{Claim, Unverified, Verified};
use crate::drain::Active;
use crate::log_target::NODE_RPC;
use crate::net::frame_io::write_frame;
use crate::net::incoming::{Incoming, NO_ROOM};
use crate::net::sessions::{Connection, Connections};
use crate::node::job::{bcast, prepare, steps, suspend};
use crate::node::resources::energy;
use crate::node::state::NodeDaemon;
use crate::node::trial::{orders, slurmctld, tree};
use crate::node::{admin, callerid, forward, pmi, power, register, stat};
use crate::task::detach;

/// Number of requests in progress at which further connections wait in the listen backlog.
static SESSIONS_MAX: Knob<usize> = Knob::new("host.node_serve.sessions_max", 256, 4, 256);
/// Timeout for reading a request, and for writing its reply.
static EXCHANGE_MAX: Knob<Duration> = Knob::new(
    "host.node_serve.exchange_max",
    Duration::from_secs(20),
    Duration::from_secs(5),
    Duration::from_secs(60),
);
/// Delay before accepting again after an error or at the connection limit.
static ACCEPT_PAUSE: Knob<Duration> = Knob::new(
    "host.node_serve.accept_pause",
    Duration::from_millis(50),
    Duration::from_millis(5),
    Duration::from_millis(500),
);

/// Accepts connections forever.
pub(crate) async fn accept<E: Env>(daemon: NodeDaemon<E>, mut listener: <E::Net as Net>::Listener) {
    let connections = Connections::new(SESSIONS_MAX.get(), daemon.env().net().connections_max());
    loop {
        if connections.is_full() {
            E::Rt::sleep(ACCEPT_PAUSE.get()).await;
            continue;
        }
        let active = daemon.sessions().enter();
        match daemon.sessions().accept::<E>(&mut listener).await {
            Some(Ok((stream, peer))) => {
                let (daemon, counted) = (daemon.clone(), (connections.add(&peer), active));
                detach::<E>(async move { session(&daemon, counted, stream, &peer).await });
            }
            None => {
                drop(active);
                daemon.sessions().opened().await;
            }
            Some(Err(error)) => {
                tracing::warn!(target: NODE_RPC, "could not accept a connection: {error}");
                E::Rt::sleep(ACCEPT_PAUSE.get()).await;
            }
        }
    }
}

/// Serves a request of `flurm`, or a controller's query.
async fn tool<E: Env>(
    daemon: &NodeDaemon<E>,
    (mut connection, active): (Connection, Active),
    mut stream: <E::Net as Net>::Stream,
    verified: Result<(Frame<'_>, Verified), Unverified>,
) {
    let auth = daemon.setup().auth();
    let (request, query) = match verified {
        Ok((frame, sender)) => {
            let request = crate::admin::parse(&auth, &frame, &sender);
            let query = crate::admin::parse_newer(&request, &frame);
            (request, query.filter(|_| auth.is_slurm_user(sender.identity.uid)))
        }
        Err(refused) => (Err(RequestError::Unauthenticated(refused.text)), None),
    };
    if let Some(query) = query {
        // It may wait for a file system, and must delay neither the controllers' orders nor a reload.
        connection.release();
        drop(active);
        return admin::serve_query(daemon, &mut stream, query).await;
    }
    let _active = (!matches!(request, Ok(Request::Reload { .. }))).then_some(active);
    admin::serve(daemon, &mut stream, request).await;
}

async fn session<E: Env>(
    daemon: &NodeDaemon<E>,
    (mut connection, active): (Connection, Active),
    mut stream: <E::Net as Net>::Stream,
    peer: &Peer,
) {
    let read = Incoming::read_head::<E>(&mut connection, &mut stream, EXCHANGE_MAX.get());
    let mut request = match read.await {
        Ok(request) => request,
        Err(crate::net::frame_io::FrameError::TooLong(start))
            if crate::http::is_method(start) && crate::http::is_enabled(&daemon.setup().conf()) =>
        {
            drop(active);
            daemon.startup().opened().await;
            let route = |request| super::http::route(daemon, request);
            return crate::http::serve::<E, _>(connection, stream, start, route).await;
        }
        Err(error) => {
            tracing::debug!(target: NODE_RPC, "could not read a request: {error}");
            return;
        }
    };
    match request.frame().ok().filter(|head| head.header.msg_type == crate::admin::MSG_TYPE) {
        Some(Frame { auth: None, body, .. }) => {
            return Box::pin(admin::serve_unsigned(daemon, &mut stream, body)).await;
        }
        Some(_) => {}
        None => daemon.startup().opened().await,
    }
    let began = daemon.env().clock().monotonic();
    let (release, msg_type, claim) = match request.frame() {
        Ok(head) => (head.header.release, head.header.msg_type, claim(daemon, &head).await),
        Err(error) => {
            tracing::info!(target: NODE_RPC, "refused a message: {error}");
            if matches!(error, FrameError::Version { msg_type, .. } if !is_user_rpc(msg_type)) {
                register::register_for_unreadable_request(daemon);
            }
            request.discard::<E>(&mut connection, &mut stream).await;
            let reply = Reply::of(code(Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET), UID_ANY);
            return send(daemon, &mut stream, Release::NEWEST, reply).await;
        }
    };
    let verified = request.authenticate::<E>(&mut connection, &mut stream, claim).await;
    if msg_type == crate::admin::MSG_TYPE {
        return Box::pin(tool(daemon, (connection, active), stream, verified)).await;
    }
    let reply = match verified {
        Ok((frame, verified)) => {
            // The controllers' orders for all users would otherwise wait for each other.
            if daemon.setup().auth().is_slurm_user(verified.identity.uid) {
                connection.release();
            }
            respond(daemon, &frame, verified, (peer, began)).await
        }
        Err(unverified) => refusal(daemon, msg_type, &unverified),
    };
    let ends = msg_type == flurm_wire::names::REQUEST_SHUTDOWN
        && matches!(&reply.message, Message::ResponseSlurmRc(code) if code.return_code == 0);
    send(daemon, &mut stream, release, reply).await;
    if ends {
        daemon.end();
    }
}

async fn send<E: Env>(
    daemon: &NodeDaemon<E>,
    stream: &mut <E::Net as Net>::Stream,
    release: Release,
    Reply { message, reader, returned }: Reply,
) {
    let body = message.to_bytes(release);
    let auth = match reader {
        Some(uid) => {
            match daemon.setup().auth().sign(release, message.msg_type(), &body, uid).await {
                Ok(auth) => Some(auth),
                Err(_) => return,
            }
        }
        None => None,
    };
    let header = Header { returned, ..Header::new(release, message.msg_type()) };
    let bytes = frame::build(header, auth.as_ref(), &body);
    if let Err(error) = write_frame::<E, _>(stream, &bytes, EXCHANGE_MAX.get()).await {
        tracing::debug!(target: NODE_RPC, "could not send a reply: {error}");
    }
}

/// Logs a request that was not authenticated, and returns the reply.
fn refusal<E: Env>(daemon: &NodeDaemon<E>, msg_type: u16, unverified: &Unverified) -> Reply {
    tracing::warn!(target: NODE_RPC, msg_type, "refused a message: {unverified}");
    if unverified.errno == NO_ROOM {
        return Reply::of(code(Errno::EAGAIN), UID_ANY);
    }
    daemon.metrics().rpc.auth_failed();
    Reply::of(code(unverified.errno), UID_ANY)
}

/// Reply to a request.
struct Reply {
    message: Message,
    /// UID that may decode the reply's credential. `None` leaves it unsigned: controllers trust the
    /// connection that they opened.
    reader: Option<u32>,
    /// Replies of the nodes that the request was forwarded to.
    returned: Vec<Returned>,
}

impl Reply {
    fn of(message: Message, reader: u32) -> Self {
        Self { message, reader: Some(reader), returned: Vec::new() }
    }
}

async fn respond<E: Env>(
    daemon: &NodeDaemon<E>,
    frame: &Frame<'_>,
    verified: Verified,
    (peer, began): (&Peer, Span),
) -> Reply {
    let auth = daemon.setup().auth();
    let msg_type = frame.header.msg_type;
    let uid = verified.identity.uid;
    let from_user = is_user_rpc(msg_type);
    let is_trial = slurmctld(daemon).is_some();
    let again = (from_user || is_trial) && verified.key.is_some_and(|key| !daemon.is_new(key));
    let caller = Caller { uid, is_slurm_user: auth.is_slurm_user(uid) };
    // slurmctld forwards its requests too, so daemons that share a munged get the same credential.
    let replayed = verified.replayed && (again || !is_trial);
    if let Err(denied) = access::check_rpc(caller, msg_type, replayed, again) {
        tracing::warn!(target: NODE_RPC, msg_type, uid, "{denied}");
        return Reply::of(code(denied.errno()), uid);
    }
    let branches = forward::start(daemon, frame, peer);
    let message = match from_user {
        _ if !access::is_served(msg_type) => {
            tracing::info!(target: NODE_RPC, msg_type, "refused a message: not supported");
            code(Errno::ESLURM_NOT_SUPPORTED)
        }
        true => handle_user_rpc(daemon, frame, verified.identity, peer).await,
        false => match frame.message() {
            Ok(message) => handle_controller_rpc(daemon, frame.header.release, message).await,
            Err(error) => {
                tracing::info!(target: NODE_RPC, msg_type, "refused a message: {error}");
                code(Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET)
            }
        },
    };
    // 22.05 has no unsigned replies.
    let reader = (from_user || frame.header.release < Release::V23_02).then_some(uid);
    let returned = branches.answers().await.into_iter().map(adapt_returned).collect();
    daemon.metrics().rpc.observe(msg_type, daemon.env().clock().monotonic() - began);
    Reply { message, reader, returned }
}

/// Verifies a credential. If a controller's request verifies only with the keys on disk, this
/// node missed a reconfigure and performs it here.
async fn claim<E: Env>(daemon: &NodeDaemon<E>, frame: &Frame<'_>) -> Result<Claim, Unverified> {
    let (block, msg_type) = (frame.auth.as_ref(), frame.header.msg_type);
    let verdict = daemon.setup().auth().claim(block).await;
    if verdict.is_ok() || is_user_rpc(msg_type) {
        return verdict;
    }
    let Some(other) = daemon.setup().other_keys().await else { return verdict };
    let verified = other.claim(block).await?;
    if !other.is_slurm_user(verified.uid()) || daemon.setup().reread_keys().await.is_err() {
        return verdict;
    }
    flurm_base::sometimes!("a node learned of other keys from an order");
    daemon.reload().notify();
    Ok(verified)
}

async fn handle_user_rpc<E: Env>(
    daemon: &NodeDaemon<E>,
    frame: &Frame<'_>,
    caller: Identity,
    peer: &Peer,
) -> Message {
    let release = frame.header.release;
    match frame.message() {
        Ok(Message::RequestLaunchTasks(launch)) => {
            let Some(srun) = origin(frame, peer) else { return code(Errno::ESLURM_NOT_SUPPORTED) };
            match steps::launch(daemon, release, *launch, caller, srun).await {
                Ok(errno) => code(errno),
                Err(error @ (LaunchError::CpuBind(_) | LaunchError::Unsupported(_))) => {
                    Message::ResponseSlurmRcMsg(RcMsg {
                        return_code: error.errno().0,
                        err_msg: Some(error.to_string()),
                    })
                }
                Err(error) => code(error.errno()),
            }
        }
        Ok(Message::RequestReattachTasks(requested)) => {
            let Some(client) = origin(frame, peer) else {
                return code(Errno::ESLURM_NOT_SUPPORTED);
            };
            let attached = steps::attach(daemon, release, requested, caller, client).await;
            Message::ResponseReattachTasks(attached)
        }
        Ok(Message::RequestFileBcast(block)) => {
            code(bcast::receive_block(daemon, release, &block, caller).await)
        }
        Ok(Message::RequestForwardData(data)) => code(pmi::forward(daemon, &data, caller).await),
        Ok(Message::RequestJobStepStat(step)) => stat::stat(daemon, step, caller).await,
        Ok(Message::RequestJobStepPids(step)) => stat::pids(daemon, step, caller).await,
        Ok(Message::RequestStepsDrainedSubscribe(request)) => {
            code(Box::pin(steps::relay_subscription(daemon, request, caller)).await)
        }
        Ok(Message::RequestDaemonStatus) => register::status(daemon).await,
        Ok(Message::RequestJobId(process)) => stat::job_of(daemon, process.job_pid).await,
        Ok(Message::RequestNetworkCallerid(requested)) => {
            callerid::answer(daemon, &requested, caller).await
        }
        Ok(Message::RequestSignalTasks(signal)) => {
            code(signal_for_any_sender(daemon, signal, caller).await)
        }
        Ok(Message::RequestTerminateTasks(signal)) => {
            let kill = SignalTasks { signal: SIGKILL, ..signal };
            code(signal_for_any_sender(daemon, kill, caller).await)
        }
        Ok(other) => {
            tracing::info!(target: NODE_RPC, "{} is not supported by this node daemon", other.name());
            code(Errno::ESLURM_NOT_SUPPORTED)
        }
        Err(error) => {
            tracing::info!(target: NODE_RPC, "refused a message: {error}");
            code(Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET)
        }
    }
}

/// Returns the address of the client that sent the request, before any forwarding.
fn origin(frame: &Frame<'_>, peer: &Peer) -> Option<IpAddr> {
    match (frame.header.orig_addr, &peer.addr) {
        (WireAddr::V4(ip, _), _) => Some(IpAddr::from(ip)),
        (WireAddr::V6(ip, _), _) => Some(IpAddr::from(ip)),
        (_, Addr::Ip(addr)) => Some(addr.ip()),
        (_, Addr::Local(_)) => None,
    }
}

async fn handle_controller_rpc<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    message: Message,
) -> Message {
    register::record_contact(daemon);
    match message {
        Message::RequestPing => ping(daemon).await,
        Message::RequestNodeRegistrationStatus => {
            detach::<E>(register::register_now(daemon.clone()));
            code(Errno::SLURM_SUCCESS)
        }
        Message::RequestJobNotify(request) => code(steps::notify_job(daemon, &request).await),
        Message::RequestBatchJobLaunch(launch) => {
            code(launch_batch(daemon, release, *launch).await)
        }
        Message::RequestLaunchProlog(launch) => {
            code(prepare::launch_prolog(daemon, release, *launch).await)
        }
        Message::RequestKillTimelimit(kill) => {
            code(terminate(daemon, release, *kill, signals::TIME_LIMIT).await)
        }
        Message::RequestKillPreempted(kill) => {
            code(terminate(daemon, release, *kill, signals::PREEMPTED).await)
        }
        Message::RequestTerminateJob(kill) | Message::RequestAbortJob(kill) => {
            let reason = reason_of(&kill);
            code(terminate(daemon, release, *kill, reason).await)
        }
        Message::RequestSuspendInt(suspend) => match SuspendOrder::of(&suspend) {
            // Only slurmctld, or the layout of an old release, leaves out the sequence number.
            Some(order) if order.sequence == flurm_wire::NO_VAL => {
                match orders::complete_suspend(daemon, order) {
                    Some(order) => code(suspend::handle_once(daemon, order).await),
                    None => code(Errno::SLURM_SUCCESS),
                }
            }
            Some(order) => code(suspend::handle(daemon, order).await),
            None => code(Errno::ESLURM_NOT_SUPPORTED),
        },
        Message::RequestStepComplete(end) => code(Box::pin(tree::relay(daemon, *end)).await),
        Message::RequestReconfigure | Message::RequestReconfigureWithConfig(_) => {
            // Reload in the background, so that the reply uses the same keys as the request.
            daemon.reload().notify();
            code(Errno::SLURM_SUCCESS)
        }
        Message::RequestShutdown(_) => code(Errno::SLURM_SUCCESS),
        Message::RequestSetDebugLevel(_) | Message::RequestSetDebugFlags(_) => {
            daemon.tune(
                flurm_ctld::tune_of(&message, release)
                    .expect("both message types carry a log setting"),
            );
            code(Errno::SLURM_SUCCESS)
        }
        Message::RequestAcctGatherUpdate => energy_update(daemon).await,
        Message::RequestAcctGatherEnergy(_) => {
            Message::ResponseAcctGatherEnergy(energy(daemon).await)
        }
        Message::RequestHealthCheck | Message::RequestNodeHealthCheck(_) => {
            detach::<E>(power::check(daemon.clone()));
            code(Errno::SLURM_SUCCESS)
        }
        Message::RequestRebootNodes(order) => code(power::reboot(daemon, &order)),
        other => {
            tracing::info!(target: NODE_RPC, "{} is not supported by this node daemon", other.name());
            code(Errno::ESLURM_NOT_SUPPORTED)
        }
    }
}

async fn energy<E: Env>(daemon: &NodeDaemon<E>) -> NodeEnergy {
    NodeEnergy {
        node_name: Some(daemon.conf().name.clone()),
        energy: energy::now(daemon).await.into_iter().collect(),
    }
}

/// Never replies without a reading: slurmctld copies the first one without a check.
async fn energy_update<E: Env>(daemon: &NodeDaemon<E>) -> Message {
    let mut update = energy(daemon).await;
    if update.energy.is_empty() {
        if slurmctld(daemon).is_none() {
            return code(Errno::ESLURM_NOT_SUPPORTED);
        }
        update.energy.push(Energy::default());
    }
    Message::ResponseAcctGatherUpdate(update)
}

async fn ping<E: Env>(daemon: &NodeDaemon<E>) -> Message {
    let (meminfo, loadavg) = register::texts(daemon).await;
    Message::ResponsePingSlurmd(PingSlurmd {
        cpu_load: machine::load_hundredths(&loadavg).unwrap_or(0),
        free_mem: machine::memory(&meminfo).free_mib,
        node_name: Some(daemon.conf().name.clone()),
    })
}

pub(in crate::node) fn code(errno: Errno) -> Message {
    Message::ResponseSlurmRc(ReturnCode { return_code: errno.0 })
}
