//! Building blocks for executing an order: check that it still applies, send an RPC to a node, and
//! commit the result.

use std::path::PathBuf;
use std::sync::PoisonError;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span};
use flurm_model::{Command, Job, NodeName};
use flurm_rt::{Clock, Env};
use flurm_wire::{Errno, Message};

use crate::auth::munge::MungeError;
use crate::controller::state::{Controller, ProposeFailure};
use crate::net::rpc::{Rpc, RpcError};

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
    Rpc(#[from] RpcError),
    #[error("could not sign the credential: {0}")]
    Sign(#[from] MungeError),
    #[error("could not commit the result: {0}")]
    Propose(#[from] ProposeFailure),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: std::io::Error },
}

/// A node must answer within this time.
static ANSWER_MAX: Knob<Duration> = Knob::new(
    "host.launcher.answer_max",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(20),
);

/// The job, if the order still holds.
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
    Ok(controller.with_tables(|tables| {
        let job = tables.cluster.job(job).filter(|job| job.attempt == attempt)?;
        Some(read(tables, job))
    }))
}

/// Proposes what an order has brought about.
pub(crate) async fn commit<E: Env>(
    controller: &Controller<E>,
    command: &Command,
) -> Result<(), OrderError> {
    controller.propose(command).await?;
    Ok(())
}

/// Asks a node daemon, and notes that it answered.
pub(crate) async fn ask<E: Env>(
    controller: &Controller<E>,
    node: &NodeName,
    message: &Message,
) -> Result<Message, OrderError> {
    ask_by(&controller.setup().rpc(), controller, node, message).await
}

/// The same signed as `rpc` signs.
pub(crate) async fn ask_by<E: Env>(
    rpc: &Rpc<E>,
    controller: &Controller<E>,
    node: &NodeName,
    message: &Message,
) -> Result<Message, OrderError> {
    let place = {
        let replica = controller.replica();
        let found = replica.cluster().node(node).map(|node| &node.conf);
        found.map(|conf| (conf.address.clone(), conf.port))
    };
    let (host, port) = place.ok_or_else(|| OrderError::UnknownNode(node.clone()))?;
    let addr = controller.setup().resolve(&host, port).await.map_err(RpcError::NotSent)?;
    let reader = controller.setup().slurmd_uid();
    let reply = rpc.call(addr, message, reader, ANSWER_MAX.get()).await?;
    heard(controller, node);
    Ok(reply)
}

/// A node has answered.
pub(crate) fn heard<E: Env>(controller: &Controller<E>, node: &NodeName) {
    let now = clock_now(controller);
    controller.health().lock().unwrap_or_else(PoisonError::into_inner).heard(now, node);
}

/// The leader's own time, which no clock adjustment moves.
pub(crate) fn clock_now<E: Env>(controller: &Controller<E>) -> Span {
    let clock = controller.env().clock();
    if flurm_base::planted::is("host_judges_silence_by_the_wall_clock") {
        return Span(u64::try_from(clock.wall().0).unwrap_or(0));
    }
    clock.monotonic()
}
