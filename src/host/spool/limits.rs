//! Applies the cgroup limits of a launch order.

use flurm_base::CgroupLimits;
use flurm_rt::{Container, Env, Proc};

use super::error::SpoolError;
use crate::Setup;

/// Applies cgroup limits to a part and to its job (`scope`) before any process starts.
///
/// # Errors
/// A limit could not be applied, so the part must not start. An unprivileged daemon, which runs only
/// its own user's jobs, logs a warning instead.
pub(crate) async fn apply<E: Env>(
    setup: &Setup<E>,
    scope: &str,
    part: &str,
    limits: &CgroupLimits,
) -> Result<(), SpoolError> {
    // The part first: its container keeps the job's from being removed.
    for (name, bounds) in [(part, &limits.part), (scope, &limits.job)] {
        if bounds.is_none() {
            continue;
        }
        let applied = match setup.env().proc().container(name).await {
            Ok(container) => container.hold(bounds).await,
            Err(error) => Err(error),
        };
        if let Err(error) = applied {
            let text = SpoolError::Limits { name: name.to_owned(), source: error };
            if setup.own_uid() == 0 {
                return Err(text);
            }
            tracing::warn!("{text}");
        }
    }
    Ok(())
}
