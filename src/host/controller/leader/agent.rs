//! Executes outstanding orders, such as launches, terminations and signals.
//!
//! Orders derive from the replicated state. Each is retried until the node confirms it and the
//! confirmation is committed. At most one task works on an order at a time.
//!
//! Nothing here is durable. A new leader scans the state and finds the same orders, so an order is
//! delivered at least once. The node's [ledger](flurm_node::ledger) makes it take effect once, and
//! uses the order's term to reject a deposed leader.
//!
//! ```text
//!         scan                   room                    RPC
//! state --------> ready queue ---------> task in flight -----> node
//!   ^                  ^                    |      |
//!   |                  +---- back-off <-----+      | confirmed
//!   |                             failed           v
//!   +-------------------- apply <------------- proposal
//! ```
//!
//! A scan costs time for all outstanding orders, so scans are paced, and between them the ready
//! queue is drained as tasks end. A queued order is checked again before it is sent, because its job
//! may have been cancelled meanwhile. [`Deliveries`] bounds the orders in flight, separately for
//! nodes that do not respond.
//!
//! A slurmd has no ledger, so it cannot be sent the same launch blindly. [`Sent`] tracks the
//! launches that this leader or an earlier one may already have delivered to it.

use std::sync::Arc;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_ctld::{SuspendOrder, UnsignedLaunch, UnsignedPrepare};
use flurm_model::{Cluster, EndCause, NodeName, Operation, Order};
use flurm_rt::{AsyncRuntime, Clock, Env, Net, Select2};
use flurm_wire::records::{Credential, CredentialBody};
use flurm_wire::{Errno, Message, Release};

use crate::auth::munge::MungeError;
use crate::controller::leader::deliveries::Deliveries;
use crate::controller::leader::signals::Signals;
use crate::controller::leader::{burst_buffer, job_programs, mail, power, trigger};
use crate::controller::orders::{
    NodeOrder, OrderError, call_node, commit, require_term, send_launch,
};
use crate::controller::rpc::allocations;
use crate::controller::scan::{Pace, scan};
use crate::controller::slurmd::orders::{Sent, Try};
use crate::controller::state::Controller;
use crate::controller::trace;
use crate::log_target::AGENT;
use crate::net::rpc::return_code;
use crate::notify::Notify;
use crate::task::{contain_future, detach};

/// Interval between scans while the state does not change.
const SCAN_INTERVAL: Span = Span::secs(1);

/// Executes orders in the background until `term` ends. No job may start in `term` before this
/// returns, or its launch would count as inherited.
pub(crate) async fn begin<E: Env>(controller: &Controller<E>, term: u64) {
    let now = controller.env().clock().wall();
    let inherited = move |cluster: &Cluster| Sent::inherited(cluster, now);
    let to_slurmd = loop {
        match scan(controller, Cluster::order_sources, inherited).await {
            Some(sent) => break sent,
            None => E::Rt::sleep(SCAN_INTERVAL.duration()).await,
        }
    };
    let (signals, power, deliveries, ended, wake) = Default::default();
    let controller = controller.clone();
    let agent = Agent { controller, term, to_slurmd, signals, power, deliveries, ended, wake };
    detach::<E>(agent.run());
}

/// The state of one term's orders. Clones share it.
#[derive(Clone)]
struct Agent<E: Env> {
    controller: Controller<E>,
    term: u64,
    to_slurmd: Sent,
    signals: Signals,
    power: power::Running,
    /// Locked only by the agent's own task and by the scan that it waits for.
    deliveries: Arc<Mutex<Deliveries>>,
    /// The tries that have ended, and whether each completed its order.
    ended: Arc<Mutex<Vec<(Order, bool)>>>,
    /// Notified when a try ends.
    wake: Notify,
}

impl<E: Env> Agent<E> {
    async fn run(self) {
        let (controller, clock) = (&self.controller, self.controller.env().clock());
        let mut watch = controller.raft().watch();
        let (mut pace, mut scan_due) = (Pace::default(), Span(0));
        while controller.leading() == Some(self.term) {
            self.collect_ended();
            if self.scan_wait(scan_due, pace) == Span(0) {
                let _ = watch.current();
                let agent = self.clone();
                let refill = move |cluster: &Cluster| agent.refill(cluster);
                if pace.scan(controller, Cluster::order_sources, refill).await.is_none() {
                    E::Rt::sleep(SCAN_INTERVAL.duration()).await;
                }
                scan_due = clock.monotonic() + SCAN_INTERVAL;
            }
            self.start_ready();
            let wait = self.scan_wait(scan_due, pace).max(Span::millis(1));
            let woken = Box::pin(E::Rt::timeout(wait.duration(), Box::pin(self.wake.notified())));
            if scan_due == Span(0) {
                // Further changes cannot make the scan any earlier.
                let _ = woken.await;
                continue;
            }
            match E::Rt::select2(Box::pin(watch.changed()), woken).await {
                Select2::First(false) => return,
                Select2::First(true) => scan_due = Span(0),
                Select2::Second(_) => {}
            }
        }
    }

    /// Returns the time until the next scan, which is wanted at `due` or for a retry.
    fn scan_wait(&self, due: Span, pace: Pace) -> Span {
        let now = self.controller.env().clock().monotonic();
        let due = self.deliveries.lock().retry_at().map_or(due, |retry| retry.min(due));
        (due - now).max(pace.wait(now))
    }

    fn collect_ended(&self) {
        let now = self.controller.env().clock().monotonic();
        let ended = std::mem::take(&mut *self.ended.lock());
        let mut deliveries = self.deliveries.lock();
        ended.into_iter().for_each(|(order, is_done)| deliveries.finish(order, is_done, now));
    }

    fn refill(&self, cluster: &Cluster) {
        let outstanding = self.signals.split(cluster.outstanding().collect());
        self.to_slurmd.prune(&outstanding, cluster);
        let now = self.controller.env().clock().monotonic();
        let is_silent = |node: &NodeName| self.controller.health().lock().is_silent(node);
        self.deliveries.lock().refill(outstanding, now, &is_silent);
    }

    /// Starts a task for each ready order that there is room for.
    fn start_ready(&self) {
        let env = self.controller.env();
        let (now, pool) = (env.clock().monotonic(), env.net().connections_max());
        let applies =
            |order: &Order| Signals::is_outstanding(order, self.controller.locked().cluster());
        let started = self.deliveries.lock().start(now, pool, &applies);
        for (order, failures) in started {
            let agent = self.clone();
            detach::<E>(async move {
                let is_done = execute(&agent, &order, failures).await;
                if is_done || !flurm_base::planted::is("host_never_repeats_an_order") {
                    agent.ended.lock().push((order, is_done));
                    agent.wake.notify();
                }
            });
        }
    }
}

/// Tries an order once and returns whether it is complete or obsolete.
async fn execute<E: Env>(agent: &Agent<E>, order: &Order, failures: u32) -> bool {
    let (controller, term) = (&agent.controller, agent.term);
    tracing::debug!(target: AGENT, term, failures, "{order:?}");
    let began = trace::begin(controller);
    let work = async {
        match Try::of(controller, term, &agent.to_slurmd, order) {
            Some(on_slurmd) => Box::pin(on_slurmd.run(failures == 0)).await,
            None => dispatch(agent, order, failures).await,
        }
    };
    match contain_future(work).await {
        Ok(Ok(())) => {
            trace::executed(controller, began, order);
            return true;
        }
        Ok(Err(error)) => tracing::debug!(target: AGENT, failures, "{order:?}: {error}"),
        Err(panic) => tracing::error!(target: AGENT, "could not execute {order:?}: {panic}"),
    }
    false
}

/// Calls the handler for an order.
async fn dispatch<E: Env>(
    agent: &Agent<E>,
    order: &Order,
    failures: u32,
) -> Result<(), OrderError> {
    let (controller, term) = (&agent.controller, agent.term);
    let on = |job, attempt, node| NodeOrder { controller, term, job, attempt, node };
    match order {
        Order::Launch { job, attempt, node } => launch(&on(*job, *attempt, node)).await,
        Order::Prepare { job, attempt, node } => prepare(&on(*job, *attempt, node)).await,
        Order::Terminate { job, attempt, node, cause, .. } => {
            terminate(&on(*job, *attempt, node), *cause, failures == 0).await
        }
        Order::EndOrphan { job, attempt, node } => end_orphan(&on(*job, *attempt, node)).await,
        Order::Signal { .. } | Order::SignalStep { .. } => {
            agent.signals.deliver(controller, order).await
        }
        Order::Tell { job, attempt, news } => {
            allocations::send_notice(controller, term, *job, *attempt, *news, failures).await
        }
        Order::Mail { .. } | Order::Burst { .. } | Order::Trigger { .. } | Order::Power { .. }
            if controller.leading() != Some(term) =>
        {
            Err(OrderError::NotLeader)
        }
        Order::Mail { job, kind, written } => mail::send(controller, *job, *kind, *written).await,
        Order::Burst { job, turn } => burst_buffer::work(controller, *job, *turn).await,
        Order::Program { job, attempt, program } => {
            job_programs::run(controller, term, *job, *attempt, *program).await
        }
        Order::Trigger { run } => trigger::run(controller, *run).await,
        Order::Power { program, since, nodes } => {
            power::run(controller, &agent.power, *program, *since, nodes).await
        }
        Order::Suspend { job, attempt, node, resume, sequence } => {
            let (job, attempt, sequence, resume) = (*job, *attempt, *sequence, *resume);
            suspend(controller, SuspendOrder { job, attempt, sequence, resume }, node).await
        }
    }
}

async fn launch<E: Env>(order: &NodeOrder<'_, E>) -> Result<(), OrderError> {
    let NodeOrder { controller, term, attempt, node, .. } = *order;
    let unsigned = order.current(|view, job| view.launch(job, view.cluster.order_term(term)))?;
    let Some(UnsignedLaunch { mut launch, credential }) = unsigned.flatten() else { return Ok(()) };
    trace::export_to_script(controller, attempt, &mut launch.environment);
    launch.cred = sign_credential(controller, credential, Release::NEWEST).await?.into();
    let request = Message::RequestBatchJobLaunch(Box::new(launch));
    let reply = send_launch(Release::NEWEST, controller, node, &request).await?;
    order.commit_launch(return_code(&reply)?).await
}

/// Completes the user's identity in a job credential and signs it for `release`.
pub(crate) async fn sign_credential<E: Env>(
    controller: &Controller<E>,
    mut body: CredentialBody,
    release: Release,
) -> Result<Credential, MungeError> {
    crate::controller::passwd::complete(controller.setup(), &mut body.id).await;
    let reader = controller.setup().slurmd_uid();
    controller.setup().auth().sign_credential(body, release, reader).await
}

/// Sends `REQUEST_LAUNCH_PROLOG`. The order stays outstanding until the node reports completion.
async fn prepare<E: Env>(order: &NodeOrder<'_, E>) -> Result<(), OrderError> {
    let NodeOrder { controller, term, job, node, .. } = *order;
    let unsigned =
        order.current(|view, job| view.prepare(job, node, view.cluster.order_term(term)))?;
    let Some(UnsignedPrepare { mut launch, credential }) = unsigned.flatten() else {
        return Ok(());
    };
    super::leases::resolve_witnesses(controller, node, &mut launch.spank_job_env).await?;
    launch.cred = Box::new(sign_credential(controller, credential, Release::NEWEST).await?);
    let request = Message::RequestLaunchProlog(Box::new(launch));
    let reply = send_launch(Release::NEWEST, controller, node, &request).await?;
    match return_code(&reply)? {
        Errno::SLURM_SUCCESS => Err(OrderError::InProgress),
        errno => {
            tracing::warn!(target: AGENT, job = job.0, "{node} refused the prolog launch: {errno}");
            order.commit_prolog(errno).await
        }
    }
}

async fn terminate<E: Env>(
    order: &NodeOrder<'_, E>,
    cause: EndCause,
    is_first: bool,
) -> Result<(), OrderError> {
    if is_first && cause != EndCause::Finished {
        allocations::notify_steps(order);
    }
    if is_first && let Err(error) = Box::pin(super::signals::kill_steps(order)).await {
        tracing::debug!(target: AGENT, job = order.job.0, "could not kill a step: {error}");
    }
    let has_epilog = !order.controller.setup().conf().paths.epilog.is_empty();
    let kill = order.current(|view, job| {
        let term = view.cluster.order_term(order.term);
        Box::new(match has_epilog {
            true => view.terminate_with_epilog(job, term),
            false => view.terminate(job, term),
        })
    })?;
    let Some(kill) = kill else { return Ok(()) };
    let message = match cause {
        EndCause::TimeLimit => Message::RequestKillTimelimit(kill),
        EndCause::Preempted => Message::RequestKillPreempted(kill),
        EndCause::Finished | EndCause::Killed => Message::RequestTerminateJob(kill),
    };
    order.end(&message).await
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
            commit(controller, &Operation::SuspendConfirmed { job, attempt, node, sequence }.at(at))
                .await
        }
        errno => Err(OrderError::Refused(errno)),
    }
}

/// Terminates an orphaned attempt that may still run on a node.
async fn end_orphan<E: Env>(order: &NodeOrder<'_, E>) -> Result<(), OrderError> {
    let NodeOrder { controller, term, job, attempt, node } = *order;
    require_term(controller, term)?;
    let now = order.now();
    let term = controller.locked().cluster().order_term(term);
    let kill = flurm_ctld::terminate_orphan(job.0, attempt.0, node, term, now);
    order.end(&Message::RequestTerminateJob(Box::new(kill))).await
}
