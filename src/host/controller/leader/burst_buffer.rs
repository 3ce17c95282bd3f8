//! Runs `burst_buffer.lua` functions on the leader, each in its own process.
//!
//! A stage restarts from the beginning after a failover. The functions must tolerate that, as they
//! must a restart of slurmctld.

use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_base::JobId;
use flurm_model::{BurstAct, BurstPool, Command, Operation};
use flurm_rt::{AsyncRuntime, Child, Clock, Container, Env, Fs, Proc, Standard};
use flurm_wire::Message;
use tokio::io::AsyncReadExt;

use crate::controller::orders::{OrderError, commit};
use crate::controller::state::Controller;
use crate::controller::state::script::ScriptError;
use crate::log_target::BURST_BUFFER;

/// Size limit of a function's output and of the paths file, in bytes.
const OUTPUT_MAX: usize = 64 << 10;
/// Timeout for validation, pool and status calls (the default `ValidateTimeout`).
const VALIDATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Calls a Lua function and returns its output or its error message.
async fn call<E: Env>(
    controller: &Controller<E>,
    function: &str,
    arguments: &[String],
    about: &[String],
    wait: Duration,
) -> Result<String, ScriptError> {
    tracing::debug!(target: BURST_BUFFER, "calling {function}");
    let file = controller.setup().conf_path().with_file_name("burst_buffer.lua");
    let proc = controller.env().proc();
    let mut random = [0; 8];
    controller.env().random(&mut random);
    let name = format!("lua_{}", flurm_base::hex::encode(&random));
    let container = proc.container(&name).await?;
    let program = controller.lua().to_path_buf();
    let head = ["flurmlua".to_owned(), file.display().to_string(), function.to_owned()];
    let named = std::iter::once("--".to_owned()).chain(about.iter().cloned());
    let argv = head.into_iter().chain(arguments.iter().cloned()).chain(named).collect();
    let spawn = crate::site_program::as_lua(program, argv, name);
    let mut child = proc.spawn(spawn).await?;
    let pipe = child.take_pipe(Standard::Output);
    let ends = async {
        let mut output = Vec::new();
        if let Some(pipe) = pipe {
            // After a read error, use the output received so far.
            let _unread = pipe.take(OUTPUT_MAX as u64).read_to_end(&mut output).await;
        }
        (child.wait().await, String::from_utf8_lossy(&output).into_owned())
    };
    let ended = E::Rt::timeout(wait, Box::pin(ends)).await;
    for done in [container.kill().await.map(drop), container.remove().await] {
        if let Err(error) = done {
            tracing::debug!(target: BURST_BUFFER, "could not clean up after {function}: {error}");
        }
    }
    match ended {
        Ok((Ok(status), output)) if status.0 == 0 => Ok(output),
        Ok((Ok(_), output)) => Err(ScriptError::Failed(output)),
        Ok((Err(error), _)) => Err(error.into()),
        Err(_) => Err(ScriptError::FunctionTimeout {
            function: function.to_owned(),
            seconds: wait.as_secs(),
        }),
    }
}

/// Creates the directory for the job scripts and paths files that the functions use.
async fn work_dir<E: Env>(controller: &Controller<E>) -> Result<PathBuf, OrderError> {
    let state = controller.setup().conf().paths.state_save_location.clone();
    let work_dir = Path::new(&state).join("burst_buffer");
    let made = controller.env().fs().create_folder(&work_dir, 0o700).await;
    made.map_err(|source| OrderError::File { path: work_dir.clone(), source })?;
    Ok(work_dir)
}

/// Runs the functions of a stage and commits the result.
pub(crate) async fn work<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    turn: u32,
) -> Result<(), OrderError> {
    let work_dir = work_dir(controller).await?;
    let (script, paths) =
        (work_dir.join(format!("{job}.script")), work_dir.join(format!("{job}.paths")));
    let names = (script.display().to_string(), paths.display().to_string());
    let work = controller.with_tables(|view| view.burst_work(job, turn, &names.0, &names.1));
    let Some(work) = work else { return Ok(()) };
    let fs = controller.env().fs();
    for (path, text) in [(&script, work.script.as_str()), (&paths, "")] {
        let written = fs.replace(path, text.as_bytes(), 0o600).await;
        written.map_err(|source| OrderError::File { path: path.clone(), source })?;
    }
    let mut error = None;
    for one in &work.calls {
        let ended = call(controller, one.function, &one.arguments, &work.about, one.wait).await;
        if let Err(text) = ended {
            tracing::error!(target: BURST_BUFFER, job = job.0, "{}: {text}", one.function);
            error = Some(format!("burst_buffer/lua: {}: {text}", one.function));
            break;
        }
    }
    let written = fs.read(&paths, OUTPUT_MAX).await.unwrap_or_default();
    let written = String::from_utf8_lossy(&written).into_owned();
    let environment =
        written.lines().filter(|line| line.contains('=')).map(str::to_owned).collect();
    for path in [&script, &paths] {
        // A leftover file is overwritten by the next stage.
        let _kept = fs.remove(path).await;
    }
    let at = controller.env().clock().wall();
    let act = Box::new(BurstAct::Done { turn, error, environment });
    commit(controller, &Operation::OfBurst { job, act }.at(at)).await
}

/// Calls `slurm_bb_job_process` for a submission with a burst buffer. Returns the refusal, if any.
pub(crate) async fn validate<E: Env>(
    controller: &Controller<E>,
    command: &Command,
) -> Option<Message> {
    let Operation::Submit { spec, .. } = &command.operation else { return None };
    spec.requests.burst_buffer.as_ref()?;
    let mut random = [0; 8];
    controller.env().random(&mut random);
    let validation = async {
        let work_dir = work_dir(controller).await?;
        let path = work_dir.join(flurm_base::hex::encode(&random));
        let script = spec.batch.as_ref().map_or("", |batch| batch.script.as_str());
        let written =
            controller.env().fs().replace(&path, &flurm_base::text::to_bytes(script), 0o600).await;
        written?;
        let arguments = [path.display().to_string(), spec.uid.to_string(), spec.gid.to_string()];
        let output =
            call(controller, "slurm_bb_job_process", &arguments, &[], VALIDATE_TIMEOUT).await;
        let _kept = controller.env().fs().remove(&path).await;
        output
    };
    validation.await.err().map(|error| flurm_ctld::burst_refused(&error.to_string()))
}

/// Returns the pools that `slurm_bb_pools` reports.
pub(crate) async fn pools<E: Env>(controller: &Controller<E>) -> Vec<BurstPool> {
    match call(controller, "slurm_bb_pools", &[], &[], VALIDATE_TIMEOUT).await {
        Ok(output) => flurm_ctld::burst_pools(&output),
        Err(text) => {
            tracing::error!(target: BURST_BUFFER, "slurm_bb_pools: {text}");
            Vec::new()
        }
    }
}

/// `scontrol show bbstat`.
pub(crate) async fn status<E: Env>(controller: &Controller<E>, words: &[String]) -> String {
    let output = call(controller, "slurm_bb_get_status", words, &[], VALIDATE_TIMEOUT).await;
    output.unwrap_or_else(|error| error.to_string())
}
