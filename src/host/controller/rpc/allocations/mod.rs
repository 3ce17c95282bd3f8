//! Replies about allocations, which may wait for the scheduler or need a signed credential.

mod notices;
mod steps;

use std::time::Duration;

use flurm_base::knob::Knob;
pub(crate) use flurm_base::slurm::signal::SIGKILL;
use flurm_base::{JobId, Span};
use flurm_ctld::ViewContext;
use flurm_model::{Actor, Cluster, JobBase, Operation, Reason, Refusal};
use flurm_rt::{AsyncRuntime, Clock, Env, Select2};
use flurm_wire::records::{SbcastAnswer, SbcastBody};
use flurm_wire::{Errno, Message, Release};

pub(crate) use self::notices::{
    complete_on_node, notify_batch_host, notify_client, notify_steps, send, send_notice,
};
use self::notices::{notify_srun, step_over};
use self::steps::wake;
pub(crate) use self::steps::{on_answer, retry_busy_step, step_created};
use crate::controller::state::{Controller, ProposeFailure};
use crate::log_target::ALLOCATION;

/// Maximum time that an allocation reply waits for the scheduler. Most allocations start at once.
static SCHEDULER_WAIT_MAX: Knob<Span> =
    Knob::new("host.allocations.planner_max", Span::millis(800), Span::millis(100), Span::secs(2));
/// The same with `--immediate`, where the job fails afterwards and its reason decides the error.
const IMMEDIATE_WAIT_MAX: Span = Span::secs(4);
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
        let over = Operation::AllocationOver { job, by, status: 0 }.at(at);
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
pub(in crate::controller::rpc) async fn holds_within<E: Env>(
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
            Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text.to_string()).into()
        }
    }
}
