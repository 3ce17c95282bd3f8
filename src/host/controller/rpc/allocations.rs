//! I/O for allocations and steps: replies that wait for the scheduler, credential signing, and
//! messages to the listening ports of salloc and srun.

use std::time::Duration;

use flurm_base::knob::Knob;
pub(crate) use flurm_base::slurm::signal::SIGKILL;
use flurm_base::{AttemptId, JobId, Span};
use flurm_ctld::{Refused, ViewContext};
use flurm_model::{
    Actor, AllocClient, AllocationNotice, Cluster, Command, Job, JobBase, NodeName, Reason,
    StepSpec,
};
use flurm_rt::{AsyncRuntime, Clock, Env, Select2};
use flurm_wire::messages::{JobNotify, JobStepKill, SrunNodes, SrunUserMsg};
use flurm_wire::records::{SbcastAnswer, SbcastBody};
use flurm_wire::{Errno, JobRef, Message, Release, StepId};

use crate::controller::leader::agent::sign_credential;
use crate::controller::orders::{NodeOrder, OrderError, call_node, commit, current};
use crate::controller::rpc::reply::code;
use crate::controller::state::{Controller, ProposeFailure};
use crate::log_target::ALLOCATION;
use crate::net::rpc::{RpcError, return_code};
use crate::task::detach;

/// Maximum time that an allocation reply waits for the scheduler. Most allocations start at once.
static SCHEDULER_WAIT_MAX: Knob<Span> =
    Knob::new("host.allocations.planner_max", Span::millis(800), Span::millis(100), Span::secs(2));
/// The same with `--immediate`, where the job fails afterwards and its reason decides the error.
const IMMEDIATE_WAIT_MAX: Span = Span::secs(4);
/// Maximum time that a step request waits for busy CPUs before the client must retry.
static STEP_WAIT_MAX: Knob<Span> =
    Knob::new("host.allocations.step_room_max", Span::millis(300), Span(0), Span::secs(1));
/// Maximum interval between checks of an awaited condition.
static POLL_INTERVAL: Knob<Duration> = Knob::new(
    "host.allocations.look_pause",
    Duration::from_millis(100),
    Duration::from_millis(10),
    Duration::from_secs(1),
);
/// Interval between checks whether an allocation reply is complete.
static ANSWER_PAUSE: Knob<Duration> = Knob::new(
    "host.allocations.answer_pause",
    Duration::from_millis(10),
    Duration::from_millis(1),
    Duration::from_millis(100),
);
/// Timeout for a message to a client.
static CLIENT_TIMEOUT: Knob<Duration> = Knob::new(
    "host.allocations.tell_max",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(20),
);
/// Retries before a client counts as unreachable.
static CLIENT_TRIES_MAX: Knob<u32> = Knob::new("host.allocations.tell_tries_max", 6, 1, 8);

/// Adds what needs lookups to allocation replies: the job's group name for clients of 23.02 and
/// later, and addresses for clients of another cluster.
pub(crate) async fn with_lookups<E: Env>(
    controller: &Controller<E>,
    client: u16,
    mut message: Message,
) -> Message {
    for allocation in flurm_ctld::allocations_in(&mut message) {
        if client >= Release::V23_02.version() {
            // An unknown group is sent as a gid only.
            let name = controller.setup().users().group_name(allocation.gid).await;
            allocation.group_name = name.ok().flatten();
        }
        super::remote_client::add_addresses(controller, client, allocation).await;
    }
    message
}

/// Builds the reply to an accepted allocation request. Ends an `immediate` job that did not start.
pub(crate) async fn allocated<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    immediate: bool,
) -> Result<Message, ProposeFailure> {
    // As in Slurm, a federated job is first "pending"; the cluster that starts it sends the nodes.
    let queued = controller.with_tables(|view| {
        view.cluster.federated(job)?;
        view.waiting_allocations(view.cluster.job(job)?).components.into_iter().next()
    });
    if let Some(queued) = queued {
        return Ok(Message::ResponseResourceAllocation(Box::new(queued)));
    }
    controller.local().answers.begin(job);
    wait_for_scheduler(controller, job, immediate).await;
    let estimates = controller.estimates();
    let found = controller.with_tables(|view| {
        let view = ViewContext::new(view.cluster, view.now).with_estimates(&estimates);
        // A retry finds the job that the first attempt has ended for not starting at once.
        let is_live =
            |base| matches!(base, JobBase::Pending | JobBase::Running | JobBase::Suspended);
        let job = view.cluster.job(job).filter(|job| !immediate || is_live(job.base))?;
        Some((
            job.base == JobBase::Pending,
            view.immediate_refusal(job),
            Box::new(view.allocation(job)),
        ))
    });
    controller.local().answers.end(job, found.as_ref().is_some_and(|(waits, ..)| !waits));
    let Some((waits, refusal, allocation)) = found else { return Ok(flurm_ctld::not_now()) };
    if waits && immediate {
        let (at, by) = (controller.env().clock().wall(), Actor { uid: 0, privileged: true });
        let over = Command::AllocationOver { at, job, by, status: 0 };
        controller.propose(&over).await?;
        return Ok(refusal);
    }
    Ok(Message::ResponseResourceAllocation(allocation))
}

/// Like [`allocated`] for a hetjob, with one entry per component. As in Slurm, the reply is always
/// "pending"; the nodes follow in a separate message.
pub(crate) fn het_allocated<E: Env>(controller: &Controller<E>, leader: JobId) -> Message {
    let waits = |view: &ViewContext<'_>| Some(view.waiting_allocations(view.cluster.job(leader)?));
    controller
        .with_tables(waits)
        .map_or_else(flurm_ctld::not_now, Message::ResponseHetJobAllocation)
}

/// Waits, with a timeout, until the job has started or has a pending reason.
async fn wait_for_scheduler<E: Env>(controller: &Controller<E>, job: JobId, immediate: bool) {
    let evaluated = |cluster: &Cluster| {
        let job = cluster.job(job);
        job.is_none_or(|job| !job.is_startable() || job.reason != Reason::None)
    };
    let timeout = if immediate { IMMEDIATE_WAIT_MAX } else { SCHEDULER_WAIT_MAX.get() };
    holds_within(controller, timeout, evaluated).await;
}

/// Waits until `holds` is true. Returns false on timeout.
pub(super) async fn holds_within<E: Env>(
    controller: &Controller<E>,
    timeout: Span,
    holds: impl Fn(&Cluster) -> bool,
) -> bool {
    let clock = controller.env().clock();
    let deadline = clock.monotonic() + timeout;
    let mut watch = controller.raft().watch();
    loop {
        let _ = watch.current();
        if holds(controller.locked().cluster()) {
            return true;
        }
        if clock.monotonic() >= deadline {
            return false;
        }
        let pause = E::Rt::sleep(POLL_INTERVAL.get());
        match E::Rt::select2(Box::pin(watch.changed()), Box::pin(pause)).await {
            // Raft has stopped, so the state cannot change.
            Select2::First(false) => return false,
            Select2::First(true) | Select2::Second(()) => {}
        }
    }
}

/// Returns whether a step was refused because other steps hold its nodes or ports.
fn is_busy(reply: &flurm_model::Reply) -> bool {
    use flurm_model::Errno::{NodesBusy, PortsBusy};
    use flurm_model::Reply::{Refused, StepFailed};
    matches!(reply, Refused(it) | StepFailed(it) if [NodesBusy, PortsBusy].contains(&it.errno))
}

/// Returns whether the step that `command` requests has no reason to wait any longer.
fn has_room(cluster: &Cluster, command: &Command) -> bool {
    match command {
        Command::CreateStep { job, spec, .. } => cluster.has_room_for_step(*job, spec),
        Command::PlaceStep { job, spec, options, .. } => {
            !cluster.is_step_blocked(*job, spec, options)
        }
        _ => false,
    }
}

/// Retries a step once if its resources become free shortly. srun exits when its tasks do, so the
/// next srun often arrives before the node has reported the previous step complete.
pub(crate) async fn retry_busy_step<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    reply: flurm_model::Reply,
) -> Result<flurm_model::Reply, ProposeFailure> {
    if !is_busy(&reply) {
        return Ok(reply);
    }
    let mut again = command.clone();
    let (Command::CreateStep { at, .. } | Command::PlaceStep { at, .. }) = &mut again else {
        return Ok(reply);
    };
    let fits = |cluster: &Cluster| has_room(cluster, command);
    if !holds_within(controller, STEP_WAIT_MAX.get(), fits).await {
        return Ok(reply);
    }
    flurm_base::sometimes!("a step got the CPUs of one that was just ending");
    *at = controller.env().clock().wall();
    controller.propose(&again).await
}

/// Builds the reply for a created step, with a signed credential.
pub(crate) async fn step_created<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    step: u32,
    release: u16,
) -> Message {
    let release = Release::from_version(release).unwrap_or(Release::NEWEST);
    let body = controller.with_tables(|view| {
        let made = view.cluster.step(job, step)?;
        Some(view.step_credential(view.cluster.job(job)?, made, release))
    });
    let gone = || Refused::plain(Errno::ESLURM_ALREADY_DONE.0).message();
    let Some(body) = body else { return gone() };
    tracing::debug!(target: ALLOCATION, job = job.0, "created step {step}");
    let credential = match sign_credential(controller, body, release).await {
        Ok(credential) => credential,
        Err(error) => {
            tracing::error!(target: ALLOCATION, job = job.0, "could not sign a step's credential: {error}");
            return Refused::plain(Errno::ESLURM_INVALID_JOB_CREDENTIAL.0).message();
        }
    };
    let created = controller.with_tables(|view| {
        let made = view.cluster.step(job, step)?;
        Some(view.step_created(view.cluster.job(job)?, made, credential))
    });
    created.map_or_else(gone, |created| Message::ResponseJobStepCreate(Box::new(created)))
}

/// Signs an sbcast credential and returns the reply.
pub(crate) async fn sign_sbcast<E: Env>(
    controller: &Controller<E>,
    body: SbcastBody,
    release: u16,
) -> Message {
    let job_id = body.job_id;
    let node_list = body.nodes.clone();
    let release = Release::from_version(release).unwrap_or(Release::NEWEST);
    let reader = controller.setup().slurmd_uid();
    match controller.setup().auth().sign_sbcast(body, release, reader).await {
        Ok(sbcast_cred) => Message::ResponseJobSbcastCred(SbcastAnswer {
            job_id,
            node_list,
            node_cnt: 0,
            sbcast_cred,
        }),
        Err(text) => {
            tracing::error!(target: ALLOCATION, job = job_id, "could not sign a credential for sbcast: {text}");
            Refused::because(Errno::ESLURM_NOT_SUPPORTED.0, text).message()
        }
    }
}

/// Sends an `scontrol notify` message to the client of an allocation. As in Slurm, it is not
/// retried.
pub(crate) fn notify_client<E: Env>(
    controller: &Controller<E>,
    client: AllocClient,
    wanted: &JobNotify,
) -> Message {
    let id = JobId(wanted.step_id.job_id);
    let text = SrunUserMsg { job: JobRef::job(id.0), msg: wanted.message.clone() };
    let AllocClient { host, message_port, release, .. } = client;
    let controller = controller.clone();
    detach::<E>(async move {
        let message = Message::SrunUserMsg(text);
        if let Err(text) = send(&controller, &host, message_port, release, &message).await {
            tracing::info!(target: ALLOCATION, job = id.0, "could not deliver scontrol notify: {text}");
        }
    });
    code(Errno::SLURM_SUCCESS)
}

/// Sends an `scontrol notify` message to the batch host, for the job's output.
pub(crate) fn notify_batch_host<E: Env>(
    controller: &Controller<E>,
    host: NodeName,
    wanted: &JobNotify,
) -> Message {
    let (controller, message) = (controller.clone(), Message::RequestJobNotify(wanted.clone()));
    let job = wanted.step_id.job_id;
    detach::<E>(async move {
        let reply = call_node(&controller, &host, &message).await;
        match reply.and_then(|reply| return_code(&reply).map_err(OrderError::Rpc)) {
            Ok(Errno::SLURM_SUCCESS) => {}
            Ok(errno) => {
                tracing::info!(target: ALLOCATION, job, "{host} refused scontrol notify: {errno}")
            }
            Err(text) => {
                tracing::info!(target: ALLOCATION, job, "could not send scontrol notify to {host}: {text}")
            }
        }
    });
    code(Errno::SLURM_SUCCESS)
}

/// Updates sruns after a step command: registers a blocked one, wakes those that wait when a step
/// ends, and notifies the srun of a killed step.
pub(crate) fn on_answer<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    reply: &flurm_model::Reply,
) {
    match (command.unwrapped().split_usage().0, reply) {
        (Command::CreateStep { job, spec, .. } | Command::PlaceStep { job, spec, .. }, _)
            if is_busy(reply) =>
        {
            controller.local().waiters.add(*job, spec);
            // The blocking step may have ended since the refusal; avoid a lost wakeup.
            if has_room(controller.locked().cluster(), command) {
                flurm_base::sometimes!("a step found room just after it was refused");
                wake(controller, *job);
            }
        }
        (Command::StepPartEnded { job, .. }, flurm_model::Reply::Done) => wake(controller, *job),
        // Lets srun report why its tasks end (`job_step_signal`).
        (Command::SignalStep { job, step, signal: SIGKILL, .. }, flurm_model::Reply::Done) => {
            let ended = controller.with_tables(|view| {
                let attempt = view.cluster.job(*job)?.attempt;
                let steps = view.cluster.steps_of(*job)?;
                Some((attempt, steps.running.get(step)?.spec.clone()))
            });
            if let Some((attempt, spec)) = ended {
                notify_srun(controller, *job, &spec, vec![step_over(*job, attempt, *step)]);
            }
        }
        _ => {}
    }
}

/// Prompts the waiting sruns of a job to retry.
fn wake<E: Env>(controller: &Controller<E>, job: JobId) {
    for waiter in controller.local().waiters.take(job) {
        let controller = controller.clone();
        detach::<E>(async move {
            let message = Message::SrunStepSignal(JobStepKill {
                step_id: StepId::job(job.0),
                sjob_id: None,
                sibling: None,
                signal: 0,
                flags: 0,
            });
            let sent = send(&controller, &waiter.host, waiter.port, waiter.release, &message).await;
            if let Err(text) = sent {
                tracing::debug!(target: ALLOCATION, job = job.0, "could not wake a waiting srun: {text}");
            }
        });
    }
}

/// Notifies the client that its allocation was granted or has ended. Gives up on an unreachable
/// client after a few tries.
pub(crate) async fn send_notice<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    news: AllocationNotice,
    failures: u32,
) -> Result<(), OrderError> {
    let found = current(controller, term, job, attempt, |view, job| {
        let client = view.cluster.steps_of(job.id)?.client.clone()?;
        let granted = match job.het {
            Some(_) => Message::ResponseHetJobAllocation(view.allocations(job)),
            None => Message::ResponseResourceAllocation(Box::new(view.allocation(job))),
        };
        Some((client, granted, cause_of_end(view.cluster, job), job.allocation.is_some()))
    })?;
    let knows = news == AllocationNotice::Allocated && reply_had_nodes(controller, job).await;
    if let Some((client, granted, cause, has_started)) = found.flatten().filter(|_| !knows) {
        let AllocClient { host, allocation_port, message_port, release } = &client;
        if let Some(cause) = cause.filter(|_| news == AllocationNotice::Over && failures == 0) {
            // Only a diagnostic. The next message shows whether the client is reachable.
            _ = send(controller, host, *message_port, *release, &cause).await;
        }
        let (port, message) = match news {
            AllocationNotice::Allocated => (*allocation_port, granted),
            AllocationNotice::Over => {
                let over = Message::SrunJobComplete(StepId::job(job.0).with_sluid(attempt.0));
                if !has_started && failures == 0 && *message_port != 0 {
                    // Only a diagnostic: the client of a pending job waits on its other port.
                    _ = send(controller, host, *message_port, *release, &over).await;
                }
                (if has_started { *message_port } else { *allocation_port }, over)
            }
        };
        let mut message = with_lookups(controller, *release, message).await;
        crate::controller::trace::export_to_client(controller, &mut message);
        if let Err(error) = send(controller, host, port, *release, &message).await {
            // Do not retry a refused connection: another user's client could take over the port.
            let is_closed = matches!(error, RpcError::NobodyListens(_));
            if failures < CLIENT_TRIES_MAX.get() && !is_closed {
                return Err(error.into());
            }
            flurm_base::sometimes!("the client of an allocation could not be told");
            tracing::info!(target: ALLOCATION, job = job.0, "allocation client is unreachable: {error}");
            if is_closed && news == AllocationNotice::Allocated {
                Box::pin(fail_if_abandoned(controller, job, &client)).await?;
            }
        }
    }
    let at = controller.env().clock().wall();
    commit(controller, &Command::NewsTold { at, job, attempt, news }).await
}

/// Fails a job whose client has died in the queue. A closed allocation port does not show that: a
/// client also closes it once it has its nodes, which a new leader cannot know.
async fn fail_if_abandoned<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    client: &AllocClient,
) -> Result<(), OrderError> {
    let AllocClient { host, message_port, release, .. } = client;
    if *message_port == 0 {
        return Ok(());
    }
    let ping = send(controller, host, *message_port, *release, &Message::SrunPing).await;
    let is_unused = controller.with_tables(|view| {
        view.cluster.job(job).is_some_and(|job| !job.base.is_terminal())
            && view.cluster.steps_of(job).is_some_and(|steps| steps.next == 0)
    });
    if !is_unused || !matches!(ping, Err(RpcError::NobodyListens(_))) {
        return Ok(());
    }
    tracing::info!(target: ALLOCATION, job = job.0, "ending the allocation: its client has exited");
    let (at, by) = (controller.env().clock().wall(), Actor { uid: 0, privileged: true });
    let status = flurm_rt::ExitStatus::exited(1).0;
    commit(controller, &Command::AllocationOver { at, job, by, status }).await
}

/// The message that tells a client of the failure that has ended its job.
fn cause_of_end(cluster: &Cluster, job: &Job) -> Option<Message> {
    if let Some(prolog) = cluster.failed_prolog(job.id) {
        let text = SrunUserMsg { job: JobRef::job(job.id.0), msg: Some(prolog.to_string()) };
        return Some(Message::SrunUserMsg(text));
    }
    let node = reported_node(job).filter(|_| job.base == JobBase::NodeFail)?;
    Some(node_failure(StepId::job(job.id.0).with_sluid(job.attempt.0), node))
}

/// The node whose failure has ended a job, unless the job was suspended (`srun_node_fail`).
fn reported_node(job: &Job) -> Option<&NodeName> {
    job.failed_node.as_ref().filter(|_| !job.has_ended_suspended())
}

fn node_failure(step_id: StepId, node: &NodeName) -> Message {
    Message::SrunNodeFail(SrunNodes { step_id, nodelist: Some(node.to_string()) })
}

fn step_over(job: JobId, attempt: AttemptId, number: u32) -> Message {
    Message::SrunJobComplete(StepId::numbered(job.0, number).with_sluid(attempt.0))
}

/// Notifies a job's sruns of its termination and of a failed node. Acts once per job, for the batch
/// host, or for the failed node if the job continues (`--no-kill`). As in Slurm, it is not retried.
pub(crate) fn notify_steps<E: Env>(order: &NodeOrder<'_, E>) {
    let NodeOrder { controller, job: id, attempt, node, .. } = *order;
    let found = order.current(|view, job| {
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        let failed = if runs {
            view.cluster.node(node.as_str()).filter(|it| it.is_down())?;
            Some(node)
        } else {
            job.allocation.as_ref().filter(|all| all.batch_host() == node)?;
            reported_node(job).filter(|_| job.reason == Reason::NodeDown)
        };
        let steps = view.cluster.steps_of(id)?;
        // The allocation's own client is notified of the end separately.
        let own = steps.client.as_ref().map_or(0, |client| client.message_port);
        let sruns = steps.running.values().filter(|step| step.spec.port != own).map(|step| {
            let step_id = StepId::numbered(id.0, step.number).with_sluid(attempt.0);
            let lost = failed.filter(|node| step.parts.iter().any(|part| part.node == **node));
            // An srun that has lost its only node exits by itself.
            let is_aborted = !runs && (lost.is_none() || step.parts.len() > 1);
            let failure = lost.map(|node| node_failure(step_id, node));
            let over = is_aborted.then(|| step_over(id, attempt, step.number));
            (step.spec.clone(), failure.into_iter().chain(over).collect::<Vec<_>>())
        });
        Some((sruns.collect::<Vec<_>>(), steps.client.clone().filter(|_| runs)))
    });
    let Some((sruns, client)) = found.ok().flatten().flatten() else { return };
    for (spec, messages) in sruns {
        notify_srun(controller, id, &spec, messages);
    }
    if let Some(AllocClient { host, message_port, release, .. }) = client {
        let failure = node_failure(StepId::job(id.0).with_sluid(attempt.0), node);
        send_detached(controller, id, (host, message_port), release, vec![failure]);
    }
}

fn notify_srun<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    spec: &StepSpec,
    messages: Vec<Message>,
) {
    if let Some(host) = spec.host.clone() {
        send_detached(controller, job, (host, spec.port), spec.client_release, messages);
    }
}

/// Sends messages to a client in the background, in order.
fn send_detached<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    (host, port): (String, u16),
    release: u16,
    messages: Vec<Message>,
) {
    if port == 0 || messages.is_empty() {
        return;
    }
    let controller = controller.clone();
    detach::<E>(async move {
        for message in messages {
            if let Err(text) = send(&controller, &host, port, release, &message).await {
                tracing::debug!(target: ALLOCATION, job = job.0, "could not notify the client at {host}:{port}: {text}");
            }
        }
    });
}

/// Sends a message to a client's port.
pub(crate) async fn send<E: Env>(
    controller: &Controller<E>,
    host: &str,
    port: u16,
    release: u16,
    message: &Message,
) -> Result<(), RpcError> {
    let release = Release::from_version(release).unwrap_or(Release::NEWEST);
    let addr = controller.setup().resolve(host, port).await.map_err(RpcError::NotSent)?;
    let rpc = controller.setup().rpc();
    match rpc.call_client(release, addr, message, CLIENT_TIMEOUT.get()).await {
        // Some messages have no reply, so sending counts as success.
        Ok(_) | Err(RpcError::NoReply(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Completes a step on a node that does not run it and will refuse a late launch.
pub(crate) async fn complete_on_node<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    attempt: AttemptId,
    step: u32,
    node: &NodeName,
) -> Result<(), OrderError> {
    let index = {
        let replica = controller.locked();
        let found = replica.cluster().step(job, step);
        found.and_then(|found| found.parts.iter().position(|part| part.node == *node))
    };
    let Some(index) = index.and_then(|index| u32::try_from(index).ok()) else { return Ok(()) };
    let at = controller.env().clock().wall();
    let (range, status) = ((index, index), u32::from(SIGKILL));
    let ended = Command::StepPartEnded { at, job, attempt, step, range, status };
    commit(controller, &ended).await?;
    wake(controller, job);
    Ok(())
}

/// Returns whether the reply to the allocation request included the nodes, and removes the record.
/// Waits a bounded time for a reply in progress.
async fn reply_had_nodes<E: Env>(controller: &Controller<E>, job: JobId) -> bool {
    let clock = controller.env().clock();
    let deadline = clock.monotonic() + SCHEDULER_WAIT_MAX.get() + SCHEDULER_WAIT_MAX.get();
    while controller.local().answers.lock().get(&job) == Some(&false)
        && clock.monotonic() < deadline
    {
        E::Rt::sleep(ANSWER_PAUSE.get()).await;
    }
    controller.local().answers.lock().remove(&job) == Some(true)
}
