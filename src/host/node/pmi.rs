//! Bytes for step daemons: of srun, whose plugin mpi/pmi2 sends them, and of the step daemons of the
//! same step on other nodes.

use flurm_base::JobId;
use flurm_ctld::Identity;
use flurm_node::pmix;
use flurm_rt::Env;
use flurm_wire::Errno;
use flurm_wire::messages::ForwardData;
use flurm_wire::pmi_launcher::addressee;

use crate::node::NodeDaemon;
use crate::node::job::attempts::{self, Part};
use crate::node::job::steps::owns;
use crate::stepd::socket;

/// Hands the bytes to the step daemon that they are for.
pub(crate) async fn forward<E: Env>(
    daemon: &NodeDaemon<E>,
    data: &ForwardData,
    asker: Identity,
) -> Errno {
    let socket = data.address.as_deref().unwrap_or_default();
    let of_daemons = pmix::addressee(socket);
    let Some((job, step)) = of_daemons.or_else(|| addressee(socket)) else {
        tracing::info!("bytes for {socket:?} are not served");
        return Errno::ESLURM_NOT_SUPPORTED;
    };
    let job = JobId(job);
    let live = daemon.ledger().live().find(|(id, ..)| *id == job).map(|(_, attempt, _)| attempt);
    let Some(attempt) = live else { return Errno::ESLURM_INVALID_JOB_ID };
    let part = Part::of_step(daemon, job, attempt, step);
    if !attempts::has(daemon, &part.folder.launch()).await {
        return Errno::ESLURMD_STEP_NOTRUNNING;
    }
    let may_speak = match of_daemons {
        Some(_) => daemon.setup().auth().is_slurm_user(asker.uid),
        None => owns(daemon, &part.folder, asker).await,
    };
    if !may_speak {
        tracing::warn!(job = job.0, "uid {} may not speak to a step", asker.uid);
        return Errno::ESLURM_USER_ID_MISSING;
    }
    match socket::pass_on(daemon.env(), &part.folder.socket(), &data.data.0).await {
        Ok(()) => Errno::SLURM_SUCCESS,
        Err(text) => {
            tracing::info!(job = job.0, "could not speak to a step: {text}");
            Errno::ESLURMD_STEP_NOTRUNNING
        }
    }
}
