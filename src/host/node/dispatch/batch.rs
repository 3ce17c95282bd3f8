//! The launch of a batch script.

use flurm_node::batch::BatchOrder;
use flurm_node::launch::{SpankOrder, batch_order, job_facts};
use flurm_node::ledger::LaunchVerdict;
use flurm_rt::Env;
use flurm_wire::launch_fields::{lease_of, names_other_spool, run_of, term_of};
use flurm_wire::records::BatchJobLaunch;
use flurm_wire::{Errno, Release};

use crate::log_target::NODE_RPC;
use crate::node::job::trace::OpenSpan;
use crate::node::job::{attempts, prolog};
use crate::node::register;
use crate::node::state::NodeDaemon;
use crate::node::trial::{orders, slurmctld};
use crate::task::detach;
use crate::trace::Phase;

pub(super) async fn launch_batch<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    mut launch: BatchJobLaunch,
) -> Errno {
    let is_slurmctld = Box::pin(orders::adapt(daemon, &mut launch.spank_job_env)).await;
    if !is_slurmctld && !register::accepts_launch(daemon, &launch.spank_job_env) {
        return Errno::EAGAIN;
    }
    if names_other_spool(&launch.spank_job_env, daemon.boot().record.spool_id()) {
        return register::refuse_other_run(daemon);
    }
    let release = launch.cred.release.unwrap_or(release);
    let opened = daemon.setup().auth().enclosed_credential(&launch.cred.credential, release);
    let mut credential = match opened {
        Ok(credential) => credential,
        Err(text) => {
            tracing::warn!(target: NODE_RPC, "refused a launch: {text}");
            return Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
        }
    };
    orders::complete_credential(daemon, &mut credential).await;
    let mut order = match daemon.with_local(|local| batch_order(local, &launch, &credential)) {
        Ok(order) => order,
        Err(error) => {
            tracing::warn!(target: NODE_RPC, "refused a launch: {error}");
            return error.errno();
        }
    };
    flurm_node::lease::mark(&mut order.environment, lease_of(&launch.spank_job_env).is_some());
    let (job, attempt, term) = (order.job, order.attempt, term_of(&launch.spank_job_env));
    let planted = flurm_base::planted::is("node_obeys_a_deposed_leader");
    let prepared = daemon.ledger().phase(job, attempt).is_some() && !planted;
    let known = prepared && !daemon.ledger().awaits_script(job, attempt);
    if !known && daemon.with_local(|local| flurm_node::launch::lacks_devices(local, &credential)) {
        tracing::error!(target: NODE_RPC, job = job.0, "refused a launch: a device is missing");
        return Errno::ESLURM_INVALID_GRES;
    }
    let plugins = |plugins| SpankOrder::of_batch(plugins, &launch, &credential);
    if !known
        && let Err(text) = attempts::write_order(daemon, &order, &credential.id, plugins).await
    {
        tracing::error!(target: NODE_RPC, job = job.0, "{text}");
        return Errno::ESLURMD_CREATE_BATCH_DIR_ERROR;
    }
    let facts = daemon.with_local(|local| job_facts(local, &credential, attempt, &order.work_dir));
    let facts = facts.with_job_control(&launch.spank_job_env).with_het_job(launch.het_job_id);
    if prolog::is_unprepared(&daemon.attempt(job, attempt)).await
        && let Err(text) = prolog::prepare(daemon, &facts).await
    {
        tracing::error!(target: NODE_RPC, job = job.0, "{text}");
        return Errno::ESLURMD_CREATE_BATCH_DIR_ERROR;
    }
    let run = run_of(&launch.spank_job_env);
    let verdict = daemon.ledger().on_launch(term, run, job, attempt);
    act_on_launch(daemon, order, verdict).await
}

async fn act_on_launch<E: Env>(
    daemon: &NodeDaemon<E>,
    order: BatchOrder,
    verdict: LaunchVerdict,
) -> Errno {
    let (job, attempt, is_slurmctld) = (order.job, order.attempt, slurmctld(daemon).is_some());
    match verdict {
        LaunchVerdict::Start => {}
        LaunchVerdict::AlreadyLaunched => {
            flurm_base::sometimes!("a launch was repeated");
            return Errno::SLURM_SUCCESS;
        }
        LaunchVerdict::Stale | LaunchVerdict::Ended => {
            flurm_base::sometimes!("a stale launch was refused");
            tracing::info!(target: NODE_RPC, job = job.0, "refused to launch attempt {attempt}: {verdict:?}");
            return Errno::ESLURMD_CREDENTIAL_REVOKED;
        }
        LaunchVerdict::OtherRun => {
            flurm_base::sometimes!("a launch for an earlier run of a node was not obeyed");
            return register::refuse_other_run(daemon);
        }
        // slurmctld requeues the job for this error, and fails it for any other.
        LaunchVerdict::OlderAttemptEnding if is_slurmctld => return Errno::ESLURM_DUPLICATE_JOB_ID,
        LaunchVerdict::OlderAttemptEnding => return Errno::EAGAIN,
    }
    let span = OpenSpan::begin(&daemon.attempt(job, attempt));
    let started = record_and_start(daemon, &order).await;
    if let Some(span) = span {
        span.end(daemon, Phase::Start, started.as_ref().err().map(|(_, text)| text.as_str()));
    }
    let Err((errno, text)) = started else { return Errno::SLURM_SUCCESS };
    // The error reply keeps further jobs off this node. The completion report covers a lost reply.
    tracing::error!(target: NODE_RPC, job = job.0, "{text}");
    detach::<E>(daemon.counted(prolog::fail_launch(daemon.clone(), order, errno)));
    if is_slurmctld { Errno::SLURM_SUCCESS } else { errno }
}

/// Persists the ledger, then starts the script. Nothing starts unless it is durable.
async fn record_and_start<E: Env>(
    daemon: &NodeDaemon<E>,
    order: &BatchOrder,
) -> Result<(), (Errno, String)> {
    let forgets = flurm_base::planted::is("host_starts_before_it_remembers");
    if !forgets && let Err(text) = daemon.save_ledger().await {
        flurm_base::sometimes!("a node could not record a launch");
        return Err((Errno::ESLURMD_CREATE_BATCH_DIR_ERROR, text.to_string()));
    }
    tracing::info!(target: NODE_RPC, job = order.job.0, "launching attempt {} for uid {}", order.attempt, order.uid);
    let started = prolog::start_batch(daemon, order).await;
    started.map_err(|error| (Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR, error.to_string()))
}
