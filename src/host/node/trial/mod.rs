//! flurmd under slurmctld and beside slurmd. The decisions are in [`flurm_node::trial`].

pub(crate) mod discovery;
pub(crate) mod failure;
pub(crate) mod orders;
pub(crate) mod slurmd_spool;
pub(crate) mod tree;

use flurm_rt::Env;
use flurm_wire::Release;

use crate::node::state::NodeDaemon;

/// Returns the controller's release if it is slurmctld.
pub(crate) fn slurmctld<E: Env>(daemon: &NodeDaemon<E>) -> Option<Release> {
    daemon.setup().controllers().controller().slurmctld()
}
