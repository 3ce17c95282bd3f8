//! Applies the cgroup limits of a launch order.

use flurm_base::CgroupLimits;
use flurm_rt::{Container, Env, Proc};

/// Applies cgroup limits to a part and to its job (`scope`) before any process starts. A failure is
/// logged and the job runs unconstrained.
pub(crate) async fn apply<E: Env>(env: &E, scope: &str, part: &str, limits: &CgroupLimits) {
    // The part first: its container keeps the job's from being removed.
    for (name, bounds) in [(part, &limits.part), (scope, &limits.job)] {
        if bounds.is_none() {
            continue;
        }
        let applied = match env.proc().container(name).await {
            Ok(container) => container.hold(bounds).await,
            Err(error) => Err(error),
        };
        if let Err(error) = applied {
            tracing::warn!("could not apply cgroup limits to {name}: {error}");
        }
    }
}
