//! `REQUEST_FORWARD_DATA`: routes PMI2 data from srun, and PMIx data from other nodes, to a step
//! daemon.

use flurm_base::JobId;
use flurm_ctld::Identity;
use flurm_node::pmix;
use flurm_node::step::StepOrder;
use flurm_rt::Env;
use flurm_wire::Errno;
use flurm_wire::messages::ForwardData;
use flurm_wire::pmi_launcher::addressee;

use crate::node::job::attempts::{self, Part};
use crate::node::job::steps::owns;
use crate::node::state::NodeDaemon;
use crate::spool::stepd_client;

/// Delivers the data to the addressed step daemon.
pub(crate) async fn forward<E: Env>(
    daemon: &NodeDaemon<E>,
    data: &ForwardData,
    caller: Identity,
) -> Errno {
    let socket = data.address.as_deref().unwrap_or_default();
    let pmix_step = pmix::addressee(socket);
    let Some((job, step)) = pmix_step.or_else(|| addressee(socket)) else {
        tracing::info!("cannot forward data to unsupported address {socket:?}");
        return Errno::ESLURM_NOT_SUPPORTED;
    };
    let job = JobId(job);
    let Some(part) = find(daemon, job, step).await else {
        return Errno::ESLURMD_STEP_NOTRUNNING;
    };
    let is_allowed = match pmix_step {
        Some(_) => daemon.setup().auth().is_slurm_user(caller.uid),
        None => owns(daemon, &part.dir, caller).await,
    };
    if !is_allowed {
        tracing::warn!(job = job.0, "uid {} may not send PMI data to this step", caller.uid);
        return Errno::ESLURM_USER_ID_MISSING;
    }
    match stepd_client::forward_pmi(daemon.env(), &part.dir.socket(), &data.data.0).await {
        Ok(()) => Errno::SLURM_SUCCESS,
        Err(text) => {
            tracing::info!(job = job.0, "could not forward PMI data to a step: {text}");
            Errno::ESLURMD_STEP_NOTRUNNING
        }
    }
}

/// Finds a step, or this node's component of a heterogeneous step with these IDs.
async fn find<E: Env>(daemon: &NodeDaemon<E>, job: JobId, step: u32) -> Option<Part> {
    let live = daemon.live_attempts();
    if let Some(attempt) = live.iter().find(|attempt| attempt.job == job) {
        let part = attempt.step(step);
        if attempts::has(daemon, &part.dir.launch()).await {
            return Some(part);
        }
    }
    for attempt in live {
        for part in attempt.parts().await {
            if part.step.is_none_or(|number| flurm_base::steps::split(number).0 != step) {
                continue;
            }
            let order = attempts::decoded(daemon, &part.dir.launch(), StepOrder::decode).await;
            if order.is_some_and(|order| order.global_id() == (job, step)) {
                return Some(part);
            }
        }
    }
    None
}
