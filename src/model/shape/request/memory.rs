//! A partition's default and maximum memory (slurm.conf(5), `DefMemPer*`, `MaxMemPer*`).

use std::borrow::Cow;

use super::counts::{derive_cpus_per_node, derive_tasks, narrow, narrow32, nodes_max, set_cpus};
use super::flags::CPUS_SET;
use crate::{
    CLUSTER_VERSION_SHAPES, Cluster, JobDefaults, JobSpec, MEMORY_SET, Memory, OverSubscribe,
    PartitionConf, Sharing, Size, job_spec,
};

/// A partition's memory rules and defaults per GPU. The default value changes no request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionMemory {
    enabled: bool,
    default: Option<Memory>,
    max: Option<Memory>,
    /// The memory assumed for `--mem=0`, MB.
    node_mb: u64,
    /// The CPU count assumed for `--exclusive`.
    node_cpus: u32,
    exclusive: bool,
    per_gpu: JobDefaults,
}

impl PartitionMemory {
    /// The rules of a partition, which inherits unset values from the cluster.
    pub fn of(cluster: &Cluster, conf: &PartitionConf) -> Self {
        if cluster.version() < CLUSTER_VERSION_SHAPES {
            return Self::default();
        }
        Self {
            enabled: true,
            default: cluster.default_memory(conf),
            max: nonzero(conf.memory_max).or(nonzero(cluster.settings().memory_max)),
            node_mb: cluster.first_node_memory_mb(conf),
            node_cpus: cluster.largest_node_cpus(conf.name.as_str()).unwrap_or(0),
            exclusive: conf.over_subscribe == OverSubscribe::Exclusive,
            per_gpu: cluster.defaults_per_gpu(conf),
        }
    }

    /// The request of a pending job in this partition; `None` if it exceeds `MaxMemPerNode`.
    ///
    /// A job that exceeds `MaxMemPerCPU` gets more CPUs instead.
    pub fn apply<'s>(&self, spec: &'s JobSpec) -> Option<Cow<'s, JobSpec>> {
        let mut request = self.with_defaults(spec)?;
        if self.enabled {
            super::gpu_defaults::drop_default_memory(&mut request);
        }
        Some(request)
    }

    /// Like [`Self::apply`], but keeps the default memory beside memory per GPU.
    pub(super) fn with_defaults<'s>(&self, spec: &'s JobSpec) -> Option<Cow<'s, JobSpec>> {
        let mut request = self.with_memory(spec)?;
        // Only the job's own `--cpus-per-task` overrides `DefCpuPerGPU`.
        let cpus_per_gpu = self.per_gpu.cpus_per_gpu.filter(|_| spec.size.cpus_per_task.is_none());
        super::gpu_defaults::apply(&mut request, JobDefaults { cpus_per_gpu, ..self.per_gpu });
        Some(request)
    }

    /// The first half of [`Self::apply`], without the defaults per GPU.
    pub(super) fn with_memory<'s>(&self, spec: &'s JobSpec) -> Option<Cow<'s, JobSpec>> {
        if !self.enabled {
            return Some(Cow::Borrowed(spec));
        }
        let mut size = spec.size.clone();
        // Jobs of earlier cluster versions were stored without these counts.
        derive_tasks(&mut size);
        derive_cpus_per_node(&mut size);
        // The stored default is that of the first partition.
        let may_differ = self.default.is_some() || spec.partitions.len() > 1;
        if spec.requests.bitflags & MEMORY_SET == 0 && may_differ {
            size.memory = self.default;
        }
        let whole_node = self.exclusive || spec.sharing == Some(Sharing::Exclusive);
        if !self.meet_maximum(&mut size, whole_node) {
            return None;
        }
        if size == spec.size {
            return Some(Cow::Borrowed(spec));
        }
        let was_split = size.cpus_per_task != spec.size.cpus_per_task
            && matches!(size.memory, Some(Memory::PerCpu(_)));
        let mut spec = job_spec! { size, ..spec.clone() };
        if was_split && spec.requests.bitflags & CPUS_SET != 0 {
            spec.requests.tres_per_task = tres_per_task(&spec);
        }
        Some(Cow::Owned(spec))
    }

    /// Adds CPUs where that helps, and returns whether `size` is then within the maximum.
    fn meet_maximum(&self, size: &mut Size, whole_node: bool) -> bool {
        let Some(max) = self.max else { return true };
        match (nonzero(size.memory).unwrap_or(Memory::PerNode(self.node_mb)), max) {
            (Memory::PerNode(mb), Memory::PerNode(max)) => mb <= max,
            (Memory::PerCpu(mb), Memory::PerNode(max)) => {
                let cpus = if whole_node { self.node_cpus } else { cpus_on_fullest_node(size) };
                mb.saturating_mul(cpus.into()) <= max
            }
            (Memory::PerCpu(mb), Memory::PerCpu(max)) => {
                split_cpus(size, mb, mb.div_ceil(max));
                true
            }
            (Memory::PerNode(mb), Memory::PerCpu(max)) => {
                raise_cpus_per_node(size, narrow(mb.div_ceil(max)));
                true
            }
        }
    }
}

pub(super) fn nonzero(memory: Option<Memory>) -> Option<Memory> {
    memory.filter(|memory| !matches!(memory, Memory::PerNode(0) | Memory::PerCpu(0)))
}

/// The CPUs that some node must provide, however widely the tasks are spread.
fn cpus_on_fullest_node(size: &Size) -> u32 {
    let spread = size.tasks.unwrap_or(1).div_ceil(nodes_max(size).unwrap_or(1).max(1));
    let tasks = spread.max(size.tasks_per_node.unwrap_or(1).into());
    let cpus = tasks.saturating_mul(size.cpus_per_task_or_default());
    cpus.max(size.cpus_per_node_min.unwrap_or(1).into())
}

/// Replaces each CPU with `factor` CPUs that share its `mb`.
fn split_cpus(size: &mut Size, mb: u64, factor: u64) {
    if factor < 2 {
        return;
    }
    let per_task = narrow(factor.saturating_mul(size.cpus_per_task_or_default().into()));
    size.cpus_per_task = Some(per_task);
    size.memory = Some(Memory::PerCpu(mb.div_ceil(factor)));
    match size.tasks {
        Some(tasks) => set_cpus(size, narrow32(u64::from(tasks) * u64::from(per_task))),
        None => size.cpus_per_node_min = Some(per_task),
    }
}

/// Gives every node at least `cpus`, and divides them among its tasks.
fn raise_cpus_per_node(size: &mut Size, cpus: u16) {
    if cpus <= size.cpus_per_node_min.unwrap_or(1) {
        return;
    }
    let (tasks, nodes) = match (size.tasks_per_node, size.tasks) {
        (Some(per_node), _) => (u64::from(per_node.max(1)), 1),
        (None, Some(tasks)) => (u64::from(tasks.max(1)), u64::from(size.nodes_min.max(1))),
        (None, None) => (1, 1),
    };
    let per_task = (u64::from(cpus) * nodes).div_ceil(tasks);
    let per_node = narrow(per_task * tasks / nodes);
    // With only a task count, Slurm replaces the job's total with one node's count, even if that
    // is lower. Selection still finds CPUs for every task.
    let replaces = size.tasks_per_node.is_none() && size.tasks.is_some();
    set_cpus(size, if replaces { per_node.into() } else { size.cpus_min.max(cpus.into()) });
    size.cpus_per_task = Some(narrow(per_task));
    size.cpus_per_node_min = Some(per_node);
}

/// `--tres-per-task` with the job's current CPU count, in the client's syntax.
pub(super) fn tres_per_task(spec: &JobSpec) -> Option<String> {
    let item = |item: &str| match item.get(..4) {
        Some(key @ ("cpu=" | "cpu:")) => format!("{key}{}", spec.size.cpus_per_task_or_default()),
        _ => item.to_owned(),
    };
    Some(spec.requests.tres_per_task.as_ref()?.split(',').map(item).collect::<Vec<_>>().join(","))
}

impl Cluster {
    /// The request of a pending job in a partition; see [`PartitionMemory::apply`].
    pub fn request_in<'s>(
        &self,
        spec: &'s JobSpec,
        conf: &PartitionConf,
    ) -> Option<Cow<'s, JobSpec>> {
        PartitionMemory::of(self, conf).apply(spec)
    }

    pub(crate) fn default_memory(&self, conf: &PartitionConf) -> Option<Memory> {
        nonzero(conf.memory_default).or(nonzero(self.settings().memory_default))
    }

    /// Before nodes are selected, `--mem=0` counts as the memory of the partition's first node.
    pub(super) fn first_node_memory_mb(&self, conf: &PartitionConf) -> u64 {
        let first = conf.nodes.first().and_then(|name| self.node(name));
        first.map_or(0, |node| node.conf.usable_memory_mb())
    }
}
