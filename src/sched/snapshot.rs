//! What the planner sees of a cluster: a copy that does not change under it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{AttemptId, BitSet, JobId, Span, Time};
use flurm_model::{
    Cluster, CoreMap, Cores, Fences, GresGrant, GresPart, GresRequest, Hold, Job, JobSpec, Layout,
    Limit, Node, NodeAllocation, NodeAllocationState, NodeName, NodeRoom, PartitionConf,
    PartitionName, PriorityCalculator, Reason, ReservedParts, Select, Tenants,
};

use crate::select::demand::Demand;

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

/// What the planner sees of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The time to plan for.
    pub now: Time,
    /// What is handed out.
    pub select: Select,
    /// For how many waiting jobs a start is planned ahead; zero without backfill.
    pub planned_max: u32,
    /// Minutes that jobs may run over their limit, where their partition does not say.
    pub over_time_limit: Limit,
    /// When running jobs leave at the latest. Jobs without a limit are not among them.
    pub leaves: Vec<ExpectedRelease>,
    /// Nodes, in the configuration's order.
    pub nodes: Vec<NodeView>,
    /// Partitions, in the configuration's order.
    pub partitions: Vec<PartitionView>,
    /// Waiting jobs: higher priority first, then older, then smaller number.
    pub pending: Vec<JobView>,
    /// Licences that are free.
    pub licenses: crate::Licenses,
    /// Reservations.
    pub reservations: Vec<flurm_model::Reservation>,
    /// What they have of nodes that they do not have as a whole.
    pub parts: ReservedParts,
    /// Who may have to make room for others.
    pub room: crate::Room,
    /// Whether jobs get nodes that are near each other.
    pub near: TopologyPolicy,
}

/// Whether jobs get nodes that are near each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopologyPolicy {
    /// Nodes are connected by switches.
    pub connected: bool,
    /// Only jobs that ask for few switches go by them.
    pub optional: bool,
    /// The longest that a job waits for fewer switches.
    pub wait_max: Span,
    /// Nodes of a block; 0 where there are switches.
    pub block_size: u32,
}

impl TopologyPolicy {
    /// Until when a job waits for no more than so many switches (`--switches`), given when it came.
    pub(crate) fn wait_of(&self, spec: &JobSpec, submit: Time) -> Option<(u32, Time)> {
        let (count, seconds) = spec.requests.switches.filter(|_| self.connected)?;
        let wait = seconds.map_or(self.wait_max, |seconds| Span::secs(u64::from(seconds)));
        Some((count, submit + wait.min(self.wait_max)))
    }
}

impl Snapshot {
    /// What a job needs in a partition, wish by wish. `submit` is when it came; without that it is asked
    /// what could ever be.
    pub(crate) fn demands(
        &self,
        spec: &JobSpec,
        conf: &PartitionConf,
        submit: Option<Time>,
    ) -> Vec<Demand> {
        let mut demands = Demand::of(spec, conf, self.select);
        let asks = spec.requests.switches.is_some();
        let wait = submit.and_then(|submit| self.near.wait_of(spec, submit));
        let most = wait.filter(|(_, until)| self.now < *until).map(|(count, _)| count);
        for demand in &mut demands {
            demand.near = self.near.connected && (asks || !self.near.optional);
            demand.switches_max = most;
            let blocks = demand.nodes_min.div_ceil(self.near.block_size.max(1)).max(1);
            let in_blocks = self.near.block_size > 0;
            demand.segment = if in_blocks { u32::from(spec.requests.segment) } else { 0 };
            demand.blocks_max = Some(blocks).filter(|_| in_blocks && demand.segment == 0);
        }
        demands
    }

    /// Copies what matters out of a cluster.
    pub fn of(cluster: &Cluster, now: Time) -> Self {
        let nodes: Vec<&Node> = cluster.nodes().collect();
        Self::with(cluster, now, cluster.pending(), &nodes, cluster.holding().collect())
    }

    /// The same for those few of the jobs that wait which [`crate::first_in_line`] has named, after a pass
    /// over all of them: nothing has changed since but what is free. `planned` are the nodes where that pass
    /// planned starts for them. On others that are full nothing starts, and these jobs lose nothing there.
    pub fn among(
        cluster: &Cluster,
        now: Time,
        some: &[JobId],
        planned: &BTreeSet<NodeName>,
    ) -> Self {
        let jobs = some.iter().filter_map(|id| cluster.job(*id));
        let jobs = jobs.filter(|job| job.base == flurm_model::JobBase::Pending);
        let plans_ahead = cluster.settings().jobs_planned_max > 0;
        let shares = cluster.partitions().any(|partition| partition.conf.rows_max() > 1);
        if !plans_ahead || shares || !cluster.ranks().is_off() {
            let nodes: Vec<&Node> = cluster.nodes().collect();
            return Self::with(cluster, now, jobs, &nodes, cluster.holding().collect());
        }
        let nodes = cluster.nodes_with_room(planned);
        let there = nodes.iter().flat_map(|node| cluster.jobs_on(&node.conf.name));
        let mut running: Vec<&Job> = there.collect();
        running.sort_unstable_by_key(|job| job.id);
        running.dedup_by_key(|job| job.id);
        Self::with(cluster, now, jobs, &nodes, running)
    }

    fn with<'c>(
        cluster: &'c Cluster,
        now: Time,
        jobs: impl Iterator<Item = &'c Job>,
        nodes: &[&Node],
        running: Vec<&Job>,
    ) -> Self {
        let weigher = PriorityCalculator::new(cluster, now);
        let mut pending: Vec<JobView> =
            jobs.map(|job| job_view(cluster, &weigher, job, now)).collect();
        if weigher.rules().is_some() {
            pending.sort_by_key(|job| (Reverse(job.priority), job.submit, job.id));
        }
        let mut hardware = Self::hardware(cluster, now, nodes);
        for partition in &mut hardware.partitions {
            partition.closed = cluster.socket_fences(&partition.conf.name);
        }
        for partition in
            hardware.partitions.iter_mut().filter(|one| crate::pass::quota::is_limited(one))
        {
            let of = |node: &Node| cluster.partition_cpus(&partition.conf.name, &node.conf.name);
            let taken = nodes.iter().map(|node| (node.conf.name.clone(), of(node)));
            partition.taken = taken.filter(|(_, cpus)| *cpus > 0).collect();
        }
        let plans_ahead = hardware.planned_max > 0;
        let leaves = if plans_ahead { leaves(cluster, now, nodes, &running) } else { Vec::new() };
        let reservations = cluster.reservations().cloned().collect();
        let room = crate::Room::of(cluster, now);
        let parts = cluster.reserved_parts();
        Self { pending, leaves, reservations, parts, room, ..hardware }
    }

    /// A cluster with every node in service and nothing on it or waiting: what could ever be.
    pub fn idle(cluster: &Cluster, now: Time) -> Self {
        Self::idle_of(cluster, now, &cluster.nodes().collect::<Vec<_>>())
    }

    /// The same of some nodes, which are in the configuration's order.
    pub(crate) fn idle_of(cluster: &Cluster, now: Time, nodes: &[&Node]) -> Self {
        let mut idle = Self::hardware(cluster, now, nodes);
        for node in &mut idle.nodes {
            node.usable = true;
            node.vacate();
        }
        idle
    }

    fn hardware(cluster: &Cluster, now: Time, nodes: &[&Node]) -> Self {
        let topology = &cluster.settings().topology;
        let ways = topology.ways_up();
        let way = |node: &Node| ways.get(&node.conf.name).map(|way| Arc::from(&way[..]));
        let view = |node: &&Node| NodeView {
            way_up: way(node).unwrap_or_default(),
            ..node_view(cluster, node)
        };
        let views: Vec<NodeView> = nodes.iter().map(view).collect();
        let partitions = cluster.partitions().map(|partition| {
            let is_member = |at: &usize| cluster.has_member(&partition.conf.name, nodes[*at]);
            let mut members: Vec<usize> = (0..nodes.len()).filter(is_member).collect();
            members.sort_by_key(|at| (views[*at].weight, *at));
            let closed_when_idle = cluster.socket_fences_when_idle(&partition.conf.name);
            PartitionView {
                conf: Arc::clone(&partition.conf),
                nodes: members,
                taken: BTreeMap::new(),
                closed: closed_when_idle.clone(),
                closed_when_idle,
            }
        });
        let partitions = partitions.collect();
        let select = cluster.settings().select;
        let planned_max = cluster.settings().jobs_planned_max;
        let over_time_limit = cluster.settings().over_time_limit;
        let licenses = crate::Licenses::of(cluster, now);
        Self {
            now,
            select,
            planned_max,
            over_time_limit,
            leaves: Vec::new(),
            nodes: views,
            partitions,
            pending: Vec::new(),
            licenses,
            reservations: Vec::new(),
            parts: ReservedParts::default(),
            room: crate::Room::default(),
            near: TopologyPolicy {
                connected: !topology.is_flat(),
                optional: topology.optional,
                wait_max: Span::secs(u64::from(topology.wait_max_s)),
                block_size: topology.block_size,
            },
        }
    }

    /// When jobs that wait have waited long enough for fewer switches.
    pub(crate) fn switch_waits(&self) -> impl Iterator<Item = Time> {
        let waits = self.pending.iter().filter_map(|job| self.near.wait_of(&job.spec, job.submit));
        waits.map(|(_, until)| until).filter(|until| *until > self.now)
    }

    /// A partition by its name.
    pub fn partition(&self, name: &str) -> Option<&PartitionView> {
        self.partitions.iter().find(|partition| partition.conf.name.as_str() == name)
    }
}

/// Added to the weight of nodes that have to boot first: they come after all others.
const ASLEEP: u32 = 1 << 31;

fn node_view(cluster: &Cluster, node: &Node) -> NodeView {
    let used = cluster.node_use(&node.conf.name);
    NodeView {
        name: node.conf.name.clone(),
        index: node.index,
        weight: if node.boots_for_jobs() { ASLEEP } else { 0 } | node.conf.weight,
        usable: node.is_usable(),
        cpus: node.conf.usable_cpus(),
        cpus_kept: node.conf.cpus - node.conf.usable_cpus(),
        sockets: u32::from(node.conf.sockets.max(1)),
        threads_per_core: u32::from(node.conf.threads_per_core.max(1)),
        cores_per_socket: u32::from(node.conf.cores_per_socket.max(1)),
        cpus_per_core: u32::from(CoreMap::of(&node.conf).cpus_per_core),
        memory_mb: node.conf.usable_memory_mb(),
        tmp_disk_mb: node.conf.tmp_disk_mb,
        features: node.features_active().to_vec(),
        cpus_used: used.cpus_of(&node.conf),
        cpus_alone: used.cpus_of(&node.conf).saturating_sub(used.shared),
        memory_used_mb: used.memory_mb,
        jobs: used.jobs,
        whole_node_taken: used.whole_node_jobs > 0,
        tenants: cluster.tenants(&node.conf.name),
        gres: cluster.gres_shared(&node.conf.name),
        gres_used: gres_used(cluster, &node.conf.name),
        way_up: Arc::default(),
        room: cluster.room_of(&node.conf.name).map(Arc::new),
    }
}

/// How many of each part of a node's generic resources jobs have.
fn gres_used(cluster: &Cluster, name: &NodeName) -> Vec<u64> {
    let Some(used) = cluster.gres_use(name) else { return Vec::new() };
    let of = |part: &GresPart| used.get(&part.key()).map_or(0, |used| used.count);
    cluster.gres_of(name).iter().map(of).collect()
}

/// How long what ends, or is over its limit already, is taken to go on.
const ENDING: Span = Span::secs(60);

/// When these jobs leave these nodes.
fn leaves(cluster: &Cluster, now: Time, nodes: &[&Node], jobs: &[&Job]) -> Vec<ExpectedRelease> {
    let positions: BTreeMap<&NodeName, usize> =
        nodes.iter().enumerate().map(|(at, node)| (&node.conf.name, at)).collect();
    let mut leaves = Vec::new();
    let aside = crate::preempt::suspended::Claims::among(cluster, jobs.iter().copied());
    for job in jobs {
        let Some(allocation) = &job.allocation else { continue };
        for share in allocation.all().filter(|share| share.is_open()) {
            let at = leaves_at(cluster, job, share, now);
            let (Some(at), Some(node)) = (at, positions.get(&share.node)) else { continue };
            leaves.push(ExpectedRelease {
                job: job.id,
                at,
                node: *node,
                cpus: aside.left_by(job, share),
                memory_mb: share.memory_mb,
                whole_node: share.whole_node,
                shared: share.is_shared(),
                gres: gres_counts(cluster, share),
            });
        }
    }
    leaves
}

/// How long a job that stands aside may still run; `None` without a limit.
fn time_left(job: &Job) -> Option<Span> {
    let Limit::Max(minutes) = job.time_limit else { return None };
    let limit = Span::secs(u64::from(minutes) * 60);
    Some(Span(limit.0.saturating_sub(job.ran_before().0)))
}

/// When a job leaves a node at the latest.
pub(crate) fn leaves_at(
    cluster: &Cluster,
    job: &Job,
    share: &NodeAllocation,
    now: Time,
) -> Option<Time> {
    let ends = match share.state {
        NodeAllocationState::Ending { .. } => now,
        // It goes on some time: this is the earliest.
        NodeAllocationState::Held if job.stands_aside() => now + time_left(job)?,
        NodeAllocationState::Held | NodeAllocationState::Freed => cluster.ends_by(job)?,
    };
    Some(if ends <= now { now + ENDING } else { ends })
}

/// What a share has, in the order of its node's parts.
pub(crate) fn gres_counts(cluster: &Cluster, share: &NodeAllocation) -> Vec<u64> {
    if share.gres.is_empty() {
        return Vec::new();
    }
    let of = |part: &GresPart| {
        let mut like = share.gres.iter();
        let held = like.find(|held| held.name == part.name && held.kind == part.kind);
        held.map_or(0, |held| held.count)
    };
    cluster.gres_of(&share.node).iter().map(of).collect()
}

fn job_view(cluster: &Cluster, weigher: &PriorityCalculator<'_>, job: &Job, now: Time) -> JobView {
    let each = || job.partitions.iter().map(|partition| weigher.priority_in(job, partition));
    let differ = job.partitions.len() > 1 && weigher.rules().is_some();
    JobView {
        id: job.id,
        attempt: job.attempt,
        spec: Arc::clone(&job.spec),
        priority: weigher.priority(job),
        priorities: if differ { each().collect() } else { Vec::new() },
        submit: job.submit,
        hold: job.hold,
        partitions: job.partitions.clone(),
        time_limit: job.time_limit_from(now),
        time_limit_fixed: job.time_limit_fixed,
        reason: job.reason,
        depends: job.dependency_reason(now).or_else(|| cluster.burst_reason(job)),
        tasks: job.tasks_waiting().max(1),
        tasks_startable: cluster.startable_tasks(job),
        het: job.het.clone(),
        elsewhere: Vec::new(),
    }
    .in_each_reservation()
}
