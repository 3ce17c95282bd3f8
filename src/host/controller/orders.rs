//! Building blocks for executing an order: check that it still applies, send an RPC to a node, and
//! commit the result.

use std::path::PathBuf;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span};
use flurm_model::{Command, Job, NodeName};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::{Errno, Message, Release};

use crate::auth::munge::MungeError;
use crate::controller::replica::isolate::is_discarded;
use crate::controller::state::{Controller, ProposeFailure};
use crate::net::rpc::{Rpc, RpcError, TRY_AGAIN, return_code};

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

/// Tries to commit a result on which `apply` panics, and the pause between them: an hour in all.
const COMMIT_TRIES_MAX: u32 = 720;
const COMMIT_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Applies `read` to the job. Returns `None` if `attempt` is not current, and fails if this replica
/// does not lead in `term`.
pub(crate) fn current<T>(
    controller: &Controller<impl Env>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    read: impl FnOnce(&flurm_ctld::ViewContext<'_>, &Job) -> T,
) -> Result<Option<T>, OrderError> {
    if controller.leading() != Some(term) {
        return Err(OrderError::NotLeader);
    }
    Ok(controller.with_tables(|view| {
        let job = view.cluster.job(job).filter(|job| job.attempt == attempt)?;
        Some(read(view, job))
    }))
}

/// Commits the result of an order. If `apply` panics on it, only the commit is repeated at first,
/// because the order may have sent a mail or a signal.
pub(crate) async fn commit<E: Env>(
    controller: &Controller<E>,
    command: &Command,
) -> Result<(), OrderError> {
    let term = controller.leading();
    for _ in 0..COMMIT_TRIES_MAX {
        if !is_discarded(&controller.propose(command).await?) {
            return Ok(());
        }
        E::Rt::sleep(COMMIT_RETRY_PAUSE).await;
        if controller.leading() != term {
            return Err(OrderError::NotLeader);
        }
    }
    Err(OrderError::Discarded)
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
        Ok(TRY_AGAIN | Errno::SLURM_PROTOCOL_VERSION_ERROR) => Err(OrderError::NotReady),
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
    let reply = rpc.call_in(release, addr, message, reader, RPC_TIMEOUT.get()).await;
    let reply = reply.inspect_err(|_| resolver.expire(&host))?;
    record_response(controller, node);
    Ok(reply)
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
        return Span(u64::try_from(clock.wall().0).unwrap_or(0));
    }
    clock.monotonic()
}
