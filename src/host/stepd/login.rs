//! Asks a user's login shell for its environment, as slurmd does for `--get-user-env`.

use std::path::Path;
use std::time::Duration;

use flurm_node::batch::BatchOrder;
use flurm_node::login;
use flurm_rt::{AsyncRuntime, Child, Container, Env, Fs, Output, Proc, Spawn};

use crate::setup::Setup;
use crate::spool::container_name;

/// Timeout of the login shell, as in slurmd.
const LOGIN_MAX: Duration = Duration::from_secs(120);
/// Maximum size of its output, bytes.
const PRINTED_MAX: usize = 4 << 20;

/// Returns the job's environment, merged with the login environment if that is requested and
/// available.
pub(crate) async fn environment<E: Env>(
    setup: &Setup<E>,
    order: &BatchOrder,
    printed: &Path,
) -> Vec<String> {
    let passed = &order.environment;
    if !login::is_wanted(passed) {
        return passed.clone();
    }
    match capture(setup, order, printed).await {
        Ok(found) => login::merged(found, passed),
        Err(text) => {
            tracing::error!(
                job = order.job.0,
                "could not get the login environment of {}: {text}; using only the submitted environment",
                order.user_name
            );
            passed.clone()
        }
    }
}

async fn capture<E: Env>(
    setup: &Setup<E>,
    order: &BatchOrder,
    printed: &Path,
) -> Result<Vec<String>, String> {
    let env = setup.env();
    let (realm, node) = (setup.cluster_realm(), &order.node_name);
    let name = format!("{}_login", container_name(&realm, node, order.job, order.attempt));
    let container = env.proc().container(&name).await.map_err(|error| error.to_string())?;
    let spawn = Spawn {
        environment: vec!["PATH=/usr/sbin:/usr/bin:/sbin:/bin".into()],
        stdout: Output::File { path: printed.to_path_buf(), append: false },
        container: Some(name),
        ..Spawn::new(login::PROGRAM, login::arguments(&order.user_name))
    };
    let mut child = env.proc().spawn(spawn).await.map_err(|error| error.to_string())?;
    let waited = E::Rt::timeout(LOGIN_MAX, child.wait()).await;
    // Kill any process that a login script left behind.
    for done in [container.kill().await, container.remove().await.map(|()| true)] {
        if let Err(error) = done {
            tracing::warn!(job = order.job.0, "could not clean up after the login shell: {error}");
        }
    }
    match waited {
        Ok(Ok(_status)) => {}
        Ok(Err(error)) => return Err(error.to_string()),
        Err(_) => return Err("the login shell timed out".to_owned()),
    }
    let bytes = env.fs().read(printed, PRINTED_MAX).await.map_err(|error| error.to_string())?;
    login::parse(&bytes).ok_or_else(|| "the login shell printed no environment".to_owned())
}
