//! Runs site-configured job and node programs on behalf of a daemon.

use crate::log_target::SITE_PROGRAM;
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

/// Spawn options to run a program as the daemon's user, without standard I/O.
pub(crate) fn as_daemon(
    program: PathBuf,
    argv: Vec<String>,
    environment: Vec<String>,
    container: String,
) -> Spawn {
    Spawn { environment, container: Some(container), ..Spawn::new(program, argv) }
}

/// Spawn options for `flurmlua`, which replies on stdout and logs to stderr.
pub(crate) fn as_lua(program: PathBuf, argv: Vec<String>, container: String) -> Spawn {
    let environment = vec!["PATH=/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin".into()];
    let spawn = as_daemon(program, argv, environment, container);
    Spawn { stdout: Output::Pipe, stderr: Output::Inherit, ..spawn }
}

/// Runs the program as the daemon's user and waits for it. Its background processes survive.
///
/// # Errors
/// It cannot be started, fails or times out.
pub(crate) async fn run<E: Env>(env: &E, site: SiteProgram) -> Result<(), String> {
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
) -> Result<(), String> {
    tracing::debug!(target: SITE_PROGRAM, "running {}", site.command);
    let mut argv: Vec<String> = site.command.split_whitespace().map(str::to_owned).collect();
    let Some(program) = argv.first().cloned() else { return Ok(()) };
    argv.extend(site.arguments);
    let proc = env.proc();
    let failed = |error: std::io::Error| format!("{program}: {error}");
    let container = proc.container(&site.container).await.map_err(failed)?;
    let spawn = as_daemon(PathBuf::from(&program), argv, site.environment, site.container);
    let outcome = match proc.spawn(spawn).await {
        Err(error) => Err(format!("{program}: {error}")),
        Ok(child) => {
            let waited = waited::<E>(child, &container, site.limit, wanted).await;
            waited.map_err(|text| format!("{program} {text}"))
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
) -> Result<(), String> {
    let over = async {
        while wanted() {
            E::Rt::sleep(POLL_INTERVAL.get()).await;
        }
    };
    let ends = E::Rt::select2(Box::pin(child.wait()), Box::pin(over));
    let why = match E::Rt::timeout(limit, Box::pin(ends)).await {
        Ok(Select2::First(Ok(status))) if status.0 == 0 => return Ok(()),
        Ok(Select2::First(Ok(status))) => return Err(format!("ended with status {}", status.0)),
        Ok(Select2::First(Err(error))) => return Err(error.to_string()),
        Ok(Select2::Second(())) => String::from("was cancelled"),
        Err(_) => format!("ran longer than {} s", limit.as_secs()),
    };
    let killed = container.kill().await;
    Err(format!("{why} ({killed:?})"))
}
