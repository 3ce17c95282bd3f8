//! Executes outstanding orders, such as launches, terminations and signals.
//!
//! Orders derive from the replicated state. Each is retried until the node confirms it and the
//! confirmation is committed. At most one task works on an order at a time.
//!
//! Orders to nodes that do not respond have their own limit, so they cannot hold up the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span};
use flurm_ctld::{SuspendOrder, UnsignedLaunch, UnsignedPrepare};
use flurm_model::{Command, NodeName, Order};
use flurm_rt::{Clock, Env, Net};
use flurm_wire::messages::SignalTasks;
use flurm_wire::records::{Credential, CredentialBody};
use flurm_wire::{BATCH_STEP, Errno, Message, Release, StepId};

use crate::controller::leader::{burst_buffer, job_programs, mail, power, trigger};
use crate::controller::orders::{OrderError, call_node, commit, current};
use crate::controller::rpc::allocations;
use crate::controller::slurmd::orders::{Sent, Try};
use crate::controller::state::Controller;
use crate::controller::trace;
use crate::log_target::AGENT;
use crate::net::rpc::{TRY_AGAIN, return_code};
use crate::task::{contain_future, detach};

/// Maximum number of orders in flight to silent nodes, and of other orders that are not yet slow.
static ORDERS_MAX: Knob<usize> = Knob::new("host.launcher.orders_max", 256, 1, 1024);
/// Time after which an order in flight counts as slow.
const SLOW_AFTER: Span = Span::secs(1);
/// Maximum number of orders in flight, slow ones included, as a multiple of [`ORDERS_MAX`].
const SLOW_PER_SLOT: usize = 8;
/// Initial retry delay; doubles up to [`RETRY_MAX`].
static RETRY_MIN: Knob<Span> =
    Knob::new("host.launcher.retry_min", Span::millis(100), Span::millis(1), Span::secs(2));
/// Maximum retry delay.
static RETRY_MAX: Knob<Span> =
    Knob::new("host.launcher.retry_max", Span::secs(5), Span::millis(200), Span::secs(20));

/// Delivery state of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    /// In flight since this monotonic time, and whether to a node that was silent then.
    Sent(Span, bool),
    /// Backing off: the monotonic time of the next try, and the number of failures so far.
    Backoff(Span, u32),
}

/// Delivery state of all orders during one term.
pub(crate) struct Orders {
    term: u64,
    deliveries: Arc<Mutex<BTreeMap<Order, Delivery>>>,
    to_slurmd: Sent,
}

impl Orders {
    pub(crate) fn new<E: Env>(controller: &Controller<E>, term: u64) -> Self {
        let to_slurmd = controller.with_tables(|view| Sent::inherited(view.cluster, view.now));
        Self { term, deliveries: Arc::default(), to_slurmd }
    }

    /// Starts the outstanding orders that are neither in flight nor backing off.
    pub(crate) fn execute<E: Env>(&mut self, controller: &Controller<E>) {
        let now = controller.env().clock().monotonic();
        let outstanding: Vec<Order> = controller.replica().cluster().outstanding().collect();
        let mut deliveries = lock(&self.deliveries);
        let open: BTreeSet<&Order> = outstanding.iter().collect();
        deliveries.retain(|order, at| matches!(at, Delivery::Sent(..)) || open.contains(order));
        self.to_slurmd.prune(&open, controller.replica().cluster());
        let mut in_flight = InFlight::count(deliveries.values(), now);
        let pool = controller.env().net().connections_max();
        for order in outstanding {
            let failures = match deliveries.get(&order) {
                Some(Delivery::Sent(..)) => continue,
                Some(Delivery::Backoff(at, _)) if *at > now => continue,
                Some(Delivery::Backoff(_, failures)) => *failures,
                None => 0,
            };
            if !in_flight.has_room(false, pool) && !in_flight.has_room(true, pool) {
                break;
            }
            let is_silent = targets_silent_node(controller, &order);
            if !in_flight.has_room(is_silent, pool) {
                continue;
            }
            in_flight.add(now, is_silent, now);
            deliveries.insert(order.clone(), Delivery::Sent(now, is_silent));
            let task =
                execute(controller.clone(), self.term, self.to_slurmd.clone(), order, failures);
            let deliveries = self.deliveries.clone();
            detach::<E>(async move {
                let (order, outcome) = task.await;
                let mut deliveries = lock(&deliveries);
                match outcome {
                    Some(at) => deliveries.insert(order, at),
                    None => deliveries.remove(&order),
                };
            });
        }
    }

    /// Returns the time until the next retry.
    pub(crate) fn next_retry(&self, now: Span) -> Option<Span> {
        let deliveries = lock(&self.deliveries);
        let retries = deliveries.values().filter_map(|at| match at {
            Delivery::Backoff(at, _) => Some(*at - now),
            Delivery::Sent(..) => None,
        });
        retries.min()
    }
}

/// Numbers of orders in flight.
#[derive(Default)]
struct InFlight {
    to_silent: usize,
    recent: usize,
    slow: usize,
}

impl InFlight {
    fn count<'a>(deliveries: impl Iterator<Item = &'a Delivery>, now: Span) -> Self {
        let mut counts = Self::default();
        for delivery in deliveries {
            if let Delivery::Sent(since, is_silent) = delivery {
                counts.add(*since, *is_silent, now);
            }
        }
        counts
    }

    fn add(&mut self, since: Span, is_silent: bool, now: Span) {
        match is_silent {
            true => self.to_silent += 1,
            false if now < since + SLOW_AFTER => self.recent += 1,
            false => self.slow += 1,
        }
    }

    /// `pool` is [`Net::connections_max`].
    fn has_room(&self, is_silent: bool, pool: usize) -> bool {
        let max = ORDERS_MAX.get().min(pool.div_ceil(2));
        let with_slow = (max * SLOW_PER_SLOT).min(pool.saturating_mul(2));
        match is_silent {
            true => self.to_silent < max,
            false => self.recent < max && self.recent + self.slow < with_slow,
        }
    }
}

/// Whether an order goes to a node that did not answer its last ping.
fn targets_silent_node<E: Env>(controller: &Controller<E>, order: &Order) -> bool {
    let nodes = match order {
        Order::Launch { node, .. }
        | Order::Prepare { node, .. }
        | Order::Terminate { node, .. }
        | Order::EndOrphan { node, .. }
        | Order::Suspend { node, .. } => std::slice::from_ref(node),
        Order::Signal { nodes, .. } | Order::SignalStep { nodes, .. } => nodes,
        _ => return false,
    };
    let liveness = lock(controller.health());
    nodes.iter().any(|node| liveness.is_silent(node))
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Tries an order once and returns its new state: `None` if it is complete or obsolete.
async fn execute<E: Env>(
    controller: Controller<E>,
    term: u64,
    to_slurmd: Sent,
    order: Order,
    failures: u32,
) -> (Order, Option<Delivery>) {
    tracing::debug!(target: AGENT, term, failures, "{order:?}");
    let began = trace::begin(&controller);
    let work = async {
        match Try::of(&controller, term, &to_slurmd, &order) {
            Some(on_slurmd) => Box::pin(on_slurmd.run(failures == 0)).await,
            None => dispatch(&controller, term, &order, failures).await,
        }
    };
    let failed = match contain_future(work).await {
        Ok(Ok(())) => {
            trace::executed(&controller, began, &order);
            return (order, None);
        }
        Ok(Err(error)) => error.to_string(),
        Err(panic) => {
            tracing::error!(target: AGENT, "could not execute {order:?}: {panic}");
            panic.to_string()
        }
    };
    tracing::debug!(target: AGENT, failures, "{order:?}: {failed}");
    if flurm_base::planted::is("host_never_repeats_an_order") {
        return (order, Some(Delivery::Sent(Span(0), false)));
    }
    let pause = Span(RETRY_MIN.get().0.saturating_mul(1 << failures.min(10))).min(RETRY_MAX.get());
    let at = controller.env().clock().monotonic() + pause;
    (order, Some(Delivery::Backoff(at, failures.saturating_add(1))))
}

/// Calls the handler for an order.
async fn dispatch<E: Env>(
    controller: &Controller<E>,
    term: u64,
    order: &Order,
    failures: u32,
) -> Result<(), OrderError> {
    match order {
        Order::Launch { job, attempt, node } => {
            launch(controller, term, *job, *attempt, node).await
        }
        Order::Prepare { job, attempt, node } => {
            prepare(controller, term, *job, *attempt, node).await
        }
        Order::Terminate { job, attempt, node, cause, .. } => {
            terminate(controller, term, (*job, *attempt), node, *cause, failures == 0).await
        }
        Order::EndOrphan { job, attempt, node } => {
            end_orphan(controller, term, *job, *attempt, node).await
        }
        Order::Signal { job, attempt, nodes, signal, flags, sequence } => {
            let wanted = SignalTasks {
                step_id: StepId::step(job.0, BATCH_STEP).with_sluid(attempt.0),
                flags: *flags,
                signal: *signal,
            };
            signal_job(controller, *job, *attempt, nodes, wanted, *sequence).await
        }
        Order::Tell { job, attempt, news } => {
            allocations::send_notice(controller, term, *job, *attempt, *news, failures).await
        }
        Order::SignalStep { job, attempt, step, nodes, signal, flags, sequence } => {
            let wanted = allocations::StepSignal {
                step: *step,
                nodes,
                signal: *signal,
                flags: *flags,
                sequence: *sequence,
            };
            allocations::signal_step(controller, *job, *attempt, wanted).await
        }
        Order::Mail { job, kind, written } => {
            mail::send(controller, term, *job, *kind, *written).await
        }
        Order::Burst { job, turn } => burst_buffer::work(controller, term, *job, *turn).await,
        Order::Program { job, attempt, program } => {
            job_programs::run(controller, term, *job, *attempt, *program).await
        }
        Order::Trigger { run } => trigger::run(controller, term, *run).await,
        Order::Power { program, since, nodes } => {
            power::run(controller, term, *program, *since, nodes).await
        }
        Order::Suspend { job, attempt, node, resume, sequence } => {
            let (job, attempt, sequence, resume) = (*job, *attempt, *sequence, *resume);
            suspend(controller, SuspendOrder { job, attempt, sequence, resume }, node).await
        }
    }
}

async fn launch<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    node: &NodeName,
) -> Result<(), OrderError> {
    let unsigned = current(controller, term, job, attempt, |view, job| {
        view.launch(job, view.cluster.order_term(term))
    })?;
    let Some(mut unsigned) = unsigned.flatten() else { return Ok(()) };
    trace::export_to_script(controller, attempt, &mut unsigned.launch.environment);
    let message = sign(controller, unsigned).await?;
    let reply = call_node(controller, node, &message).await?;
    let errno = return_code(&reply)?;
    let at = controller.env().clock().wall();
    let node = node.clone();
    let command = if errno == Errno::SLURM_SUCCESS {
        Command::LaunchConfirmed { at, job, attempt, node }
    } else if errno == TRY_AGAIN {
        return Err(OrderError::NotReady);
    } else {
        tracing::warn!(target: AGENT, job = job.0, "{node} refused the launch: {errno}");
        Command::LaunchFailed { at, job, attempt, node, errno: errno.0 }
    };
    commit(controller, &command).await
}

async fn sign<E: Env>(
    controller: &Controller<E>,
    unsigned: UnsignedLaunch,
) -> Result<Message, OrderError> {
    let UnsignedLaunch { mut launch, credential } = unsigned;
    launch.cred = sign_credential(controller, credential, Release::NEWEST).await?.into();
    Ok(Message::RequestBatchJobLaunch(Box::new(launch)))
}

/// Completes the user's identity in a job credential and signs it for `release`.
pub(crate) async fn sign_credential<E: Env>(
    controller: &Controller<E>,
    mut body: CredentialBody,
    release: Release,
) -> Result<Credential, OrderError> {
    crate::controller::passwd::complete(controller.setup(), &mut body.id).await;
    let reader = controller.setup().slurmd_uid();
    let signed = controller.setup().auth().sign_credential(body, release, reader).await;
    Ok(signed?)
}

/// Sends `REQUEST_LAUNCH_PROLOG`. The order stays outstanding until the node reports completion.
async fn prepare<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    node: &NodeName,
) -> Result<(), OrderError> {
    let unsigned = current(controller, term, job, attempt, |view, job| {
        view.prepare(job, node, view.cluster.order_term(term))
    })?;
    let Some(UnsignedPrepare { mut launch, credential }) = unsigned.flatten() else {
        return Ok(());
    };
    launch.cred = Box::new(sign_credential(controller, credential, Release::NEWEST).await?);
    let reply =
        call_node(controller, node, &Message::RequestLaunchProlog(Box::new(launch))).await?;
    match return_code(&reply)? {
        Errno::SLURM_SUCCESS => Err(OrderError::InProgress),
        TRY_AGAIN => Err(OrderError::NotReady),
        errno => {
            tracing::warn!(target: AGENT, job = job.0, "{node} refused the prolog launch: {errno}");
            let (at, node) = (controller.env().clock().wall(), node.clone());
            let failed = Command::NodePrepared { at, job, attempt, node, errno: errno.0 };
            commit(controller, &failed).await
        }
    }
}

async fn terminate<E: Env>(
    controller: &Controller<E>,
    term: u64,
    (job, attempt): (JobId, AttemptId),
    node: &NodeName,
    cause: flurm_model::EndCause,
    is_first: bool,
) -> Result<(), OrderError> {
    if is_first && cause != flurm_model::EndCause::Finished {
        allocations::notify_steps(controller, term, job, attempt, node);
    }
    let kill = current(controller, term, job, attempt, |view, job| {
        Box::new(view.terminate(job, view.cluster.order_term(term)))
    })?;
    let Some(kill) = kill else { return Ok(()) };
    let message = match cause {
        flurm_model::EndCause::TimeLimit => Message::RequestKillTimelimit(kill),
        flurm_model::EndCause::Preempted => Message::RequestKillPreempted(kill),
        flurm_model::EndCause::Finished | flurm_model::EndCause::Killed => {
            Message::RequestTerminateJob(kill)
        }
    };
    end(controller, job, attempt, node, &message).await
}

/// Sends a termination RPC. Succeeds only once the node confirms that the attempt is gone.
pub(crate) async fn end<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    attempt: AttemptId,
    node: &NodeName,
    message: &Message,
) -> Result<(), OrderError> {
    let reply = call_node(controller, node, message).await?;
    match return_code(&reply)? {
        Errno::ESLURMD_KILL_JOB_ALREADY_COMPLETE => {
            let at = controller.env().clock().wall();
            let node = node.clone();
            let done = Command::EpilogComplete { at, job, attempt, node, rc: 0 };
            commit(controller, &done).await
        }
        // The node reports when cleanup is complete; until then the order is retried.
        Errno::SLURM_SUCCESS => Err(OrderError::InProgress),
        errno => Err(OrderError::Refused(errno)),
    }
}

async fn signal_job<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    attempt: AttemptId,
    nodes: &[NodeName],
    wanted: SignalTasks,
    sequence: u32,
) -> Result<(), OrderError> {
    for node in nodes {
        let reply = call_node(controller, node, &Message::RequestSignalTasks(wanted)).await?;
        let errno = return_code(&reply)?;
        if errno != Errno::SLURM_SUCCESS {
            tracing::debug!(target: AGENT, job = job.0, "{node} could not signal the job: {errno}");
        }
    }
    commit(controller, &Command::SignalDelivered { job, attempt, sequence }).await
}

async fn suspend<E: Env>(
    controller: &Controller<E>,
    order: SuspendOrder,
    node: &NodeName,
) -> Result<(), OrderError> {
    let reply = call_node(controller, node, &Message::RequestSuspendInt(order.message())).await?;
    match return_code(&reply)? {
        Errno::SLURM_SUCCESS => {
            let SuspendOrder { job, attempt, sequence, .. } = order;
            let (at, node) = (controller.env().clock().wall(), node.clone());
            commit(controller, &Command::SuspensionTold { at, job, attempt, node, sequence }).await
        }
        errno => Err(OrderError::Refused(errno)),
    }
}

/// Terminates an orphaned attempt that may still run on a node.
async fn end_orphan<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    node: &NodeName,
) -> Result<(), OrderError> {
    if controller.leading() != Some(term) {
        return Err(OrderError::NotLeader);
    }
    let now = controller.env().clock().wall();
    let term = controller.replica().cluster().order_term(term);
    let kill = flurm_ctld::terminate_orphan(job.0, attempt.0, node, term, now);
    end(controller, job, attempt, node, &Message::RequestTerminateJob(Box::new(kill))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_to_hung_nodes_leave_room_for_others() {
        let sent = |is_silent| vec![Delivery::Sent(Span(0), is_silent); ORDERS_MAX.get()];
        let to_silent = InFlight::count(sent(true).iter(), Span(0));
        assert!(to_silent.has_room(false, usize::MAX) && !to_silent.has_room(true, usize::MAX));
        assert!(!InFlight::count(sent(false).iter(), Span(0)).has_room(false, usize::MAX));
        assert!(InFlight::count(sent(false).iter(), SLOW_AFTER).has_room(false, usize::MAX));
    }
}
