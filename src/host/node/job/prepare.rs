//! `REQUEST_LAUNCH_PROLOG` (`PrologFlags=Alloc`): runs the prolog when a job is allocated, starts
//! the extern step (`Contain`), and reports to the controllers.
//!
//! A repeated request skips completed work and reports again.

use flurm_base::{AttemptId, JobId};
use flurm_model::{LeaseTerms, prolog_flags};
use flurm_node::launch::{SpankOrder, extern_step_order, job_facts};
use flurm_node::ledger::LaunchVerdict;
use flurm_rt::Env;
use flurm_wire::launch_fields::{lease_of, names_other_spool, run_of, term_of};
use flurm_wire::records::{CredentialBody, PrologLaunch};
use flurm_wire::{EXTERN_STEP, Errno, Release};

use crate::node::job::attempts::{self, Attempt};
use crate::node::job::{programs, prolog, steps};
use crate::node::state::NodeDaemon;
use crate::node::trial::{orders, tree};
use crate::node::{lease, register, spank};
use crate::spool::plugins::died_in_callback;
use crate::task::detach;

/// Accepts the request. The result is reported separately, because a prolog may run for long.
pub(crate) async fn launch_prolog<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    mut launch: PrologLaunch,
) -> Errno {
    let is_slurmctld = Box::pin(orders::adapt(daemon, &mut launch.spank_job_env)).await;
    if !is_slurmctld && !register::accepts_launch(daemon, &launch.spank_job_env) {
        return Errno::EAGAIN;
    }
    if names_other_spool(&launch.spank_job_env, daemon.boot().record.spool_id()) {
        return register::refuse_other_run(daemon);
    }
    let mut body = match daemon.setup().auth().enclosed_credential(&launch.cred, release) {
        Ok(body) => body,
        Err(text) => {
            tracing::warn!("refused a prolog launch: {text}");
            return Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
        }
    };
    orders::complete_credential(daemon, &mut body).await;
    let (job, id) = (JobId(body.step_id.job_id), AttemptId(body.step_id.sluid));
    let attempt = daemon.attempt(job, id);
    let work_dir = launch.work_dir.as_deref().unwrap_or("/");
    let facts = daemon.with_local(|local| job_facts(local, &body, id, work_dir));
    let facts = facts.with_job_control(&launch.spank_job_env).with_het_job(launch.het_job_id);
    if prolog::is_unprepared(&attempt).await
        && let Err(text) = prolog::prepare(daemon, &facts).await
    {
        tracing::error!(job = job.0, "{text}");
        return Errno::ESLURMD_CREATE_BATCH_DIR_ERROR;
    }
    let (term, run) = (term_of(&launch.spank_job_env), run_of(&launch.spank_job_env));
    let terms = lease_of(&launch.spank_job_env).map(LeaseTerms::parse);
    if terms == Some(None) {
        tracing::error!(job = job.0, "refused a prolog launch: its lease is unreadable");
        return Errno::ESLURM_NOT_SUPPORTED;
    }
    let verdict = daemon.ledger().on_prepare(term, run, job, id);
    match verdict {
        LaunchVerdict::Start | LaunchVerdict::AlreadyLaunched => {}
        LaunchVerdict::Stale | LaunchVerdict::Ended => return Errno::ESLURMD_CREDENTIAL_REVOKED,
        LaunchVerdict::OtherRun => return register::refuse_other_run(daemon),
        LaunchVerdict::OlderAttemptEnding => return Errno::EAGAIN,
    }
    if let Some(terms) = terms.flatten() {
        lease::enrol(daemon, (job, id), terms);
    }
    // Always save: an entry made by another request may not be durable yet. On failure the entry
    // stays until termination, since another request may have saved it and started processes.
    if let Err(text) = daemon.save_ledger().await {
        tracing::error!(job = job.0, "{text}");
        return Errno::ESLURMD_CREATE_BATCH_DIR_ERROR;
    }
    let parent = tree::parent(daemon, &body, release);
    tree::record(&attempt, EXTERN_STEP, parent.as_ref()).await;
    if daemon.begin_prepare(job, id) {
        detach::<E>(daemon.counted(prepare_and_report(attempt, launch, body)));
    }
    Errno::SLURM_SUCCESS
}

async fn prepare_and_report<E: Env>(
    attempt: Attempt<E>,
    launch: PrologLaunch,
    body: CredentialBody,
) {
    let (daemon, job) = (&attempt.daemon, attempt.job);
    let errno = match run_prolog_and_extern_step(&attempt, &launch, &body).await {
        Ok(()) => Errno::SLURM_SUCCESS,
        Err(errno) => errno,
    };
    if attempt.is_launched() && errno != Errno::ESLURMD_CREDENTIAL_REVOKED {
        prolog::report(&attempt, errno).await;
    }
    daemon.end_prepare(job, attempt.id);
}

/// Runs the prolog and starts the extern step. With `PrologFlags=RunInJob` the step comes first.
async fn run_prolog_and_extern_step<E: Env>(
    attempt: &Attempt<E>,
    launch: &PrologLaunch,
    body: &CredentialBody,
) -> Result<(), Errno> {
    let daemon = &attempt.daemon;
    if !lease::await_first(daemon, (attempt.job, attempt.id)).await {
        return Err(Errno::ESLURMD_CREDENTIAL_REVOKED);
    }
    let contains = daemon.setup().conf().prolog_flags & prolog_flags::CONTAIN != 0;
    let first = contains && programs::run_in_job(daemon);
    if first {
        begin_extern_step(daemon, launch, body).await?;
    }
    prolog::await_success(attempt).await?;
    if contains && !first {
        begin_extern_step(daemon, launch, body).await?;
    }
    Ok(())
}

/// Starts the extern step unless it exists, and waits for its step daemon.
async fn begin_extern_step<E: Env>(
    daemon: &NodeDaemon<E>,
    launch: &PrologLaunch,
    body: &CredentialBody,
) -> Result<(), Errno> {
    let mut order = match daemon.with_local(|local| extern_step_order(local, launch, body)) {
        Ok(order) => order,
        Err(error) => {
            tracing::warn!(job = body.step_id.job_id, "could not launch the extern step: {error}");
            return Err(error.errno());
        }
    };
    flurm_node::lease::mark(&mut order.environment, lease_of(&launch.spank_job_env).is_some());
    let attempt = daemon.attempt(order.job, order.attempt);
    let dir = attempt.dir().step(order.step);
    let plugins = spank::order(daemon, |plugins| SpankOrder::of_extern_step(plugins, &order, body));
    let plugins = plugins.await.map_err(|text| {
        tracing::error!(job = order.job.0, "could not launch the extern step: {text}");
        Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR
    })?;
    let begun = steps::begin(&attempt, (&order, plugins.as_ref()), &body.id).await;
    if !matches!(begun, Errno::SLURM_SUCCESS | Errno::ESLURMD_STEP_EXISTS) {
        return Err(begun);
    }
    attempts::wait_for_stepd_start(daemon, &dir).await;
    // The step lasts as long as the job, unless a required plugin has failed.
    let is_over = async {
        let ended = attempts::has(daemon, &dir.end()).await;
        ended
            || died_in_callback(daemon.env(), &dir).await
            || !attempts::has(daemon, &dir.launch()).await
    };
    if plugins.is_some() && is_over.await {
        return Err(Errno::ESLURMD_PROLOG_FAILED);
    }
    Ok(())
}
