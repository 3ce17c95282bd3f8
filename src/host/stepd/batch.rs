//! Runs a batch script and reports its completion.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_node::batch::{BatchEnd, BatchOrder, Facts as BatchFacts};
use flurm_node::cpu_frequency::Request;
use flurm_rt::{
    AsyncRuntime, Callback, CallbackOutcome, Child, Clock, Container, Env, ExitStatus, Fs, Limit,
    Output, PluginTask, Proc, Spawn, SpawnError, SpawnStage, Usage, User,
};
use flurm_wire::{BATCH_STEP, Errno};

use super::error::StepError;
use crate::setup::Setup;
use crate::spool::report::{Subject, gathers, report_end};
use crate::spool::{
    AttemptDir, RECORD_MAX, batch_container, container_name, cpu_frequency, limits, user_message,
};
use crate::stepd::api::Facts;
use crate::stepd::directories::{file_in, prepare_tmpdir, prepare_work_dir};
use crate::stepd::gather::{Gather, only_task};
use crate::stepd::memory_watch::{MemoryWatch, OUT_OF_MEMORY};
use crate::stepd::oci::Oci;
use crate::stepd::output_record::OutputRecorder;
use crate::stepd::process::{kill_remaining, wait};
use crate::stepd::socket::{Script, Termination};
use crate::stepd::spank::Spank;
use crate::stepd::task_programs::{Failed, Programs};
use crate::stepd::{api, exec_error, job_user, login, namespace, pam_session, task_programs};

/// The exit record is made durable if the completion report takes longer than this.
static PERSIST_AFTER: Knob<Duration> = Knob::new(
    "host.stepd.answer_soon",
    Duration::from_millis(500),
    Duration::from_millis(1),
    Duration::from_secs(5),
);
/// Retry delay after `ETXTBSY`.
const BUSY_PAUSE: Duration = Duration::from_millis(10);
/// Maximum retries after `ETXTBSY`.
const BUSY_TRIES_MAX: u32 = 500;
/// Exit signal reported if a standard stream cannot be opened, as in slurmstepd.
const NO_FILE_SIGNAL: u8 = 53;

/// Runs the script unless its exit record exists, then reports its completion.
pub(crate) async fn run<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &BatchOrder,
    termination: &Termination,
    script: &Script,
) -> Result<(), StepError> {
    let env = setup.env();
    let api = api::start(setup, dir, Facts::of_batch(order), None, None);
    let end = match env.fs().read(&dir.end(), RECORD_MAX).await {
        Ok(bytes) => BatchEnd::decode(&bytes).map_err(StepError::Undecodable)?,
        Err(_) => run_and_record(setup, dir, order, termination, script).await?,
    };
    cpu_frequency::restore(env, dir).await;
    api.close().await;
    let mut report = pin!(report_end(setup, dir, Subject::of(order), &end));
    if E::Rt::timeout(PERSIST_AFTER.get(), report.as_mut()).await.is_err() {
        // The node may lose power before a controller replies.
        flurm_base::sometimes!("a report had to wait, and was made to last");
        if flurm_base::planted::is("host_keeps_exit_status_in_memory") {
            report.await;
            return Ok(());
        }
        keep_usage(setup, dir).await;
        if let Err(error) = keep_end(env, dir, &end).await {
            tracing::error!(job = order.job.0, "could not record the exit status: {error}");
        }
        report.await;
    }
    Ok(())
}

/// Makes the exit record durable, and its directory, which the launch did not sync.
async fn keep_end<E: Env>(env: &E, dir: &AttemptDir, end: &BatchEnd) -> std::io::Result<()> {
    env.fs().replace(&dir.durable_end(), &end.encode(), 0o600).await?;
    env.fs().sync_dir(dir.durable().parent().unwrap_or(dir.durable())).await
}

/// Makes the usage record durable, if there is one.
async fn keep_usage<E: Env>(setup: &Setup<E>, dir: &AttemptDir) {
    let fs = setup.env().fs();
    if gathers(&setup.conf())
        && let Ok(bytes) = fs.read(&dir.usage(), RECORD_MAX).await
        && let Err(error) = fs.replace(&dir.durable_usage(), &bytes, 0o600).await
    {
        tracing::error!("could not record the batch script's usage: {error}");
    }
}

async fn run_and_record<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &BatchOrder,
    termination: &Termination,
    script: &Script,
) -> Result<BatchEnd, StepError> {
    let env = setup.env();
    // A restarted node daemon may have spawned a second step daemon.
    let claimed = env.fs().open(&dir.started(), flurm_rt::OpenMode::CreateNew).await.map(drop);
    claimed.map_err(StepError::Claim)?;
    let scope = container_name(&setup.cluster_realm(), &order.node_name, order.job, order.attempt);
    let name = batch_container(&scope);
    let container = env.proc().container(&name).await.map_err(StepError::Container)?;
    let (mut wait_status, slurm_rc);
    let mut gather = Gather::new(setup, dir).await;
    let (spank, mut task, mut output) = (Spank::new(setup, dir), None, None);
    match start(setup, dir, order, (&scope, &name), &spank, termination, &mut output).await {
        Ok(Started { mut child, spawn, oci }) => {
            script.runs(&spawn, order);
            if let Some(gather) = &mut gather {
                gather.start(&name, only_task(0, child.pid()), &order.environment);
            }
            let limits = (order.memory_mb, order.ends_together);
            let watch = MemoryWatch::start(env, &setup.conf(), &name, limits);
            if let Some(output) = &mut output {
                output.start(env, dir).await;
            }
            (wait_status, slurm_rc) = (wait(&mut child).await?.0, 0);
            script.exited();
            super::lease::discard_if_expired(env, dir, &order.environment, wait_status).await;
            if let Some(oci) = oci {
                oci.leave(&oci.task(task_of(order, &spawn.argv)), &spawn, child.pid()).await;
            }
            let entity = format!("JOB {}", order.job);
            if let Some(line) = termination.line(setup, &entity, &order.node_name).await {
                task_programs::write_last(env, &line, &spawn).await;
            }
            if let Some(text) = watch.oom_message(env, &format!("{}.batch", order.job)).await {
                tracing::info!(job = order.job.0, "{text}");
                wait_status = OUT_OF_MEMORY;
                show_error(env, &text, &spawn).await;
            }
            run_epilog(setup, order, &spawn).await;
            let outcome = spank.call(Callback::TaskExit(0, wait_status)).await;
            show_last(env, outcome, Some(task.insert(spawn))).await;
        }
        Err(Failure { errno, status, text }) => {
            tracing::error!(job = order.job.0, "could not start the job: {text}");
            (wait_status, slurm_rc) = (status, errno.0);
        }
    }
    let used = container.usage().await.unwrap_or_default();
    kill_remaining::<E>(&container).await;
    if let Some(gather) = gather {
        gather.record(used).await;
    }
    show_last(env, spank.call(Callback::Exit).await, task.as_ref()).await;
    if let Some(output) = output {
        output.end(env, dir).await;
    }
    pam_session::close(setup).await;
    let (Usage { user_us, system_us, max_rss_kib }, ended_at) = (used, env.clock().wall());
    let end = BatchEnd { status: wait_status, slurm_rc, ended_at, user_us, system_us, max_rss_kib };
    if let Err(error) = env.fs().put(&dir.end(), &end.encode(), 0o600).await {
        // The report is still sent; only a restart before it is accepted could lose the exit code.
        tracing::error!(job = order.job.0, "could not record the exit status: {error}");
    }
    Ok(end)
}

/// Runs `TaskEpilog`, and appends its failure to the script's output.
async fn run_epilog<E: Env>(setup: &Setup<E>, order: &BatchOrder, task: &Spawn) {
    let (env, conf) = (setup.env(), setup.conf());
    let programs = Programs { site: &conf.paths.task_epilog, user: None };
    let (written, failures) = task_programs::epilogs(env, programs, &order.environment, task).await;
    if !written.is_empty() {
        task_programs::write_last(env, &written, task).await;
    }
    for text in failures {
        show_error(env, &text, task).await;
    }
    if let Some(container) = &task.container {
        task_programs::kill_epilogs(env, programs, container).await;
    }
}

fn setup_failure(error: impl ToString) -> Failure {
    Failure { errno: Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR, status: 0, text: error.to_string() }
}

/// Writes `lines`, if there are any, to the output of a script that has not started.
async fn show_first<E: Env>(env: &E, lines: &str, spawn: &mut Spawn) {
    if !lines.is_empty() {
        task_programs::write_first(env, lines, spawn).await;
    }
}

/// Appends an error to the output of a script that has ended.
async fn show_error<E: Env>(env: &E, text: &str, task: &Spawn) {
    task_programs::write_last(env, &user_message::error(env, text).await, task).await;
}

/// Appends the plugins' messages to the output of a script that has ended.
async fn show_last<E: Env>(env: &E, outcome: CallbackOutcome, task: Option<&Spawn>) {
    if let Some(task) = task.filter(|_| !outcome.messages.is_empty()) {
        task_programs::write_last(env, &outcome.messages, task).await;
    }
}

/// Fails the launch if a required plugin failed. As in Slurm, that drains the node unless the plugin
/// blames the job.
async fn check<E: Env>(env: &E, outcome: &CallbackOutcome, task: &Spawn) -> Result<(), Failure> {
    let Some(failure) = &outcome.failure else { return Ok(()) };
    task_programs::write_last(env, &outcome.messages, task).await;
    let errno = if failure.blames_job { Errno::SLURM_SUCCESS } else { Errno::ESPANK_NODE_FAILURE };
    Err(Failure { errno, status: ExitStatus::exited(1).0, text: failure.text.clone() })
}

/// A running batch script.
struct Started<E: Env> {
    child: <E::Proc as Proc>::Child,
    /// Its process specification without the OCI wrapper.
    spawn: Spawn,
    oci: Option<Oci<E>>,
}

/// Describes the script as an OCI task.
fn task_of<'a>(order: &'a BatchOrder, argv: &'a [String]) -> flurm_node::oci::Task<'a> {
    flurm_node::oci::Task {
        bundle: "",
        own_folder: "",
        job: order.job.0,
        step: BATCH_STEP,
        task: 0,
        node: &order.node_name,
        user: &order.user_name,
        uid: order.uid,
        work_dir: &order.work_dir,
        argv,
        is_script: true,
        terminal: false,
    }
}

/// Why the script could not be started.
struct Failure {
    errno: Errno,
    /// Wait status to report.
    status: u32,
    text: String,
}

fn login_failure() -> Failure {
    let (errno, status) = flurm_model::LOGIN_FAILURE;
    Failure { errno: Errno(errno), status, text: "it has no login environment".to_owned() }
}

/// Applies the cgroup limits and starts the script.
async fn start<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &BatchOrder,
    (scope, container): (&str, &str),
    spank: &Spank<E>,
    termination: &Termination,
    output: &mut Option<OutputRecorder>,
) -> Result<Started<E>, Failure> {
    limits::apply(setup, scope, container, &order.holds).await.map_err(setup_failure)?;
    let env = setup.env();
    let unknown = |error| Failure { errno: Errno::ESLURM_USER_ID_MISSING, ..setup_failure(error) };
    let user = job_user::find(env, (order.uid, order.gid), &order.groups).await.map_err(unknown)?;

    namespace::join(setup, dir, &order.environment).await.map_err(setup_failure)?;
    pam_session::open(setup, &order.user_name).await.map_err(setup_failure)?;
    let frequency = Request::of_batch(&setup.conf(), order);
    let environment = login::environment(setup, order).await.ok_or_else(login_failure)?;
    let order = &BatchOrder { environment, ..order.clone() };
    let mut spawn = spawn_of(setup, order, user.clone(), &dir.script(), container);
    *output = OutputRecorder::new(env, order, &spawn).await;
    init_plugins(env, spank, &user, &order.work_dir, &mut spawn).await?;
    let conf = setup.conf();
    show_first(env, &cpu_frequency::apply(env, dir, frequency).await, &mut spawn).await;
    let programs = Programs { site: &conf.paths.task_prolog, user: None };
    // The prolog and `TMPDIR` follow `slurm_spank_task_init`, so such a script handles them itself,
    // unless its environment has to go into an OCI bundle first.
    let defers = spank.is_active() && order.container.is_none();
    let (programs, own) = programs.split(defers);
    // Without a prolog that needs it, the directory is examined only if the launch fails.
    if programs.any() {
        enter_work_dir(env, order, &mut spawn).await;
        task_programs::create_output(env, &mut spawn).await;
    }
    let limits = (order.environment.as_slice(), order.memory_mb);
    match task_programs::prologs(env, programs, limits, &mut spawn).await {
        Ok(text) => show_first(env, &text, &mut spawn).await,
        Err(failed) => {
            return Err(prolog_error(setup, order, &mut spawn, failed, termination).await);
        }
    }
    if !defers {
        enter_tmpdir(env, &mut spawn).await;
    }
    let requested = (order.container.as_deref(), order.work_dir.as_str());
    let oci = match Oci::of(setup, requested, &user, dir.path()).await {
        Ok(oci) => oci,
        Err(error) => return Err(user_error(env, &mut spawn, error.to_string(), 1).await),
    };
    let outside = spawn.clone();
    if let Some(oci) = &oci
        && let Err(text) = oci.enter(&oci.task(task_of(order, &outside.argv)), &mut spawn).await
    {
        return Err(user_error(env, &mut spawn, text.to_string(), 1).await);
    }
    let child = match spank.is_active() {
        true => launch_with_plugins(env, spank, spawn, own.of_plugin_task(0, defers)).await?,
        false => launch(setup, order, spawn).await?,
    };
    Ok(Started { child, spawn: outside, oci })
}

/// Calls the plugins up to `user_init`, and applies their changes to the script's environment.
async fn init_plugins<E: Env>(
    env: &E,
    spank: &Spank<E>,
    user: &User,
    work_dir: &str,
    spawn: &mut Spawn,
) -> Result<(), Failure> {
    check(env, &spank.init(user, &spawn.argv, &spawn.environment).await, spawn).await?;
    let outcome = spank.user_init(work_dir).await;
    check(env, &outcome, spawn).await?;
    show_first(env, &outcome.messages, spawn).await;
    spawn.environment = spank.edit(std::mem::take(&mut spawn.environment));
    Ok(())
}

/// Starts the script with the task callbacks of the plugins.
async fn launch_with_plugins<E: Env>(
    env: &E,
    spank: &Spank<E>,
    spawn: Spawn,
    task: PluginTask,
) -> Result<<E::Proc as Proc>::Child, Failure> {
    let child = env.proc().spawn_task(spawn.clone(), task).await.map_err(failure)?;
    let outcome = spank.call(Callback::TaskPostFork(Some((0, child.pid())))).await;
    check(env, &outcome, &spawn).await?;
    show_last(env, outcome, Some(&spawn)).await;
    spank.release_tasks();
    Ok(child)
}

/// Falls back to /tmp, and tells the user, if the working directory is inaccessible.
async fn enter_work_dir<E: Env>(env: &E, order: &BatchOrder, spawn: &mut Spawn) {
    if let Some(text) = prepare_work_dir(env, spawn).await {
        tracing::warn!(job = order.job.0, "{text}");
        task_programs::write_first(env, &user_message::error(env, &text).await, spawn).await;
    }
}

/// Creates `TMPDIR`, and tells the user if that fails.
async fn enter_tmpdir<E: Env>(env: &E, spawn: &mut Spawn) {
    for text in prepare_tmpdir(env, spawn).await {
        task_programs::write_first(env, &user_message::error(env, &text).await, spawn).await;
    }
}

/// Starts the script in its working directory, or else in /tmp.
async fn launch<E: Env>(
    setup: &Setup<E>,
    order: &BatchOrder,
    mut spawn: Spawn,
) -> Result<<E::Proc as Proc>::Child, Failure> {
    let env = setup.env();
    let mut started = spawn_script(env, &spawn).await;
    if let Err(SpawnError { stage: SpawnStage::WorkDir, .. }) = &started {
        enter_work_dir(env, order, &mut spawn).await;
        started = spawn_script(env, &spawn).await;
    }
    match started {
        Err(SpawnError { stage: SpawnStage::Exec, source }) => {
            let text = exec_error::exec_message(env, &spawn, &[], &source).await;
            let number = source.raw_os_error().and_then(|number| u8::try_from(number).ok());
            let failed = Failed { text, code: number.unwrap_or(1), killed: None };
            Err(task_error(setup, order, &mut spawn, failed).await)
        }
        started => started.map_err(failure),
    }
}

/// Writes an error to the job's output and returns it as a failure of the job.
async fn user_error<E: Env>(env: &E, spawn: &mut Spawn, text: String, code: u8) -> Failure {
    task_programs::write_first(env, &user_message::error(env, &text).await, spawn).await;
    Failure { errno: Errno::SLURM_SUCCESS, status: ExitStatus::exited(code).0, text }
}

/// Like [`user_error`], for a failure after slurmstepd's fork, which `TaskEpilog` follows.
async fn task_error<E: Env>(
    setup: &Setup<E>,
    order: &BatchOrder,
    spawn: &mut Spawn,
    Failed { text, code, .. }: Failed,
) -> Failure {
    let failure = user_error(setup.env(), spawn, text, code).await;
    Box::pin(run_epilog(setup, order, spawn)).await;
    failure
}

/// Like [`task_error`]. The signal that ends a job during its `TaskProlog` is the script's too.
async fn prolog_error<E: Env>(
    setup: &Setup<E>,
    order: &BatchOrder,
    spawn: &mut Spawn,
    failed: Failed,
    termination: &Termination,
) -> Failure {
    let Some(status) = failed.task_status(termination.signal().is_some()) else {
        return task_error(setup, order, spawn, failed).await;
    };
    if let Some(line) =
        termination.line(setup, &format!("JOB {}", order.job), &order.node_name).await
    {
        task_programs::write_last(setup.env(), &line, spawn).await;
    }
    Box::pin(run_epilog(setup, order, spawn)).await;
    Failure { errno: Errno::SLURM_SUCCESS, status: status.0, text: failed.text }
}

/// Starts the script, retrying on `ETXTBSY`: a child that the node daemon forked while writing the
/// script holds it open until it execs.
async fn spawn_script<E: Env>(
    env: &E,
    spawn: &Spawn,
) -> Result<<E::Proc as Proc>::Child, SpawnError> {
    for _ in 0..BUSY_TRIES_MAX {
        match env.proc().spawn(spawn.clone()).await {
            Err(error) if is_busy(&error) => E::Rt::sleep(BUSY_PAUSE).await,
            started => return started,
        }
    }
    env.proc().spawn(spawn.clone()).await
}

fn is_busy(error: &SpawnError) -> bool {
    error.stage == SpawnStage::Exec && error.source.kind() == std::io::ErrorKind::ExecutableFileBusy
}

fn spawn_of<E: Env>(
    setup: &Setup<E>,
    order: &BatchOrder,
    user: User,
    script: &Path,
    container: &str,
) -> Spawn {
    let start = order.start(&BatchFacts {
        hostname: &setup.env().hostname(),
        cluster_name: &setup.cluster_name(),
        slurm_conf: &setup.conf_path().to_string_lossy(),
        script_path: &script.to_string_lossy(),
    });
    let file = |path: &String| file_in(&order.work_dir, path, start.append);
    let stderr = match &start.stderr {
        Some(path) if *path != start.stdout => file(path),
        Some(_) | None => Output::SameAsStdout,
    };
    Spawn {
        environment: start.environment.clone(),
        own_pid_variable: Some("SLURM_TASK_PID".to_owned()),
        work_dir: PathBuf::from(&order.work_dir),
        user: Some(user),
        umask: start.umask,
        limits: start
            .limits
            .iter()
            .map(|(name, soft)| Limit { name: name.clone(), soft: *soft })
            .collect(),
        address_space_max: flurm_node::rlimits::address_space_max(&setup.conf(), order.memory_mb),
        cpus: order.cpus.clone(),
        stdin: start.stdin.as_ref().map_or(Output::Null, file),
        stdout: file(&start.stdout),
        stderr,
        container: Some(container.to_owned()),
        ..Spawn::new(script.to_path_buf(), start.argv.clone())
    }
}

/// Classifies a spawn error. A user error fails only the job; any other makes the controller drain
/// the node.
fn failure(error: SpawnError) -> Failure {
    let (errno, status) = match error.stage {
        SpawnStage::Fork | SpawnStage::WorkDir => (Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR, 0),
        SpawnStage::Identity => (Errno::ESLURMD_SET_UID_OR_GID_ERROR, 0),
        SpawnStage::Stdin | SpawnStage::Stdout | SpawnStage::Stderr => {
            (Errno::SLURM_SUCCESS, ExitStatus::signaled(NO_FILE_SIGNAL).0)
        }
        SpawnStage::Exec => (Errno::SLURM_SUCCESS, ExitStatus::exited(1).0),
    };
    Failure { errno, status, text: error.to_string() }
}
