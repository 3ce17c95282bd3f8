//! Turns launch messages into the orders that step daemons execute.
//!
//! [`batch_order`], [`step_order`] and [`extern_step_order`] each take a message, its credential and
//! the [`LocalNode`], and return an order with its environment, binding and cgroup limits.

mod batch;
mod cgroup;
mod cpus;
mod devices;
mod environment;
mod extern_step;
mod gres;
mod memory;
mod spank;
mod step;
#[cfg(test)]
mod task_tests;
#[cfg(test)]
mod tests;
mod unallocated;

use flurm_conf::{Conf, NodeConf};
use flurm_model::shape::task::{BindError, NodeCpus};
use flurm_wire::Errno;

pub use self::batch::batch_order;
pub use self::cgroup::CgroupRules;
pub use self::devices::{job_facts, lacks_devices};
pub use self::environment::with_overrides;
pub use self::extern_step::extern_step_order;
pub use self::gres::{NodeGres, SharedGresError, add_detected_devices};
pub use self::memory::{MemoryBindError, MemoryBinding};
pub use self::spank::SpankOrder;
pub use self::step::{StepRequest, step_order};
pub use self::unallocated::{is_unallocated, unallocated_credential, without_allocation};
use crate::access::CredentialError;
use crate::batch::NodeAddress;
use crate::binding::Topology;

/// Configuration and hardware of the node that receives a launch.
#[derive(Clone, Copy, Debug)]
pub struct LocalNode<'a> {
    /// slurm.conf.
    pub conf: &'a Conf,
    /// This node's definition.
    pub node: &'a NodeConf,
    /// The machine's host name.
    pub hostname: &'a str,
    /// The machine's CPU topology; see [`crate::machine::topology`].
    pub topology: &'a Topology,
    /// Generic resources.
    pub gres: &'a NodeGres,
    /// Cgroup constraints.
    pub cgroup: &'a CgroupRules,
    /// Position in the network topology.
    pub address: &'a NodeAddress,
}

impl LocalNode<'_> {
    fn cpus(&self) -> NodeCpus<'_> {
        NodeCpus::new(self.topology, self.node)
    }
}

/// Reason to refuse a launch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LaunchError {
    /// The credential does not authorize the launch.
    #[error(transparent)]
    Credential(#[from] CredentialError),
    /// The task layout has no entry for this node.
    #[error("the request has no tasks for this node")]
    NoTasks,
    /// An option that FLURM does not implement.
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    /// An MPI plugin that FLURM does not implement.
    #[error("--mpi={0} is not supported")]
    MpiPlugin(&'static str),
    /// `--cpu-bind` cannot be satisfied. srun shows the message.
    #[error("{0}")]
    CpuBind(String),
}

impl LaunchError {
    /// Returns the errno for the reply.
    pub const fn errno(&self) -> Errno {
        const TOO_FEW_CPUS: &[u8] = BindError::TOO_FEW_CPUS.as_bytes();
        match self {
            Self::Credential(CredentialError::Expired) => Errno::ESLURMD_CREDENTIAL_EXPIRED,
            Self::Credential(_) | Self::NoTasks => Errno::ESLURMD_INVALID_JOB_CREDENTIAL,
            Self::Unsupported(_) => Errno::ESLURM_NOT_SUPPORTED,
            Self::MpiPlugin(_) => Errno::SLURM_MPI_PLUGIN_NAME_INVALID,
            Self::CpuBind(text) => match text.as_bytes() {
                TOO_FEW_CPUS => Errno::ESLURMD_CPU_LAYOUT_ERROR,
                _ => Errno::ESLURMD_CPU_BIND_ERROR,
            },
        }
    }
}
