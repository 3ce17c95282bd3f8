//! What controllers ask of a node, one request a connection.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId};
use flurm_ctld::{Identity, SuspendOrder};
use flurm_model::JobBase;
use flurm_node::batch::{BatchOrder, OPEN_MODE_APPEND};
use flurm_node::farewell::{self, signals};
use flurm_node::ledger::{LaunchVerdict, TerminateVerdict};
use flurm_node::machine;
use flurm_node::programs::Ended;
use flurm_rt::{Addr, AsyncRuntime, Clock, Container, Env, Listener, Net, Peer, Proc};
use flurm_wire::header::Returned;
use flurm_wire::launch_fields::{run_of, term_of};
use flurm_wire::messages::{NodeEnergy, PingSlurmd, RcMsg, ReturnCode, SignalTasks, kill_flags};
use flurm_wire::records::{BatchJobLaunch, CredentialBody, KillJob};
use flurm_wire::{Errno, Frame, Header, Message, Release, UnixTime, WireAddr, frame};

use crate::auth::{Unverified, Verified};
use crate::log_target::NODE_RPC;
use crate::net::frame_io::{read_frame, write_frame};
use crate::net::rpc::TRY_AGAIN;
use crate::node::NodeDaemon;
use crate::node::callerid;
use crate::node::forward;
use crate::node::job::attempts;
use crate::node::job::bcast;
use crate::node::job::prepare;
use crate::node::job::prolog;
use crate::node::job::steps;
use crate::node::job::suspend;
use crate::node::pmi;
use crate::node::power;
use crate::node::register;
use crate::node::resources::energy;
use crate::node::resources::gres;
use crate::node::stat;
use crate::spool::{batch_container, container_name};
use crate::stepd::socket;
use crate::task::detach;

/// Connections served at once.
static SESSIONS_MAX: Knob<usize> = Knob::new("host.node_serve.sessions_max", 256, 4, 256);
/// A request must have come whole, and its reply be taken, within this time.
static EXCHANGE_MAX: Knob<Duration> = Knob::new(
    "host.node_serve.exchange_max",
    Duration::from_secs(20),
    Duration::from_secs(5),
    Duration::from_secs(60),
);
/// Ends a process at once.
const SIGKILL: u16 = 9;
/// The part of a job's state that is no flag (slurm.h).
const JOB_STATE_BASE: u32 = 0xff;
/// Pause after a failure to accept.
static ACCEPT_PAUSE: Knob<Duration> = Knob::new(
    "host.node_serve.accept_pause",
    Duration::from_millis(50),
    Duration::from_millis(5),
    Duration::from_millis(500),
);

/// Accepts connections for ever.
pub(crate) async fn accept<E: Env>(daemon: NodeDaemon<E>, mut listener: <E::Net as Net>::Listener) {
    let sessions = Arc::new(AtomicUsize::new(0));
    loop {
        if sessions.load(Ordering::Relaxed) >= SESSIONS_MAX.get() {
            E::Rt::sleep(ACCEPT_PAUSE.get()).await;
            continue;
        }
        match listener.accept().await {
            Ok((stream, peer)) => {
                sessions.fetch_add(1, Ordering::Relaxed);
                let (daemon, sessions) = (daemon.clone(), sessions.clone());
                detach::<E>(async move {
                    session(&daemon, stream, &peer).await;
                    sessions.fetch_sub(1, Ordering::Relaxed);
                });
            }
            Err(error) => {
                tracing::warn!(target: NODE_RPC, "could not accept a connection: {error}");
                E::Rt::sleep(ACCEPT_PAUSE.get()).await;
            }
        }
    }
}

async fn session<E: Env>(daemon: &NodeDaemon<E>, mut stream: <E::Net as Net>::Stream, peer: &Peer) {
    let bytes = match read_frame::<E, _>(&mut stream, EXCHANGE_MAX.get()).await {
        Ok(bytes) => bytes,
        Err(error) => {
            tracing::debug!(target: NODE_RPC, "no request: {error}");
            return;
        }
    };
    let (release, answer) = match frame::split(&bytes) {
        Ok(frame) => (frame.header.release, respond(daemon, &frame, peer).await),
        Err(error) => {
            tracing::info!(target: NODE_RPC, "refused a message: {error}");
            let message = code(Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET);
            (Release::NEWEST, Answer::of(message, crate::auth::munge::UID_ANY))
        }
    };
    let Answer { message, reader, returned } = answer;
    let ends = is_told_to_end(&bytes, &message);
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
    if let Err(error) = write_frame::<E, _>(&mut stream, &bytes, EXCHANGE_MAX.get()).await {
        tracing::debug!(target: NODE_RPC, "could not send a reply: {error}");
    }
    if ends {
        daemon.end();
    }
}

/// Whether a request was the order to end, and was taken.
fn is_told_to_end(request: &[u8], reply: &Message) -> bool {
    let taken = matches!(reply, Message::ResponseSlurmRc(code) if code.return_code == 0);
    let is_order = |frame: Frame<'_>| frame.header.msg_type == flurm_wire::names::REQUEST_SHUTDOWN;
    taken && frame::split(request).is_ok_and(is_order)
}

/// What a request is answered with.
struct Answer {
    message: Message,
    /// Who may read it; `None` where nobody looks at its signature: controllers take the reply on the
    /// connection that they made for their order.
    reader: Option<u32>,
    /// What the nodes said that the request was passed on to.
    returned: Vec<Returned>,
}

impl Answer {
    fn of(message: Message, reader: u32) -> Self {
        Self { message, reader: Some(reader), returned: Vec::new() }
    }
}

async fn respond<E: Env>(daemon: &NodeDaemon<E>, frame: &Frame<'_>, peer: &Peer) -> Answer {
    let any = crate::auth::munge::UID_ANY;
    let auth = daemon.setup().auth();
    let msg_type = frame.header.msg_type;
    let verified = match verify(daemon, frame).await {
        Ok(verified) => verified,
        Err(unverified) => {
            tracing::warn!(target: NODE_RPC, msg_type, "refused a message: {unverified}");
            return Answer::of(code(unverified.errno), any);
        }
    };
    let uid = verified.identity.uid;
    let of_users = is_of_users(msg_type);
    let again = of_users && verified.key.is_some_and(|key| !daemon.is_new(key));
    if verified.replayed && (again || !of_users) {
        tracing::warn!(target: NODE_RPC, msg_type, uid, "refused a replayed credential");
        return Answer::of(code(Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR), uid);
    }
    if !of_users && !auth.is_slurm_user(uid) {
        tracing::warn!(target: NODE_RPC, msg_type, uid, "refused a message: only SlurmUser and root give orders");
        return Answer::of(code(Errno::ESLURM_USER_ID_MISSING), uid);
    }
    let branches = forward::pass_on(daemon, frame, peer);
    let message = match of_users {
        true => act_for_user(daemon, frame, verified.identity, peer).await,
        false => match frame.message() {
            Ok(message) => act(daemon, frame.header.release, message).await,
            Err(error) => {
                tracing::info!(target: NODE_RPC, msg_type, "refused a message: {error}");
                code(Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET)
            }
        },
    };
    let reader = of_users.then_some(uid);
    Answer { message, reader, returned: branches.answers().await }
}

/// Verifies a request. An order that only the keys in this node's files verify shows that the order to read
/// those never came: it is made up for.
async fn verify<E: Env>(daemon: &NodeDaemon<E>, frame: &Frame<'_>) -> Result<Verified, Unverified> {
    let (block, msg_type) = (frame.auth.as_ref(), frame.header.msg_type);
    let verdict = daemon.setup().auth().verify(block, msg_type, frame.body).await;
    if verdict.is_ok() || is_of_users(msg_type) {
        return verdict;
    }
    let Some(other) = daemon.setup().other_keys().await else { return verdict };
    let verified = other.verify(block, msg_type, frame.body).await?;
    if !other.is_slurm_user(verified.identity.uid) || daemon.setup().reread_keys().await.is_err() {
        return verdict;
    }
    flurm_base::sometimes!("a node learned of other keys from an order");
    daemon.bell().ring();
    Ok(verified)
}

/// Requests that users send themselves, through srun and scancel. What they may do the handlers say.
/// A credential that munged has seen before is no fault here by itself: several daemons of a machine,
/// which share a munged, get the same forwarded message. Each of them takes it once.
fn is_of_users(msg_type: u16) -> bool {
    use flurm_wire::names as n;
    let of_users = [
        n::REQUEST_LAUNCH_TASKS,
        n::REQUEST_SIGNAL_TASKS,
        n::REQUEST_TERMINATE_TASKS,
        n::REQUEST_REATTACH_TASKS,
        n::REQUEST_FILE_BCAST,
        n::REQUEST_FORWARD_DATA,
        n::REQUEST_JOB_STEP_STAT,
        n::REQUEST_JOB_STEP_PIDS,
        n::REQUEST_JOB_ID,
        n::REQUEST_DAEMON_STATUS,
        n::REQUEST_NETWORK_CALLERID,
    ];
    of_users.contains(&msg_type)
}

async fn act_for_user<E: Env>(
    daemon: &NodeDaemon<E>,
    frame: &Frame<'_>,
    asker: Identity,
    peer: &Peer,
) -> Message {
    let release = frame.header.release;
    match frame.message() {
        Ok(Message::RequestLaunchTasks(launch)) => {
            let Some(srun) = origin(frame, peer) else { return code(Errno::ESLURM_NOT_SUPPORTED) };
            match steps::launch(daemon, release, *launch, asker, srun).await {
                Ok(errno) => code(errno),
                Err(text) => Message::ResponseSlurmRcMsg(RcMsg {
                    return_code: Errno::ESLURMD_CPU_BIND_ERROR.0,
                    err_msg: Some(text),
                }),
            }
        }
        Ok(Message::RequestReattachTasks(asked)) => {
            let Some(client) = origin(frame, peer) else {
                return code(Errno::ESLURM_NOT_SUPPORTED);
            };
            let attached = steps::attach(daemon, release, asked, asker, client).await;
            Message::ResponseReattachTasks(attached)
        }
        Ok(Message::RequestFileBcast(block)) => {
            code(bcast::take(daemon, release, &block, asker).await)
        }
        Ok(Message::RequestForwardData(data)) => code(pmi::forward(daemon, &data, asker).await),
        Ok(Message::RequestJobStepStat(step)) => stat::stat(daemon, step, asker).await,
        Ok(Message::RequestJobStepPids(step)) => stat::pids(daemon, step, asker).await,
        Ok(Message::RequestDaemonStatus) => register::status(daemon).await,
        Ok(Message::RequestJobId(process)) => stat::job_of(daemon, process.job_pid).await,
        Ok(Message::RequestNetworkCallerid(asked)) => callerid::answer(daemon, &asked, asker).await,
        Ok(Message::RequestSignalTasks(signal)) => code(signal_tasks(daemon, &signal, asker).await),
        Ok(Message::RequestTerminateTasks(signal)) => {
            let kill = SignalTasks { signal: SIGKILL, ..signal };
            code(signal_tasks(daemon, &kill, asker).await)
        }
        Ok(other) => {
            tracing::info!(target: NODE_RPC, "{} is not served by this node daemon", other.name());
            code(Errno::ESLURM_NOT_SUPPORTED)
        }
        Err(error) => {
            tracing::info!(target: NODE_RPC, "refused a message: {error}");
            code(Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET)
        }
    }
}

/// Where the program is that a request began with.
fn origin(frame: &Frame<'_>, peer: &Peer) -> Option<IpAddr> {
    match (frame.header.orig_addr, &peer.addr) {
        (WireAddr::V4(ip, _), _) => Some(IpAddr::from(ip)),
        (WireAddr::V6(ip, _), _) => Some(IpAddr::from(ip)),
        (_, Addr::Ip(addr)) => Some(addr.ip()),
        (_, Addr::Local(_)) => None,
    }
}

/// Signals of controllers, of srun and of scancel: for a job's script, for its steps, or for both.
async fn signal_tasks<E: Env>(
    daemon: &NodeDaemon<E>,
    wanted: &SignalTasks,
    asker: Identity,
) -> Errno {
    let of_job = wanted.step_id.step_id == flurm_wire::BATCH_STEP;
    let rules = daemon.setup().auth().is_slurm_user(asker.uid);
    // The steps first: a script that ends with the signal ends its steps too.
    let steps = match steps::concerns_steps(wanted) {
        true => steps::signal(daemon, wanted, asker).await,
        false if rules => Errno::SLURM_SUCCESS,
        false => Errno::ESLURM_USER_ID_MISSING,
    };
    if of_job && rules { signal_job(daemon, wanted).await } else { steps }
}

async fn act<E: Env>(daemon: &NodeDaemon<E>, release: Release, message: Message) -> Message {
    register::hear(daemon);
    match message {
        Message::RequestPing => ping(daemon).await,
        Message::RequestNodeRegistrationStatus => {
            detach::<E>(register::register_now(daemon.clone()));
            code(Errno::SLURM_SUCCESS)
        }
        Message::RequestJobNotify(wanted) => code(steps::show_text(daemon, &wanted).await),
        Message::RequestBatchJobLaunch(launch) => {
            code(launch_batch(daemon, release, *launch).await)
        }
        Message::RequestLaunchProlog(launch) => code(prepare::take(daemon, release, *launch).await),
        Message::RequestKillTimelimit(kill) => {
            code(terminate(daemon, &kill, signals::TIME_LIMIT).await)
        }
        Message::RequestKillPreempted(kill) => {
            code(terminate(daemon, &kill, signals::PREEMPTED).await)
        }
        Message::RequestTerminateJob(kill) | Message::RequestAbortJob(kill) => {
            code(terminate(daemon, &kill, reason_of(&kill)).await)
        }
        Message::RequestSuspendInt(suspend) => match SuspendOrder::of(&suspend) {
            Some(order) => code(suspend::obey(daemon, order).await),
            None => code(Errno::ESLURM_NOT_SUPPORTED),
        },
        Message::RequestReconfigure => {
            // Answered with the keys that the request was signed with.
            daemon.bell().ring();
            code(Errno::SLURM_SUCCESS)
        }
        Message::RequestShutdown(_) => code(Errno::SLURM_SUCCESS),
        Message::RequestSetDebugLevel(_) | Message::RequestSetDebugFlags(_) => {
            daemon.tune(flurm_ctld::tune_of(&message, release).expect("these set something"));
            code(Errno::SLURM_SUCCESS)
        }
        Message::RequestAcctGatherUpdate => Message::ResponseAcctGatherUpdate(energy(daemon).await),
        Message::RequestAcctGatherEnergy(_) => {
            Message::ResponseAcctGatherEnergy(energy(daemon).await)
        }
        Message::RequestHealthCheck => {
            detach::<E>(power::check(daemon.clone()));
            code(Errno::SLURM_SUCCESS)
        }
        Message::RequestRebootNodes(order) => code(power::reboot(daemon, &order)),
        other => {
            tracing::info!(target: NODE_RPC, "{} is not served by this node daemon", other.name());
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

async fn ping<E: Env>(daemon: &NodeDaemon<E>) -> Message {
    let (meminfo, loadavg) = register::texts(daemon).await;
    Message::ResponsePingSlurmd(PingSlurmd {
        cpu_load: machine::load_hundredths(&loadavg).unwrap_or(0),
        free_mem: machine::memory(&meminfo).free_mib,
        node_name: Some(daemon.conf().name.clone()),
    })
}

async fn launch_batch<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    launch: BatchJobLaunch,
) -> Errno {
    if !daemon.registrar().is_introduced() {
        return TRY_AGAIN;
    }
    let credential = match open_credential(daemon, release, &launch) {
        Ok(credential) => credential,
        Err(text) => {
            tracing::warn!(target: NODE_RPC, "refused a launch: {text}");
            return Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
        }
    };
    let order = batch_order(daemon, &launch, &credential);
    let (job, attempt, term) = (order.job, order.attempt, term_of(&launch.spank_job_env));
    let obeys = flurm_base::planted::is("node_obeys_a_deposed_leader");
    let prepared = daemon.ledger().phase(job, attempt).is_some() && !obeys;
    let known = prepared && !daemon.ledger().awaits_script(job, attempt);
    if !known && let Err(text) = attempts::write_order(daemon, &order).await {
        tracing::error!(target: NODE_RPC, job = job.0, "{text}");
        return Errno::ESLURMD_CREATE_BATCH_DIR_ERROR;
    }
    let facts = gres::job_facts(daemon, &credential, attempt, &order.work_dir);
    if prolog::is_unprepared(daemon, job, attempt).await
        && let Err(text) = prolog::prepare(daemon, &facts).await
    {
        tracing::error!(target: NODE_RPC, job = job.0, "{text}");
        return Errno::ESLURMD_CREATE_BATCH_DIR_ERROR;
    }
    let run = run_of(&launch.spank_job_env);
    let verdict = daemon.ledger().on_launch(term, run, job, attempt);
    match verdict {
        LaunchVerdict::Start => {}
        LaunchVerdict::AlreadyLaunched => {
            flurm_base::sometimes!("a launch was repeated");
            return Errno::SLURM_SUCCESS;
        }
        LaunchVerdict::Stale | LaunchVerdict::Ended => {
            flurm_base::sometimes!("a stale launch was refused");
            tracing::info!(target: NODE_RPC, job = job.0, "refused to launch attempt {attempt}: {verdict:?}");
            return Errno::ESLURMD_CREDENTIAL_REVOKED;
        }
        LaunchVerdict::OtherRun => {
            flurm_base::sometimes!("a launch for an earlier run of a node was not obeyed");
            return TRY_AGAIN;
        }
        LaunchVerdict::OlderAttemptEnding => return TRY_AGAIN,
    }
    let Err((errno, text)) = record_and_start(daemon, &order).await else {
        return Errno::SLURM_SUCCESS;
    };
    // Said now, so that the node gets no more jobs to lose; and reported, since the answer may not arrive.
    tracing::error!(target: NODE_RPC, job = job.0, "{text}");
    detach::<E>(prolog::give_up(daemon.clone(), order, errno));
    errno
}

/// Starts a script that the ledger has let in. What is not durable is not started.
async fn record_and_start<E: Env>(
    daemon: &NodeDaemon<E>,
    order: &BatchOrder,
) -> Result<(), (Errno, String)> {
    let forgets = flurm_base::planted::is("host_starts_before_it_remembers");
    if !forgets && let Err(text) = daemon.save_ledger().await {
        flurm_base::sometimes!("a node could not record a launch");
        return Err((Errno::ESLURMD_CREATE_BATCH_DIR_ERROR, text));
    }
    tracing::info!(target: NODE_RPC, job = order.job.0, "launching attempt {} for uid {}", order.attempt, order.uid);
    let started = prolog::start_batch(daemon, order).await;
    started.map_err(|text| (Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR, text))
}

/// A credential must name this node. That it is of SlurmUser or root the whole order has shown.
fn open_credential<E: Env>(
    daemon: &NodeDaemon<E>,
    message_release: Release,
    launch: &BatchJobLaunch,
) -> Result<CredentialBody, String> {
    let release = launch.cred.release.unwrap_or(message_release);
    let body = daemon.setup().auth().enclosed_credential(&launch.cred.credential, release)?;
    let hosts = body.job_hostlist.as_deref().unwrap_or("");
    let hosts = flurm_base::Hostlist::parse(hosts).map_err(|error| error.to_string())?;
    if !hosts.contains(&daemon.conf().name) {
        return Err(format!("the credential is for other nodes: {hosts}"));
    }
    Ok(body)
}

fn batch_order<E: Env>(
    daemon: &NodeDaemon<E>,
    launch: &BatchJobLaunch,
    body: &CredentialBody,
) -> BatchOrder {
    let array = (launch.array_task_id != flurm_wire::NO_VAL).then_some(launch.array_task_id);
    let runs = launch.cpus_per_node.values.iter().zip(&launch.cpus_per_node.repeats);
    let time = |time: UnixTime| flurm_base::Time::from_secs(time.0);
    // The script runs on the first node of its job.
    let mut own = gres::of_job(daemon, body, 0);
    own.extend(crate::node::resources::environment::of_batch(daemon, launch, body));
    // For the script's srun (source: `setup_env`).
    own.extend((launch.overcommit != 0).then(|| "SLURM_OVERCOMMIT=1".to_owned()));
    BatchOrder {
        job: JobId(body.step_id.job_id),
        attempt: AttemptId(body.step_id.sluid),
        restart_count: launch.restart_cnt,
        uid: body.id.uid,
        gid: body.id.gid,
        user_name: body.id.pw_name.clone().unwrap_or_else(|| body.id.uid.to_string()),
        groups: body.id.gids.clone(),
        nodes: launch.nodes.clone().unwrap_or_default(),
        node_name: daemon.conf().name.clone(),
        cpus_per_node: runs.map(|(cpus, nodes)| (*cpus, *nodes)).collect(),
        ntasks: launch.ntasks,
        cpus_per_task: launch.cpus_per_task,
        pn_min_memory: launch.pn_min_memory,
        partition: launch.partition.clone().unwrap_or_default(),
        account: launch.account.clone(),
        qos: launch.qos.clone(),
        reservation: launch.resv_name.clone(),
        array_job_id: array.map(|_| launch.array_job_id),
        array_task_id: array,
        script: launch.script.clone().unwrap_or_default(),
        argv: launch.argv.clone(),
        environment: gres::put(&launch.environment, own),
        work_dir: launch.work_dir.clone().unwrap_or_else(|| "/tmp".into()),
        std_in: launch.std_in.clone(),
        std_out: launch.std_out.clone(),
        std_err: launch.std_err.clone(),
        open_mode: match launch.open_mode {
            0 if daemon.setup().conf().jobs.file_append => OPEN_MODE_APPEND,
            asked => asked,
        },
        tres_per_task: launch.tres_per_task.clone(),
        start_time: time(body.job_start_time),
        end_time: (body.job_end_time.0 != 0).then(|| time(body.job_end_time)),
        cpus: crate::node::resources::binding::of_batch(daemon, body),
        memory_mb: body.job_mem_alloc.at(0).unwrap_or(0),
        holds: crate::node::resources::cgroup::of_batch(daemon, body),
        address: daemon.address(),
        container: launch.container.clone().filter(|bundle| !bundle.is_empty()),
        ends_together: launch.oom_kill_step,
    }
}

/// Why a job ends, by the state that it is in.
fn reason_of(kill: &KillJob) -> u16 {
    let base = kill.job_state & JOB_STATE_BASE;
    if base == JobBase::Pending.number() {
        signals::REQUEUED
    } else if base == JobBase::NodeFail.number() {
        signals::NODE_FAIL
    } else {
        signals::TERM
    }
}

async fn terminate<E: Env>(daemon: &NodeDaemon<E>, kill: &KillJob, signal: u16) -> Errno {
    let (job, attempt) = (JobId(kill.step_id.job_id), AttemptId(kill.step_id.sluid));
    let term = term_of(&kill.spank_job_env);
    let now = daemon.env().clock().wall();
    let verdict = daemon.ledger().on_terminate(now, term, job, attempt);
    if verdict == TerminateVerdict::Stale {
        return Errno::ESLURMD_CREDENTIAL_REVOKED;
    }
    // Also an attempt that never came must be refused after a restart, before anybody relies on it.
    if verdict != TerminateVerdict::AlreadyEnding
        && let Err(text) = daemon.save_ledger().await
    {
        flurm_base::sometimes!("a node could not record that an attempt is to end");
        tracing::error!(target: NODE_RPC, job = job.0, "{text}");
        let newest = daemon.ledger().live().find(|(id, ..)| *id == job);
        if let Some((_, ending, _)) = newest.filter(|_| verdict == TerminateVerdict::End) {
            daemon.ledger().on_end_refused(job, ending);
        }
        return Errno::ESLURMD_KILL_TASK_FAILED;
    }
    match verdict {
        TerminateVerdict::NothingHere => Errno::ESLURMD_KILL_JOB_ALREADY_COMPLETE,
        TerminateVerdict::AlreadyEnding => Errno::SLURM_SUCCESS,
        TerminateVerdict::End => {
            tracing::info!(target: NODE_RPC, job = job.0, "ending attempt {attempt}");
            let ended = Ended { status: kill.exit_code, derived: kill.derived_ec };
            match attempts::end_soon(daemon, job, Some(ended), signal).await {
                true => Errno::ESLURMD_KILL_JOB_ALREADY_COMPLETE,
                false => Errno::SLURM_SUCCESS,
            }
        }
        TerminateVerdict::Stale => Errno::ESLURMD_CREDENTIAL_REVOKED,
    }
}

/// Signals of `scancel --signal` for the batch script, and for what it has started.
async fn signal_job<E: Env>(daemon: &NodeDaemon<E>, wanted: &SignalTasks) -> Errno {
    let (job, attempt) = (JobId(wanted.step_id.job_id), AttemptId(wanted.step_id.sluid));
    if daemon.ledger().phase(job, attempt).is_none() {
        return Errno::ESLURM_INVALID_JOB_ID;
    }
    if wanted.flags & (kill_flags::BATCH | kill_flags::FULL_JOB) == 0 {
        return Errno::SLURM_SUCCESS;
    }
    let scope = container_name(&daemon.setup().cluster_realm(), &daemon.conf().name, job, attempt);
    let name = batch_container(&scope);
    let container = match daemon.env().proc().container(&name).await {
        Ok(container) => container,
        Err(error) => {
            tracing::warn!(target: NODE_RPC, job = job.0, "could not open the container: {error}");
            return Errno::ESLURMD_KILL_TASK_FAILED;
        }
    };
    if farewell::ends(wanted.signal) {
        let socket = daemon.spool().attempt(job, attempt).socket();
        socket::foretell(daemon.env(), &socket, wanted.signal).await;
    }
    // With the batch flag alone the signal is for the script, not for what the script has started.
    let signal = i32::from(wanted.signal);
    let sent = match wanted.flags & kill_flags::FULL_JOB {
        0 => container.signal_first(signal).await,
        _ => container.signal(signal).await,
    };
    match sent {
        Ok(true) => Errno::SLURM_SUCCESS,
        Ok(false) => Errno::ESLURM_ALREADY_DONE,
        Err(error) => {
            tracing::warn!(target: NODE_RPC, job = job.0, "could not signal: {error}");
            Errno::ESLURMD_KILL_TASK_FAILED
        }
    }
}

fn code(errno: Errno) -> Message {
    Message::ResponseSlurmRc(ReturnCode { return_code: errno.0 })
}
