//! Messages to the listening ports of salloc and srun.

use std::time::Duration;

use flurm_base::knob::Knob;
pub(crate) use flurm_base::slurm::signal::SIGKILL;
use flurm_base::{AttemptId, JobId};
use flurm_model::{
    Actor, AllocClient, AllocationNotice, Cluster, Job, JobBase, NodeName, Operation, Reason,
    StepSpec,
};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::messages::{JobNotify, SrunNodes, SrunUserMsg};
use flurm_wire::{Errno, JobRef, Message, Release, StepId};

use super::{ANSWER_PAUSE, SCHEDULER_WAIT_MAX, wake, with_lookups};
use crate::controller::orders::{NodeOrder, OrderError, call_node, commit, current};
use crate::controller::rpc::reply::code;
use crate::controller::state::Controller;
use crate::log_target::ALLOCATION;
use crate::net::rpc::{RpcError, return_code};
use crate::task::detach;

/// Timeout for a message to a client.
static CLIENT_TIMEOUT: Knob<Duration> = Knob::new(
    "host.allocations.tell_max",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(20),
);

/// Retries before a client counts as unreachable.
static CLIENT_TRIES_MAX: Knob<u32> = Knob::new("host.allocations.tell_tries_max", 6, 1, 8);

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
    commit(controller, &Operation::NoticeDelivered { job, attempt, news }.at(at)).await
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
    commit(controller, &Operation::AllocationOver { job, by, status }.at(at)).await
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

pub(super) fn step_over(job: JobId, attempt: AttemptId, number: u32) -> Message {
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

pub(super) fn notify_srun<E: Env>(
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
    let addr = controller.setup().resolve(host, port).await;
    let addr = addr.map_err(|error| RpcError::NotSent(error.to_string()))?;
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
    let ended = Operation::StepPartEnded { job, attempt, step, range, status, usage: None }.at(at);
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
