//! Launches and terminations on slurmd, which does not recognize a repeated order.
//!
//! A second batch launch runs the script twice or makes slurmd requeue the job, a second prolog
//! launch reports success at once, and a second time limit signals the job again. The leader
//! therefore remembers which orders may have arrived. A new leader assumes that of every
//! outstanding batch launch.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_base::{Span, Time};
use flurm_ctld::slurmd::{LaunchGate, may_be_starting, release_on};
use flurm_ctld::{UnsignedLaunch, UnsignedPrepare};
use flurm_model::{Cluster, EndCause, Launch, Order, prolog_flags};
use flurm_rt::Env;
use flurm_wire::{Errno, Message, Release};

use crate::controller::leader::agent::sign_credential;
use crate::controller::orders::{NodeOrder, OrderError, call_node, require_term, send_launch};
use crate::controller::rpc::allocations;
use crate::controller::state::Controller;
use crate::log_target::AGENT;
use crate::net::rpc::{RpcError, return_code};

/// Interval between terminations. slurmd sends its epilog report only once, so it can be lost.
const TERMINATE_AGAIN: Span = Span::secs(5);
/// Interval between prolog launches. slurmd repeats its report, so only its restart loses it.
const PREPARE_AGAIN: Span = Span::secs(120);

/// The orders that may have reached a slurmd during one term, and when. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Sent(Arc<Mutex<BTreeMap<Order, Time>>>);

impl Sent {
    /// Starts a term: an earlier leader may have sent any unconfirmed launch.
    pub(crate) fn inherited(cluster: &Cluster, now: Time) -> Self {
        let launch = |job: &flurm_model::Job| {
            let node = job.allocation.as_ref()?.batch_host().clone();
            Some((Order::Launch { job: job.id, attempt: job.attempt, node }, now))
        };
        let unconfirmed = cluster.launching();
        let begun = unconfirmed.filter(|job| !job.flags.has(flurm_model::JobFlags::CONFIGURING));
        Self(Arc::new(Mutex::new(begun.filter_map(launch).collect())))
    }

    /// Forgets completed orders. The launch of a suspended job is incomplete but not outstanding.
    pub(crate) fn prune(&self, outstanding: &[Order], cluster: &Cluster) {
        let open = LazyCell::new(|| BTreeSet::from_iter(outstanding));
        let is_complete = |order: &&Order| match order {
            Order::Launch { job, attempt, .. } => !cluster.job(*job).is_some_and(|job| {
                job.attempt == *attempt && matches!(job.launch, Launch::Needed { .. })
            }),
            _ => !open.contains(*order),
        };
        // The tries in flight need the lock, so it is not held while the state is read.
        let sent: Vec<Order> = self.0.lock().keys().cloned().collect();
        sent.iter().filter(is_complete).for_each(|order| _ = self.0.lock().remove(order));
    }
}

/// One try of an order to a slurmd.
pub(crate) struct Try<'a, E: Env> {
    target: NodeOrder<'a, E>,
    sent: &'a Sent,
    order: &'a Order,
    release: Release,
}

impl<'a, E: Env> Try<'a, E> {
    /// Returns `None` unless the order launches or terminates a job on a slurmd.
    pub(crate) fn of(
        controller: &'a Controller<E>,
        term: u64,
        sent: &'a Sent,
        order: &'a Order,
    ) -> Option<Self> {
        let (Order::Launch { job, attempt, node }
        | Order::Prepare { job, attempt, node }
        | Order::Terminate { job, attempt, node, .. }
        | Order::EndOrphan { job, attempt, node }) = order
        else {
            return None;
        };
        let release = release_on(controller.locked().cluster(), node)?;
        let target = NodeOrder { controller, term, job: *job, attempt: *attempt, node };
        Some(Self { target, sent, order, release })
    }

    /// Executes the order; `is_first` is false on a retry.
    pub(crate) async fn run(self, is_first: bool) -> Result<(), OrderError> {
        match self.order {
            Order::Launch { .. } => self.launch().await,
            Order::Prepare { .. } => self.prepare().await,
            Order::Terminate { cause, .. } => self.terminate(*cause, is_first).await,
            _ => self.end_orphan().await,
        }
    }

    fn sent_at(&self) -> Option<Time> {
        self.sent.0.lock().get(self.order).copied()
    }

    fn mark_sent(&self) {
        self.sent.0.lock().insert(self.order.clone(), self.target.now());
    }

    fn wait_since_sent(&self, interval: Span) -> Result<(), OrderError> {
        let now = self.target.now();
        match self.sent_at().is_some_and(|at| at <= now && now < at + interval) {
            true => Err(OrderError::InProgress),
            false => Ok(()),
        }
    }

    async fn send_launch(&self, request: &Message) -> Result<Message, OrderError> {
        send_launch(self.release, self.target.controller, self.target.node, request).await
    }

    async fn launch(&self) -> Result<(), OrderError> {
        let NodeOrder { controller, job, attempt, node, .. } = self.target;
        if let Some(sent_at) = self.sent_at() {
            self.await_registration(sent_at).await?;
            if self.may_be_starting()? {
                tracing::warn!(target: AGENT, job = job.0, "revoking an unconfirmed launch on {node}");
                return self.target.fail_launch(Errno::ESLURMD_CREDENTIAL_EXPIRED).await;
            }
        }
        let gate = self.target.current(|view, job| {
            view.slurmd_launch(job).filter(|_| matches!(job.launch, Launch::Needed { .. }))
        })?;
        let Some(gate) = gate.flatten() else { return Ok(()) };
        let LaunchGate::Open(UnsignedLaunch { mut launch, credential }) = gate else {
            return Err(OrderError::NotReady);
        };
        crate::controller::trace::export_to_script(controller, attempt, &mut launch.environment);
        launch.cred = sign_credential(controller, credential, self.release).await?.into();
        let reply = self.send_launch(&Message::RequestBatchJobLaunch(Box::new(launch))).await;
        if matches!(reply, Ok(_) | Err(OrderError::Rpc(RpcError::NoReply(_)))) {
            self.mark_sent();
        }
        match return_code(&reply?)? {
            Errno::ESLURM_DUPLICATE_JOB_ID => self.target.commit_launch(Errno::SLURM_SUCCESS).await,
            errno => self.target.commit_launch(errno).await,
        }
    }

    /// Fails until the node has registered `BatchStartTimeout` after a launch may have reached it.
    /// A registration that lists the job confirms the launch.
    async fn await_registration(&self, sent_at: Time) -> Result<(), OrderError> {
        let NodeOrder { controller, node, .. } = self.target;
        let due = sent_at + controller.setup().conf().times.batch_start_timeout;
        let registered = controller.locked().cluster().node(node).and_then(|node| node.registered);
        if registered.is_some_and(|at| due < at) {
            return Ok(());
        }
        call_node(controller, node, &Message::RequestNodeRegistrationStatus).await?;
        Err(OrderError::InProgress)
    }

    fn may_be_starting(&self) -> Result<bool, OrderError> {
        let has_prolog = !self.target.controller.setup().conf().paths.prolog.is_empty();
        let found = self.target.current(|view, job| {
            let is_needed = matches!(job.launch, Launch::Needed { .. });
            let mut job = job.clone();
            Arc::make_mut(&mut job.spec).batch = view.cluster.batch_of(&job.spec);
            is_needed && may_be_starting(&job, view.cluster.settings(), has_prolog)
        })?;
        Ok(found == Some(true))
    }

    async fn prepare(&self) -> Result<(), OrderError> {
        let NodeOrder { controller, node, .. } = self.target;
        self.wait_since_sent(PREPARE_AGAIN)?;
        let gate = self.target.current(|view, job| view.slurmd_prepare(job, node))?;
        let Some(gate) = gate.flatten() else { return Ok(()) };
        let LaunchGate::Open(UnsignedPrepare { mut launch, credential }) = gate else {
            return Err(OrderError::NotReady);
        };
        launch.cred = Box::new(sign_credential(controller, credential, self.release).await?);
        let request = Message::RequestLaunchProlog(Box::new(launch));
        let errno = return_code(&self.send_launch(&request).await?)?;
        // With `NoHold`, slurmd reports no completion.
        let reports = !controller.locked().cluster().settings().programs.has(prolog_flags::NO_HOLD);
        if errno == Errno::SLURM_SUCCESS && reports {
            self.mark_sent();
            return Err(OrderError::InProgress);
        }
        self.target.commit_prolog(errno).await
    }

    async fn terminate(&self, cause: EndCause, is_first: bool) -> Result<(), OrderError> {
        let controller = self.target.controller;
        if is_first && cause != EndCause::Finished {
            allocations::notify_steps(&self.target);
        }
        self.wait_since_sent(TERMINATE_AGAIN)?;
        let found = self.target.current(|view, job| view.slurmd_terminate(job))?;
        let Some((mut kill, credential)) = found else { return Ok(()) };
        kill.cred = Some(Box::new(sign_credential(controller, credential, self.release).await?));
        let kill = Box::new(kill);
        let request = match (cause, self.sent_at()) {
            (EndCause::TimeLimit, None) => Message::RequestKillTimelimit(kill),
            (EndCause::Preempted, None) => Message::RequestKillPreempted(kill),
            _ => Message::RequestTerminateJob(kill),
        };
        self.end(&request).await
    }

    async fn end_orphan(&self) -> Result<(), OrderError> {
        let NodeOrder { controller, term, job, attempt, node } = self.target;
        require_term(controller, term)?;
        // slurmd terminates by job ID. If a later attempt has the node, leave it to that one's end.
        let is_allocated = controller.with_tables(|view| {
            let later = view.cluster.job(job).filter(|job| job.attempt != attempt);
            let share = later.and_then(|job| job.allocation.as_ref()?.share(node));
            share.is_some_and(flurm_model::NodeAllocation::is_open)
        });
        if is_allocated {
            return self.target.commit_end().await;
        }
        self.wait_since_sent(TERMINATE_AGAIN)?;
        let mut kill =
            flurm_ctld::terminate_orphan(job.0, attempt.0, node, term, self.target.now());
        kill.spank_job_env.clear();
        self.end(&Message::RequestTerminateJob(Box::new(kill))).await
    }

    async fn end(&self, request: &Message) -> Result<(), OrderError> {
        let result = self.target.end(request).await;
        if matches!(result, Err(OrderError::InProgress)) {
            self.mark_sent();
        }
        result
    }
}
