//! The scheduler's views of nodes, partitions, pending jobs and running allocations.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{AttemptId, BitSet, JobId, Time};
use flurm_model::{
    Cores, Fences, GresGrant, GresPart, GresRequest, Hold, JobSpec, Layout, Limit, NodeName,
    NodeRoom, PartitionConf, PartitionName, Reason, Tenants,
};

/// A node's room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeView {
    /// Its name.
    pub name: NodeName,
    /// Place in the configuration.
    pub index: u32,
    /// Lighter nodes are taken first.
    pub weight: u32,
    /// Whether new work may be placed there.
    pub usable: bool,
    /// CPUs that jobs may take.
    pub cpus: u32,
    /// CPUs that are kept for the system (`CoreSpecCount`).
    pub cpus_kept: u32,
    /// Sockets.
    pub sockets: u32,
    /// Threads of each core.
    pub threads_per_core: u32,
    /// Cores of each socket.
    pub cores_per_socket: u32,
    /// CPUs that each core counts for: a job takes whole cores.
    pub cpus_per_core: u32,
    /// Memory that jobs may take, MB.
    pub memory_mb: u64,
    /// Scratch disk, MB.
    pub tmp_disk_mb: u32,
    /// Features that are active.
    pub features: Vec<String>,
    /// CPUs taken.
    pub cpus_used: u32,
    /// Those of them that no other job may have.
    pub cpus_alone: u32,
    /// Memory taken, MB.
    pub memory_used_mb: u64,
    /// Jobs there.
    pub jobs: u32,
    /// Whether a job there keeps others off.
    pub whole_node_taken: bool,
    /// Whose jobs they are.
    pub tenants: Tenants,
    /// Generic resources; `None` where it has none.
    pub gres: Option<Arc<[GresPart]>>,
    /// How many of each part are taken; parts that are left out are free.
    pub gres_used: Vec<u64>,
    /// The switches between it and the top, the nearest first; empty where none connects it.
    pub way_up: Arc<[u16]>,
    /// Which cores and devices are free, where that matters and is known.
    pub room: Option<Arc<NodeRoom>>,
}

impl NodeView {
    /// Whether no job can get anything here any more, where so many may have the same CPUs.
    pub(crate) fn is_full(&self, rows: u16) -> bool {
        self.whole_node_taken || self.cpus_free(rows) == 0
    }

    /// CPUs that are left to a job that shares each of them with so many jobs.
    pub(crate) fn cpus_free(&self, rows: u16) -> u32 {
        let shared = self.cpus_used.saturating_sub(self.cpus_alone);
        flurm_model::NodeUse::free(self.cpus, self.cpus_used, shared, rows)
    }

    /// Takes CPUs, memory and generic resources of a job. Which they are is not known.
    pub(crate) fn take(&mut self, part: &flurm_model::Placement) {
        self.room = None;
        self.cpus_used = self.cpus_used.saturating_add(part.cpus);
        self.cpus_alone = self.cpus_alone.saturating_add(if part.shared { 0 } else { part.cpus });
        self.memory_used_mb = self.memory_used_mb.saturating_add(part.memory_mb);
        self.jobs += 1;
        self.whole_node_taken |= part.whole_node;
        self.take_gres(&part.gres);
    }

    /// Takes what a job will be given, with the very cores and devices.
    pub(crate) fn start(&mut self, spec: &JobSpec, part: &flurm_model::Placement) {
        let room = self.room.take();
        self.take(part);
        let Some(mut room) = room else { return };
        let layout = Layout::of(spec);
        let wishes = GresRequest::of(&spec.requests, &spec.size).unwrap_or_default();
        let wanted = NodeRoom::wanted(&wishes, &part.gres, part.whole_node);
        let none = BitSet::new();
        // Which cores are shared is decided when a job starts.
        let cores = if part.shared { Cores::These(&none) } else { Cores::Free(part.cpus) };
        if let Some(chosen) = room.choose(&layout, cores, &wanted) {
            Arc::make_mut(&mut room).take(&chosen);
        }
        self.room = Some(room);
    }

    /// Gives CPUs back. Which they are is not known.
    pub(crate) fn give_back_cpus(&mut self, cpus: u32, shared: bool) {
        self.room = None;
        self.cpus_used = self.cpus_used.saturating_sub(cpus);
        self.cpus_alone = self.cpus_alone.saturating_sub(if shared { 0 } else { cpus });
    }

    /// Forgets what runs there.
    pub(crate) fn vacate(&mut self) {
        (self.cpus_used, self.cpus_alone) = (0, 0);
        self.memory_used_mb = 0;
        self.jobs = 0;
        self.whole_node_taken = false;
        self.tenants = Tenants::Nobody;
        self.gres_used.clear();
        self.room.iter_mut().for_each(|room| Arc::make_mut(room).vacate());
    }

    /// Its parts of generic resources.
    pub(crate) fn gres_parts(&self) -> &[GresPart] {
        self.gres.as_deref().unwrap_or_default()
    }

    /// How many of a part, by its position, are free.
    pub(crate) fn gres_free(&self, at: usize) -> u64 {
        let used = self.gres_used.get(at).copied().unwrap_or(0);
        self.gres_parts().get(at).map_or(0, |part| part.count.saturating_sub(used))
    }

    /// Takes generic resources.
    pub(crate) fn take_gres(&mut self, taken: &[GresGrant]) {
        if taken.is_empty() {
            return;
        }
        let more = self.gres_counts(taken);
        self.gres_used.resize(more.len(), 0);
        let sums = self.gres_used.iter_mut().zip(more);
        sums.for_each(|(sum, more)| *sum = sum.saturating_add(more));
    }

    /// Gives them back.
    pub(crate) fn give_back_gres(&mut self, taken: &[GresGrant]) {
        if taken.is_empty() {
            return;
        }
        let less = self.gres_counts(taken);
        let sums = self.gres_used.iter_mut().zip(less);
        sums.for_each(|(sum, less)| *sum = sum.saturating_sub(less));
    }

    /// What is taken, in the order of the parts.
    pub(crate) fn gres_counts(&self, taken: &[GresGrant]) -> Vec<u64> {
        if taken.is_empty() {
            return Vec::new();
        }
        let of = |part: &GresPart| {
            let same = |take: &&GresGrant| take.name == part.name && take.kind == part.kind;
            taken.iter().find(same).map_or(0, |take| take.count)
        };
        self.gres_parts().iter().map(of).collect()
    }
}

/// A partition's rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    /// The configuration.
    pub conf: Arc<PartitionConf>,
    /// Positions in `Snapshot::nodes`, lightest first, then in the configuration's order.
    pub nodes: Vec<usize>,
    /// CPUs that its jobs have on each node, where it has a limit of them (`MaxCPUsPerNode`).
    pub taken: BTreeMap<NodeName, u32>,
    /// What `MaxCPUsPerSocket` leaves of nodes now.
    pub closed: Fences,
    /// And where nothing runs.
    pub closed_when_idle: Fences,
}

/// A waiting job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobView {
    /// Its number.
    pub id: JobId,
    /// The attempt to start.
    pub attempt: AttemptId,
    /// What it asks.
    pub spec: Arc<JobSpec>,
    /// Its priority.
    pub priority: u32,
    /// Its priority in each of `partitions`; empty where they are all the same.
    pub priorities: Vec<u32>,
    /// When it was submitted.
    pub submit: Time,
    /// Who holds it.
    pub hold: Hold,
    /// Partitions it may start in.
    pub partitions: Vec<PartitionName>,
    /// Minutes it may run.
    pub time_limit: Limit,
    /// An operator set that: partitions' limits do not bound it.
    pub time_limit_fixed: bool,
    /// Why it was last said to wait.
    pub reason: Reason,
    /// Why other jobs keep it waiting.
    pub depends: Option<Reason>,
    /// Array tasks that it stands for; 1 for a job.
    pub tasks: u32,
    /// How many of them may start: fewer where the array's own limit says so.
    pub tasks_startable: u32,
    /// Its place in a heterogeneous job: it starts with all of that or not at all.
    pub het: Option<Box<flurm_model::Het>>,
    /// The same job in the other reservations that it names.
    pub elsewhere: Vec<JobView>,
}

impl JobView {
    /// The same with what it is in the other reservations that it names.
    pub(crate) fn in_each_reservation(mut self) -> Self {
        let requests = &self.spec.requests;
        let names = requests.reservations_any.iter();
        let others = names.filter(|name| Some(*name) != requests.reservation.as_ref());
        let view = |name: &String| {
            let mut spec = (*self.spec).clone();
            spec.requests.reservation = Some(name.clone());
            Self { spec: Arc::new(spec), ..self.clone() }
        };
        self.elsewhere = others.map(view).collect();
        self
    }
}

/// A part of a node that a running job gives back at its limit, if not earlier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedRelease {
    /// The job.
    pub job: JobId,
    /// When. Later than `Snapshot::now`.
    pub at: Time,
    /// Position in `Snapshot::nodes`.
    pub node: usize,
    /// CPUs.
    pub cpus: u32,
    /// Memory, MB.
    pub memory_mb: u64,
    /// Whether the job keeps others off the node.
    pub whole_node: bool,
    /// Whether other jobs may have the same CPUs.
    pub shared: bool,
    /// Generic resources, in the order of the node's parts.
    pub gres: Vec<u64>,
}
