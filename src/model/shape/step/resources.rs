//! A job's resources, and the part of them that its steps hold.

use std::collections::BTreeMap;

use flurm_base::{BitSet, work};

use crate::step::create::TASKS_PER_NODE_MAX;
use crate::{
    Cluster, CoreMap, GresPart, GresUses, Job, JobSpec, NodeAllocation, NodeAllocationState,
    NodeBase, NodeName, Select, SelectUnit, Step, StepPart, step_flags,
};

/// slurm.h, `CPU_BIND_ONE_THREAD_PER_CORE`.
const BIND_ONE_THREAD: u16 = 0x2000;

/// What a job has for its next step.
pub(crate) struct JobResources<'a> {
    pub(super) spec: &'a JobSpec,
    pub(super) select: Select,
    /// The other modules name a node by its position here.
    pub(super) nodes: Vec<JobNode<'a>>,
    pub(super) batch_host: Option<usize>,
    /// Successive steps take the job's nodes round-robin. This one is next.
    pub(super) next_node: u32,
    pub(super) tasks_per_node_max: u32,
    /// Whether the last node of an overlapping step supplies only what it has of a GRES total.
    pub(super) caps_overlap: bool,
}

/// One node of a job.
pub(super) struct JobNode<'a> {
    pub(super) share: &'a NodeAllocation,
    /// Its index in the cluster.
    pub(super) index: u32,
    /// Its leaf switch or base block, if ranks follow the topology.
    pub(super) leaf: Option<usize>,
    /// Its position within the leaf, or within a flat topology, if ranks follow that.
    pub(super) position: Option<u64>,
    pub(super) is_up: bool,
    pub(super) map: CoreMap,
    /// `ThreadsPerCore`. It exceeds the CPUs per core if `CPUs` counts cores.
    pub(super) threads: u32,
    pub(super) gres: &'a [GresPart],
    /// Its `Gres=`.
    pub(super) configured_gres: Option<&'a str>,
    pub(super) used: Used,
}

/// What running steps hold on a node.
#[derive(Default)]
pub(super) struct Used {
    /// Whether a step runs there, even an overlapping one.
    pub(super) has_step: bool,
    pub(super) cpus: u32,
    pub(super) memory_mb: u64,
    pub(super) cores: BitSet,
    pub(super) gres: GresUses,
}

impl<'a> JobResources<'a> {
    /// The job's resources as if no step ran.
    pub(super) fn idle(cluster: &'a Cluster, job: &'a Job) -> Self {
        let follows_topology = cluster.version() >= crate::CLUSTER_VERSION_FABRIC
            && !cluster.settings.fabric.ranks_ignore_topology;
        let fabric = cluster.fabrics().of_partition(&job.partition).filter(|_| follows_topology);
        let node = |share: &'a NodeAllocation| {
            let node = cluster.node(&share.node)?;
            (share.state == NodeAllocationState::Held).then(|| JobNode {
                share,
                index: node.index,
                leaf: fabric.map(|fabric| fabric.leaf_of(node.index).unwrap_or(0)),
                position: None,
                is_up: node.base == NodeBase::Up,
                map: CoreMap::of(&node.conf),
                threads: node.conf.threads_per_core.max(1).into(),
                gres: cluster.gres_of(&share.node),
                configured_gres: node.conf.gres.as_deref(),
                used: Used::default(),
            })
        };
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        let mut nodes: Vec<JobNode<'a>> = shares.filter_map(node).collect();
        let records = nodes.iter().filter_map(|node| cluster.node(&node.share.node));
        let positions =
            cluster.step_positions(&job.partition, records).filter(|_| follows_topology);
        for (node, position) in nodes.iter_mut().zip(positions.into_iter().flatten()) {
            node.position = Some(position);
        }
        work::count(nodes.len());
        let is_batch_host = |node: &JobNode<'_>| {
            job.allocation.as_ref().is_some_and(|all| *all.batch_host() == node.share.node)
        };
        Self {
            spec: &job.spec,
            select: cluster.settings().select,
            batch_host: nodes.iter().position(is_batch_host),
            next_node: cluster.step_details.next_node(job.id),
            tasks_per_node_max: cluster.settings().tasks_per_node_max.unwrap_or(TASKS_PER_NODE_MAX),
            caps_overlap: cluster.version() >= crate::CLUSTER_VERSION_DETAILS,
            nodes,
        }
    }

    /// The job's resources beside its running steps.
    pub(crate) fn of(cluster: &'a Cluster, job: &'a Job) -> Self {
        let mut all = Self::idle(cluster, job);
        let positions = all.positions();
        let steps = cluster.steps_of(job.id).into_iter().flat_map(|it| it.running.values());
        for step in steps.filter(|step| !step.is_special()) {
            for part in step.parts.iter().filter(|part| !part.ended) {
                if let Some(at) = positions.get(&part.node).copied() {
                    let unit = all.cpus_counted_per_core(&all.nodes[at]);
                    all.nodes[at].add(step, part, unit);
                }
            }
        }
        all
    }

    pub(super) fn positions(&self) -> BTreeMap<&'a NodeName, usize> {
        self.nodes.iter().map(|node| &node.share.node).zip(0..).collect()
    }

    /// Whether the job's CPUs include the threads that it does not use.
    pub(super) fn counts_whole_cores(&self) -> bool {
        self.select.unit != SelectUnit::Cpu
    }

    /// The job's CPUs that a step takes with one core.
    pub(super) fn cpus_counted_per_core(&self, node: &JobNode<'_>) -> u32 {
        let threads = self.spec.size.threads_used().filter(|_| !self.counts_whole_cores());
        threads.unwrap_or(node.cpus_per_core())
    }

    /// The CPUs for tasks, as in `SLURM_JOB_CPUS_PER_NODE`.
    pub(super) fn task_cpus(&self, node: &JobNode<'_>) -> u32 {
        let threads = self.spec.size.threads_used().filter(|_| self.counts_whole_cores());
        crate::cpus_with_memory(node.share.cpus, node.cpus_per_core(), threads)
    }

    /// Whether the srun that allocated the job's cores had `--hint=nomultithread`.
    pub(super) fn binds_one_thread(&self) -> bool {
        self.spec.requests.cpu_bind_type.is_some_and(|bits| bits & BIND_ONE_THREAD != 0)
            && matches!(self.select.unit, SelectUnit::Core | SelectUnit::Socket)
            && !self.nodes.first().is_some_and(|node| node.share.whole_node)
    }
}

impl JobNode<'_> {
    pub(super) fn cpus_per_core(&self) -> u32 {
        self.map.cpus_per_core.into()
    }

    pub(super) fn free_cpus(&self) -> u32 {
        self.share.cpus.saturating_sub(self.used.cpus)
    }

    /// The job's memory; with `overlap` also that of other steps.
    pub(super) fn memory_mb(&self, overlap: bool) -> u64 {
        self.share.memory_mb.saturating_sub(if overlap { 0 } else { self.used.memory_mb })
    }

    /// Counts a step. Steps share no core, so its CPUs are rounded up to cores of `unit` CPUs.
    fn add(&mut self, step: &Step, part: &StepPart, unit: u32) {
        let used = &mut self.used;
        used.has_step = true;
        let cpus = part.cpus_counted.div_ceil(unit).saturating_mul(unit);
        used.cpus = used.cpus.saturating_add(cpus).min(self.share.cpus);
        used.memory_mb = used.memory_mb.saturating_add(part.memory_counted_mb);
        if !step.spec.has(step_flags::OVERLAP) {
            used.cores.union_with(&part.cores);
        }
        for held in part.gres.iter().filter(|_| part.gres_counted) {
            used.gres.entry((held.name.clone(), held.kind.clone())).or_default().change(held, true);
        }
    }
}
