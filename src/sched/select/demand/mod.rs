//! A job's resource requirements, and how much of them one node can satisfy.
//!
//! A job is placed in units of one task with its CPUs. CPUs are rounded up to the granularity set
//! by `SelectTypeParameters`, and `--mem-per-cpu` counts every allocated CPU.

mod scarcity;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::BitSet;
use flurm_model::{
    Constraint, Cores, Fences, GresGrant, GresHeld, GresRequest, JobSpec, Layout, Limit, Memory,
    NodeName, NodeRoom, OverSubscribe, PartitionConf, Placement, Select, SelectUnit, Sharing,
    cpus_with_memory, is_shared_gres,
};

use crate::NodeView;
use crate::pass::quota::Taken;

/// `--use-min-nodes` among a job's flags (slurm.h).
pub(crate) const USE_MIN_NODES: u64 = 1 << 9;
/// `--spread-job` among a job's flags (slurm.h).
const SPREAD_JOB: u64 = 1 << 8;
/// Sentinel for per-CPU memory: the job requests memory only through GRES.
const NO_MEMORY: u64 = u64::MAX;

/// The size of a demand, separate from its shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Amount {
    units: u32,
    memory_mb: u64,
}

impl Amount {
    /// Whether no component exceeds that of `other`.
    pub(crate) fn is_within(self, other: Self) -> bool {
        self.units <= other.units && self.memory_mb <= other.memory_mb
    }
}

/// A job's requirements in one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Demand {
    /// Units to place.
    pub(crate) units: u32,
    /// Minimum node count.
    pub(crate) nodes_min: u32,
    /// Maximum node count.
    pub(crate) nodes_max: u32,
    /// Preferred node count if immediately available: the top of a requested range, as in Slurm.
    pub(crate) nodes_wanted: u32,
    /// Required nodes (`--nodelist`).
    pub(crate) required: BTreeSet<NodeName>,
    /// Nodes must be contiguous in configuration order.
    pub(crate) contiguous: bool,
    excluded: BTreeSet<NodeName>,
    /// The nodes to choose from; empty for all.
    candidates: BTreeSet<NodeName>,
    /// Feature constraint.
    pub(crate) constraint: Constraint,
    cpus_per_unit: u32,
    units_per_node_max: u32,
    units_per_socket_max: Option<u32>,
    tasks_per_core: Option<u32>,
    cpus_per_node_min: u32,
    cpus_per_node_max: Limit,
    memory: Option<Memory>,
    tmp_disk_mb: u32,
    sockets: u32,
    cores_per_socket: u32,
    threads_per_core: u32,
    whole_node: bool,
    /// Maximum jobs per CPU, including this one.
    pub(crate) rows: u16,
    /// Excludes other users' jobs from its nodes.
    pub(crate) user_only: bool,
    /// The job's user, if placement depends on it.
    user: Option<u64>,
    select: Select,
    tasks: u32,
    /// Tasks per node if only nodes were requested; the task count then grows with the node count.
    tasks_each: Option<u32>,
    overcommit: bool,
    /// `--spread-job`: over as many nodes as it has tasks, and evenly.
    pub(crate) spreads: bool,
    /// Generic resources.
    pub(crate) gres: Vec<GresRequest>,
    /// Placement is topology-aware.
    pub(crate) near: bool,
    /// Maximum leaf switches while the `--switches` wait lasts.
    pub(crate) switches_max: Option<u32>,
    /// Maximum blocks (`topology/block`); never relaxed.
    pub(crate) blocks_max: Option<u32>,
    /// Nodes per segment, each within one block (`--segment`); 0 for none.
    pub(crate) segment: u32,
    /// Among equal weights, prefer the nodes with the most idle CPUs (`LLN`).
    pub(crate) least_loaded: bool,
    /// Units are placed in multiples of this (`--ntasks-per-gpu`).
    pub(crate) step: u32,
    /// Core and device layout within a node.
    layout: Layout,
    /// Specialized cores per node (`--core-spec`).
    cores_kept: Option<u16>,
    threads_kept: u32,
    /// Availability of partially reserved nodes.
    fences: Arc<Fences>,
    /// The partition's usage per node, for `MaxCPUsPerNode`.
    taken: Arc<Taken>,
}

/// Tasks per node allowed by `--ntasks-per-gpu` with a per-node device count.
fn tasks_max(gres: &[GresRequest]) -> u32 {
    let counted = gres.iter().filter(|request| request.tasks_each > 0 && request.per_node > 0);
    let most =
        counted.map(|request| request.per_node.saturating_mul(u64::from(request.tasks_each))).min();
    most.and_then(|most| u32::try_from(most).ok()).unwrap_or(u32::MAX)
}

/// Whether the job is allocated whole nodes.
fn has_all(spec: &JobSpec, conf: &PartitionConf, select: Select) -> bool {
    // `OverSubscribe=FORCE` overrides `--exclusive` (slurm.conf(5)).
    let wants_all = spec.sharing == Some(Sharing::Exclusive) && conf.rows(spec) < 2;
    let gives_all = conf.over_subscribe == OverSubscribe::Exclusive;
    let specialized = spec.size.core_spec.is_some();
    wants_all || gives_all || specialized || select.unit == SelectUnit::Node
}

/// Returns the nodes of `--nodelist` if `applies`, and otherwise none.
fn named_if(spec: &JobSpec, applies: bool) -> BTreeSet<NodeName> {
    spec.nodes_required.iter().filter(|_| applies).cloned().collect()
}

/// Preferred node count: the top of a range, except that a job with per-job GRES takes only the
/// nodes it needs (source: `get_node_cnts`).
fn nodes_wanted(spec: &JobSpec, units: u32, has_totals: bool, (min, max): (u32, u32)) -> u32 {
    let (size, flags) = (&spec.size, spec.requests.bitflags);
    let spreads = flags & SPREAD_JOB != 0;
    let ranges = size.nodes_max.is_some() && !has_totals && flags & USE_MIN_NODES == 0;
    if !ranges && !spreads {
        return min;
    }
    let follows = size.tasks.or(size.tasks_per_node.map(u32::from)).is_none() && !spreads;
    let most = if follows { max } else { max.min(units) };
    most.max(min)
}

impl Demand {
    /// Returns the demands to try in order: with `--prefer`, then with `--constraint`. Unparsable
    /// expressions are omitted.
    pub(crate) fn of(spec: &JobSpec, conf: &PartitionConf, select: Select) -> Vec<Self> {
        let wishes = spec.requests.prefer.as_ref().map(Some).into_iter();
        let read = |request: Option<&String>| match request {
            Some(text) => Constraint::parse(text),
            None => Some(Constraint::default()),
        };
        let read = wishes.chain([spec.features.as_ref()]).filter_map(read);
        read.map(|constraint| Self::with(spec, conf, select, constraint)).collect()
    }

    fn with(
        spec: &JobSpec,
        conf: &PartitionConf,
        select: Select,
        mut constraint: Constraint,
    ) -> Self {
        let size = &spec.size;
        if flurm_base::planted::is("model_ignores_constraints") {
            constraint = Constraint::default();
        }
        let user_only = spec.keeps_others_off() || conf.exclusive_user;
        let cpus_per_unit = if size.overcommit { 1 } else { size.cpus_per_task_or_default() };
        let tasks = size.tasks_or_default().max(1);
        let by_cpus = size.cpus_min.div_ceil(cpus_per_unit);
        // Invalid GRES requests are rejected at submission.
        let gres = GresRequest::of(&spec.requests, &spec.size).unwrap_or_default();
        let beside = gres.iter().any(|request| request.memory_each_mb > 0);
        // A job that requests memory only per GRES gets no other memory.
        let by_gres = if beside { Memory::PerCpu(NO_MEMORY) } else { Memory::PerNode(0) };
        let nodes_min = size.nodes_min.max(conf.nodes_min).max(constraint.nodes_counted()).max(1);
        let units = if size.overcommit { tasks } else { tasks.max(by_cpus) }.max(nodes_min);
        let nodes_max = size.nodes_max.unwrap_or(u32::MAX).min(conf.nodes_max.or(u32::MAX));
        let has_totals = gres.iter().any(|request| request.per_job > 0);
        let step = gres.iter().map(|request| request.tasks_each).max().unwrap_or(0).max(1);
        let per_node_max = size.tasks_per_node.map_or(u32::MAX, u32::from).min(tasks_max(&gres));
        Self {
            units,
            nodes_min,
            nodes_max,
            nodes_wanted: nodes_wanted(spec, units, has_totals, (nodes_min, nodes_max)),
            required: named_if(spec, !spec.chooses_among_nodes()),
            candidates: named_if(spec, spec.chooses_among_nodes()),
            contiguous: spec.contiguous,
            excluded: spec.nodes_excluded.iter().cloned().collect(),
            constraint,
            cpus_per_unit,
            units_per_node_max: per_node_max.max(1),
            units_per_socket_max: size.tasks_per_socket.map(u32::from),
            tasks_per_core: size.tasks_per_core.map(u32::from).filter(|count| *count > 0),
            cpus_per_node_min: size.cpus_on_each_node(),
            cpus_per_node_max: conf.cpus_per_node_max,
            // As in Slurm, a job that requests no consumable memory gets all of each node's.
            memory: select.memory.then(|| size.memory.unwrap_or(by_gres)),
            tmp_disk_mb: size.tmp_disk_mb,
            sockets: size.sockets_per_node.map_or(0, u32::from),
            cores_per_socket: size.cores_per_socket.map_or(0, u32::from),
            threads_per_core: size.threads_per_core.map_or(0, u32::from),
            whole_node: has_all(spec, conf, select),
            rows: conf.rows(spec),
            user_only,
            user: user_only.then(|| spec.tenant()),
            select,
            tasks,
            tasks_each: size.tasks_each(),
            overcommit: size.overcommit,
            spreads: spec.requests.bitflags & SPREAD_JOB != 0,
            gres,
            near: false,
            switches_max: None,
            blocks_max: None,
            segment: 0,
            least_loaded: conf.least_loaded,
            step,
            layout: Layout::of(spec),
            cores_kept: size.cores_kept(),
            threads_kept: size.threads_kept(),
            fences: Arc::default(),
            taken: Arc::default(),
        }
    }

    /// Returns a copy further restricted by `fences`.
    pub(crate) fn fenced(&self, fences: &Arc<Fences>) -> Self {
        if self.fences.is_empty() {
            return Self { fences: Arc::clone(fences), ..self.clone() };
        }
        let mut all = (**fences).clone();
        flurm_model::close_too(&mut all, &self.fences);
        Self { fences: Arc::new(all), ..self.clone() }
    }

    /// Returns a copy that accounts for the partition's current usage.
    pub(crate) fn beside(&self, taken: &Arc<Taken>) -> Self {
        Self { taken: Arc::clone(taken), ..self.clone() }
    }

    /// CPUs available to the job on the idle node.
    fn cpus_all(&self, node: &NodeView) -> u32 {
        let kept = |cores: u16| u32::from(cores).saturating_mul(node.cpus_per_core);
        let all = node.cpus + node.cpus_kept;
        let all = self.cores_kept.map_or(node.cpus, |cores| all.saturating_sub(kept(cores)));
        all.saturating_sub(self.threads_kept)
    }

    /// CPUs currently available to the job on the node.
    fn cpus_free(&self, node: &NodeView) -> u32 {
        let free = match self.cores_kept {
            Some(_) if node.jobs == 0 => self.cpus_all(node),
            Some(_) | None => node.cpus_free(self.rows),
        };
        match self.fences.get(&node.name) {
            // A partially reserved node cannot be allocated whole.
            Some(_) if self.whole_node => 0,
            Some(fence) => fence.cpus(free, node.cpus_per_core),
            None => free,
        }
    }

    /// Count of GRES entry `at` available to the job.
    fn gres_free(&self, node: &NodeView, at: usize) -> u64 {
        let free = node.gres_free(at);
        let fence = self.fences.get(&node.name).zip(node.gres_parts().get(at));
        fence.map_or(free, |(fence, part)| fence.gres(part, free))
    }

    /// Splits the demand into shape and size. The size stays in the shape if fitting is not
    /// monotonic, that is, if a smaller demand can fail where a larger one fits.
    pub(crate) fn measured(&self) -> (Self, Amount) {
        let picks = self.contiguous
            || self.spreads
            || self.overcommit
            || self.switches_max.is_some()
            || self.blocks_max.is_some()
            || self.segment > 0;
        let together = !self.constraint.same.is_empty() || !self.constraint.counts.is_empty();
        let particular = !self.gres.is_empty() || !self.required.is_empty();
        if picks || together || particular || self.nodes_wanted != self.nodes_min {
            return (self.clone(), Amount { units: 0, memory_mb: 0 });
        }
        // The sentinels for all memory and no memory are not sizes.
        let is_amount = |memory: u64| memory != 0 && memory != NO_MEMORY;
        let (memory, memory_mb) = match self.memory {
            Some(Memory::PerCpu(each)) if is_amount(each) => (Some(Memory::PerCpu(1)), each),
            Some(Memory::PerNode(each)) if is_amount(each) => (Some(Memory::PerNode(1)), each),
            other => (other, 0),
        };
        let amount = Amount { units: self.units, memory_mb };
        (Self { units: 0, tasks: 0, memory, ..self.clone() }, amount)
    }

    /// Whether fitting depends on specific cores and devices rather than counts.
    pub(crate) fn is_particular(&self) -> bool {
        self.layout.is_strict(&self.gres)
    }

    /// Sets the user, for clusters with user-exclusive nodes.
    pub(crate) fn of_user(mut self, who: u64) -> Self {
        self.user = Some(who);
        self
    }

    /// Whether [`Self::suits`] can reject a node.
    pub(crate) fn filters_nodes(&self) -> bool {
        let shape = [self.sockets, self.cores_per_socket, self.threads_per_core, self.tmp_disk_mb];
        self.constraint.each.is_some()
            || shape.iter().any(|least| *least > 0)
            || !self.excluded.is_empty()
            || !self.candidates.is_empty()
    }

    /// Whether the node meets the static requirements, regardless of usage.
    pub(crate) fn suits(&self, node: &NodeView) -> bool {
        let each = self.constraint.each.as_ref();
        let features = each.is_none_or(|each| each.met_by(&node.features));
        let shape = node.sockets >= self.sockets
            && node.cores_per_socket >= self.cores_per_socket
            && node.threads_per_core >= self.threads_per_core;
        features
            && shape
            && node.tmp_disk_mb >= self.tmp_disk_mb
            && !self.excluded.contains(&node.name)
            && (self.candidates.is_empty() || self.candidates.contains(&node.name))
    }

    /// Number of units that fit on the node's free resources.
    pub(crate) fn units_on(&self, node: &NodeView) -> u32 {
        if node.whole_node_taken || (self.whole_node && node.jobs > 0) {
            return 0;
        }
        if self.user.is_some_and(|who| node.jobs > 0 && !node.tenants.admit(who, self.user_only)) {
            return 0;
        }
        let sockets = self.units_per_socket_max.map_or(u32::MAX, |per| per * node.sockets);
        let most = self.units_per_node_max.min(sockets).min(self.units);

        let free = match flurm_base::planted::is("model_grants_more_than_a_node_has") {
            true => node.cpus,
            false => self.cpus_free(node),
        };
        // Fitting is monotonic, so binary search works. CPUs are usually the limit: try that first.
        // Overcommitted tasks share CPUs, but each may still need GRES.
        let by_cpus = if self.overcommit { u32::MAX } else { free / self.cpus_per_unit };
        let (mut low, mut high) = (0, most.min(by_cpus));
        if self.fits(node, high) {
            low = high;
        }
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            if self.fits(node, middle) {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        low - low % self.step
    }

    fn fits(&self, node: &NodeView, units: u32) -> bool {
        self.fits_with(node, units, &self.gres_least(node, units))
    }

    /// Minimum count of each GRES request for `units`, before per-job totals are distributed.
    fn gres_least(&self, node: &NodeView, units: u32) -> Vec<u64> {
        let least = |request: &GresRequest| {
            let by_socket = match request.per_socket {
                0 => 0,
                each => each.saturating_mul(u64::from(self.sockets_on(node, units))),
            };
            request.on_node(units).max(u64::from(request.per_job > 0)).max(by_socket)
        };
        self.gres.iter().map(least).collect()
    }

    /// Grants `counts` of each GRES request; `None` if the node has too few.
    fn gres_on(&self, node: &NodeView, counts: &[u64]) -> Option<Vec<GresGrant>> {
        if self.whole_node && !node.gres_parts().is_empty() {
            // An exclusive job gets all GRES of the node (sbatch(1), `--exclusive`). Of shared GRES
            // it gets the requested amount, and then no whole GPUs.
            let mut taken = self.gres_asked(node, counts)?;
            taken.retain(|take| is_shared_gres(&take.name));
            let is_apart = |name: &str| taken.is_empty() || name != "gpu";
            let own = node.gres_parts().iter().filter(|part| !is_shared_gres(&part.name));
            let all = own.filter(|part| is_apart(&part.name)).map(|part| {
                let (name, kind) = part.key();
                GresGrant { name, kind, count: part.count }
            });
            let all: Vec<GresGrant> = all.collect();
            taken.extend(all);
            return Some(taken);
        }
        self.gres_asked(node, counts)
    }

    fn gres_asked(&self, node: &NodeView, counts: &[u64]) -> Option<Vec<GresGrant>> {
        let mut taken = Vec::new();
        for (request, count) in self.gres.iter().zip(counts) {
            taken.extend(request.take(node.gres_parts(), |at| self.gres_free(node, at), *count)?);
        }
        Some(taken)
    }

    /// Selects specific cores and devices; `None` if the layout cannot be satisfied.
    fn places_on(
        &self,
        (node, room): (&NodeView, &NodeRoom),
        cpus: u32,
        counts: &[u64],
    ) -> Option<Vec<GresGrant>> {
        let fenced = self.fences.get(&node.name).map(|fence| {
            let mut room = room.clone();
            fence.close(&mut room);
            room
        });
        let room = fenced.as_ref().unwrap_or(room);
        let wanted: Vec<(GresRequest, u64)> =
            self.gres.iter().cloned().zip(counts.iter().copied()).collect();
        let none = BitSet::new();
        let cores = if self.rows > 1 { Cores::These(&none) } else { Cores::Free(cpus) };
        let chosen = room.choose(&self.layout, cores, &wanted)?;
        let take =
            |held: GresHeld| GresGrant { name: held.name, kind: held.kind, count: held.count };
        Some(chosen.gres.into_iter().map(take).collect())
    }

    /// Largest count of GRES request `nth`, up to `cap`, that fits together with `units`.
    pub(crate) fn gres_most(&self, node: &NodeView, units: u32, nth: usize, cap: u64) -> u64 {
        let mut counts = self.gres_least(node, units);
        let held = node.gres_parts().iter().map(|part| part.count).fold(0, u64::saturating_add);
        let (mut low, mut high) = (counts[nth], cap.min(held).max(counts[nth]));
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            counts[nth] = middle;
            if self.fits_with(node, units, &counts) { low = middle } else { high = middle - 1 }
        }
        low
    }

    /// Whether `units` and the GRES `counts` fit on the node.
    pub(crate) fn fits_with(&self, node: &NodeView, units: u32, counts: &[u64]) -> bool {
        flurm_base::work::tick();
        let cpus = self.cpus_on(node, units, counts);
        let memory_mb = self.memory_on(node, cpus, counts);
        if !self.gres.is_empty() && self.gres_on(node, counts).is_none() {
            return false;
        }
        // CPUs of a core that the job does not use do not count (`part_cpu_limit` in `_allocate_sc`).
        let used = cpus_with_memory(cpus, node.cpus_per_core, Some(self.used_per_core(node)));
        let others = self.taken.get(&node.name).copied().unwrap_or(0);
        let allowed = self.cpus_per_node_max.allows(Limit::Max(used.saturating_add(others)));
        if flurm_base::planted::is("model_grants_more_than_a_node_has") {
            return cpus <= node.cpus;
        }
        let cpus_free = self.cpus_free(node);
        let memory_free = node.memory_mb.saturating_sub(node.memory_used_mb);
        let particular = |room: &&Arc<NodeRoom>| room.is_particular(&self.layout, &self.gres);
        // A whole node includes all devices, but the capacity of shared ones must still be checked.
        let shares = self.gres.iter().any(|request| is_shared_gres(&request.name));
        let room = node.room.as_ref().filter(particular).filter(|_| !self.whole_node || shares);
        let has_room = |room: &Arc<NodeRoom>| self.places_on((node, room), cpus, counts).is_some();
        allowed && cpus <= cpus_free && memory_mb <= memory_free && room.is_none_or(has_room)
    }

    /// CPUs allocated for `units`, after rounding.
    fn cpus_on(&self, node: &NodeView, units: u32, counts: &[u64]) -> u32 {
        let needed = self.cpus_needed(node, units).max(self.cpus_beside(counts));
        if self.whole_node {
            return self.cpus_all(node).max(needed);
        }
        let part = match self.select.unit {
            // Even CR_CPU never splits a core between jobs (slurm.conf(5)).
            SelectUnit::Cpu | SelectUnit::Core => node.cpus_per_core,
            SelectUnit::Socket => node.cpus_per_core * node.cores_per_socket,
            SelectUnit::Node => node.cpus,
        };
        // If the CPU count is not a multiple of the granularity, the remainder is allocated as one
        // piece.
        let part = part.clamp(1, node.cpus.max(1));
        let cpus = needed.div_ceil(part).saturating_mul(part);
        if cpus > node.cpus && needed <= node.cpus { node.cpus } else { cpus }
    }

    /// CPUs implied by the GRES `counts` (`--cpus-per-gpu`).
    fn cpus_beside(&self, counts: &[u64]) -> u32 {
        let each = self.gres.iter().zip(counts);
        let cpus = each.map(|(request, count)| u64::from(request.cpus_each).saturating_mul(*count));
        u32::try_from(cpus.fold(0, u64::saturating_add)).unwrap_or(u32::MAX)
    }

    fn cpus_needed(&self, node: &NodeView, units: u32) -> u32 {
        let plain = if self.overcommit { 1 } else { units.saturating_mul(self.cpus_per_unit) };
        let needed = plain.max(self.cpus_per_node_min);
        let used = self.used_per_core(node);
        let cores = self.tasks_per_core.map_or(0, |per| {
            let units = if self.overcommit { 1 } else { units };
            let each = self.cpus_per_unit.div_ceil(node.cpus_per_core.max(1));
            units.div_ceil(per).saturating_mul(each)
        });
        if used == node.cpus_per_core {
            return needed.max(cores.saturating_mul(node.cpus_per_core));
        }
        needed.div_ceil(used).max(cores).saturating_mul(node.cpus_per_core)
    }

    /// Sockets needed for `units`; at least `--sockets-per-node`.
    fn sockets_on(&self, node: &NodeView, units: u32) -> u32 {
        let each = node.cpus_per_core.saturating_mul(node.cores_per_socket).max(1);
        self.cpus_needed(node, units).div_ceil(each).max(self.sockets)
    }

    /// How many CPUs of each core its tasks use: a job that wants fewer than there are takes more cores
    /// (`common_cpus_per_core`).
    fn used_per_core(&self, node: &NodeView) -> u32 {
        let by_tasks = self.tasks_per_core.map_or(u32::MAX, |per| per * self.cpus_per_unit);
        let by_threads = if self.threads_per_core == 0 { u32::MAX } else { self.threads_per_core };
        node.cpus_per_core.min(by_tasks).min(by_threads).max(1)
    }

    fn memory_on(&self, node: &NodeView, cpus: u32, counts: &[u64]) -> u64 {
        // An exclusive job gets all devices of the node and the memory for each.
        let all = |request: &GresRequest| {
            let parts = node.gres_parts().iter().filter(|_| self.whole_node);
            let own = parts.filter(|part| request.is_met_by(&part.name, part.kind.as_deref()));
            own.map(|part| part.count).sum::<u64>()
        };
        let beside = self.gres.iter().zip(counts);
        let beside = beside.map(|(request, count)| {
            request.memory_each_mb.saturating_mul(all(request).max(*count))
        });
        match self.memory {
            None => 0,
            Some(Memory::PerCpu(NO_MEMORY)) => beside.fold(0, u64::saturating_add),
            Some(memory) => {
                let threads = Some(self.threads_per_core).filter(|threads| *threads > 0);
                let cpus = cpus_with_memory(cpus, node.cpus_per_core, threads);
                memory.on_node(cpus, node.memory_mb)
            }
        }
    }

    /// Builds the placement of `units` with the minimum GRES.
    pub(crate) fn placement(&self, node: &NodeView, units: u32) -> Placement {
        self.placement_with(node, units, &self.gres_least(node, units))
    }

    /// Builds the placement of `units` with the GRES `counts`.
    pub(crate) fn placement_with(&self, node: &NodeView, units: u32, counts: &[u64]) -> Placement {
        let cpus = self.cpus_on(node, units, counts);
        let room = node.room.as_ref().filter(|_| !self.whole_node && !self.gres.is_empty());
        let places = room.and_then(|room| self.places_on((node, room), cpus, counts));
        Placement {
            node: node.name.clone(),
            cpus,
            memory_mb: self.memory_on(node, cpus, counts),
            tasks: units,
            whole_node: self.whole_node,
            shared: self.rows > 1,
            gres: places.or_else(|| self.gres_on(node, counts)).unwrap_or_default(),
        }
    }

    /// Whether the job requests GRES per job, as with `--gpus`.
    pub(crate) fn has_totals(&self) -> bool {
        self.gres.iter().any(|request| request.per_job > 0)
    }

    /// Total units when the job spans `nodes` nodes.
    pub(crate) fn units_over(&self, nodes: u32) -> u32 {
        self.units.max(self.tasks_each.map_or(0, |each| each.saturating_mul(nodes)))
    }

    /// Initial units for a node: enough to fill its minimum allocation, up to an even share.
    pub(crate) fn units_first(&self, node: &NodeView, nodes: u32) -> u32 {
        let cpus = self.cpus_per_node_min.max(self.used_per_core(node));
        let least = cpus / self.cpus_per_unit;
        let least = least.min(self.units_over(nodes) / nodes.max(1));
        (least - least % self.step).max(self.step)
    }

    /// Reduces units to the real task count, which is lower if the job requested only CPUs.
    pub(crate) fn trim_tasks(&self, placements: &mut [Placement]) {
        let nodes = u32::try_from(placements.len()).unwrap_or(u32::MAX);
        let tasks = self.tasks_each.map_or(self.tasks, |each| each.saturating_mul(nodes));
        let mut surplus = placements.iter().map(|part| part.tasks).fold(0, u32::saturating_add);
        surplus = surplus.saturating_sub(tasks);
        for part in placements.iter_mut().rev() {
            let less = surplus.min(part.tasks.saturating_sub(1));
            part.tasks -= less;
            surplus -= less;
        }
    }
}
