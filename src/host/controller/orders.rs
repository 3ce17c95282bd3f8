//! Building blocks for executing an order: check that it still applies, send an RPC to a node, and
//! commit the result.

use std::path::PathBuf;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span, Time};
use flurm_model::{Command, Job, NodeBase, NodeName};
use flurm_model::{NodeFlags, Operation};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::{Errno, Message, Release};

use crate::auth::munge::MungeError;
use crate::controller::replica::isolate::is_discarded;
use crate::controller::state::{Controller, ProposeFailure};
use crate::log_target::AGENT;
use crate::net::rpc::{Rpc, RpcError, return_code};

/// The reason an order is not complete. The agent retries it while it is outstanding.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OrderError {
    #[error("no longer the leader")]
    NotLeader,
    #[error("the order is obsolete, or leadership was lost")]
    Obsolete,
    #[error("the node is not ready yet")]
    NotReady,
    #[error("in progress on the node")]
    InProgress,
    #[error("refused by the node: {0}")]
    Refused(Errno),
    #[error("node {0} no longer exists")]
    UnknownNode(NodeName),
    #[error(transparent)]
    Unresolved(std::io::Error),
    #[error(transparent)]
    Rpc(#[from] RpcError),
    #[error("could not sign the credential: {0}")]
    Sign(#[from] MungeError),
    #[error("could not commit the result: {0}")]
    Propose(#[from] ProposeFailure),
    #[error("apply panics on the result")]
    Discarded,
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: std::io::Error },
}

/// Timeout for an RPC to a node.
static RPC_TIMEOUT: Knob<Duration> = Knob::new(
    "host.launcher.answer_max",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(20),
);
/// A node confirms a suspension only after its pause between SIGTSTP and SIGSTOP, which each retry repeats.
const SUSPEND_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// Tries to commit a result on which `apply` panics, and the pause between them: an hour in all.
const COMMIT_TRIES_MAX: u32 = 720;
const COMMIT_RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The pause after Raft has refused a proposal.
const PROPOSAL_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// An order to launch or terminate an attempt on one node, whichever daemon runs there.
pub(crate) struct NodeOrder<'a, E: Env> {
    pub(crate) controller: &'a Controller<E>,
    pub(crate) term: u64,
    pub(crate) job: JobId,
    pub(crate) attempt: AttemptId,
    pub(crate) node: &'a NodeName,
}

impl<E: Env> NodeOrder<'_, E> {
    pub(crate) fn now(&self) -> Time {
        self.controller.env().clock().wall()
    }

    /// Calls [`current`] for the order's attempt.
    pub(crate) fn current<T>(
        &self,
        read: impl FnOnce(&flurm_ctld::ViewContext<'_>, &Job) -> T,
    ) -> Result<Option<T>, OrderError> {
        current(self.controller, self.term, self.job, self.attempt, read)
    }

    /// Commits the node's reply to a batch launch.
    pub(crate) async fn commit_launch(&self, errno: Errno) -> Result<(), OrderError> {
        let (job, attempt, node) = (self.job, self.attempt, self.node.clone());
        if errno != Errno::SLURM_SUCCESS {
            tracing::warn!(target: AGENT, job = job.0, "{node} refused the launch: {errno}");
            return self.fail_launch(errno).await;
        }
        let confirmed = Operation::LaunchConfirmed { job, attempt, node }.at(self.now());
        commit(self.controller, &confirmed).await
    }

    pub(crate) async fn fail_launch(&self, errno: Errno) -> Result<(), OrderError> {
        let (at, job, attempt, node) = (self.now(), self.job, self.attempt, self.node.clone());
        let failed = Operation::LaunchFailed { job, attempt, node, errno: errno.0 }.at(at);
        commit(self.controller, &failed).await
    }

    /// Commits the result of a prolog launch for which the node sends no report.
    pub(crate) async fn commit_prolog(&self, errno: Errno) -> Result<(), OrderError> {
        let (at, job, attempt, node) = (self.now(), self.job, self.attempt, self.node.clone());
        let prepared = Operation::NodePrepared { job, attempt, node, errno: errno.0 }.at(at);
        commit(self.controller, &prepared).await
    }

    /// Commits that the attempt is gone from the node.
    pub(crate) async fn commit_end(&self) -> Result<(), OrderError> {
        let (at, job, attempt, node) = (self.now(), self.job, self.attempt, self.node.clone());
        commit(self.controller, &Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at))
            .await
    }

    /// Sends a termination RPC. Succeeds only once the node confirms that the attempt is gone.
    pub(crate) async fn end(&self, message: &Message) -> Result<(), OrderError> {
        let reply = call_node(self.controller, self.node, message).await?;
        match return_code(&reply)? {
            Errno::ESLURMD_KILL_JOB_ALREADY_COMPLETE => self.commit_end().await,
            // The node reports when cleanup is complete; until then the order is retried.
            Errno::SLURM_SUCCESS => Err(OrderError::InProgress),
            errno => Err(OrderError::Refused(errno)),
        }
    }
}

/// Fails unless this replica leads in `term`.
pub(crate) fn require_term(controller: &Controller<impl Env>, term: u64) -> Result<(), OrderError> {
    (controller.leading() == Some(term)).then_some(()).ok_or(OrderError::NotLeader)
}

/// Applies `read` to the job. Returns `None` if `attempt` is not current, and fails if this replica
/// does not lead in `term`.
pub(crate) fn current<T>(
    controller: &Controller<impl Env>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    read: impl FnOnce(&flurm_ctld::ViewContext<'_>, &Job) -> T,
) -> Result<Option<T>, OrderError> {
    require_term(controller, term)?;
    Ok(controller.with_tables(|view| {
        let job = view.cluster.job(job).filter(|job| job.attempt == attempt)?;
        Some(read(view, job))
    }))
}

/// Commits the result of an order. If that fails while this replica leads, as when its followers are
/// slow or `apply` panics, only the commit is repeated at first: the order may have sent a mail or run a program.
pub(crate) async fn commit<E: Env>(
    controller: &Controller<E>,
    command: &Command,
) -> Result<(), OrderError> {
    let term = controller.leading();
    let mut error = OrderError::Discarded;
    for _ in 0..COMMIT_TRIES_MAX {
        error = match controller.propose(command).await {
            Ok(reply) if is_discarded(&reply) => OrderError::Discarded,
            Ok(_) => return Ok(()),
            Err(failure)
                if failure == ProposeFailure::TooLarge
                    || term.is_none()
                    || controller.leading() != term =>
            {
                return Err(failure.into());
            }
            Err(failure) => failure.into(),
        };
        let is_discarded = matches!(error, OrderError::Discarded);
        E::Rt::sleep(if is_discarded { COMMIT_RETRY_PAUSE } else { PROPOSAL_RETRY_PAUSE }).await;
        if controller.leading() != term {
            return Err(OrderError::NotLeader);
        }
    }
    Err(error)
}

/// Sends an RPC to a node daemon. A reply counts towards the node's liveness.
pub(crate) async fn call_node<E: Env>(
    controller: &Controller<E>,
    node: &NodeName,
    message: &Message,
) -> Result<Message, OrderError> {
    call_node_with(&controller.setup().rpc(), controller, node, message).await
}

/// Like [`call_node`], but signs with the keys of `rpc`.
pub(crate) async fn call_node_with<E: Env>(
    rpc: &Rpc<E>,
    controller: &Controller<E>,
    node: &NodeName,
    message: &Message,
) -> Result<Message, OrderError> {
    let slurmd = flurm_ctld::slurmd::release_on(controller.locked().cluster(), node);
    match slurmd {
        Some(release) => {
            Box::pin(super::slurmd::call(release, rpc, controller, node, message)).await
        }
        None => call_node_in(Release::NEWEST, rpc, controller, node, message).await,
    }
}

/// Sends a batch or prolog launch in the protocol that it was built for, even if the node has
/// changed its daemon since. That daemon's refusal is [`OrderError::NotReady`], not a failed launch.
pub(crate) async fn send_launch<E: Env>(
    release: Release,
    controller: &Controller<E>,
    node: &NodeName,
    request: &Message,
) -> Result<Message, OrderError> {
    let reply = call_node_in(release, &controller.setup().rpc(), controller, node, request).await?;
    match return_code(&reply) {
        Ok(Errno::EAGAIN | Errno::SLURM_PROTOCOL_VERSION_ERROR) => Err(OrderError::NotReady),
        _ => Ok(reply),
    }
}

/// Sends the message as it is, in the protocol of `release`.
pub(crate) async fn call_node_in<E: Env>(
    release: Release,
    rpc: &Rpc<E>,
    controller: &Controller<E>,
    node: &NodeName,
    message: &Message,
) -> Result<Message, OrderError> {
    let endpoint = {
        let replica = controller.locked();
        let found = replica.cluster().node(node).map(|node| &node.conf);
        found.map(|conf| (conf.address.clone(), conf.port))
    };
    let (host, port) = endpoint.ok_or_else(|| OrderError::UnknownNode(node.clone()))?;
    let resolver = controller.setup().resolver();
    let addr = resolver.resolve(&host, port).await.map_err(OrderError::Unresolved)?;
    let reader = controller.setup().slurmd_uid();
    let timeout = match message {
        Message::RequestSuspendInt(_) => RPC_TIMEOUT.get().max(SUSPEND_TIMEOUT_MIN),
        _ => RPC_TIMEOUT.get(),
    };
    let reply = rpc.call_in(release, addr, message, reader, timeout).await;
    let reply = reply.inspect_err(|_| resolver.expire(&host))?;
    record_response(controller, node);
    Ok(reply)
}

/// Returns the nodes that a request to all of them goes to, those that respond first.
pub(crate) fn broadcast_nodes<E: Env>(controller: &Controller<E>) -> Vec<NodeName> {
    let cluster = controller.cluster();
    let off = NodeFlags::POWERED_DOWN | NodeFlags::POWERING_DOWN;
    let is_cloud_off = |flags: NodeFlags| flags.has(NodeFlags::CLOUD) && flags.0 & off != 0;
    let nodes = cluster.nodes().filter(|node| node.base != NodeBase::Future);
    let mut nodes: Vec<_> = nodes.filter(|node| !is_cloud_off(node.flags)).collect();
    nodes.sort_by_key(|node| !node.is_responding());
    nodes.into_iter().map(|node| node.conf.name.clone()).collect()
}

/// Records that a node responded.
pub(crate) fn record_response<E: Env>(controller: &Controller<E>, node: &NodeName) {
    let now = clock_now(controller);
    controller.health().lock().heard(now, node);
}

/// Returns the time for liveness tracking: monotonic, so clock adjustments cannot affect it.
pub(crate) fn clock_now<E: Env>(controller: &Controller<E>) -> Span {
    let clock = controller.env().clock();
    if flurm_base::planted::is("host_judges_silence_by_the_wall_clock") {
        return Span(u64::try_from(clock.wall().micros()).unwrap_or(0));
    }
    clock.monotonic()
}
