//! SPANK failure handling and namespace lookup, shared by the node and step daemons.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use flurm_conf::Conf;
use flurm_node::namespace::{self, JobNamespace};
use flurm_node::step::StepOrder;
use flurm_rt::{Env, Fs, Proc};
use flurm_wire::messages::{LaunchedTasks, TaskExit};
use flurm_wire::{Errno, Message, Release, StepId};

use super::error::SpoolError;
use crate::setup::Setup;
use crate::spool::{AttemptDir, RECORD_MAX};

/// Wait status of a batch script or task that a plugin kept from running or ending: exit code 1.
pub(crate) const PLUGIN_FAILED: u32 = 1 << 8;

/// Records that this step daemon is about to run plugin code, which may crash it.
pub(crate) async fn enter_callback<E: Env>(env: &E, dir: &AttemptDir) -> io::Result<()> {
    let pid = env.proc().own_pid();
    let text = format!("{pid} {}", env.proc().started_at(pid).unwrap_or(0));
    env.fs().put(&dir.callback(), text.as_bytes(), 0o600).await
}

/// Records that the plugin code has returned.
pub(crate) async fn leave_callback<E: Env>(env: &E, dir: &AttemptDir) -> io::Result<()> {
    env.fs().remove(&dir.callback()).await
}

/// Returns whether a step daemon whose socket has closed was running plugin code. Its process may
/// outlast the socket for a moment.
pub(crate) async fn was_in_callback<E: Env>(env: &E, dir: &AttemptDir) -> bool {
    env.proc().plugins().is_some() && env.fs().access(&dir.callback()).await.is_ok()
}

/// Returns whether a step daemon has died in plugin code.
pub(crate) async fn died_in_callback<E: Env>(env: &E, dir: &AttemptDir) -> bool {
    if env.proc().plugins().is_none() {
        return false;
    }
    let bytes = env.fs().read(&dir.callback(), RECORD_MAX).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let process = text.split_once(' ').and_then(|(pid, at)| pid.parse().ok().zip(at.parse().ok()));
    process.is_some_and(|(pid, started)| !env.proc().alive(pid, started))
}

/// Sends srun a task exit for this node's tasks, and then a launch failure. After a failed
/// launch alone srun exits with 0, and after a crash alone it may wait forever.
pub(crate) async fn fail_tasks<E: Env>(setup: &Setup<E>, order: &StepOrder, errno: Errno) {
    let Some(port) = order.port_among(&order.response_ports) else { return };
    let release = Release::from_version(order.release).unwrap_or(Release::NEWEST);
    let step_id = StepId::numbered(order.job.0, order.step).with_sluid(order.attempt.0);
    let count = u32::try_from(order.tasks.len()).unwrap_or(u32::MAX);
    let task_ids = order.tasks.clone();
    let exit = TaskExit { return_code: PLUGIN_FAILED, num_tasks: count, task_ids, step_id };
    let launch = LaunchedTasks {
        step_id,
        return_code: errno.0,
        node_name: Some(order.node_name.clone()),
        count_of_pids: count,
        local_pids: vec![0; order.tasks.len()],
        task_ids: order.tasks.clone(),
    };
    let (srun, wait) = (SocketAddr::new(order.srun, port), setup.message_timeout().duration());
    for message in [Message::MessageTaskExit(exit), Message::ResponseLaunchTasks(launch)] {
        // srun replies to neither, and may be gone.
        let _ = setup.rpc().call_client(release, srun, &message, wait).await;
    }
}

/// Returns the namespace in which the user's processes of an attempt must run, if there is one.
///
/// # Errors
/// Private directories are configured, but the attempt has none.
pub(crate) async fn required_namespace<E: Env>(
    env: &E,
    conf: &Conf,
    attempt: &AttemptDir,
) -> Result<Option<JobNamespace>, SpoolError> {
    if !namespace::is_configured(conf).map_err(SpoolError::Setting)? {
        return Ok(None);
    }
    match env.fs().read(&attempt.namespace(), RECORD_MAX).await {
        Ok(bytes) => JobNamespace::decode(&bytes).map_err(SpoolError::Undecodable),
        Err(error) if error.kind() == ErrorKind::NotFound => Err(SpoolError::NoNamespace),
        Err(error) => Err(SpoolError::Read { path: attempt.namespace(), source: error }),
    }
}
