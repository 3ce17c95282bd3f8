//! `REQUEST_LAUNCH_PROLOG` (`PrologFlags=Alloc`): runs the prolog when a job is allocated, starts
//! the extern step (`Contain`), and reports to the controllers.
//!
//! A repeated request skips completed work and reports again.

use flurm_base::{AttemptId, Hostlist, JobId};
use flurm_model::prolog_flags;
use flurm_node::binding::Binding;
use flurm_node::ledger::{LaunchVerdict, Phase};
use flurm_node::step::{Mpi, StepOrder, X11Forwarding};
use flurm_rt::Env;
use flurm_wire::launch_fields::{CLIENT_ENTRY, run_of, term_of};
use flurm_wire::records::{CredentialBody, PrologComplete, PrologLaunch};
use flurm_wire::{EXTERN_STEP, Errno, JobRef, Message, Release, StepId};

use crate::net::rpc::TRY_AGAIN;
use crate::node::NodeDaemon;
use crate::node::job::attempts;
use crate::node::job::programs;
use crate::node::job::prolog;
use crate::node::job::steps;
use crate::node::resources::cgroup;
use crate::spool::report::send_until_acknowledged;
use crate::task::detach;

/// Accepts the request. The result is reported separately, because a prolog may run for long.
pub(crate) async fn launch_prolog<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    launch: PrologLaunch,
) -> Errno {
    if !daemon.registrar().is_registered() {
        return TRY_AGAIN;
    }
    let body = match daemon.setup().auth().enclosed_credential(&launch.cred, release) {
        Ok(body) => body,
        Err(text) => {
            tracing::warn!("refused a prolog launch: {text}");
            return Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
        }
    };
    let (job, attempt) = (JobId(body.step_id.job_id), AttemptId(body.step_id.sluid));
    let facts = crate::node::resources::gres::job_facts(
        daemon,
        &body,
        attempt,
        launch.work_dir.as_deref().unwrap_or("/"),
    );
    if prolog::is_unprepared(daemon, job, attempt).await
        && let Err(text) = prolog::prepare(daemon, &facts).await
    {
        tracing::error!(job = job.0, "{text}");
        return Errno::ESLURMD_CREATE_BATCH_DIR_ERROR;
    }
    let (term, run) = (term_of(&launch.spank_job_env), run_of(&launch.spank_job_env));
    let verdict = daemon.ledger().on_prepare(term, run, job, attempt);
    match verdict {
        LaunchVerdict::Start | LaunchVerdict::AlreadyLaunched => {}
        LaunchVerdict::Stale | LaunchVerdict::Ended => return Errno::ESLURMD_CREDENTIAL_REVOKED,
        LaunchVerdict::OtherRun | LaunchVerdict::OlderAttemptEnding => return TRY_AGAIN,
    }
    // Always save: an entry made by another request may not be durable yet. On failure the entry
    // stays until termination, since another request may have saved it and started processes.
    if let Err(text) = daemon.save_ledger().await {
        tracing::error!(job = job.0, "{text}");
        return Errno::ESLURMD_CREATE_BATCH_DIR_ERROR;
    }
    if daemon.begin_prepare(job, attempt) {
        detach::<E>(prepare_and_report(daemon.clone(), launch, body));
    }
    Errno::SLURM_SUCCESS
}

async fn prepare_and_report<E: Env>(
    daemon: NodeDaemon<E>,
    launch: PrologLaunch,
    body: CredentialBody,
) {
    let (job, attempt) = (JobId(body.step_id.job_id), AttemptId(body.step_id.sluid));
    let errno = match run_prolog_and_extern_step(&daemon, &launch, &body).await {
        Ok(()) => Errno::SLURM_SUCCESS,
        Err(errno) => errno,
    };
    let lives = daemon.ledger().phase(job, attempt) == Some(Phase::Launched);
    if lives && errno != Errno::ESLURMD_CREDENTIAL_REVOKED {
        let step = StepId::job(job.0).with_sluid(attempt.0);
        let report = Message::RequestCompleteProlog(PrologComplete {
            job: JobRef(step),
            node_name: Some(daemon.conf().name.clone()),
            prolog_rc: errno.0,
        });
        send_until_acknowledged(daemon.setup(), &report).await;
    }
    daemon.end_prepare(job, attempt);
}

/// Runs the prolog and starts the extern step. With `PrologFlags=RunInJob` the step comes first.
async fn run_prolog_and_extern_step<E: Env>(
    daemon: &NodeDaemon<E>,
    launch: &PrologLaunch,
    body: &CredentialBody,
) -> Result<(), Errno> {
    let (job, attempt) = (JobId(body.step_id.job_id), AttemptId(body.step_id.sluid));
    let contains = daemon.setup().conf().prolog_flags & prolog_flags::CONTAIN != 0;
    let first = contains && programs::run_in_job(daemon);
    if first {
        begin_extern_step(daemon, launch, body).await?;
    }
    prolog::await_for_step(daemon, job, attempt).await?;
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
    let order = match order_of(daemon, launch, body) {
        Ok(order) => order,
        Err(text) => {
            tracing::warn!(job = body.step_id.job_id, "could not launch the extern step: {text}");
            return Err(Errno::ESLURMD_INVALID_JOB_CREDENTIAL);
        }
    };
    let dir = daemon.spool().attempt(order.job, order.attempt).step(order.step);
    let begun = steps::begin(daemon, &dir, &order).await;
    if !matches!(begun, Errno::SLURM_SUCCESS | Errno::ESLURMD_STEP_EXISTS) {
        return Err(begun);
    }
    attempts::wait_for_stepd_start(daemon, &dir).await;
    Ok(())
}

fn order_of<E: Env>(
    daemon: &NodeDaemon<E>,
    launch: &PrologLaunch,
    body: &CredentialBody,
) -> Result<StepOrder, String> {
    let hosts = Hostlist::parse(body.job_hostlist.as_deref().unwrap_or(""));
    let hosts = hosts.map_err(|error| error.to_string())?;
    let place = hosts.iter().position(|host| host == daemon.conf().name.as_str());
    let place = place.ok_or_else(|| format!("the credential is for other nodes: {hosts}"))?;
    let in_job = u32::try_from(place).map_err(|error| error.to_string())?;
    let memory_mb = body.job_mem_alloc.at(in_job).unwrap_or(0);
    let client = launch.spank_job_env.iter().find_map(|entry| entry.strip_prefix(CLIENT_ENTRY));
    let windows = (launch.x11 != 0).then(|| X11Forwarding {
        host: launch.x11_alloc_host.clone().unwrap_or_default(),
        port: launch.x11_alloc_port,
        cookie: launch.x11_magic_cookie.clone().unwrap_or_default(),
        target: launch.x11_target.clone().unwrap_or_default(),
        target_port: launch.x11_target_port,
    });
    Ok(StepOrder {
        job: JobId(body.step_id.job_id),
        attempt: AttemptId(body.step_id.sluid),
        step: EXTERN_STEP,
        uid: body.id.uid,
        gid: body.id.gid,
        user_name: body.id.pw_name.clone().unwrap_or_else(|| body.id.uid.to_string()),
        groups: body.id.gids.clone(),
        node_name: daemon.conf().name.clone(),
        hostname: daemon.env().hostname(),
        node_id: in_job,
        ntasks: body.job_nhosts,
        tasks: vec![in_job],
        cpus_on_node: body.cpu_array.at(in_job).map_or(1, u32::from),
        partition: body.job_partition.name.clone().unwrap_or_default(),
        argv: Vec::new(),
        environment: Vec::new(),
        work_dir: "/".to_owned(),
        flags: 0,
        files: [None, None, None],
        append: false,
        srun: std::net::Ipv4Addr::UNSPECIFIED.into(),
        io_ports: Vec::new(),
        response_ports: Vec::new(),
        io_key: None,
        release: client.and_then(|version| version.parse().ok()).unwrap_or(0),
        binding: Binding::default(),
        cpus: Vec::new(),
        memory_mb,
        holds: cgroup::of_extern_step(daemon, body, place),
        task_prolog: None,
        task_epilog: None,
        mpi: Mpi::None,
        het: None,
        windows,
        address: daemon.address(),
        devices: Vec::new(),
        container: None,
        ends_together: false,
        log_level: 0,
    })
}
