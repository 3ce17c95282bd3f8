//! The values of a resolved request that node selection reads.

use std::borrow::Cow;

use crate::shape::layout::Distribution;
use crate::shape::request::{self, flags};
use crate::{Cluster, GresRequest, JobSpec, MEMORY_SET, Memory, PartitionConf, Select, SelectUnit};

/// The request from which [`Needs::of`] reads a job's needs in a partition; `None` if it exceeds the
/// partition's memory limit.
pub fn request_in<'s>(
    cluster: &Cluster,
    spec: &'s JobSpec,
    conf: &PartitionConf,
) -> Option<Cow<'s, JobSpec>> {
    let mut request = cluster.request_in(spec, conf)?;
    if request.size.cpus_per_node_min > spec.size.cpus_per_node_min {
        request.to_mut().requests.are_cpus_raised = true;
    }
    Some(request)
}

/// Cluster-wide settings of selection besides [`Select`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rules {
    /// `CR_CORE_DEFAULT_DIST_BLOCK`.
    pub in_blocks: bool,
    /// `CR_ONE_TASK_PER_CORE`.
    pub one_task_per_core: bool,
    /// Some node has `RestrictedCoresPerGPU`.
    pub restricts_cores: bool,
}

/// A job's memory request and its unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemoryNeed {
    /// All memory of each node.
    All,
    /// MB on each node.
    PerNode(u64),
    /// MB for each CPU.
    PerCpu(u64),
    /// [`GresRequest::memory_each_mb`] for each device.
    PerDevice,
}

/// A job's needs in one partition. A count of 0 stands for an option that is not set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Needs {
    /// Minimum CPUs in total.
    pub cpus: u64,
    /// Memory; allocated only if it is a consumable resource.
    pub memory: MemoryNeed,
    /// Tasks in total.
    pub tasks: u64,
    /// CPUs of each task; at least 1.
    pub cpus_per_task: u64,
    /// `--ntasks-per-node`.
    pub tasks_per_node: u64,
    /// Minimum CPUs on each node.
    pub cpus_per_node: u64,
    /// Generic resources.
    pub gres: Vec<GresRequest>,
    /// Whether the job gets whole nodes.
    pub whole_node: bool,
    /// `--overcommit`.
    pub overcommit: bool,
    /// `--sockets-per-node`.
    pub sockets: u16,
    /// `--cores-per-socket`.
    pub cores_per_socket: u16,
    /// `--threads-per-core`.
    pub threads_per_core: u16,
    /// Consumable resources.
    pub select: Select,
    /// Other cluster-wide settings.
    pub rules: Rules,
    pub(super) cpus_max: Option<u32>,
    pub(super) cpus_least: u64,
    pub(super) nodes_min: u64,
    /// The job's own maximum, which a task count implies.
    pub nodes_max: u64,
    pub(super) tasks_per_socket: u16,
    pub(super) tasks_per_core: u16,
    pub(super) tasks_per_gpu: u16,
    pub(super) plane: u16,
    /// The user gave the task count, as opposed to a CPU count alone.
    pub(super) has_task_count: bool,
    /// A memory limit has raised `cpus_per_node`.
    pub(super) is_raised: bool,
    /// `--overcommit` leaves one task's CPUs per node, unless anything is requested per task.
    pub(super) one_task_per_node: bool,
    /// [`GresRequest::cpus_each`] comes from `DefCpuPerGPU`.
    pub(super) has_default_gpu_cpus: bool,
    pub(super) enforce_binding: bool,
    /// The test of admission, which adds up the shards of all GPUs.
    pub(super) is_test: bool,
    /// Cores fill one socket before the next.
    pub(super) fills_sockets: bool,
}

/// The fewest CPUs of a valid allocation. Tasks decide what is allocated, so this can be less than
/// the requested total.
pub fn cpus_least(spec: &JobSpec) -> u64 {
    let size = &spec.size;
    let (cpus, each) = (u64::from(size.cpus_min), u64::from(size.cpus_per_task_or_default()));
    // `MaxMemPerCPU` can raise a task's CPUs above those of a node, whose only task then gets fewer.
    let sure = each.min(size.cpus_per_node_min.unwrap_or(1).into());
    match (size.overcommit, size.tasks_per_node, size.tasks) {
        (true, ..) => 0,
        (false, Some(tasks), _) => cpus.min(u64::from(tasks) * u64::from(size.nodes_min) * sure),
        (false, None, Some(tasks)) => (cpus - cpus % each).min(u64::from(tasks) * sure),
        (false, None, None) => cpus - cpus % each,
    }
}

fn memory_need(spec: &JobSpec, gres: &[GresRequest]) -> MemoryNeed {
    let is_explicit = spec.size.memory.is_some() && spec.requests.bitflags & MEMORY_SET != 0;
    match spec.size.memory {
        _ if !is_explicit && gres.iter().any(|one| one.memory_each_mb > 0) => MemoryNeed::PerDevice,
        None | Some(Memory::PerNode(0) | Memory::PerCpu(0)) => MemoryNeed::All,
        Some(Memory::PerNode(mb)) => MemoryNeed::PerNode(mb),
        Some(Memory::PerCpu(mb)) => MemoryNeed::PerCpu(mb),
    }
}

impl Needs {
    /// Reads a job's request.
    pub fn of(spec: &JobSpec, select: Select, rules: Rules, whole_node: bool) -> Self {
        let (size, requests) = (&spec.size, &*spec.requests);
        let gres = request::gres_requests(spec);
        let distribution = Distribution::from_bits(requests.task_dist.unwrap_or(0));
        let is_plane = distribution.is_plane();
        let in_blocks = distribution.fills_sockets_or(rules.in_blocks);
        let mut needs = Self {
            cpus: size.cpus_min.max(1).into(),
            memory: memory_need(spec, &gres),
            tasks: size.tasks.unwrap_or(0).into(),
            cpus_per_task: size.cpus_per_task_or_default().into(),
            tasks_per_node: size.tasks_per_node.unwrap_or(0).into(),
            cpus_per_node: size.cpus_per_node_min.unwrap_or(1).max(1).into(),
            gres,
            whole_node,
            overcommit: size.overcommit,
            sockets: size.sockets_per_node.unwrap_or(0),
            cores_per_socket: size.cores_per_socket.unwrap_or(0),
            threads_per_core: size.threads_per_core.unwrap_or(0),
            select,
            rules,
            cpus_max: size.cpus_max,
            cpus_least: cpus_least(spec),
            nodes_min: size.nodes_min.max(1).into(),
            nodes_max: request::nodes_max(size).unwrap_or(0).into(),
            tasks_per_socket: size.tasks_per_socket.unwrap_or(0),
            tasks_per_core: size.tasks_per_core.unwrap_or(0),
            tasks_per_gpu: size.tasks_per_tres.unwrap_or(0),
            plane: if is_plane { requests.plane_size.unwrap_or(1).max(1) } else { 0 },
            has_task_count: requests.bitflags & flags::NTASKS_SET != 0,
            is_raised: requests.are_cpus_raised,
            one_task_per_node: size.overcommit && requests.tres_per_task.is_none(),
            has_default_gpu_cpus: (requests.cpus_per_tres.as_deref())
                .is_some_and(|text| text.starts_with("gpu:")),
            enforce_binding: requests.bitflags & flags::GRES_ENFORCE_BIND != 0
                && !flurm_base::planted::is("model_ignores_core_binding"),
            is_test: false,
            fills_sockets: in_blocks || select.unit == SelectUnit::Cpu,
        };
        if needs.overcommit && needs.cpus == needs.nodes_min {
            let geometry = [needs.sockets, needs.cores_per_socket, needs.threads_per_core];
            let cpus: u64 = geometry.into_iter().map(|count| u64::from(count.max(1))).product();
            needs.cpus = needs.cpus.saturating_mul(cpus);
        }
        needs
    }

    /// The same needs without their total size, as a key for jobs that differ only in that.
    pub fn without_size(&self) -> Self {
        Self { cpus: 0, tasks: 0, cpus_least: 0, nodes_max: 0, ..self.clone() }
    }

    /// Whether it matters on which sockets a node's free cores are.
    pub fn depends_on_sockets(&self) -> bool {
        self.sockets > 1 || self.cores_per_socket > 1 || self.tasks_per_socket > 0
    }

    pub(super) fn needs_whole_sockets(&self, node: &super::Candidate) -> bool {
        self.select.unit == SelectUnit::Socket && node.is_exact && !self.whole_node
    }

    /// The CPUs that the job uses on a core of `threads` CPUs.
    pub fn cpus_per_core(&self, threads: u64) -> u64 {
        match threads == 1 || self.uses_all_threads() {
            true => threads,
            false => threads.min(self.threads_limit()),
        }
    }

    /// `CR_ONE_TASK_PER_CORE` does not apply to CPUs that are requested per GPU.
    fn uses_all_threads(&self) -> bool {
        self.rules.one_task_per_core && self.gres_cpus_per_node() > 0
    }

    /// The CPUs per core that `--ntasks-per-core` and `--threads-per-core` allow.
    pub(super) fn threads_limit(&self) -> u64 {
        let by_tasks = u64::from(self.tasks_per_core) * self.cpus_per_task;
        or_unlimited(by_tasks).min(or_unlimited(self.threads_per_core.into()))
    }

    /// The threads of a core that `--threads-per-core` alone leaves.
    pub(super) fn threads_used(&self, threads: u64) -> u64 {
        threads.min(or_unlimited(self.threads_per_core.into()))
    }

    /// `--ntasks-per-core`, or the cluster's default.
    pub(super) fn tasks_on_core(&self) -> u64 {
        self.tasks_per_core.max(self.rules.one_task_per_core.into()).into()
    }

    /// Whether a task has several cores and shares none of them.
    pub(super) fn aligns_tasks(&self, per_core: u64) -> bool {
        self.tasks_per_core == 1 && self.cpus_per_task > per_core
    }

    /// The cores that hold `cpus` CPUs, at `per_core` each.
    pub(super) fn cores_for(&self, cpus: u64, per_core: u64) -> u64 {
        let each = self.cpus_per_task;
        match self.aligns_tasks(per_core) {
            true => cpus / each * each.div_ceil(per_core) + (cpus % each).div_ceil(per_core),
            false => cpus.div_ceil(per_core),
        }
    }

    /// The inverse of [`Self::cores_for`].
    pub(super) fn cpus_in(&self, cores: u64, per_core: u64) -> u64 {
        if !self.aligns_tasks(per_core) || self.uses_all_threads() {
            return cores * per_core;
        }
        let each = self.cpus_per_task.div_ceil(per_core);
        cores / each * self.cpus_per_task + cores % each * per_core
    }

    /// `--cpus-per-gpu`, without the default.
    pub(super) fn explicit_cpus_each(&self, request: &GresRequest) -> u64 {
        if self.has_default_gpu_cpus { 0 } else { request.cpus_each.into() }
    }

    /// The CPUs that go with one device: `--cpus-per-gpu`, its tasks' CPUs, or `DefCpuPerGPU`.
    pub(super) fn cpus_each(&self, request: &GresRequest) -> u64 {
        let by_tasks = u64::from(request.tasks_each) * self.cpus_per_task;
        first_set([self.explicit_cpus_each(request), by_tasks, request.cpus_each.into()])
    }

    /// The CPUs that the devices of one node need at least.
    pub(super) fn gres_cpus_per_node(&self) -> u64 {
        self.gres_cpus(|[_, node, socket, task]| match first_set([node, socket]) {
            0 if task > 0 => task.saturating_mul(self.tasks_per_node),
            count => count.max(1),
        })
    }

    /// The CPUs that all devices need, with `nodes` nodes and `tasks` tasks.
    pub(super) fn gres_cpus_in_total(&self, nodes: u64, tasks: u64) -> u64 {
        self.gres_cpus(|[job, node, socket, task]| {
            let by_nodes = first_set([node, socket]).saturating_mul(nodes);
            first_set([job, by_nodes, task.saturating_mul(tasks)])
        })
    }

    /// `devices` gets the counts per job, per node, on a node's sockets and per task, over all types.
    fn gres_cpus(&self, devices: impl Fn([u64; 4]) -> u64) -> u64 {
        let of = |request: &GresRequest| {
            let same = self.gres.iter().filter(|other| other.name == request.name);
            let sums = same.fold([0u64; 4], |sums, one| {
                let on_sockets = one.per_socket.saturating_mul(self.sockets.max(1).into());
                let counts = [one.per_job, one.per_node, on_sockets, one.per_task];
                std::array::from_fn(|nth| sums[nth].saturating_add(counts[nth]))
            });
            devices(sums).saturating_mul(request.cpus_each.into())
        };
        self.gres.iter().filter(|request| request.cpus_each > 0).map(of).max().unwrap_or(0)
    }

    /// Whether a GRES count is given for the whole job.
    pub fn has_totals(&self) -> bool {
        self.gres.iter().any(|request| request.per_job > 0)
    }
}

/// Reads 0 as no limit.
pub(super) const fn or_unlimited(limit: u64) -> u64 {
    if limit == 0 { u64::MAX } else { limit }
}

/// The first count that is not 0, if any.
pub(super) fn first_set<const N: usize>(counts: [u64; N]) -> u64 {
    counts.into_iter().find(|count| *count > 0).unwrap_or(0)
}
