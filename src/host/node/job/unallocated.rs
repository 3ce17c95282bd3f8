//! Steps of `srun --no-allocate`. Each is an attempt of its own, without prolog or epilog, which is
//! in the ledger only while it runs, so that signals and a restarted node daemon find it.

use std::net::IpAddr;

use flurm_ctld::Identity;
use flurm_node::access::Caller;
use flurm_node::launch::{
    LaunchError, SpankOrder, StepRequest, step_order, unallocated_credential, without_allocation,
};
use flurm_node::ledger::LaunchVerdict;
use flurm_rt::{Clock, Env};
use flurm_wire::records::LaunchTasks;
use flurm_wire::{Errno, Release};

use crate::node::job::attempts::{self, Attempt};
use crate::node::job::steps;
use crate::node::spank;
use crate::node::state::NodeDaemon;

/// Like [`steps::launch`], on the authority of the sender instead of a credential.
pub(super) async fn launch<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    launch: &LaunchTasks,
    Identity { uid, gid }: Identity,
    srun: IpAddr,
) -> Result<Errno, LaunchError> {
    let caller = Caller { uid, is_slurm_user: daemon.setup().auth().is_slurm_user(uid) };
    let now = daemon.env().clock().wall();
    let packed = launch.cred.release.unwrap_or(release);
    let body = match unallocated_credential(launch, packed, (caller, gid), now) {
        Ok(body) => body,
        Err(errno) => {
            tracing::warn!("refused a step of uid {uid} without an allocation: {errno}");
            return Ok(errno);
        }
    };
    let request = StepRequest { launch, credential: &body, release, caller, srun };
    let order = without_allocation(daemon.with_local(|local| step_order(local, request, now))?);
    let (job, attempt) = (order.job, daemon.attempt(order.job, order.attempt));
    let plugins = spank::order(daemon, |all| SpankOrder::of_step(all, &order, launch, &body)).await;
    if daemon.ledger().on_step(job, attempt.id) != LaunchVerdict::Start {
        return Ok(Errno::ESLURMD_STEP_EXISTS);
    }
    let errno = match daemon.save_ledger().await.and(plugins.map_err(Into::into)) {
        Ok(plugins) => steps::begin(&attempt, (&order, plugins.as_ref()), &body.id).await,
        Err(text) => {
            tracing::error!(job = job.0, "refused a step: {text}");
            Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR
        }
    };
    if errno != Errno::SLURM_SUCCESS {
        forget(&attempt).await;
    }
    Ok(errno)
}

/// Removes the files and the ledger entry of a step that has no processes.
pub(super) async fn forget<E: Env>(attempt: &Attempt<E>) {
    attempts::remove_dirs(attempt).await;
    attempt.daemon.ledger().forget(attempt.job, attempt.id);
    if let Err(text) = attempt.daemon.save_ledger().await {
        tracing::error!(job = attempt.job.0, "{text}");
    }
}
