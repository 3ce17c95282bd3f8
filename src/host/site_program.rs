//! Runs site-configured job and node programs on behalf of a daemon.

use flurm_rt::Standard;

use crate::captured::{Captured, LOGGED_BYTES_MAX};
use crate::log_target::SITE_PROGRAM;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Child, Container, Env, Output, Proc, Select2, Spawn};

/// Interval between checks for cancellation.
static POLL_INTERVAL: Knob<Duration> = Knob::new(
    "host.site_program.look_pause",
    Duration::from_millis(500),
    Duration::from_millis(20),
    Duration::from_secs(2),
);

/// Why a site's program did not succeed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProgramError {
    #[error("{program}: {source}")]
    Container { program: String, source: io::Error },
    #[error("{program}: {source}")]
    Spawn { program: String, source: flurm_rt::SpawnError },
    #[error("{program} {source}")]
    Wait { program: String, source: WaitError },
}

/// How a site's program failed after it had started.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WaitError {
    #[error("ended with status {0}")]
    Status(u32),
    #[error("was cancelled ({killed:?})")]
    Cancelled { killed: std::io::Result<bool> },
    #[error("ran longer than {} s ({killed:?})", limit.as_secs())]
    Timeout { limit: Duration, killed: std::io::Result<bool> },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// One invocation of a site program.
pub(crate) struct SiteProgram {
    /// The container in which it runs; at most one of a name at a time.
    pub(crate) container: String,
    /// The configured path, optionally followed by arguments.
    pub(crate) command: String,
    /// Further arguments.
    pub(crate) arguments: Vec<String>,
    /// Its environment, `NAME=value`.
    pub(crate) environment: Vec<String>,
    /// Timeout.
    pub(crate) limit: Duration,
}

/// Spawn options for `flurmlua`, which replies on stdout and logs to stderr.
pub(crate) fn as_lua(program: PathBuf, argv: Vec<String>, container: String) -> Spawn {
    let environment = vec!["PATH=/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin".into()];
    let spawn = Spawn { environment, container: Some(container), ..Spawn::new(program, argv) };
    Spawn { stdout: Output::Pipe, stderr: Output::Inherit, ..spawn }
}

/// Runs the program as the daemon's user and waits for it. Its background processes survive.
///
/// # Errors
/// It cannot be started, fails or times out.
pub(crate) async fn run<E: Env>(env: &E, site: SiteProgram) -> Result<(), ProgramError> {
    run_while(env, site, || true).await
}

/// Like [`run`], but kills the program once `wanted` returns false.
///
/// # Errors
/// It cannot be started, fails, times out or is cancelled.
pub(crate) async fn run_while<E: Env>(
    env: &E,
    site: SiteProgram,
    wanted: impl Fn() -> bool + Send + Sync,
) -> Result<(), ProgramError> {
    run_with(env, site, Kept::Nothing, wanted).await.map(drop)
}

/// Like [`run`], and logs the output if the program fails.
///
/// # Errors
/// It cannot be started, fails or times out.
pub(crate) async fn run_logged<E: Env>(env: &E, site: SiteProgram) -> Result<(), ProgramError> {
    run_with(env, site, Kept::ForLog, || true).await.map(drop)
}

/// Runs a program and returns its standard output, or the end of that.
pub(crate) async fn output<E: Env>(env: &E, site: SiteProgram) -> Result<String, ProgramError> {
    run_with(env, site, Kept::Output, || true).await
}

/// What is read of a program's output.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kept {
    Nothing,
    /// Both streams, which are logged if it fails.
    ForLog,
    /// Its standard output.
    Output,
}

async fn run_with<E: Env>(
    env: &E,
    site: SiteProgram,
    kept: Kept,
    wanted: impl Fn() -> bool + Send + Sync,
) -> Result<String, ProgramError> {
    tracing::debug!(target: SITE_PROGRAM, "running {}", site.command);
    let mut argv: Vec<String> = site.command.split_whitespace().map(str::to_owned).collect();
    let Some(program) = argv.first().cloned() else { return Ok(String::new()) };
    argv.extend(site.arguments);
    let proc = env.proc();
    let failed = |source| ProgramError::Container { program: program.clone(), source };
    let container = proc.container(&site.container).await.map_err(failed)?;
    let (environment, name) = (site.environment, site.container);
    let spawn = Spawn {
        environment,
        container: Some(name),
        work_dir: proc.work_dir(),
        stdout: if kept == Kept::Nothing { Output::Null } else { Output::Pipe },
        stderr: if kept == Kept::Output { Output::Inherit } else { Output::SameAsStdout },
        ..Spawn::new(&program, argv)
    };
    let outcome = match proc.spawn(spawn).await {
        Err(error) => Err(ProgramError::Spawn { program: program.clone(), source: error }),
        Ok(mut child) => {
            let output = (kept != Kept::Nothing)
                .then(|| Captured::start::<E>(&mut child, Standard::Output, LOGGED_BYTES_MAX));
            let waited = waited::<E>(child, &container, site.limit, wanted).await;
            let mut text = String::new();
            match output {
                Some(output) if waited.is_err() => output.log::<E>(&program).await,
                Some(output) if kept == Kept::Output => text = output.text::<E>().await,
                Some(_) | None => {}
            }
            waited
                .map(|()| text)
                .map_err(|source| ProgramError::Wait { program: program.clone(), source })
        }
    };
    if let Err(error) = container.remove().await {
        tracing::debug!(target: SITE_PROGRAM, "{program} left processes running: {error}");
    }
    outcome
}

async fn waited<E: Env>(
    mut child: <E::Proc as Proc>::Child,
    container: &<E::Proc as Proc>::Container,
    limit: Duration,
    wanted: impl Fn() -> bool + Send + Sync,
) -> Result<(), WaitError> {
    let over = async {
        while wanted() {
            E::Rt::sleep(POLL_INTERVAL.get()).await;
        }
    };
    let ends = E::Rt::select2(Box::pin(child.wait()), Box::pin(over));
    match E::Rt::timeout(limit, Box::pin(ends)).await {
        Ok(Select2::First(Ok(status))) if status.0 == 0 => Ok(()),
        Ok(Select2::First(Ok(status))) => Err(WaitError::Status(status.0)),
        Ok(Select2::First(Err(error))) => Err(error.into()),
        Ok(Select2::Second(())) => Err(WaitError::Cancelled { killed: container.kill().await }),
        Err(_) => Err(WaitError::Timeout { limit, killed: container.kill().await }),
    }
}
