//! Handles an authenticated request, either locally or as the leader.
//!
//! The leader decodes it, performs the lookups, lets [`flurm_ctld::decide`] choose an action,
//! commits any commands, and replies. A panic while deciding or replying fails only that request:
//! these steps hold read locks on the state, which a panic does not poison.

use flurm_base::Time;
use flurm_base::panics::{Panic, contain};
use std::borrow::Cow;
use std::pin::Pin;

use flurm_ctld::{Action, Identity, Refused, ReplyKind, Request, topology_names};
use flurm_model::{Command, Reply};
use flurm_rt::{Clock, Env};
use flurm_wire::messages::{ControlStatus, ReturnCode};
use flurm_wire::records::BurstBufferStatus;
use flurm_wire::{Errno, Message, Release};

use crate::controller::accounting;
use crate::controller::leader::burst_buffer;
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::reconfigure;
use crate::controller::replica::SharedDiagnostics;
use crate::controller::rpc::allocations;
use crate::controller::rpc::job_submit::{self, Filtered};
use crate::controller::rpc::lookup::{self, Resolved};
use crate::controller::rpc::node_addresses;
use crate::controller::rpc::submit_host;
use crate::controller::rpc::token_request;
use crate::controller::state::{Controller, ProposeFailure};
use crate::controller::{handover, quorum, shutdown, trace};
use crate::task::contain_future;

/// Handles requests that need no leader, such as pings and configuration queries; `None` for
/// others.
pub(crate) async fn locally<E: Env>(
    controller: &Controller<E>,
    message: &Message,
    release: Release,
    caller: Identity,
) -> Option<Message> {
    let setup = controller.setup();
    // Nothing here runs until it is awaited, after authorization.
    let handler: Pin<Box<dyn Future<Output = Message> + Send + '_>> = match message {
        Message::RequestAuthToken(query) => Box::pin(token_request::answer(setup, caller, query)),
        Message::RequestPing => Box::pin(ping(controller)),
        Message::RequestConfig(query) => Box::pin(setup.config_files(query.flags)),
        Message::RequestBuildInfo(_) => Box::pin(async move { build_info(controller, release) }),
        Message::RequestControlStatus => Box::pin(async move { control_status(controller) }),
        Message::RequestShutdown(order) => Box::pin(shutdown::handle(controller, caller, *order)),
        Message::RequestTakeover => Box::pin(take_over(controller)),
        _ => return None,
    };
    let authorized = flurm_ctld::authorize_local(
        caller,
        message,
        controller.replica().cluster().settings(),
        setup.slurm_uid(),
        &setup.conf().slurmctld_parameters,
    );
    Some(match authorized {
        Ok(()) => handler.await,
        Err(refused) => {
            let reply = refused.message();
            log_refusal(caller, message, &reply);
            reply
        }
    })
}

/// A controller that cannot get a request served is DOWN for `scontrol ping`.
async fn ping<E: Env>(controller: &Controller<E>) -> Message {
    match quorum::confirm(controller).await {
        Some(_) => code(Errno::SLURM_SUCCESS),
        None => code(Errno::ESLURM_IN_STANDBY_MODE),
    }
}

async fn take_over<E: Env>(controller: &Controller<E>) -> Message {
    match handover::take_over(controller).await {
        Ok(()) => code(Errno::SLURM_SUCCESS),
        Err(text) => {
            tracing::error!("{text}");
            code(Errno::ESLURM_IN_STANDBY_MODE)
        }
    }
}

/// Builds the `scontrol show config` reply. The next job ID may be stale on a follower.
fn build_info<E: Env>(controller: &Controller<E>, release: Release) -> Message {
    let (job_id_next, tuning) = {
        let replica = controller.replica();
        (replica.cluster().job_id_next(), *replica.cluster().tuning())
    };
    controller.setup().build_info(job_id_next, tuning, release)
}

/// Reports the leader's index in the `SlurmctldHost` list.
fn control_status<E: Env>(controller: &Controller<E>) -> Message {
    let leader = controller.raft().leader();
    let position = leader.and_then(|leader| controller.setup().position_of(leader.id));
    let position = position.unwrap_or(controller.position());
    Message::ResponseControlStatus(ControlStatus {
        backup_inx: u16::try_from(position).unwrap_or(u16::MAX),
        control_time: controller.setup().started().into(),
    })
}

/// Answers a request from the replicated state, if this replica leads.
pub(crate) async fn as_leader<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
) -> ForwardedAnswer {
    let Some(release) = Release::from_version(request.release) else {
        return ForwardedAnswer::NotLeader;
    };
    let Some(_counted) = controller.leader_requests().try_enter() else {
        return ForwardedAnswer::NotLeader;
    };
    let begun = controller.env().clock().monotonic();
    let counters = controller.replica().diagnostics().clone();
    let _in_progress = InProgress::begin(&counters);
    let reply = match contain(|| Message::decode(request.msg_type, release, &request.body)) {
        Err(panic) => Ok(internal_error(panic)),
        Ok(Ok(message)) => {
            let reply = answer(controller, request, &message).await;
            reply.inspect(|reply| log_refusal(request.identity(), &message, reply))
        }
        Ok(Err(error)) => {
            tracing::warn!("could not decode a forwarded message: {error}");
            Ok(code(Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET))
        }
    };
    let took = controller.env().clock().monotonic() - begun;
    match reply {
        Ok(message) => {
            counters.lock().message(request.msg_type, request.uid, took);
            contain(|| encode(&message, release))
                .unwrap_or_else(|panic| encode(&internal_error(panic), release))
        }
        Err(ProposeFailure::NotLeader | ProposeFailure::Unknown) => ForwardedAnswer::NotLeader,
        Err(ProposeFailure::Busy) => reply_code(release, Errno::SLURMCTLD_COMMUNICATIONS_BACKOFF),
        Err(ProposeFailure::TooLarge) => reply_code(release, Errno::ESLURM_PATHNAME_TOO_LONG),
    }
}

/// Counts a request as in progress, for sdiag, until dropped.
struct InProgress<'a>(&'a SharedDiagnostics);

impl<'a> InProgress<'a> {
    fn begin(counters: &'a SharedDiagnostics) -> Self {
        counters.lock().enter();
        Self(counters)
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.0.lock().leave();
    }
}

/// Returns the sdiag statistics, optionally resetting them first.
fn statistics<E: Env>(controller: &Controller<E>, reset: bool) -> Message {
    let now = controller.env().clock().wall();
    let replica = controller.replica();
    let mut counts = replica.diagnostics().lock();
    if reset {
        counts.reset(now);
    }
    Message::ResponseStatsInfo(Box::new(counts.answer(replica.cluster(), now)))
}

fn reply_code(release: Release, errno: Errno) -> ForwardedAnswer {
    encode(&code(errno), release)
}

fn encode(message: &Message, release: Release) -> ForwardedAnswer {
    ForwardedAnswer::Reply { msg_type: message.msg_type(), body: message.to_bytes(release) }
}

/// The reply to a request whose handler panicked.
fn internal_error(panic: Panic) -> Message {
    flurm_base::sometimes!("a panic failed one request");
    tracing::error!("could not answer a request: {panic}");
    let text = "internal error in the controller; its log has the details";
    Refused::because(Errno::SLURM_ERROR.0, text).message()
}

/// Handles a decoded request: look up, decide, commit, reply.
async fn answer<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &Message,
) -> Result<Message, ProposeFailure> {
    let began = trace::begin(controller);
    confirm_leadership(controller, message).await?;
    // slurmdbd sends an update while it registers a new cluster, and waits for the reply.
    if !matches!(message, Message::AccountingUpdateMsg(_)) {
        accounting::await_first_associations(controller).await;
    }
    let prepared = contain_future(prepare(controller, request, message)).await;
    let (resolved, Filtered { message, user_message, privileged }) =
        match prepared.map_err(internal_error) {
            Ok(Ok(prepared)) => prepared,
            Ok(Err(reply)) | Err(reply) => return Ok(reply),
        };
    let _serialized = match flurm_ctld::changes_association(&message) {
        true => Some(controller.association_updates().lock().await),
        false => None,
    };
    let action = contain(|| decide(controller, request, &message, resolved));
    let mut action = action.unwrap_or_else(|panic| Action::Reply(internal_error(panic)));
    let second = match &mut action {
        Action::Propose(command, _) => flurm_ctld::PrivilegedFields::apply(&privileged, command),
        _ => None,
    };
    let reply = execute(controller, action, request.release, began).await?;
    if let Some(second) = second.filter(|_| reply == code(Errno::SLURM_SUCCESS)) {
        controller.propose(&second).await?;
    }
    let mut reply = allocations::with_groups(controller, request.release, reply).await;
    topology_names::to_shown(&mut reply, &controller.setup().files().topologies);
    Ok(flurm_ctld::say(reply, user_message))
}

/// Checks limits and permissions, performs the lookups and runs the job_submit plugins. Returns the
/// lookup results and the filtered request, or else the refusal.
async fn prepare<'a, E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &'a Message,
) -> Result<(Resolved, Filtered<'a>), Message> {
    // `decide` checks the limits again, on what the plugins have made of the request.
    let refusal =
        flurm_ctld::exceeded_limit(message, request.key(), controller.replica().cluster());
    refusal.map_or(Ok(()), Err)?;
    flurm_ctld::authorize(request.identity(), message, controller.replica().cluster())
        .map_err(|refused| refused.message())?;
    let resolved = lookup::resolve(controller, request, message).await;
    let resolved = resolved.map_err(|failure| Refused::from(failure).message())?;
    let renamed = topology_names::to_stored(message, &controller.setup().files().topologies);
    let message = match renamed.map_err(|refused| refused.message())? {
        Some(renamed) => Cow::Owned(renamed),
        None => submit_host::verified(controller, &request.peer, message).await,
    };
    let Filtered { message: filtered, user_message, privileged } =
        job_submit::run_plugins(controller, request, &resolved.group_names, &message).await?;
    let changed = match filtered {
        Cow::Owned(changed) => Some(changed),
        Cow::Borrowed(_) => None,
    };
    let message = changed.map_or(message, Cow::Owned);
    Ok((resolved, Filtered { message, user_message, privileged }))
}

/// Fails unless this replica leads, is up to date and has a configuration.
async fn confirm_leadership<E: Env>(
    controller: &Controller<E>,
    message: &Message,
) -> Result<(), ProposeFailure> {
    // The read barrier ensures that the state includes everything any leader has acknowledged.
    if !planted_stale_read(message.msg_type()) {
        let barrier = controller.raft().read_barrier().await;
        barrier.map_err(|_| ProposeFailure::NotLeader)?;
        if controller.leading().is_none() {
            return Err(ProposeFailure::NotLeader);
        }
    }
    let sets_up = matches!(message, Message::RequestReconfigure);
    if !sets_up && !controller.replica().cluster().is_configured() {
        // The cluster's first leader has not committed its configuration yet.
        flurm_base::sometimes!("a request came before the cluster was configured");
        return Err(ProposeFailure::NotLeader);
    }
    Ok(())
}

/// Executes an action and returns the reply for a client with protocol version `release`.
async fn execute<E: Env>(
    controller: &Controller<E>,
    action: Action,
    release: u16,
    began: Option<Time>,
) -> Result<Message, ProposeFailure> {
    Ok(match action {
        Action::Reply(reply) => reply,
        Action::Replay(kind, earlier) => reply_for(controller, &kind, &earlier).await?,
        Action::Propose(command, kind) => commit(controller, &command, &kind, began).await?,
        Action::ProposeMany(commands, gather) => {
            let mut replies = Vec::with_capacity(commands.len());
            for command in commands {
                replies.push(controller.propose(&command).await?);
            }
            flurm_ctld::committed_many(&gather, &replies)
        }
        Action::Reconfigure => reconfigure_cluster(controller).await,
        Action::AccountingUpdate(all) => accounting::updates::apply(controller, &all).await,
        Action::Statistics { reset } => {
            contain(|| statistics(controller, reset)).unwrap_or_else(internal_error)
        }
        Action::SignSbcast(body) => allocations::sign_sbcast(controller, *body, release).await,
        Action::SignAddresses(nodes) => node_addresses::answer(controller, nodes, release).await,
        Action::BurstBufferStatus(arguments) => {
            let status_resp = Some(burst_buffer::status(controller, &arguments).await);
            Message::ResponseBurstBufferStatus(BurstBufferStatus { status_resp })
        }
        Action::NotifyClient(client, notice) => {
            allocations::notify_client(controller, client, &notice)
        }
        Action::NotifyBatchHost(node, notice) => {
            allocations::notify_batch_host(controller, node, &notice)
        }
    })
}

/// Commits a command, unless `burst_buffer.lua` refuses it, and returns the reply.
async fn commit<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    kind: &ReplyKind,
    began: Option<Time>,
) -> Result<Message, ProposeFailure> {
    if let Some(refusal) = burst_buffer::validate(controller, command).await {
        return Ok(refusal);
    }
    if let Some(early) = planted_answer(controller, command) {
        return Ok(flurm_ctld::committed(kind, &early));
    }
    let reply = controller.propose(command).await?;
    trace::submitted(controller, began, &reply);
    let reply = allocations::retry_busy_step(controller, command, reply).await?;
    record_registration(controller, kind, &reply);
    allocations::on_answer(controller, command, &reply);
    reply_for(controller, kind, &reply).await
}

/// Builds the reply for a committed command.
async fn reply_for<E: Env>(
    controller: &Controller<E>,
    kind: &ReplyKind,
    reply: &Reply,
) -> Result<Message, ProposeFailure> {
    let built = contain_future(build_reply(controller, kind, reply)).await;
    let mut message = built.unwrap_or_else(|panic| {
        let note = String::from("the request was committed, but its reply could not be built");
        Ok(flurm_ctld::say(internal_error(panic), Some(note)))
    })?;
    trace::export_to_client(controller, &mut message);
    Ok(message)
}

async fn build_reply<E: Env>(
    controller: &Controller<E>,
    kind: &ReplyKind,
    reply: &Reply,
) -> Result<Message, ProposeFailure> {
    match (kind, reply) {
        (ReplyKind::Allocated { immediate }, Reply::Submitted { job, .. }) => {
            allocations::allocated(controller, *job, *immediate).await
        }
        (ReplyKind::HetAllocated { immediate }, Reply::Submitted { job, .. }) => {
            allocations::het_allocated(controller, *job, *immediate).await
        }
        (ReplyKind::StepCreated { release }, Reply::StepCreated { job, step }) => {
            Ok(allocations::step_created(controller, *job, *step, *release).await)
        }
        _ => Ok(flurm_ctld::committed(kind, reply)),
    }
}

/// Returns whether a planted bug serves this message type from possibly stale state.
pub(crate) fn planted_stale_read(msg_type: u16) -> bool {
    msg_type == flurm_wire::names::REQUEST_JOB_INFO
        && flurm_base::planted::is("host_reads_without_a_leader")
}

/// Planted bugs: returns a result before the command has committed.
fn planted_answer<E: Env>(controller: &Controller<E>, command: &Command) -> Option<Reply> {
    let early = match command {
        Command::Submit { .. } if flurm_base::planted::is("host_accepts_before_commit") => {
            let job = flurm_base::JobId(controller.replica().cluster().job_id_next());
            let attempt = flurm_base::AttemptId(0);
            Reply::Submitted { job, attempt, repeated: false }
        }
        Command::Kill { .. } if flurm_base::planted::is("host_cancels_before_commit") => {
            Reply::Done
        }
        _ => return None,
    };
    let (controller, command) = (controller.clone(), command.clone());
    crate::task::detach::<E>(async move {
        // Ignoring the outcome is the bug.
        let _lost = controller.propose(&command).await;
    });
    Some(early)
}

fn decide<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &Message,
    Resolved { group_names, named_groups }: Resolved,
) -> Action {
    let now = controller.env().clock().wall();
    let replica = controller.replica();
    let estimates = controller.estimates();
    let conf = controller.setup().conf();
    if let Message::RequestTopoInfo(query) = message {
        let release = Release::from_version(request.release).unwrap_or(Release::NEWEST);
        let files = (&*conf, &*controller.setup().files().topologies);
        let name = query.name.as_deref();
        return Action::Reply(topology_names::show(name, release, files, replica.cluster(), now));
    }
    let (cluster, timeout) = (replica.cluster(), conf.times.batch_start_timeout);
    let report = flurm_ctld::slurmd::with_attempts(message, request.release, cluster, now, timeout);
    let request = Request {
        identity: request.identity(),
        message: report.as_ref().unwrap_or(message),
        key: request.key(),
        release: request.release,
        user: request.user.clone(),
        group_names,
        named_groups,
        peer: request.peer.clone(),
        private_data: conf.private_data,
        gather_s: flurm_conf::task_frequency_s(conf.text("JobAcctGatherFrequency")).unwrap_or(0),
        has_scheduler_log: !conf.text("SlurmSchedLogFile").is_empty(),
        outlook: &estimates,
    };
    flurm_ctld::decide(&request, replica.cluster(), now)
}

fn log_refusal(caller: Identity, message: &Message, reply: &Message) {
    let errno = match reply {
        Message::ResponseSlurmRc(answer) => Errno(answer.return_code),
        Message::ResponseSlurmRcMsg(answer) => Errno(answer.return_code),
        _ => return,
    };
    if errno != Errno::SLURM_SUCCESS && errno != Errno::SLURM_NO_CHANGE_IN_DATA {
        tracing::info!(uid = caller.uid, "refused {}: {errno}", message.name());
    }
}

/// After a committed node registration, records the node as responding and logs its orphans.
fn record_registration<E: Env>(controller: &Controller<E>, kind: &ReplyKind, reply: &Reply) {
    if let (ReplyKind::Registered { node, .. }, Reply::Registered { orphans }) = (kind, reply) {
        crate::controller::orders::record_response(controller, node);
        for (job, attempt) in orphans {
            tracing::warn!(job = job.0, "terminating orphaned attempt {attempt} on {node}");
        }
    }
}

async fn reconfigure_cluster<E: Env>(controller: &Controller<E>) -> Message {
    match reconfigure::reconfigure(controller).await {
        Ok(()) => code(Errno::SLURM_SUCCESS),
        Err(text) => {
            tracing::error!("could not reconfigure: {text}");
            Refused::because(Errno::SLURM_ERROR.0, text).message()
        }
    }
}

fn code(errno: Errno) -> Message {
    Message::ResponseSlurmRc(ReturnCode { return_code: errno.0 })
}
