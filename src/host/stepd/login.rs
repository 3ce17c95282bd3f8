//! Asks a user's login shell for its environment, as slurmd does for `--get-user-env`.

use std::time::Duration;

use flurm_node::batch::BatchOrder;
use flurm_node::login;
use flurm_rt::SpawnError;
use flurm_rt::{AsyncRuntime, Child, Container, Env, Output, Proc, Spawn, Standard};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::setup::Setup;
use crate::spool::container_name;

/// Timeout of the login shell, as in slurmd.
const LOGIN_MAX: Duration = Duration::from_secs(120);
/// Maximum size of its output, bytes.
const PRINTED_MAX: u64 = 4 << 20;
/// Timeout for the rest of its output after it has exited.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Why a user's login environment cannot be captured.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginError {
    #[error("the login shell has no output")]
    NoOutput,
    #[error("the login shell timed out")]
    Timeout,
    #[error("the login shell printed no environment")]
    NoEnvironment,
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
}

/// Returns the job's environment, merged with the login environment if that is requested; `None` if
/// a required login fails. None is required of a daemon without root's rights.
pub(crate) async fn environment<E: Env>(
    setup: &Setup<E>,
    order: &BatchOrder,
) -> Option<Vec<String>> {
    let passed = &order.environment;
    if !login::is_wanted(passed) {
        return Some(passed.clone());
    }
    match capture(setup, order).await {
        Ok(found) => Some(login::merged(found, passed)),
        Err(text) => {
            let user = &order.user_name;
            tracing::error!(
                job = order.job.0,
                "could not get the login environment of {user}: {text}"
            );
            (setup.own_uid() != 0 || !login::is_required(order)).then(|| passed.clone())
        }
    }
}

async fn capture<E: Env>(setup: &Setup<E>, order: &BatchOrder) -> Result<Vec<String>, LoginError> {
    let env = setup.env();
    let (realm, node) = (setup.cluster_realm(), &order.node_name);
    let name = format!("{}_login", container_name(&realm, node, order.job, order.attempt));
    let container = env.proc().container(&name).await?;
    let spawn = Spawn {
        environment: vec!["PATH=/usr/sbin:/usr/bin:/sbin:/bin".into()],
        // Never a file: a profile may export secrets.
        stdout: Output::Pipe,
        container: Some(name),
        ..Spawn::new(login::PROGRAM, login::arguments(&order.user_name))
    };
    let mut child = env.proc().spawn(spawn).await?;
    let pipe = child.take_pipe(Standard::Output).ok_or(LoginError::NoOutput)?;
    let reading = E::Rt::spawn(read(pipe));
    let waited = E::Rt::timeout(LOGIN_MAX, child.wait()).await;
    // Kill any process that a login script left behind.
    for done in [container.kill().await, container.remove().await.map(|()| true)] {
        if let Err(error) = done {
            tracing::warn!(job = order.job.0, "could not clean up after the login shell: {error}");
        }
    }
    match waited {
        Ok(Ok(_status)) => {}
        Ok(Err(error)) => return Err(error.into()),
        Err(_) => return Err(LoginError::Timeout),
    }
    let found = E::Rt::timeout(DRAIN_MAX, reading).await.ok().and_then(Result::ok).flatten();
    found.ok_or(LoginError::NoEnvironment)
}

/// Reads until the environment is complete. A process that the profile started may hold the pipe
/// open, so this does not wait for its end.
async fn read(pipe: impl AsyncRead + Unpin + Send) -> Option<Vec<String>> {
    let (mut pipe, mut printed) = (pipe.take(PRINTED_MAX), Vec::new());
    loop {
        let start = printed.len();
        pipe.read_buf(&mut printed).await.ok().filter(|len| *len > 0)?;
        // The closing marker ends with NUL, which banners do not contain.
        if printed[start..].contains(&0)
            && let Some(found) = login::parse(&printed)
        {
            return Some(found);
        }
    }
}
