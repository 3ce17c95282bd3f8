//! Applies `--mem-bind` to a step's tasks and their prologs.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use flurm_base::BitSet;
use flurm_node::launch::MemoryBinding;
use flurm_node::machine;
use flurm_node::step::StepOrder;
use flurm_rt::{Env, Fs, MemoryPolicy, Proc};

use super::error::StepError;
use crate::setup::Setup;

const NODES_DIR: &str = "/sys/devices/system/node";
/// Maximum size of a list of nodes or CPUs in bytes.
const TEXT_MAX: usize = 64 << 10;

/// A step's memory binding on this machine.
pub(crate) struct MemoryBinder {
    binding: MemoryBinding,
    /// CPUs of each NUMA node.
    machine: BTreeMap<usize, BitSet>,
}

impl MemoryBinder {
    /// Returns `None` if the step has no binding or the kernel no NUMA support.
    pub(crate) async fn of<E: Env>(setup: &Setup<E>, order: &StepOrder) -> Option<Self> {
        let binding = MemoryBinding::of(&setup.conf(), order)?;
        let online: Vec<usize> = list(setup.env(), "online").await?.iter().collect();
        let mut machine = BTreeMap::new();
        for node in online {
            let cpus = list(setup.env(), &format!("node{node}/cpulist")).await;
            machine.insert(node, cpus.unwrap_or_default());
        }
        Some(Self { binding, machine })
    }

    fn nodes(&self, order: &StepOrder, local_id: usize) -> Result<Option<BitSet>, StepError> {
        let cpus = order.cpus.get(local_id).cloned().unwrap_or_default();
        self.binding.nodes(&self.machine, local_id, &cpus).map_err(StepError::MemoryNodes)
    }

    /// Gives a task's policy to the processes that start from now on.
    ///
    /// # Errors
    /// A message for the user.
    pub(crate) async fn bind<E: Env>(
        &self,
        env: &E,
        order: &StepOrder,
        local_id: usize,
    ) -> Result<(), StepError> {
        let policy = match self.nodes(order, local_id)? {
            None => return Ok(()),
            Some(nodes) if self.binding.prefers() => MemoryPolicy::Prefer(nodes),
            Some(nodes) => MemoryPolicy::Bind(nodes),
        };
        match env.proc().set_memory_policy(policy).await {
            // A container may forbid the call, which libnuma takes for a machine without NUMA.
            Err(error)
                if !matches!(
                    error.kind(),
                    ErrorKind::Unsupported | ErrorKind::PermissionDenied
                ) =>
            {
                Err(StepError::BindMemory { local_id, source: error })
            }
            _ => Ok(()),
        }
    }

    /// Undoes [`Self::bind`].
    pub(crate) async fn unbind<E: Env>(env: &E) {
        if let Err(error) = env.proc().set_memory_policy(MemoryPolicy::Default).await {
            tracing::debug!("could not reset the memory policy: {error}");
        }
    }

    /// Returns a task's line of `--mem-bind=verbose`.
    pub(crate) fn report(&self, order: &StepOrder, local_id: usize, pid: u32) -> Option<String> {
        let nodes = self.nodes(order, local_id).ok()?;
        let nodes = nodes.unwrap_or_else(|| self.machine.keys().copied().collect());
        self.binding.report(&order.node_name, (*order.tasks.get(local_id)?, local_id, pid), &nodes)
    }
}

async fn list<E: Env>(env: &E, name: &str) -> Option<BitSet> {
    let bytes = env.fs().read(&Path::new(NODES_DIR).join(name), TEXT_MAX).await.ok()?;
    Some(machine::cpu_list(String::from_utf8_lossy(&bytes).trim()))
}
