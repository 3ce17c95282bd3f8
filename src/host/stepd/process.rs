//! Waits for a job's processes and kills those left behind.

use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Child, Container, Env, ExitStatus, Proc};

use super::error::StepError;

/// Interval between SIGKILLs to a container.
static KILL_INTERVAL: Knob<Duration> = Knob::new(
    "host.stepd.empty_pause",
    Duration::from_millis(20),
    Duration::from_millis(1),
    Duration::from_millis(200),
);
/// Maximum SIGKILL rounds before the node daemon is left to clean up.
static KILL_ROUNDS_MAX: Knob<u32> = Knob::new("host.stepd.empty_looks_max", 250, 1, 500);

/// Waits for a process to exit.
pub(crate) async fn wait<C: Child>(child: &mut C) -> Result<ExitStatus, StepError> {
    child.wait().await.map_err(StepError::Wait)
}

/// Kills the processes that remain in a container.
pub(crate) async fn kill_remaining<E: Env>(container: &<E::Proc as Proc>::Container) {
    let killing = async {
        while container.kill().await? {
            E::Rt::sleep(KILL_INTERVAL.get()).await;
        }
        std::io::Result::Ok(())
    };
    // By time, because a kill itself waits for a process that does not die.
    let limit = KILL_INTERVAL.get() * KILL_ROUNDS_MAX.get();
    if let Ok(Err(error)) = E::Rt::timeout(limit, Box::pin(killing)).await {
        tracing::warn!("could not kill the container's processes: {error}");
    }
}
