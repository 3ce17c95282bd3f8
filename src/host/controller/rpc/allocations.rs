//! What a controller owes the clients of allocations and steps: answers that wait for the planner,
//! credentials, and news on the ports where they listen.

use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span};
use flurm_ctld::Refused;
use flurm_model::{
    AllocClient, AllocationNotice, Cluster, Command, JobBase, NodeName, Reason, StepSpec,
};
use flurm_rt::{AsyncRuntime, Clock, Env, Ident, Select2};
use flurm_wire::messages::{JobNotify, JobStepKill, ReturnCode, SignalTasks, SrunUserMsg};
use flurm_wire::records::{SbcastAnswer, SbcastBody};
use flurm_wire::{Errno, JobRef, Message, Release, StepId};

use crate::auth::munge::UID_ANY;
use crate::controller::orders::{OrderError, ask, commit, current};
use crate::controller::state::{Controller, ProposeFailure};
use crate::log_target::ALLOCATION;
use crate::net::rpc::{RpcError, return_code};
use crate::task::detach;

/// How long a client's first answer waits for the planner: most allocations start at once.
static PLANNER_MAX: Knob<Span> =
    Knob::new("host.allocations.planner_max", Span::millis(800), Span::millis(100), Span::secs(2));
/// How long a step waits here for the CPUs of another before its client is told to wait.
static STEP_ROOM_MAX: Knob<Span> =
    Knob::new("host.allocations.step_room_max", Span::millis(300), Span(0), Span::secs(1));
/// Longest pause between two looks at what a client waits for.
static LOOK_PAUSE: Knob<Duration> = Knob::new(
    "host.allocations.look_pause",
    Duration::from_millis(100),
    Duration::from_millis(10),
    Duration::from_secs(1),
);
/// Pause between two looks at whether a client was answered.
static ANSWER_PAUSE: Knob<Duration> = Knob::new(
    "host.allocations.answer_pause",
    Duration::from_millis(10),
    Duration::from_millis(1),
    Duration::from_millis(100),
);
/// Ends a process at once.
const SIGKILL: u16 = 9;
/// A client must take its news within this time.
static TELL_MAX: Knob<Duration> = Knob::new(
    "host.allocations.tell_max",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(20),
);
/// Tries before a client counts as gone.
static TELL_TRIES_MAX: Knob<u32> = Knob::new("host.allocations.tell_tries_max", 6, 1, 8);

/// Clients of 23.02 and later are told the name of their job's group, as their controller knows it.
pub(crate) async fn with_groups<E: Env>(
    controller: &Controller<E>,
    client: u16,
    mut message: Message,
) -> Message {
    if client < Release::V23_02.version() {
        return message;
    }
    let told = match &mut message {
        Message::ResponseResourceAllocation(one) | Message::ResponseJobAllocationInfo(one) => {
            std::slice::from_mut(&mut **one)
        }
        Message::ResponseHetJobAllocation(list) => &mut list.components[..],
        _ => return message,
    };
    for allocation in told {
        // A group without a name here is told by number alone.
        let name = controller.env().ident().group_name(allocation.gid).await;
        allocation.group_name = name.ok().flatten();
    }
    message
}

/// The answer to a request for an allocation that was accepted.
pub(crate) async fn allocated<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    immediate: bool,
) -> Result<Message, ProposeFailure> {
    controller.answers().begin(job);
    planner_has_looked(controller, job).await;
    let found = controller.with_tables(|tables| {
        let job = tables.cluster.job(job)?;
        Some((job.base == JobBase::Pending, Box::new(tables.allocation(job))))
    });
    controller.answers().end(job, found.as_ref().is_some_and(|(waits, _)| !waits));
    let Some((waits, allocation)) = found else { return Ok(flurm_ctld::not_now()) };
    if waits && immediate {
        let (at, by) =
            (controller.env().clock().wall(), flurm_model::Actor { uid: 0, privileged: true });
        let over = Command::AllocationOver { at, job, by, status: 0 };
        controller.propose(&over).await?;
        return Ok(flurm_ctld::not_now());
    }
    Ok(Message::ResponseResourceAllocation(allocation))
}

/// The same for a job of several components: an entry for each. As in Slurm, who has not to have it at
/// once waits in any case, and is told of its nodes like everybody who waits.
pub(crate) async fn allocated_together<E: Env>(
    controller: &Controller<E>,
    leader: JobId,
    immediate: bool,
) -> Result<Message, ProposeFailure> {
    if !immediate {
        let waits = |tables: &flurm_ctld::ViewContext<'_>| {
            Some(tables.waiting_allocations(tables.cluster.job(leader)?))
        };
        let all = controller.with_tables(waits);
        return Ok(all.map_or_else(flurm_ctld::not_now, Message::ResponseHetJobAllocation));
    }
    let answer = allocated(controller, leader, immediate).await?;
    let Message::ResponseResourceAllocation(_) = answer else { return Ok(answer) };
    let all =
        controller.with_tables(|tables| Some(tables.allocations(tables.cluster.job(leader)?)));
    Ok(all.map_or_else(flurm_ctld::not_now, Message::ResponseHetJobAllocation))
}

/// Waits until a job has started or has been told why not, but no longer than a client would like.
async fn planner_has_looked<E: Env>(controller: &Controller<E>, job: JobId) {
    let looked = |cluster: &Cluster| {
        let job = cluster.job(job);
        job.is_none_or(|job| job.base != JobBase::Pending || job.reason != Reason::None)
    };
    holds_within(controller, PLANNER_MAX.get(), looked).await;
}

/// Waits until something is true of the cluster; false when that takes too long.
async fn holds_within<E: Env>(
    controller: &Controller<E>,
    most: Span,
    holds: impl Fn(&Cluster) -> bool,
) -> bool {
    let clock = controller.env().clock();
    let deadline = clock.monotonic() + most;
    let mut watch = controller.raft().watch();
    loop {
        let _ = watch.current();
        if holds(controller.replica().cluster()) {
            return true;
        }
        if clock.monotonic() >= deadline {
            return false;
        }
        let pause = E::Rt::sleep(LOOK_PAUSE.get());
        match E::Rt::select2(Box::pin(watch.changed()), Box::pin(pause)).await {
            // The log has stopped: nothing changes any more.
            Select2::First(false) => return false,
            Select2::First(true) | Select2::Second(()) => {}
        }
    }
}

/// Whether a step was refused what another has just now.
fn is_busy(refusal: &flurm_model::Refusal) -> bool {
    use flurm_model::Errno::{NodesBusy, PortsBusy};
    [NodesBusy, PortsBusy].contains(&refusal.errno)
}

/// Asks once more for a step that was refused because another has its CPUs: mostly that one is just
/// ending. An srun ends when its tasks do, and whoever starts the next one is faster than the node's word
/// that nothing is left.
pub(crate) async fn ask_again<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    reply: flurm_model::Reply,
) -> Result<flurm_model::Reply, ProposeFailure> {
    let Command::CreateStep { job, key, spec, .. } = command else { return Ok(reply) };
    if !matches!(&reply, flurm_model::Reply::Refused(refusal) if is_busy(refusal)) {
        return Ok(reply);
    }
    let has_room = |cluster: &Cluster| cluster.has_room_for_step(*job, spec);
    if !holds_within(controller, STEP_ROOM_MAX.get(), has_room).await {
        return Ok(reply);
    }
    flurm_base::sometimes!("a step got the CPUs of one that was just ending");
    let at = controller.env().clock().wall();
    controller.propose(&Command::CreateStep { at, job: *job, key: *key, spec: spec.clone() }).await
}

/// The answer to a request for a step that was made: with its credential.
pub(crate) async fn step_created<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    step: u32,
    release: u16,
) -> Message {
    let release = Release::from_version(release).unwrap_or(Release::NEWEST);
    let body = controller.with_tables(|tables| {
        let made = tables.cluster.step(job, step)?;
        Some(tables.step_credential(tables.cluster.job(job)?, made, release))
    });
    let gone = || Refused::plain(Errno::ESLURM_ALREADY_DONE.0).message();
    let Some(body) = body else { return gone() };
    let reader = controller.setup().slurmd_uid();
    let signed = controller.setup().auth().sign_credential(body, release, reader).await;
    let credential = match signed {
        Ok(credential) => credential,
        Err(error) => {
            tracing::error!(target: ALLOCATION, job = job.0, "could not sign a step's credential: {error}");
            return Refused::plain(Errno::ESLURM_INVALID_JOB_CREDENTIAL.0).message();
        }
    };
    let created = controller.with_tables(|tables| {
        let made = tables.cluster.step(job, step)?;
        Some(tables.step_created(tables.cluster.job(job)?, made, credential))
    });
    created.map_or_else(gone, |created| Message::ResponseJobStepCreate(Box::new(created)))
}

/// What sbcast shows to the nodes of a job, to its owner alone.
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

/// Shows a text to whoever holds an allocation (`scontrol notify`), for its owner and SlurmUser.
///
/// Sent once: like Slurm, nobody promises that a client which is being restarted shows it.
pub(crate) fn show_text<E: Env>(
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
            tracing::info!(target: ALLOCATION, job = id.0, "its client was shown no text: {text}");
        }
    });
    Message::ResponseSlurmRc(ReturnCode { return_code: Errno::SLURM_SUCCESS.0 })
}

/// Shows a text in the output of a batch job.
pub(crate) fn show_script<E: Env>(
    controller: &Controller<E>,
    host: NodeName,
    wanted: &JobNotify,
) -> Message {
    let (controller, message) = (controller.clone(), Message::RequestJobNotify(wanted.clone()));
    let job = wanted.step_id.job_id;
    detach::<E>(async move {
        let shown = match ask(&controller, &host, &message).await {
            Ok(reply) => return_code(&reply).map_err(OrderError::Rpc),
            Err(text) => Err(text),
        };
        match shown {
            Ok(Errno::SLURM_SUCCESS) => {}
            Ok(errno) => {
                tracing::info!(target: ALLOCATION, job, "{host} has shown its script no text: {errno}")
            }
            Err(text) => {
                tracing::info!(target: ALLOCATION, job, "{host} was not asked to show a text: {text}")
            }
        }
    });
    Message::ResponseSlurmRc(ReturnCode { return_code: Errno::SLURM_SUCCESS.0 })
}

/// Remembers a step that has to wait for others, and tells those that wait when one has ended.
pub(crate) fn on_answer<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    reply: &flurm_model::Reply,
) {
    match (command, reply) {
        (Command::CreateStep { job, spec, .. }, flurm_model::Reply::Refused(refusal))
            if is_busy(refusal) =>
        {
            controller.waiters().add(*job, spec);
            // Who had its CPUs may have ended since: nobody would tell it any more.
            if controller.replica().cluster().has_room_for_step(*job, spec) {
                flurm_base::sometimes!("a step found room just after it was refused");
                wake(controller, *job);
            }
        }
        (Command::StepPartEnded { job, .. }, flurm_model::Reply::Done) => wake(controller, *job),
        // Its srun then knows why its tasks end (`job_step_signal`).
        (Command::SignalStep { job, step, signal: SIGKILL, .. }, flurm_model::Reply::Done) => {
            let ended = controller.with_tables(|tables| {
                let attempt = tables.cluster.job(*job)?.attempt;
                let steps = tables.cluster.steps_of(*job)?;
                Some((attempt, steps.running.get(step)?.spec.clone()))
            });
            if let Some((attempt, spec)) = ended {
                tell_srun(controller, (*job, attempt), *step, &spec);
            }
        }
        _ => {}
    }
}

/// Tells the sruns that wait for CPUs of a job to ask again.
fn wake<E: Env>(controller: &Controller<E>, job: JobId) {
    for waiter in controller.waiters().take(job) {
        let controller = controller.clone();
        detach::<E>(async move {
            let message = Message::SrunStepSignal(JobStepKill {
                step_id: StepId::job(job.0),
                sjob_id: None,
                sibling: None,
                signal: 0,
                flags: 0,
            });
            let told = send(&controller, &waiter.host, waiter.port, waiter.release, &message).await;
            if let Err(text) = told {
                tracing::debug!(target: ALLOCATION, job = job.0, "a step that waits was not told: {text}");
            }
        });
    }
}

/// Tells the client of an allocation. One that cannot be reached counts as told after some tries.
pub(crate) async fn tell<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    news: AllocationNotice,
    failures: u32,
) -> Result<(), OrderError> {
    let found = current(controller, term, job, attempt, |tables, job| {
        let client = tables.cluster.steps_of(job.id)?.client.clone()?;
        let told = match job.het {
            Some(_) => Message::ResponseHetJobAllocation(tables.allocations(job)),
            None => Message::ResponseResourceAllocation(Box::new(tables.allocation(job))),
        };
        Some((client, told))
    })?;
    let knows = news == AllocationNotice::Allocated && named_nodes(controller, job).await;
    if let Some((client, told)) = found.flatten().filter(|_| !knows) {
        let AllocClient { host, allocation_port, message_port, release } = &client;
        let (port, message) = match news {
            AllocationNotice::Allocated => (*allocation_port, told),
            AllocationNotice::Over => {
                let over = StepId::job(job.0).with_sluid(attempt.0);
                (*message_port, Message::SrunJobComplete(over))
            }
        };
        let message = with_groups(controller, *release, message).await;
        if let Err(error) = send(controller, host, port, *release, &message).await {
            // A port that refuses is asked once: the next try could meet somebody else's client.
            if failures < TELL_TRIES_MAX.get() && !matches!(error, RpcError::NobodyListens(_)) {
                return Err(error.into());
            }
            flurm_base::sometimes!("the client of an allocation could not be told");
            tracing::info!(target: ALLOCATION, job = job.0, "its client does not listen any more: {error}");
        }
    }
    let at = controller.env().clock().wall();
    commit(controller, &Command::NewsTold { at, job, attempt, news }).await
}

/// Tells the sruns of a job that it is being ended, once for all of its nodes. They wait for their
/// tasks in any case; one that is not reached says less.
pub(crate) fn tell_steps<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    node: &NodeName,
) {
    let steps = current(controller, term, job, attempt, |tables, job| {
        let first = job.allocation.as_ref().is_some_and(|all| all.batch_host() == node);
        let steps = tables.cluster.steps_of(job.id).filter(|_| first)?;
        // The client of the job itself hears of it in any case.
        let own = steps.client.as_ref().map_or(0, |client| client.message_port);
        let sruns = steps.running.values().filter(|step| step.spec.port != own);
        Some(sruns.map(|step| (step.number, step.spec.clone())).collect::<Vec<_>>())
    });
    for (number, spec) in steps.ok().flatten().flatten().into_iter().flatten() {
        tell_srun(controller, (job, attempt), number, &spec);
    }
}

/// Tells an srun that its step is being ended.
fn tell_srun<E: Env>(
    controller: &Controller<E>,
    (job, attempt): (JobId, AttemptId),
    number: u32,
    spec: &StepSpec,
) {
    let Some(host) = spec.host.clone().filter(|_| spec.port != 0) else { return };
    let (controller, port, release) = (controller.clone(), spec.port, spec.client_release);
    let over = Message::SrunJobComplete(StepId::numbered(job.0, number).with_sluid(attempt.0));
    detach::<E>(async move {
        if let Err(text) = send(&controller, &host, port, release, &over).await {
            tracing::debug!(target: ALLOCATION, job = job.0, "the srun of step {number} was not told: {text}");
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
    match rpc.call_in(release, addr, message, UID_ANY, TELL_MAX.get()).await {
        // Some messages get no answer: what was sent was heard.
        Ok(_) | Err(RpcError::NoReply(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// A signal for a step, as its nodes are to be told of it.
pub(crate) struct StepSignal<'a> {
    /// The step.
    pub step: u32,
    /// Nodes that may have something of it.
    pub nodes: &'a [NodeName],
    /// The signal.
    pub signal: u16,
    /// Slurm's flags.
    pub flags: u16,
    /// Which of the step's signals.
    pub sequence: u32,
}

/// A node has nothing of a step, and will refuse it should it still come.
async fn part_is_over<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    attempt: AttemptId,
    step: u32,
    node: &NodeName,
) -> Result<(), OrderError> {
    let place = {
        let replica = controller.replica();
        let found = replica.cluster().step(job, step);
        found.and_then(|found| found.parts.iter().position(|part| part.node == *node))
    };
    let Some(place) = place.and_then(|place| u32::try_from(place).ok()) else { return Ok(()) };
    let at = controller.env().clock().wall();
    let (range, status) = ((place, place), u32::from(SIGKILL));
    let ended = Command::StepPartEnded { at, job, attempt, step, range, status };
    commit(controller, &ended).await?;
    wake(controller, job);
    Ok(())
}

/// Signals a step on its nodes.
pub(crate) async fn signal_step<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    attempt: AttemptId,
    wanted: StepSignal<'_>,
) -> Result<(), OrderError> {
    let StepSignal { step, nodes, signal, flags, sequence } = wanted;
    let step_id = StepId::numbered(job.0, step).with_sluid(attempt.0);
    for node in nodes {
        let tasks = Message::RequestSignalTasks(SignalTasks { step_id, flags, signal });
        let reply = ask(controller, node, &tasks).await?;
        let errno = return_code(&reply)?;
        if errno == crate::net::rpc::TRY_AGAIN {
            return Err(OrderError::NotReady);
        }
        if errno == Errno::ESLURMD_STEP_NOTRUNNING && signal == SIGKILL {
            flurm_base::sometimes!("a step was killed that never came to its node");
            part_is_over(controller, job, attempt, step, node).await?;
        } else if errno != Errno::SLURM_SUCCESS {
            tracing::debug!(target: ALLOCATION, job = job.0, "{node} did not signal step {step}: {errno}");
        }
    }
    commit(controller, &Command::StepSignalDelivered { job, attempt, step, sequence }).await
}

/// True once, if the client was answered with its nodes. While it is being answered, waits, but no
/// longer than an answer may take.
async fn named_nodes<E: Env>(controller: &Controller<E>, job: JobId) -> bool {
    let clock = controller.env().clock();
    let deadline = clock.monotonic() + PLANNER_MAX.get() + PLANNER_MAX.get();
    while controller.answers().lock().get(&job) == Some(&false) && clock.monotonic() < deadline {
        E::Rt::sleep(ANSWER_PAUSE.get()).await;
    }
    controller.answers().lock().remove(&job) == Some(true)
}
