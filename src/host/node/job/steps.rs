//! Steps on this node: launch, signals, attach and cleanup.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use flurm_base::hostlist::Hostlist;
use flurm_base::slurm::signal::{SIGCONT, SIGINT, SIGKILL, SIGNAL_MAX, SIGTERM};
use flurm_base::sync::Mutex;
use flurm_base::{AttemptId, JobId, Span};
use flurm_ctld::Identity;
use flurm_node::access::{CREDENTIAL_AGE_MAX, Caller, owner_of};
use flurm_node::attach::AttachOrder;
use flurm_node::launch::{
    LaunchError, SpankOrder, StepRequest, is_unallocated, job_facts, step_order, with_overrides,
};
use flurm_node::ledger::LaunchVerdict;
use flurm_node::programs::JobFacts;
use flurm_node::step::{StepEnd, StepOrder, launch_flags};
use flurm_node::termination::{self, signals};
use flurm_node::trial::Parent;
use flurm_node::x11;
use flurm_rt::{AsyncRuntime, Clock, Container, Env, Fs, Proc};
use flurm_wire::messages::{
    JobAllocInfo, JobNotify, Reattached, SignalTasks, StepsDrainedSubscribe, kill_flags,
};
use flurm_wire::records::{Credential, LaunchTasks, Reattach};
use flurm_wire::{BATCH_STEP, EXTERN_STEP, Errno, JobRef, Message, Release, StepId};

use super::error::PrepareError;
use crate::net::rpc::return_code;
use crate::node::job::attempts::{self, Attempt, Part};
use crate::node::job::trace::{self, OpenSpan};
use crate::node::job::{bcast, prolog, srun_io, suspend, unallocated};
use crate::node::spank;
use crate::node::state::NodeDaemon;
use crate::node::trial::{orders, slurmctld, tree};
use crate::spool::plugins::{PLUGIN_FAILED, fail_tasks, was_in_callback};
use crate::spool::report::report_step;
use crate::spool::{AttemptDir, RECORD_MAX, stepd_client};
use crate::task::detach;

/// The head start of the reply to a SIGINT; see [`interrupt`].
const INTERRUPT_DELAY: Duration = Duration::from_millis(100);
/// How long after the registration the report of a lost step waits; see [`wait_for_termination`].
const LOST_STEP_DELAY: Duration = Duration::from_secs(3);
/// Interval between checks during that wait.
const LOST_STEP_PAUSE: Duration = Duration::from_millis(100);
/// For this long after boot, a valid credential may predate the boot: its lifetime plus the 300 s
/// of clock skew that munge tolerates.
const CONFIRM_AFTER_BOOT: Span = Span(CREDENTIAL_AGE_MAX.0 + Span::secs(300).0);
/// Operation not permitted (errno.h).
const EPERM: Errno = Errno(1);

/// A step and its SPANK plugins.
pub(crate) type Orders<'a> = (&'a StepOrder, Option<&'a SpankOrder>);

/// Launches a step's tasks on this node.
///
/// # Errors
/// The request is invalid. Any other outcome is an errno in `Ok`.
pub(crate) async fn launch<E: Env>(
    daemon: &NodeDaemon<E>,
    message_release: Release,
    launch: LaunchTasks,
    caller: Identity,
    srun: IpAddr,
) -> Result<Errno, LaunchError> {
    if !daemon.registrar().is_registered() && slurmctld(daemon).is_some() {
        Box::pin(orders::register_soon(daemon)).await;
    }
    // srun does not repeat a launch that is refused.
    if !crate::node::register::wait_until_registered(daemon).await {
        return Ok(Errno::EAGAIN);
    }
    let job = launch.step_id.job_id;
    if slurmctld(daemon).is_some() && launch.stepmgr.is_some() {
        tracing::error!(job, "refused a step: flurmd does not support jobs with --stepmgr");
        return Ok(Errno::ESLURM_NOT_SUPPORTED);
    }
    let log = |error: &LaunchError| log_refusal(job, error);
    if launch.flags & launch_flags::NO_ALLOC != 0 {
        let launched =
            Box::pin(unallocated::launch(daemon, message_release, &launch, caller, srun));
        return launched.await.inspect_err(log);
    }
    let release = launch.cred.release.unwrap_or(message_release);
    let auth = daemon.setup().auth();
    let mut body = match auth.open_credential(&launch.cred.credential, release).await {
        Ok(body) => body,
        Err(error) => {
            tracing::warn!(job, "refused a step: {error}");
            return Ok(Errno::ESLURMD_INVALID_JOB_CREDENTIAL);
        }
    };
    orders::complete_credential(daemon, &mut body).await;
    let caller = Caller { uid: caller.uid, is_slurm_user: auth.is_slurm_user(caller.uid) };
    let request =
        StepRequest { launch: &launch, credential: &body, release: message_release, caller, srun };
    let now = daemon.env().clock().wall();
    let mut order = daemon.with_local(|local| step_order(local, request, now)).inspect_err(log)?;
    if let Err(errno) = Box::pin(confirm_old_credential(daemon, &order, body.ctime)).await {
        return Ok(errno);
    }
    while flurm_base::planted::is("host_waits_for_broadcasts") && daemon.broadcasts().is_busy() {
        <E::Rt as flurm_rt::AsyncRuntime>::sleep(Span::millis(100).duration()).await;
    }
    bcast::apply_to_step(daemon, launch.step_id, &mut order);
    trace::export_to_tasks(daemon, &mut order);
    flurm_node::lease::mark(&mut order.environment, flurm_ctld::needs_lease(&body));
    if body.job_x11 != 0 {
        export_display(daemon, &mut order).await;
    }
    let facts = daemon.with_local(|local| job_facts(local, &body, order.attempt, &order.work_dir));
    let facts = facts.with_job_control(&launch.spank_job_env).with_het_job(launch.het_job_id);
    // From the credential: the rest of the request is the user's own text.
    let facts = facts.with_step_nodes(body.step_hostlist.as_deref());
    match spank::order(daemon, |it| SpankOrder::of_step(it, &order, &launch, &body)).await {
        Ok(plugins) => {
            let parent = tree::parent(daemon, &body, message_release);
            Ok(accept(daemon, (&order, plugins.as_ref()), &facts, &body.id, parent).await)
        }
        Err(text) => {
            tracing::error!(job, "refused a step: {text}");
            Ok(Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR)
        }
    }
}

fn log_refusal(job: u32, error: &LaunchError) {
    match error {
        LaunchError::Credential(_) | LaunchError::NoTasks => {
            tracing::warn!(job, "refused a step: {error}");
        }
        _ => tracing::info!(job, "refused a step: {error}"),
    }
}

/// Gives a step the X11 display that the extern step forwards.
async fn export_display<E: Env>(daemon: &NodeDaemon<E>, order: &mut StepOrder) {
    let path = daemon.spool().attempt(order.job, order.attempt).step(EXTERN_STEP).display();
    let record = daemon.env().fs().read(&path, RECORD_MAX).await.unwrap_or_default();
    order.environment = with_overrides(&order.environment, x11::environment(&record));
}

/// Asks the controllers about an unknown attempt whose credential only a raised `cred_expire` admits.
/// The ledger may have forgotten its end by then.
async fn confirm_old_credential<E: Env>(
    daemon: &NodeDaemon<E>,
    order: &StepOrder,
    issued: flurm_wire::UnixTime,
) -> Result<(), Errno> {
    let age = daemon.env().clock().wall().since(flurm_base::Time::from_secs(issued.0));
    let attempt = daemon.attempt(order.job, order.attempt);
    if age <= CREDENTIAL_AGE_MAX || attempt.phase().is_some() {
        return Ok(());
    }
    let runs = is_allocated(&attempt).await.ok_or(Errno::EAGAIN)?;
    if runs { Ok(()) } else { Err(Errno::ESLURMD_CREDENTIAL_REVOKED) }
}

/// Shortly after boot, asks the controllers whether an unknown attempt is still running.
///
/// A diskless node loses its ledger at boot while step credentials remain valid. A termination
/// decided after the reply reaches this run's ledger.
async fn confirm_after_boot<E: Env>(attempt: &Attempt<E>) -> Result<(), Errno> {
    let up_for = attempt.daemon.env().clock().wall().since(attempt.daemon.booted());
    if CONFIRM_AFTER_BOOT < up_for || attempt.phase().is_some() {
        return Ok(());
    }
    if is_allocated(attempt).await.ok_or(Errno::EAGAIN)? {
        return Ok(());
    }
    flurm_base::sometimes!("a node that had booted was told that a step's job is over");
    Err(Errno::ESLURMD_CREDENTIAL_REVOKED)
}

/// Asks the controllers whether the attempt is running on this node; `None` without an answer.
pub(in crate::node) async fn is_allocated<E: Env>(attempt: &Attempt<E>) -> Option<bool> {
    let ask = JobAllocInfo { job: JobRef(StepId::job(attempt.job.0)), req_cluster: None };
    let controllers = attempt.daemon.setup().controllers();
    let reply = controllers.call(&Message::RequestJobAllocationInfo(ask)).await.ok()?;
    let Message::ResponseJobAllocationInfo(granted) = reply else {
        let over =
            [Errno::ESLURM_ALREADY_DONE, Errno::ESLURM_INVALID_JOB_ID, Errno::ESLURM_JOB_PENDING];
        return over.contains(&return_code(&reply).ok()?).then_some(false);
    };
    let hosts = Hostlist::parse(granted.node_list.as_deref().unwrap_or_default());
    let is_here = hosts.is_ok_and(|hosts| hosts.contains(&attempt.daemon.conf().name));
    // slurmctld before 25.11 names no attempt.
    Some(is_here && [0, attempt.id.0].contains(&granted.step_id.sluid))
}

/// Records the step's attempt in the ledger and starts the step daemon.
async fn accept<E: Env>(
    daemon: &NodeDaemon<E>,
    orders: Orders<'_>,
    facts: &JobFacts,
    user: &flurm_wire::records::Identity,
    parent: Option<Parent>,
) -> Errno {
    let (order, _) = orders;
    let (job, attempt) = (order.job, daemon.attempt(order.job, order.attempt));
    // Its claims were not synced, so this step may have run.
    if daemon.boot().record.is_interrupted(job, attempt.id)
        && !flurm_base::planted::is("host_forgets_steps_with_the_power")
    {
        tracing::info!(job = job.0, "refused a step: the node has rebooted during the job");
        return Errno::ESLURMD_CREDENTIAL_REVOKED;
    }
    if let Err(errno) = confirm_after_boot(&attempt).await {
        return errno;
    }
    let verdict = daemon.ledger().on_step(job, attempt.id);
    match verdict {
        LaunchVerdict::Start | LaunchVerdict::AlreadyLaunched => {}
        LaunchVerdict::OlderAttemptEnding | LaunchVerdict::OtherRun => {
            return Errno::EAGAIN;
        }
        // slurmd does not tell srun why it refuses a credential.
        LaunchVerdict::Stale | LaunchVerdict::Ended => {
            return Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
        }
    }
    // Every step saves the records: the first one may still be writing them, or may have failed.
    let saved = match prolog::prepare_once(daemon, facts).await {
        Ok(()) => daemon.save_ledger().await,
        Err(error) => Err(error.into()),
    };
    if let Err(text) = saved {
        tracing::error!(job = job.0, "{text}");
        return Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR;
    }
    if let Err(errno) = prolog::await_for_step(&attempt).await {
        return errno;
    }
    tree::record(&attempt, order.step, parent.as_ref()).await;
    begin(&attempt, orders, user).await
}

/// Starts the step daemon of an accepted step, at most once.
pub(crate) async fn begin<E: Env>(
    attempt: &Attempt<E>,
    orders: Orders<'_>,
    user: &flurm_wire::records::Identity,
) -> Errno {
    let (order, _) = orders;
    let (daemon, job, of_attempt) = (&attempt.daemon, attempt.job, attempt.dir());
    match claim(attempt, order.step).await {
        Ok(true) => {}
        Ok(false) if flurm_base::planted::is("host_starts_a_step_again") => {}
        Ok(false) => return Errno::ESLURMD_STEP_EXISTS,
        Err(error) => {
            tracing::error!(job = job.0, "could not claim step {}: {error}", order.step);
            return Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR;
        }
    }
    crate::spool::passwd::save(daemon.env(), of_attempt.path(), order.step, user).await;
    let started = start(attempt, orders).await;
    if started != Errno::SLURM_SUCCESS
        && let Err(error) = daemon.env().fs().remove(&of_attempt.claim(order.step)).await
    {
        tracing::debug!(job = job.0, "could not release the claim on step {}: {error}", order.step);
    }
    started
}

/// Atomically claims a step ID for the rest of the attempt; `false` if it is taken.
async fn claim<E: Env>(attempt: &Attempt<E>, step: u32) -> std::io::Result<bool> {
    let (fs, of_attempt) = (attempt.daemon.env().fs(), attempt.dir());
    fs.create_folder(&of_attempt.claims(), 0o751).await?;
    match fs.open(&of_attempt.claim(step), flurm_rt::OpenMode::CreateNew).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

async fn start<E: Env>(attempt: &Attempt<E>, orders: Orders<'_>) -> Errno {
    let (order, _) = orders;
    let (daemon, job, dir) = (&attempt.daemon, attempt.job, &attempt.dir().step(order.step));
    let (env, own_order) = (daemon.env().clone(), order.clone());
    let connecting = E::Rt::spawn(async move { srun_io::connect(&env, &own_order).await });
    if let Err(text) = write(daemon, dir, orders).await {
        tracing::error!(job = job.0, "{text}");
        return Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR;
    }
    // Termination updates the ledger before it lists steps, so one side always sees the other.
    if !attempt.is_launched() {
        flurm_base::sometimes!("a step came while its job was being ended");
        remove(daemon, dir).await;
        return Errno::ESLURMD_CREDENTIAL_REVOKED;
    }
    tracing::info!(job = job.0, "launching step {} for uid {}", order.step, order.uid);
    if let Err(error) = super::stepd_process::spawn(
        attempt,
        (order.step, order.uid),
        &order.holds,
        connecting.await.unwrap_or(None),
    )
    .await
    {
        tracing::error!(job = job.0, "{error}");
        remove(daemon, dir).await;
        return Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR;
    }
    detach::<E>(watch(attempt.clone(), order.step, true));
    if attempt.pause().is_some_and(|pause| pause.stops) {
        detach::<E>(suspend::suspend_new_step(attempt.clone()));
    }
    Errno::SLURM_SUCCESS
}

async fn write<E: Env>(
    daemon: &NodeDaemon<E>,
    dir: &AttemptDir,
    (order, plugins): Orders<'_>,
) -> Result<(), PrepareError> {
    let fs = daemon.env().fs();
    let failed = |error: std::io::Error| PrepareError::WriteStepRecord(error);
    fs.create_folder(dir.path(), 0o751).await.map_err(failed)?;
    spank::write(daemon, dir, plugins).await.map_err(failed)?;
    fs.put(&dir.launch(), &order.encode(), 0o600).await.map_err(failed)
}

async fn remove<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) {
    if let Err(error) = daemon.env().fs().remove_tree(dir.path()).await
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!("could not remove {}: {error}", dir.path().display());
    }
}

/// Monitors a step daemon, reports for it if it dies first, and cleans up after it. `is_new` means
/// that this run of the daemon has spawned it.
pub(crate) async fn watch<E: Env>(attempt: Attempt<E>, step: u32, is_new: bool) {
    let (daemon, part) = (&attempt.daemon, attempt.step(step));
    let span = OpenSpan::of_stepd(&attempt, &part.dir, is_new).await;
    attempt.wait_for_stepd_exit(&part.dir, false).await;
    if let Some(span) = span {
        span.end_step(daemon, &part.dir, step).await;
    }
    if !attempt.is_launched() {
        // Job termination cleans up the remaining steps.
        return;
    }
    if !attempts::has(daemon, &part.dir.reported()).await {
        flurm_base::sometimes!("a step daemon was gone before it had reported its step");
        attempts::kill_all(&attempt, part.step, &part.container).await;
        if !is_new && !attempts::has(daemon, &part.dir.end()).await {
            wait_for_termination(&attempt).await;
        }
        report_for_stepd(daemon, &part.dir).await;
    }
    attempts::destroy_part(&attempt, &part).await;
    remove(daemon, &part.dir).await;
    if is_unallocated(attempt.job) {
        unallocated::forget(&attempt).await;
    }
}

/// Gives the controllers time to fail the job, in case the node has booted. They send the node
/// failure only to the sruns of steps that have not ended, and without it srun waits for ever.
async fn wait_for_termination<E: Env>(attempt: &Attempt<E>) {
    let mut waited = Duration::ZERO;
    while attempt.is_launched() && waited < LOST_STEP_DELAY {
        E::Rt::sleep(LOST_STEP_PAUSE).await;
        if attempt.daemon.registrar().is_registered() {
            waited += LOST_STEP_PAUSE;
        }
    }
}

async fn report_for_stepd<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) {
    let Some(order) = attempts::decoded(daemon, &dir.launch(), StepOrder::decode).await else {
        return;
    };
    let end = attempts::decoded(daemon, &dir.end(), StepEnd::decode).await;
    let mut lost = StepEnd { status: u32::from(SIGKILL), user_us: 0, system_us: 0 };
    if was_in_callback(daemon.env(), dir).await {
        tracing::error!(job = order.job.0, "spank: a plugin crashed step {}", order.step);
        lost.status = PLUGIN_FAILED;
        fail_tasks(daemon.setup(), &order, Errno::SLURM_PLUGIN_NAME_INVALID).await;
    }
    report_step(daemon.setup(), dir, &order, &end.unwrap_or(lost)).await;
}

/// Signals one step, or all steps of the job if the request names the batch step.
pub(crate) async fn signal<E: Env>(
    daemon: &NodeDaemon<E>,
    request: &SignalTasks,
    caller: Identity,
) -> Errno {
    let live = daemon.ledger().live_attempt(request.step_id);
    let job = live.map_or(JobId(request.step_id.job_id), |(job, _)| job);
    // Clients before 24.11 do not name the attempt.
    let attempt = match request.step_id.sluid {
        0 => live.map(|(_, attempt)| attempt),
        sluid => Some(AttemptId(sluid)),
    };
    let Some(attempt) = attempt else { return Errno::ESLURM_INVALID_JOB_ID };
    let attempt = daemon.attempt(job, attempt);
    let of_step = request.step_id.step_id != BATCH_STEP;
    let revokes = matches!(request.signal, SIGKILL | signals::TIME_LIMIT) && of_step;
    // The controllers complete a step for which a kill gets `ESLURMD_STEP_NOTRUNNING`.
    let mut sent = match of_step && !revokes {
        true => Errno::ESLURM_INVALID_JOB_ID,
        false => Errno::ESLURMD_STEP_NOTRUNNING,
    };
    for part in attempt.parts().await {
        // The extern step is never signalled; it ends with the job.
        let Some(step) = part.step.filter(|step| *step != EXTERN_STEP) else { continue };
        if of_step && !request.step_id.means(step) {
            continue;
        }
        if !owns(daemon, &part.dir, caller).await {
            return Errno::ESLURM_USER_ID_MISSING;
        }
        while daemon.interrupts().is_pending(&part.container) {
            E::Rt::sleep(INTERRUPT_DELAY).await;
        }
        sent = match request.signal == SIGINT && !daemon.setup().auth().is_slurm_user(caller.uid) {
            true => interrupt(daemon, part).await,
            false => signal_part(daemon, &part, request.signal).await,
        };
    }
    if sent == Errno::ESLURMD_STEP_NOTRUNNING
        && revokes
        && daemon.setup().auth().is_slurm_user(caller.uid)
    {
        revoke(&attempt, request.step_id.number()).await;
    }
    sent
}

/// Attaches a client to a step on this node.
pub(crate) async fn attach<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    request: Reattach,
    caller: Identity,
    client: IpAddr,
) -> Reattached {
    let node_name = Some(daemon.conf().name.clone());
    let refused = |errno: Errno| Reattached {
        node_name: node_name.clone(),
        return_code: errno.0,
        ntasks: 0,
        gtids: Vec::new(),
        local_pids: Vec::new(),
        executable_names: Vec::new(),
    };
    let live = daemon.ledger().live_attempt(request.step_id);
    let Some((job, attempt)) = live else { return refused(Errno::ESLURM_INVALID_JOB_ID) };
    let parts = daemon.attempt(job, attempt).parts().await.into_iter();
    let mut here = parts.filter(|part| part.step.is_some_and(|step| request.step_id.means(step)));
    let Some(part) = here.next() else { return refused(Errno::ESLURM_INVALID_JOB_ID) };
    if !attempts::has(daemon, &part.dir.launch()).await {
        return refused(Errno::ESLURM_INVALID_JOB_ID);
    }
    if !owns(daemon, &part.dir, caller).await {
        tracing::warn!(job = job.0, "uid {} may not attach to a step", caller.uid);
        return refused(EPERM);
    }
    let of_credential = match *request.cred {
        Credential::Signed(signed) => signed.signature.0,
        Credential::Token(token) => Some(token),
    };
    let order = AttachOrder {
        client,
        io_ports: request.io_port,
        response_ports: request.resp_port,
        io_key: request.io_key.or(of_credential),
        release: release.version(),
    };
    let socket = part.dir.socket();
    let attached = match stepd_client::attach(daemon.env(), &socket, &order).await {
        Ok(attached) => attached,
        Err(text) => {
            tracing::info!(job = job.0, "could not attach to a step: {text}");
            return refused(Errno::ESLURMD_STEP_NOTRUNNING);
        }
    };
    let tasks = attached.tasks;
    Reattached {
        node_name,
        return_code: attached.errno,
        ntasks: u32::try_from(tasks.len()).unwrap_or(u32::MAX),
        gtids: tasks.iter().map(|task| task.task).collect(),
        local_pids: tasks.iter().map(|task| task.pid).collect(),
        executable_names: tasks.into_iter().map(|task| Some(task.program)).collect(),
    }
}

/// Passes the request of swait on to the controllers, which manage the job's steps.
pub(crate) async fn relay_subscription<E: Env>(
    daemon: &NodeDaemon<E>,
    request: StepsDrainedSubscribe,
    caller: Identity,
) -> Errno {
    if slurmctld(daemon).is_some() {
        return Errno::ESLURM_NOT_SUPPORTED;
    }
    let live = daemon.ledger().live_attempt(request.step_id);
    let Some((job, attempt)) = live else { return Errno::ESLURM_INVALID_JOB_ID };
    let parts = daemon.attempt(job, attempt).parts().await;
    // It lasts as long as the job.
    let Some(outer) = parts.iter().find(|part| part.step == Some(EXTERN_STEP)) else {
        return Errno::ESLURM_INVALID_JOB_ID;
    };
    if !owns(daemon, &outer.dir, caller).await {
        return Errno::ESLURM_USER_ID_MISSING;
    }
    let request = StepsDrainedSubscribe { step_id: StepId::job(job.0), tls_cert: None, ..request };
    let message = Message::RequestStepsDrainedSubscribe(request);
    let reply = daemon.setup().controllers().call(&message).await.ok();
    let errno = reply.and_then(|reply| return_code(&reply).ok());
    errno.unwrap_or(Errno::SLURMCTLD_COMMUNICATIONS_CONNECTION_ERROR)
}

/// Claims the ID of a step that was killed before its launch arrived, so it never starts.
async fn revoke<E: Env>(attempt: &Attempt<E>, step: u32) {
    if attempt.is_launched()
        && let Err(error) = claim(attempt, step).await
    {
        tracing::warn!(job = attempt.job.0, "could not revoke step {step}: {error}");
    }
}

/// Returns this node's index in the step.
pub(crate) async fn node_id<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) -> u32 {
    let order = attempts::decoded(daemon, &dir.launch(), StepOrder::decode).await;
    order.map_or(0, |order| order.node_id)
}

/// Returns whether the caller may access the step or batch script in `dir`.
pub(crate) async fn owns<E: Env>(
    daemon: &NodeDaemon<E>,
    dir: &AttemptDir,
    caller: Identity,
) -> bool {
    if daemon.setup().auth().is_slurm_user(caller.uid) {
        return true;
    }
    let Ok(bytes) = attempts::record(daemon, &dir.launch()).await else {
        return false;
    };
    owner_of(&bytes) == Some(caller.uid)
}

async fn signal_part<E: Env>(daemon: &NodeDaemon<E>, part: &Part, signal: u16) -> Errno {
    if !attempts::has(daemon, &part.dir.launch()).await {
        return Errno::ESLURMD_STEP_NOTRUNNING;
    }
    let container = match daemon.env().proc().container(&part.container).await {
        Ok(container) => container,
        Err(error) => {
            tracing::warn!("could not open a step's container: {error}");
            return Errno::ESLURMD_KILL_TASK_FAILED;
        }
    };
    if signal == signals::DEBUG_WAKE {
        return match container.wake().await {
            Ok(true) => Errno::SLURM_SUCCESS,
            _ => Errno::ESLURMD_STEP_NOTRUNNING,
        };
    }
    if termination::ends(signal) {
        stepd_client::announce_termination(daemon.env(), &part.dir.socket(), signal).await;
    }
    if signal > SIGNAL_MAX {
        let found = container.pids().await.is_ok_and(|pids| !pids.is_empty());
        if found {
            detach::<E>(daemon.counted(terminate_gracefully(daemon.clone(), container)));
        }
        return if found { Errno::SLURM_SUCCESS } else { Errno::EAGAIN };
    }
    match container.signal(i32::from(signal)).await {
        Ok(true) => Errno::SLURM_SUCCESS,
        Ok(false) if attempts::has(daemon, &part.dir.end()).await => Errno::SLURM_SUCCESS,
        // Only the task epilogs are left.
        Ok(false) if signal != SIGKILL && Box::pin(has_started_tasks(daemon, part)).await => {
            Errno::ESLURMD_STEP_NOTRUNNING
        }
        // The tasks are about to start or have just exited; the caller retries to find out.
        Ok(false) => Errno::EAGAIN,
        Err(error) => {
            tracing::warn!("could not signal a step: {error}");
            Errno::ESLURMD_KILL_TASK_FAILED
        }
    }
}

async fn has_started_tasks<E: Env>(daemon: &NodeDaemon<E>, part: &Part) -> bool {
    let answer = stepd_client::tasks(daemon.env(), &part.dir.socket()).await;
    answer.is_ok_and(|answer| !answer.tasks.is_empty())
}

/// The containers of the steps that [`interrupt`] is busy with.
#[derive(Default)]
pub(crate) struct Interrupts(Mutex<BTreeSet<String>>);

impl Interrupts {
    fn is_pending(&self, container: &str) -> bool {
        self.0.lock().contains(container)
    }
}

/// Delivers srun's SIGINT after the reply: srun cancels its job only if that arrives before the
/// exits of the tasks. The SIGKILL that srun then requests waits until the tasks could react.
async fn interrupt<E: Env>(daemon: &NodeDaemon<E>, part: Part) -> Errno {
    if !has_processes(daemon, &part).await {
        return signal_part(daemon, &part, SIGINT).await;
    }
    daemon.interrupts().0.lock().insert(part.container.clone());
    let own = daemon.clone();
    detach::<E>(daemon.counted(async move {
        E::Rt::sleep(INTERRUPT_DELAY).await;
        signal_part(&own, &part, SIGINT).await;
        E::Rt::sleep(INTERRUPT_DELAY).await;
        own.interrupts().0.lock().remove(&part.container);
    }));
    Errno::SLURM_SUCCESS
}

async fn has_processes<E: Env>(daemon: &NodeDaemon<E>, part: &Part) -> bool {
    if !attempts::has(daemon, &part.dir.launch()).await {
        return false;
    }
    let Ok(container) = daemon.env().proc().container(&part.container).await else { return false };
    container.pids().await.is_ok_and(|pids| !pids.is_empty())
}

/// Implements Slurm's terminating pseudo-signals: SIGTERM, `KillWait`, SIGKILL.
async fn terminate_gracefully<E: Env>(
    daemon: NodeDaemon<E>,
    container: <E::Proc as Proc>::Container,
) {
    for signal in [SIGCONT, SIGTERM].map(i32::from) {
        if let Err(error) = container.signal(signal).await {
            tracing::warn!("could not signal a step: {error}");
        }
    }
    E::Rt::sleep(daemon.setup().conf().times.kill_wait.duration()).await;
    if let Err(error) = container.kill().await {
        tracing::warn!("could not kill a step: {error}");
    }
}

/// Whether a signal is for one step of a suspended job. Only SIGKILL reaches that, so that a client's
/// SIGCONT cannot resume it.
pub(crate) fn is_kept_from_suspended_step<E: Env>(
    daemon: &NodeDaemon<E>,
    request: &SignalTasks,
) -> bool {
    let is_plain = request.signal != SIGKILL && request.signal <= SIGNAL_MAX;
    let live = daemon.ledger().live_attempt(request.step_id);
    let pause = live.and_then(|(job, attempt)| daemon.attempt(job, attempt).pause());
    is_plain && request.step_id.step_id != BATCH_STEP && pause.is_some_and(|pause| pause.stops)
}

/// Whether a signal is for steps. Those of `scancel --full` get it from the script's srun.
pub(crate) const fn concerns_steps(request: &SignalTasks) -> bool {
    request.step_id.step_id != BATCH_STEP
        || request.flags & (kill_flags::BATCH | kill_flags::FULL_JOB) == 0
}

/// Writes a message to a batch job's stderr file (`_rpc_job_notify`).
pub(crate) async fn notify_job<E: Env>(daemon: &NodeDaemon<E>, request: &JobNotify) -> Errno {
    let live = daemon.ledger().live_attempt(request.step_id);
    let Some((job, attempt)) = live else { return Errno::ESLURM_INVALID_JOB_ID };
    let parts = daemon.attempt(job, attempt).parts().await;
    let Some(script) = parts.into_iter().find(|part| part.step.is_none()) else {
        return Errno::ESLURM_INVALID_JOB_ID;
    };
    let text = request.message.as_deref().unwrap_or_default();
    match stepd_client::notify(daemon.env(), &script.dir.socket(), text).await {
        Ok(()) => Errno::SLURM_SUCCESS,
        Err(text) => {
            tracing::info!(job = job.0, "could not deliver a job notification: {text}");
            Errno::ESLURMD_STEP_NOTRUNNING
        }
    }
}
