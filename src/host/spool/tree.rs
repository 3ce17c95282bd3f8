//! Sends a step's completions to this node's [`Parent`], in steps that may include slurmd nodes.

use std::io;
use std::time::Duration;

use flurm_node::trial::{Parent, adapt_step_complete};
use flurm_rt::{AsyncRuntime, Env, Fs};
use flurm_wire::messages::StepComplete;
use flurm_wire::{Errno, Message};

use crate::log_target::COMPLETION_REPORT;
use crate::net::rpc::RpcError;
use crate::net::rpc::return_code;
use crate::setup::Setup;
use crate::spool::{AttemptDir, RECORD_MAX};

/// Maximum tries; the step may not have started on the parent yet.
const TRIES_MAX: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// Why a step's completion did not reach the parent node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReportError {
    #[error("it is not in slurm.conf")]
    UnknownNode,
    #[error("{0}")]
    Refused(Errno),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Rpc(#[from] RpcError),
}

/// Returns whether the step has a parent here that has accepted `end`. Otherwise the caller must
/// send it to the controllers.
pub(crate) async fn send_to_parent<E: Env>(
    setup: &Setup<E>,
    of_attempt: &AttemptDir,
    end: &StepComplete,
) -> bool {
    let path = of_attempt.parent(end.step_id.number());
    let record = setup.env().fs().read(&path, RECORD_MAX).await.unwrap_or_default();
    let Ok(parent) = Parent::decode(&record) else { return false };
    let sent = send(setup, &parent, end.clone()).await;
    if let Err(text) = &sent {
        tracing::info!(target: COMPLETION_REPORT, job = end.step_id.job_id, "could not report a step's completion to {}: {text}", parent.node);
    }
    sent.is_ok()
}

async fn send<E: Env>(
    setup: &Setup<E>,
    parent: &Parent,
    mut end: StepComplete,
) -> Result<(), ReportError> {
    let (conf, controllers) = (setup.conf(), setup.controllers());
    let node = conf.node(&parent.node).ok_or(ReportError::UnknownNode)?;
    let addr = setup.resolver().resolve(&node.addr, node.port).await?;
    controllers.reload().await;
    adapt_step_complete(&controllers.controller(), &mut end);
    let message = Message::RequestStepComplete(Box::new(end));
    let (rpc, wait) = (setup.rpc(), setup.message_timeout().duration());
    let mut errno = Errno::SLURM_ERROR;
    for _ in 0..TRIES_MAX {
        let reply = rpc.call_in(parent.release(), addr, &message, setup.slurmd_uid(), wait).await;
        errno = reply.and_then(|reply| return_code(&reply))?;
        if errno == Errno::SLURM_SUCCESS {
            return Ok(());
        }
        E::Rt::sleep(RETRY_PAUSE).await;
    }
    Err(ReportError::Refused(errno))
}
