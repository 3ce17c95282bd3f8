//! Delivers the signals of jobs and steps.
//!
//! A signal is split into one order per node, so a hung node delays no other. Each node gets the
//! signals of a job or step in sequence. Progress is not replicated: a new leader sends an
//! incomplete signal to all nodes again, and they recognize it by its [tag](signal_tag).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{Cluster, Command, NodeName, Operation, Order, SignalRequest, Step};
use flurm_rt::{Clock, Env};
use flurm_wire::messages::SignalTasks;
use flurm_wire::{BATCH_STEP, Errno, Message, StepId};

use crate::controller::orders::{NodeOrder, OrderError, call_node, commit};
use crate::controller::rpc::allocations::{self, SIGKILL};
use crate::controller::state::Controller;
use crate::log_target::AGENT;
use crate::net::rpc::return_code;
use crate::net::signal_tag;

/// One signal to a job, or to its `step`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Signal {
    job: JobId,
    attempt: AttemptId,
    step: Option<u32>,
    sequence: u32,
    number: u16,
    flags: u16,
}

impl Signal {
    fn of(order: &Order) -> Option<(Self, &[NodeName])> {
        let step = if let Order::SignalStep { step, .. } = order { Some(*step) } else { None };
        let (&Order::Signal { job, attempt, ref nodes, signal, flags, sequence }
        | &Order::SignalStep { job, attempt, ref nodes, signal, flags, sequence, .. }) = order
        else {
            return None;
        };
        Some((Self { job, attempt, step, sequence, number: signal, flags }, nodes))
    }

    fn order(self, nodes: Vec<NodeName>) -> Order {
        let Self { job, attempt, step, sequence, number: signal, flags } = self;
        match step {
            None => Order::Signal { job, attempt, nodes, signal, flags, sequence },
            Some(step) => Order::SignalStep { job, attempt, step, nodes, signal, flags, sequence },
        }
    }

    fn confirmation(self, at: Time) -> Command {
        let Self { job, attempt, step, sequence, .. } = self;
        match step {
            None => Operation::SignalDelivered { job, attempt, sequence }.at(at),
            Some(step) => Operation::StepSignalDelivered { job, attempt, step, sequence }.at(at),
        }
    }

    /// Returns the replicated request, while it is outstanding.
    fn request(self, cluster: &Cluster) -> Option<&SignalRequest> {
        let requests = match self.step {
            None => &cluster.job(self.job).filter(|job| job.attempt == self.attempt)?.signals,
            Some(step) => &cluster.step(self.job, step)?.signals,
        };
        requests.iter().find(|request| request.sequence == self.sequence)
    }

    fn message(self, cluster: &Cluster, node: &NodeName) -> SignalTasks {
        let step_id = match self.step {
            None => StepId::step(self.job.0, BATCH_STEP),
            Some(step) => StepId::numbered(self.job.0, step),
        };
        let step_id = step_id.with_sluid(self.attempt.0);
        let mut message = SignalTasks { step_id, flags: self.flags, signal: self.number };
        // SIGKILL is idempotent, and its reply must tell whether the step exists now.
        if self.number != SIGKILL
            && flurm_ctld::slurmd::release_on(cluster, node).is_none()
            && let Some(request) = self.request(cluster)
        {
            signal_tag::put(&mut message, request);
        }
        message
    }
}

/// The nodes that have yet to acknowledge each signal, during one term. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Signals(Arc<Mutex<BTreeMap<Signal, BTreeSet<NodeName>>>>);

impl Signals {
    /// Replaces each signal by an order for every node on which it is next. An order without a node
    /// commits a signal that no node waits for.
    pub(super) fn split(&self, outstanding: Vec<Order>) -> Vec<Order> {
        let mut orders = Vec::with_capacity(outstanding.len());
        let (mut open, mut busy) = (BTreeSet::new(), BTreeSet::new());
        for order in outstanding {
            let Some((signal, nodes)) = Signal::of(&order) else {
                orders.push(order);
                continue;
            };
            open.insert(signal);
            let nodes: BTreeSet<NodeName> = nodes.iter().cloned().collect();
            let mut all = self.0.lock();
            let waiting = all.entry(signal).or_insert_with(|| nodes.clone());
            waiting.retain(|node| nodes.contains(node));
            if waiting.is_empty() {
                orders.push(signal.order(Vec::new()));
            }
            for node in waiting.iter() {
                if busy.insert((signal.job, signal.step, node.clone())) || signal.number == SIGKILL
                {
                    orders.push(signal.order(vec![node.clone()]));
                }
            }
        }
        self.0.lock().retain(|signal, _| open.contains(signal));
        orders
    }

    /// Whether an order from [`Self::split`] still applies.
    pub(super) fn is_outstanding(order: &Order, cluster: &Cluster) -> bool {
        match Signal::of(order) {
            Some((signal, _)) => signal.request(cluster).is_some(),
            None => cluster.is_outstanding(order),
        }
    }

    /// Sends a signal to the node of `order`, and commits its delivery if that was the last one.
    pub(super) async fn deliver<E: Env>(
        &self,
        controller: &Controller<E>,
        order: &Order,
    ) -> Result<(), OrderError> {
        let Some((signal, nodes)) = Signal::of(order) else { return Err(OrderError::Obsolete) };
        let mut is_last = nodes.is_empty();
        if let Some(node) = nodes.first()
            && self.awaits(signal, node)
        {
            send(controller, signal, node).await?;
            let mut all = self.0.lock();
            is_last = all.get_mut(&signal).is_some_and(|left| left.remove(node) && left.is_empty());
        }
        if is_last {
            commit(controller, &signal.confirmation(controller.env().clock().wall())).await
        } else {
            Ok(())
        }
    }

    fn awaits(&self, signal: Signal, node: &NodeName) -> bool {
        self.0.lock().get(&signal).is_some_and(|waiting| waiting.contains(node))
    }
}

/// Sends a node the SIGKILLs for steps that were accepted before their job ended, so that they precede
/// its termination.
pub(super) async fn kill_steps<E: Env>(order: &NodeOrder<'_, E>) -> Result<(), OrderError> {
    let NodeOrder { controller, job, attempt, node, .. } = *order;
    let kills = order.current(|view, _| {
        let steps = view.cluster.steps_of(job).into_iter().flat_map(|it| it.running.values());
        let kill = |step: &Step| {
            let &SignalRequest { sequence, signal: number, flags, .. } =
                step.signals.iter().find(|request| request.signal == SIGKILL)?;
            step.parts.iter().find(|part| !part.ended && part.node == *node)?;
            Some(Signal { job, attempt, step: Some(step.number), sequence, number, flags })
        };
        steps.filter_map(kill).collect::<Vec<_>>()
    })?;
    for signal in kills.unwrap_or_default() {
        send(controller, signal, node).await?;
    }
    Ok(())
}

async fn send<E: Env>(
    controller: &Controller<E>,
    signal: Signal,
    node: &NodeName,
) -> Result<(), OrderError> {
    let message = signal.message(controller.locked().cluster(), node);
    let reply = call_node(controller, node, &Message::RequestSignalTasks(message)).await?;
    let Signal { job, attempt, step, number, .. } = signal;
    let has_ended = controller.locked().cluster().job(job).is_some_and(|job| job.end.is_some());
    match (return_code(&reply)?, step) {
        (Errno::SLURM_SUCCESS, _) => Ok(()),
        (Errno::EAGAIN, _) => Err(OrderError::NotReady),
        // A job's termination completes its steps, once their task epilogs have ended.
        (Errno::ESLURMD_STEP_NOTRUNNING, Some(step)) if number == SIGKILL && !has_ended => {
            flurm_base::sometimes!("a step was killed that never came to its node");
            allocations::complete_on_node(controller, job, attempt, step, node).await
        }
        (errno, _) => {
            tracing::debug!(target: AGENT, job = job.0, step, "{node} could not deliver signal {number}: {errno}");
            Ok(())
        }
    }
}
