//! Makes nodes do what the replicated state says: launches, terminations, signals.
//!
//! The state says what is outstanding; every order is sent until its node has confirmed it and the
//! confirmation is committed. An order has at most one task at a time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span};
use flurm_ctld::{SuspendOrder, UnsignedLaunch, UnsignedPrepare};
use flurm_model::{Command, NodeName, Order};
use flurm_rt::{Clock, Env};
use flurm_wire::messages::SignalTasks;
use flurm_wire::records::{Credential, CredentialBody};
use flurm_wire::{BATCH_STEP, Errno, Message, Release, StepId};

use crate::controller::orders::{OrderError, ask, commit, current};
use crate::controller::rpc::allocations;
use crate::controller::state::Controller;
use crate::log_target::AGENT;
use crate::net::rpc::{TRY_AGAIN, return_code};
use crate::task::detach;

/// Orders on their way at once.
static ORDERS_MAX: Knob<usize> = Knob::new("host.launcher.orders_max", 256, 1, 1024);
/// First pause before an order is repeated; doubled up to [`RETRY_MAX`].
static RETRY_MIN: Knob<Span> =
    Knob::new("host.launcher.retry_min", Span::millis(100), Span::millis(1), Span::secs(2));
/// Longest pause before an order is repeated.
static RETRY_MAX: Knob<Span> =
    Knob::new("host.launcher.retry_max", Span::secs(5), Span::millis(200), Span::secs(20));

/// Where each order stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// On its way.
    Sent,
    /// To be repeated then (monotonic time), after so many failures.
    Waits(Span, u32),
}

/// The orders of one leader's term.
pub(crate) struct Orders {
    term: u64,
    standing: Arc<Mutex<BTreeMap<Order, Standing>>>,
}

impl Orders {
    /// No order is on its way.
    pub(crate) fn new(term: u64) -> Self {
        Self { term, standing: Arc::new(Mutex::new(BTreeMap::new())) }
    }

    /// Sends every outstanding order that is not on its way.
    pub(crate) fn carry_out<E: Env>(&mut self, controller: &Controller<E>) {
        let now = controller.env().clock().monotonic();
        let outstanding: Vec<Order> = controller.replica().cluster().outstanding().collect();
        let mut standing = lock(&self.standing);
        standing.retain(|order, at| *at == Standing::Sent || outstanding.contains(order));
        let mut sent = standing.values().filter(|at| **at == Standing::Sent).count();
        for order in outstanding {
            let failures = match standing.get(&order) {
                Some(Standing::Sent) => continue,
                Some(Standing::Waits(at, _)) if *at > now => continue,
                Some(Standing::Waits(_, failures)) => *failures,
                None => 0,
            };
            if sent >= ORDERS_MAX.get() {
                break;
            }
            sent += 1;
            standing.insert(order.clone(), Standing::Sent);
            let task = carry_out(controller.clone(), self.term, order, failures);
            let standing = self.standing.clone();
            detach::<E>(async move {
                let (order, outcome) = task.await;
                let mut standing = lock(&standing);
                match outcome {
                    Some(at) => standing.insert(order, at),
                    None => standing.remove(&order),
                };
            });
        }
    }

    /// How long until an order is to be repeated.
    pub(crate) fn next_retry(&self, now: Span) -> Option<Span> {
        let standing = lock(&self.standing);
        let retries = standing.values().filter_map(|at| match at {
            Standing::Waits(at, _) => Some(*at - now),
            Standing::Sent => None,
        });
        retries.min()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Carries out one order once. `None` when it is done or obsolete.
async fn carry_out<E: Env>(
    controller: Controller<E>,
    term: u64,
    order: Order,
    failures: u32,
) -> (Order, Option<Standing>) {
    tracing::debug!(target: AGENT, term, failures, "{order:?}");
    let outcome = match &order {
        Order::Launch { job, attempt, node } => {
            launch(&controller, term, *job, *attempt, node).await
        }
        Order::Prepare { job, attempt, node } => {
            prepare(&controller, term, *job, *attempt, node).await
        }
        Order::Terminate { job, attempt, node, cause, .. } => {
            terminate(&controller, term, (*job, *attempt), node, *cause, failures == 0).await
        }
        Order::EndOrphan { job, attempt, node } => {
            end_orphan(&controller, term, *job, *attempt, node).await
        }
        Order::Signal { job, attempt, nodes, signal, flags, sequence } => {
            let wanted = SignalTasks {
                step_id: StepId::step(job.0, BATCH_STEP).with_sluid(attempt.0),
                flags: *flags,
                signal: *signal,
            };
            deliver(&controller, *job, *attempt, nodes, wanted, *sequence).await
        }
        Order::Tell { job, attempt, news } => {
            allocations::tell(&controller, term, *job, *attempt, *news, failures).await
        }
        Order::SignalStep { job, attempt, step, nodes, signal, flags, sequence } => {
            let wanted = allocations::StepSignal {
                step: *step,
                nodes,
                signal: *signal,
                flags: *flags,
                sequence: *sequence,
            };
            allocations::signal_step(&controller, *job, *attempt, wanted).await
        }
        Order::Mail { job, kind, written } => {
            crate::controller::leader::mail::send(&controller, term, *job, *kind, *written).await
        }
        Order::Burst { job, turn } => {
            crate::controller::leader::burst_buffer::work(&controller, term, *job, *turn).await
        }
        Order::Program { job, attempt, program } => {
            crate::controller::leader::job_programs::run(
                &controller,
                term,
                *job,
                *attempt,
                *program,
            )
            .await
        }
        Order::Trigger { run } => {
            crate::controller::leader::trigger::run(&controller, term, *run).await
        }
        Order::Power { program, since, nodes } => {
            crate::controller::leader::power::run(&controller, term, *program, *since, nodes).await
        }
        Order::Suspend { job, attempt, node, resume, sequence } => {
            let (job, attempt, sequence, resume) = (*job, *attempt, *sequence, *resume);
            suspend(&controller, SuspendOrder { job, attempt, sequence, resume }, node).await
        }
    };
    let failed = match outcome {
        Ok(()) => return (order, None),
        Err(text) => text,
    };
    tracing::debug!(target: AGENT, failures, "{order:?}: {failed}");
    if flurm_base::planted::is("host_never_repeats_an_order") {
        return (order, Some(Standing::Sent));
    }
    let pause = Span(RETRY_MIN.get().0.saturating_mul(1 << failures.min(10))).min(RETRY_MAX.get());
    let at = controller.env().clock().monotonic() + pause;
    (order, Some(Standing::Waits(at, failures.saturating_add(1))))
}

async fn launch<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    node: &NodeName,
) -> Result<(), OrderError> {
    let unsigned = current(controller, term, job, attempt, |tables, job| tables.launch(job, term))?;
    let Some(unsigned) = unsigned.flatten() else { return Ok(()) };
    let message = sign(controller, unsigned).await?;
    let reply = ask(controller, node, &message).await?;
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
    launch.cred = sealed(controller, credential).await?.into();
    Ok(Message::RequestBatchJobLaunch(Box::new(launch)))
}

async fn sealed<E: Env>(
    controller: &Controller<E>,
    body: CredentialBody,
) -> Result<Credential, OrderError> {
    let reader = controller.setup().slurmd_uid();
    let signed = controller.setup().auth().sign_credential(body, Release::NEWEST, reader).await;
    Ok(signed?)
}

/// Has a node get ready for an attempt. An error until it said that it is.
async fn prepare<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    node: &NodeName,
) -> Result<(), OrderError> {
    let unsigned =
        current(controller, term, job, attempt, |tables, job| tables.prepare(job, node, term))?;
    let Some(UnsignedPrepare { mut launch, credential }) = unsigned.flatten() else {
        return Ok(());
    };
    launch.cred = Box::new(sealed(controller, credential).await?);
    let reply = ask(controller, node, &Message::RequestLaunchProlog(Box::new(launch))).await?;
    match return_code(&reply)? {
        Errno::SLURM_SUCCESS => Err(OrderError::InProgress),
        TRY_AGAIN => Err(OrderError::NotReady),
        errno => {
            tracing::warn!(target: AGENT, job = job.0, "{node} refused to get ready: {errno}");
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
        allocations::tell_steps(controller, term, job, attempt, node);
    }
    let kill = current(controller, term, job, attempt, |tables, job| {
        Box::new(tables.terminate(job, term))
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

/// Has a node end an attempt. An error until it confirmed that nothing is left.
async fn end<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    attempt: AttemptId,
    node: &NodeName,
    message: &Message,
) -> Result<(), OrderError> {
    let reply = ask(controller, node, message).await?;
    match return_code(&reply)? {
        Errno::ESLURMD_KILL_JOB_ALREADY_COMPLETE => {
            let at = controller.env().clock().wall();
            let node = node.clone();
            let done = Command::EpilogComplete { at, job, attempt, node, rc: 0 };
            commit(controller, &done).await
        }
        // The node reports when nothing is left; until then the order stays and is repeated.
        Errno::SLURM_SUCCESS => Err(OrderError::InProgress),
        errno => Err(OrderError::Refused(errno)),
    }
}

async fn deliver<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    attempt: AttemptId,
    nodes: &[NodeName],
    wanted: SignalTasks,
    sequence: u32,
) -> Result<(), OrderError> {
    for node in nodes {
        let reply = ask(controller, node, &Message::RequestSignalTasks(wanted)).await?;
        let errno = return_code(&reply)?;
        if errno != Errno::SLURM_SUCCESS {
            tracing::debug!(target: AGENT, job = job.0, "{node} did not signal: {errno}");
        }
    }
    commit(controller, &Command::SignalDelivered { job, attempt, sequence }).await
}

async fn suspend<E: Env>(
    controller: &Controller<E>,
    order: SuspendOrder,
    node: &NodeName,
) -> Result<(), OrderError> {
    let reply = ask(controller, node, &Message::RequestSuspendInt(order.message())).await?;
    match return_code(&reply)? {
        Errno::SLURM_SUCCESS => {
            let SuspendOrder { job, attempt, sequence, .. } = order;
            let (at, node) = (controller.env().clock().wall(), node.clone());
            commit(controller, &Command::SuspensionTold { at, job, attempt, node, sequence }).await
        }
        errno => Err(OrderError::Refused(errno)),
    }
}

/// Ends an attempt that a node may have and nobody wants.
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
    let kill = flurm_ctld::terminate_orphan(job.0, attempt.0, node, term, now);
    end(controller, job, attempt, node, &Message::RequestTerminateJob(Box::new(kill))).await
}
