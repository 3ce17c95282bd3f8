//! Builds a [`Snapshot`] from the replicated state.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::panics::{Place, fault_point};
use flurm_base::{JobId, Span, Time};
use flurm_model::{
    Cluster, CoreMap, GresPart, Job, Limit, Node, NodeAllocation, NodeAllocationState, NodeFilters,
    NodeFlags, NodeName, PriorityCalculator, Reason, ReservedParts,
};

use crate::{ExpectedRelease, JobView, NodeView, PartitionView, Snapshot, TopologyPolicy};

impl Snapshot {
    /// Takes a snapshot of the whole cluster.
    pub fn of(cluster: &Cluster, now: Time) -> Self {
        let nodes: Vec<&Node> = cluster.nodes().collect();
        Self::with(cluster, now, schedulable(cluster), &nodes, cluster.holding().collect())
    }

    /// Takes a reduced snapshot for the jobs returned by [`crate::first_in_line`].
    ///
    /// Valid if only free resources changed since the last full pass. `planned` are the nodes which
    /// that pass booked for these jobs. Other full nodes can be omitted: nothing starts there, and
    /// these jobs have no booking there to protect.
    pub fn among(
        cluster: &Cluster,
        now: Time,
        some: &[JobId],
        planned: &BTreeSet<NodeName>,
    ) -> Self {
        let jobs = some.iter().filter_map(|id| cluster.job(*id));
        let jobs =
            jobs.filter(|job| job.base == flurm_model::JobBase::Pending && !job.is_quarantined());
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
        let pending = job_views(cluster, now, jobs);
        let room = crate::PreemptCandidates::of(cluster, now);
        Self { pending, room, ..Self::resources(cluster, now, nodes, &running) }
    }

    /// Like [`Self::of`], with an empty queue.
    pub(crate) fn without_pending(cluster: &Cluster, now: Time) -> Self {
        let nodes: Vec<&Node> = cluster.nodes().collect();
        let running: Vec<&Job> = cluster.holding().collect();
        let room = crate::PreemptCandidates::of(cluster, now);
        Self { room, ..Self::resources(cluster, now, &nodes, &running) }
    }

    /// Copies `nodes`, what `running` will release on them, licenses and reservations.
    pub(crate) fn resources(
        cluster: &Cluster,
        now: Time,
        nodes: &[&Node],
        running: &[&Job],
    ) -> Self {
        Self::hardware(cluster, now, nodes, CopiedNodes::All).with_releases(cluster, nodes, running)
    }

    /// Like [`Self::resources`], for a pass that neither preempts nor oversubscribes.
    pub(crate) fn free_resources(
        cluster: &Cluster,
        now: Time,
        nodes: &[&Node],
        running: &[&Job],
    ) -> Self {
        Self::hardware(cluster, now, nodes, CopiedNodes::Free)
            .with_releases(cluster, nodes, running)
    }

    fn with_releases(self, cluster: &Cluster, nodes: &[&Node], running: &[&Job]) -> Self {
        let (now, mut hardware) = (self.now, self);
        hardware.keep_filters(NodeFilters::of(cluster, nodes, false));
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
        let plans_ahead = hardware.planned_max > 0 && !running.is_empty();
        let mut leaves =
            if plans_ahead { leaves(cluster, now, nodes, running) } else { Vec::new() };
        leaves.extend(close_nodes(cluster, now, &mut hardware.nodes));
        let reservations =
            cluster.reservations().cloned().chain(cluster.restart_reservations(now)).collect();
        let parts = cluster.reserved_parts();
        Self { leaves, reservations, parts, ..hardware }
    }

    /// Takes a snapshot for feasibility checks: all nodes usable and idle, no pending jobs.
    pub fn idle(cluster: &Cluster, now: Time) -> Self {
        Self::idle_of(cluster, now, &cluster.nodes().collect::<Vec<_>>())
    }

    /// Like [`Self::idle`], restricted to `nodes`, which must be in configuration order.
    pub(crate) fn idle_of(cluster: &Cluster, now: Time, nodes: &[&Node]) -> Self {
        let mut idle = Self::hardware(cluster, now, nodes, CopiedNodes::All);
        idle.keep_filters(NodeFilters::of(cluster, nodes, true));
        for node in &mut idle.nodes {
            node.usable = true;
            node.vacate();
        }
        idle
    }

    fn keep_filters(&mut self, filters: Option<NodeFilters>) {
        let room = self.nodes.first_mut().and_then(|node| node.room.as_mut());
        if let Some((room, filters)) = room.zip(filters) {
            Arc::make_mut(room).filters = Some(Arc::new(filters));
        }
    }

    fn hardware(cluster: &Cluster, now: Time, nodes: &[&Node], rooms: CopiedNodes) -> Self {
        let topology = &cluster.settings().topology;
        let is_sample = nodes.len() <= SAMPLE_NODES_MAX;
        let ways = topology
            .ways_up_where(|name| !is_sample || nodes.iter().any(|node| node.conf.name == *name));
        let way = |node: &Node| ways.get(&node.conf.name).map(|way| Arc::from(&way[..]));
        let view = |(at, node): (usize, &&Node)| NodeView {
            way_up: way(node).unwrap_or_default(),
            ..node_view(cluster, node, if at == 0 { CopiedNodes::All } else { rooms })
        };
        let mut views: Vec<NodeView> = nodes.iter().enumerate().map(view).collect();
        let connected = cluster.fabrics().all().next().is_some();
        if let Some(room) = views.first_mut().and_then(|it| it.room.as_mut()).filter(|_| connected)
        {
            Arc::make_mut(room).fabrics = Some(Arc::clone(cluster.fabrics()));
        }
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
            room: crate::PreemptCandidates::default(),
            near: TopologyPolicy {
                connected,
                optional: topology.optional,
                wait_max: Span::secs(u64::from(topology.wait_max_s)),
                block_size: topology.block_size,
            },
        }
    }
}

/// Number of nodes up to which searching them is cheaper than mapping the whole topology.
const SAMPLE_NODES_MAX: usize = 32;

/// Added to the weight of nodes that have to boot first: they come after all others.
pub(crate) const BOOT_WEIGHT: u32 = 1 << 31;
/// Added too unless the boot has begun.
const POWERED_DOWN: u32 = 1 << 30;
/// The requests for which a node leaves service once it is idle.
const LEAVES: u32 = NodeFlags::REBOOT_REQUESTED | NodeFlags::POWER_DOWN;

/// The nodes whose cores and devices a snapshot copies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CopiedNodes {
    All,
    /// The first, for [`Snapshot::rules`], and those with a free CPU. The others
    /// can only be booked, which is done by counts.
    Free,
}

pub(super) fn node_view(cluster: &Cluster, node: &Node, rooms: CopiedNodes) -> NodeView {
    let used = cluster.node_use(&node.conf.name);
    let has_room = rooms == CopiedNodes::All || used.cpus_of(&node.conf) < node.conf.usable_cpus();
    let gres = cluster.gres_shared(&node.conf.name);
    NodeView {
        name: node.conf.name.clone(),
        index: node.index,
        weight: if node.boots_for_jobs() { BOOT_WEIGHT } else { 0 }
            | if node.flags.has(NodeFlags::POWERED_DOWN) { POWERED_DOWN } else { 0 }
            | node.conf.weight,
        // An idle node is about to reboot or power down, which a start would postpone.
        usable: node.is_usable() && !(used.jobs == used.ending && node.flags.0 & LEAVES != 0),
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
        whole_node_taken: used.whole_node_jobs > 0 || cluster.awaits_epilog(&node.conf.name),
        tenants: cluster.tenants(&node.conf.name),
        gres_used: gres_used(cluster, &node.conf.name),
        way_up: Arc::default(),
        room: has_room.then(|| Arc::new(cluster.room_on(node, gres.clone().unwrap_or_default()))),
        gres,
    }
}

/// Allocated count of each of the node's GRES entries.
fn gres_used(cluster: &Cluster, name: &NodeName) -> Vec<u64> {
    let Some(used) = cluster.gres_use(name) else { return Vec::new() };
    let of = |part: &GresPart| used.get(&part.key()).map_or(0, |used| used.count);
    cluster.gres_of(name).iter().map(of).collect()
}

/// Assumed remaining time of a job that is completing or past its limit. It is shorter than any
/// time limit: otherwise every job that ends would open a gap for the next, and wide jobs starve.
pub(crate) const ENDING: Span = Span::secs(1);

/// Expected releases of `jobs` on `nodes`.
fn leaves(cluster: &Cluster, now: Time, nodes: &[&Node], jobs: &[&Job]) -> Vec<ExpectedRelease> {
    let positions: BTreeMap<&NodeName, usize> =
        nodes.iter().enumerate().map(|(at, node)| (&node.conf.name, at)).collect();
    let mut leaves = Vec::with_capacity(jobs.len().max(nodes.len()));
    add_leaves(&mut leaves, cluster, now, |name| positions.get(name).copied(), jobs);
    leaves
}

/// Adds the expected releases of `jobs` on the nodes that have a `position`.
pub(super) fn add_leaves(
    leaves: &mut Vec<ExpectedRelease>,
    cluster: &Cluster,
    now: Time,
    position: impl Fn(&NodeName) -> Option<usize>,
    jobs: &[&Job],
) {
    let claims = crate::preempt::suspended::Claims::among(cluster, jobs.iter().copied());
    for job in jobs {
        let Some(allocation) = &job.allocation else { continue };
        let held_until = OnceCell::new();
        for share in allocation.all().filter(|share| share.is_open()) {
            let Some(node) = position(&share.node) else { continue };
            let release = || leaves_at(cluster, job, share, now);
            let is_held = share.state == NodeAllocationState::Held;
            let at = if is_held { *held_until.get_or_init(release) } else { release() };
            let Some(at) = at else { continue };
            leaves.push(ExpectedRelease {
                job: job.id,
                at,
                node,
                cpus: if job.gives_cpus_away() { 0 } else { claims.left_by(job, share) },
                memory_mb: share.memory_mb,
                whole_node: closes_node(cluster, share),
                shared: share.is_shared(),
                gres: gres_counts(cluster, share),
            });
        }
    }
}

/// Whether no other job can start on the node until this allocation is freed.
pub(crate) fn closes_node(cluster: &Cluster, share: &NodeAllocation) -> bool {
    share.whole_node
        || share.state != NodeAllocationState::Held && cluster.awaits_epilog(&share.node)
}

/// Marks as taken the nodes in the base blocks of `--exclusive=topo` jobs, and those that expediting
/// jobs keep. Returns their releases.
fn close_nodes(cluster: &Cluster, now: Time, nodes: &mut [NodeView]) -> Vec<ExpectedRelease> {
    let mut releases = Vec::new();
    for (job, closed) in cluster.closed_blocks().chain(cluster.kept_nodes()) {
        let mut shares = job.allocation.iter().flat_map(|all| &all.shares);
        let end = shares.find(|it| it.is_open()).and_then(|it| leaves_at(cluster, job, it, now));
        for index in closed {
            let Some(node) = crate::select::switches::position(nodes, index) else { continue };
            if !std::mem::replace(&mut nodes[node].whole_node_taken, true) {
                nodes[node].jobs += 1;
                releases.extend(end.map(|at| ExpectedRelease {
                    job: job.id,
                    at,
                    node,
                    cpus: 0,
                    memory_mb: 0,
                    whole_node: true,
                    shared: false,
                    gres: Vec::new(),
                }));
            }
        }
    }
    releases
}

/// Remaining run time of a suspended job; `None` without a limit.
fn time_left(job: &Job) -> Option<Span> {
    let Limit::Max(minutes) = job.time_limit else { return None };
    let limit = Span::secs(u64::from(minutes) * 60);
    Some(Span(limit.0.saturating_sub(job.ran_before().0)))
}

/// Time by which the job is expected to release the node; `None` without a limit.
pub(crate) fn leaves_at(
    cluster: &Cluster,
    job: &Job,
    share: &NodeAllocation,
    now: Time,
) -> Option<Time> {
    let ends = match share.state {
        NodeAllocationState::Ending { .. } => now,
        // The resume time is unknown, so this is a lower bound.
        NodeAllocationState::Held if job.base == flurm_model::JobBase::Suspended => {
            now + time_left(job)?
        }
        // No limit is enforced while nodes boot or with `OverTimeLimit=UNLIMITED`, but the jobs
        // that wait for this one still need a booking.
        NodeAllocationState::Held | NodeAllocationState::Freed => {
            cluster.ends_by(job).or_else(|| job.time_limit_end())?
        }
    };
    if ends <= now && flurm_base::planted::is("sched_backfills_behind_completing_jobs") {
        return Some(now + Span::secs(60));
    }
    Some(if ends <= now { now + ENDING } else { ends })
}

/// GRES counts of an allocation, indexed like its node's GRES entries.
pub(crate) fn gres_counts(cluster: &Cluster, share: &NodeAllocation) -> Vec<u64> {
    if share.gres.is_empty() {
        return Vec::new();
    }
    let of = |part: &GresPart| {
        let like =
            share.gres.iter().filter(|held| held.name == part.name && held.kind == part.kind);
        like.map(|held| held.count).fold(0, u64::saturating_add)
    };
    cluster.gres_of(&share.node).iter().map(of).collect()
}

/// The pending jobs that the scheduler reads.
pub(crate) fn schedulable(cluster: &Cluster) -> impl Iterator<Item = &Job> {
    cluster.pending().filter(|job| !job.is_quarantined())
}

/// The views of pending jobs, which must be in the order of [`Cluster::pending`].
pub(super) fn job_views<'c>(
    cluster: &'c Cluster,
    now: Time,
    jobs: impl Iterator<Item = &'c Job>,
) -> Vec<JobView> {
    let calculator = PriorityCalculator::new(cluster, now);
    let mut pending = Vec::from_iter(jobs.map(|job| job_view(cluster, &calculator, job, now)));
    if calculator.rules().is_some() {
        pending.sort_by_key(|job| (Reverse(job.priority), job.submit, job.id));
    }
    pending
}

/// The view of a job, with copies for the other entries of its QOS list.
pub(crate) fn job_view(
    cluster: &Cluster,
    calculator: &PriorityCalculator<'_>,
    job: &Job,
    now: Time,
) -> JobView {
    let mut view = view_under_qos(cluster, calculator, job, now);
    for qos in job.spec.qos_choices().skip(1).filter(|_| job.het.is_none()) {
        let mut other = view_under_qos(cluster, calculator, &job.under_qos(Some(qos)), now);
        let more = std::mem::take(&mut other.elsewhere);
        view.elsewhere.extend(std::iter::once(other).chain(more));
    }
    view
}

fn view_under_qos(
    cluster: &Cluster,
    calculator: &PriorityCalculator<'_>,
    job: &Job,
    now: Time,
) -> JobView {
    fault_point(Place::Snapshot, &job.spec.name);
    let invalid = |partition: &flurm_model::PartitionName| {
        let excluded = || cluster.access_reason(&job.spec, &cluster.partition(partition)?.conf);
        let reason = cluster.association_reason(&job.spec, partition).or_else(excluded);
        reason.or_else(|| {
            calculator.is_below_threshold(job, partition).then_some(Reason::QosUsageThreshold)
        })
    };
    let mut partitions = job.partitions.to_vec();
    partitions.retain(|partition| invalid(partition).is_none());
    let mut depends = job.dependency_reason(now).or_else(|| cluster.burst_reason(job));
    if partitions.is_empty() {
        partitions = job.partitions.to_vec();
        // A requeue is not validated, so only the next attempt to start the job finds the cause.
        let is_delayed = job.restarts > 0 && job.spec.begin.is_some_and(|begin| begin > now);
        depends = depends.or_else(|| partitions.iter().find_map(invalid).filter(|_| !is_delayed));
    }
    let each = || partitions.iter().map(|partition| calculator.priority_in(job, partition));
    // At the submission of an allocation, Slurm tries the partitions of a tier as they are listed.
    let is_new_allocation =
        !job.is_batch() && job.reason == Reason::None && job.last_sched.is_none();
    let differ = job.partitions.len() > 1 && calculator.rules().is_some() && !is_new_allocation;
    let priority = calculator.queue_priority(job);
    JobView {
        id: job.id,
        attempt: job.attempt,
        spec: cluster.restart_request(job, now).map_or_else(|| Arc::clone(&job.spec), Arc::new),
        priority,
        exemptions: cluster.exemptions(&job.spec),
        may_reserve: cluster.may_reserve(&job.spec, &job.partition, priority),
        priorities: if differ { each().collect() } else { Vec::new() },
        submit: job.queued_at(),
        hold: job.hold,
        partitions,
        time_limit: job.time_limit_from(now),
        time_limit_fixed: job.time_limit_fixed,
        reason: job.reason,
        depends,
        tasks: job.tasks_waiting().max(1),
        tasks_startable: cluster.startable_tasks(job),
        het: job.het.clone(),
        elsewhere: Vec::new(),
    }
    .in_each_reservation(cluster)
    .in_each_partition(cluster)
}
