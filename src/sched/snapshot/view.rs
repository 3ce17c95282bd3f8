//! The scheduler's views of nodes, partitions, pending jobs and running allocations.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Time};
use flurm_model::shape::allocation::request_in;
use flurm_model::{
    AvailabilityMap, Cluster, CoreMap, GresGrant, GresPart, Hold, JobSpec, Limit, NodeName,
    NodeRoom, PartitionConf, PartitionName, Reason, Reservation, Tenants,
};

use crate::select::place::Share;

/// A node's capacity and current usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeView {
    /// Node name.
    pub name: NodeName,
    /// Index in the configuration.
    pub index: u32,
    /// Scheduling weight; lower weights are selected first.
    pub weight: u32,
    /// Whether the node accepts new jobs.
    pub usable: bool,
    /// Allocatable CPUs.
    pub cpus: u32,
    /// CPUs that are kept for the system (`CoreSpecCount`).
    pub cpus_kept: u32,
    /// Sockets.
    pub sockets: u32,
    /// Threads of each core.
    pub threads_per_core: u32,
    /// Cores of each socket.
    pub cores_per_socket: u32,
    /// CPUs per core; jobs are allocated whole cores.
    pub cpus_per_core: u32,
    /// Allocatable memory, MB.
    pub memory_mb: u64,
    /// Scratch disk, MB.
    pub tmp_disk_mb: u32,
    /// Features that are active.
    pub features: Vec<String>,
    /// Allocated CPUs.
    pub cpus_used: u32,
    /// Allocated CPUs that cannot be oversubscribed.
    pub cpus_alone: u32,
    /// Allocated memory, MB.
    pub memory_used_mb: u64,
    /// Number of jobs on the node.
    pub jobs: u32,
    /// Whether the node is allocated exclusively.
    pub whole_node_taken: bool,
    /// Owners of the jobs on the node.
    pub tenants: Tenants,
    /// Generic resources; `None` where it has none.
    pub gres: Option<Arc<[GresPart]>>,
    /// Allocated count per entry of `gres`; missing entries are zero.
    pub gres_used: Vec<u64>,
    /// Switches from the leaf to the root; empty if the node is outside the topology.
    pub way_up: Arc<[u16]>,
    /// Free cores and devices, if they are known.
    pub room: Option<Arc<NodeRoom>>,
}

impl NodeView {
    /// Whether no CPU is available when up to `rows` jobs may share each.
    pub(crate) fn is_full(&self, rows: u16) -> bool {
        self.whole_node_taken || self.cpus_free(rows) == 0
    }

    /// CPUs available when up to `rows` jobs may share each.
    pub(crate) fn cpus_free(&self, rows: u16) -> u32 {
        let shared = self.cpus_used.saturating_sub(self.cpus_alone);
        flurm_model::NodeUse::free(self.cpus, self.cpus_used, shared, rows)
    }

    /// Its sockets, cores and threads; see [`CoreMap::of`].
    pub(crate) fn core_map(&self) -> CoreMap {
        let short = |count: u32| u16::try_from(count.max(1)).unwrap_or(u16::MAX);
        let (all, cpus_per_core) = (self.cpus + self.cpus_kept, short(self.cpus_per_core));
        match self.sockets.saturating_mul(self.cores_per_socket).saturating_mul(self.cpus_per_core)
            < all
        {
            true => CoreMap { sockets: 1, per_socket: short(all), cpus_per_core },
            false => CoreMap {
                sockets: short(self.sockets),
                per_socket: short(self.cores_per_socket),
                cpus_per_core,
            },
        }
    }

    /// The CPUs that a job with `cpus` on `cores` keeps from others: even `CR_CPU` shares no core.
    pub(crate) fn cpus_blocked(&self, cpus: u32, cores: usize) -> u32 {
        let all = u32::try_from(cores).unwrap_or(u32::MAX).saturating_mul(self.cpus_per_core);
        cpus.max(all.min(self.cpus))
    }

    /// Allocates a placement, including its specific cores and devices.
    pub(crate) fn take(&mut self, part: &Share) {
        self.take_counts(part, self.cpus_blocked(part.cpus, part.cores));
        self.room.iter_mut().for_each(|room| Arc::make_mut(room).take(&part.chosen));
    }

    /// Allocates a placement that blocks `cpus` CPUs, by count only.
    pub(crate) fn take_counts(&mut self, part: &flurm_model::Placement, cpus: u32) {
        self.cpus_used = self.cpus_used.saturating_add(cpus);
        self.cpus_alone = self.cpus_alone.saturating_add(if part.shared { 0 } else { cpus });
        self.memory_used_mb = self.memory_used_mb.saturating_add(part.memory_mb);
        self.jobs += 1;
        self.whole_node_taken |= part.whole_node;
        self.take_gres(&part.gres);
    }

    /// Releases CPUs by count, and forgets which cores and devices are in use.
    pub(crate) fn give_back_cpus(&mut self, cpus: u32, shared: bool) {
        self.room.iter_mut().for_each(|room| Arc::make_mut(room).vacate());
        self.cpus_used = self.cpus_used.saturating_sub(cpus);
        self.cpus_alone = self.cpus_alone.saturating_sub(if shared { 0 } else { cpus });
    }

    /// Removes all allocations.
    pub(crate) fn vacate(&mut self) {
        (self.cpus_used, self.cpus_alone) = (0, 0);
        self.memory_used_mb = 0;
        self.jobs = 0;
        self.whole_node_taken = false;
        self.tenants = Tenants::Nobody;
        self.gres_used.clear();
        self.room.iter_mut().for_each(|room| Arc::make_mut(room).vacate());
    }

    /// The node's GRES entries.
    pub(crate) fn gres_parts(&self) -> &[GresPart] {
        self.gres.as_deref().unwrap_or_default()
    }

    /// Free count of the GRES entry at index `at`.
    pub(crate) fn gres_free(&self, at: usize) -> u64 {
        let used = self.gres_used.get(at).copied().unwrap_or(0);
        self.gres_parts().get(at).map_or(0, |part| part.count.saturating_sub(used))
    }

    /// Allocates GRES.
    pub(crate) fn take_gres(&mut self, taken: &[GresGrant]) {
        if taken.is_empty() {
            return;
        }
        let more = self.gres_counts(taken);
        self.gres_used.resize(more.len(), 0);
        let sums = self.gres_used.iter_mut().zip(more);
        sums.for_each(|(sum, more)| *sum = sum.saturating_add(more));
    }

    /// Releases GRES.
    pub(crate) fn give_back_gres(&mut self, taken: &[GresGrant]) {
        if taken.is_empty() {
            return;
        }
        let less = self.gres_counts(taken);
        let sums = self.gres_used.iter_mut().zip(less);
        sums.for_each(|(sum, less)| *sum = sum.saturating_sub(less));
    }

    /// Converts grants to counts, indexed like the node's GRES entries.
    pub(crate) fn gres_counts(&self, taken: &[GresGrant]) -> Vec<u64> {
        if taken.is_empty() {
            return Vec::new();
        }
        let of = |part: &GresPart| {
            let same = |take: &&GresGrant| take.name == part.name && take.kind == part.kind;
            taken.iter().filter(same).map(|take| take.count).fold(0, u64::saturating_add)
        };
        self.gres_parts().iter().map(of).collect()
    }
}

/// A partition's configuration, nodes and per-node usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    /// The configuration.
    pub conf: Arc<PartitionConf>,
    /// Indices into `Snapshot::nodes`, by ascending weight, then configuration order.
    pub nodes: Vec<usize>,
    /// CPUs allocated to its jobs per node; filled only with `MaxCPUsPerNode`.
    pub taken: BTreeMap<NodeName, u32>,
    /// Current node availability under `MaxCPUsPerSocket`.
    pub closed: AvailabilityMap,
    /// Availability of idle nodes under `MaxCPUsPerSocket`.
    pub closed_when_idle: AvailabilityMap,
}

/// A pending job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobView {
    /// Job ID.
    pub id: JobId,
    /// The attempt to start.
    pub attempt: AttemptId,
    /// The submitted request.
    pub spec: Arc<JobSpec>,
    /// Its priority.
    pub priority: u32,
    /// Its priority in each of `partitions`; empty where they are all the same.
    pub priorities: Vec<u32>,
    /// When it was submitted.
    pub submit: Time,
    /// Hold state.
    pub hold: Hold,
    /// Partitions it may start in.
    pub partitions: Vec<PartitionName>,
    /// Time limit, minutes.
    pub time_limit: Limit,
    /// An operator set the time limit, so partition limits do not apply.
    pub time_limit_fixed: bool,
    /// Last recorded pending reason.
    pub reason: Reason,
    /// Pending reason from an unmet dependency or burst buffer staging.
    pub depends: Option<Reason>,
    /// Pending array tasks in this record; 1 for a plain job.
    pub tasks: u32,
    /// Tasks that the array's throttle allows to start.
    pub tasks_startable: u32,
    /// Hetjob membership; all components start together.
    pub het: Option<Box<flurm_model::Het>>,
    /// Copies of the job for its alternative QOS and reservations, for those that attract it, and
    /// for the partitions in which it has another request.
    pub elsewhere: Vec<JobView>,
    /// The partition limits from which its QOS exempts it.
    pub exemptions: flurm_model::Exemptions,
    /// Whether backfill may book resources for it.
    pub may_reserve: bool,
}

impl JobView {
    /// The `partition` of a start or preemption for this view; see [`JobSpec::target`].
    pub(crate) fn target(&self, partition: &PartitionName) -> PartitionName {
        if self.het.is_some() { partition.clone() } else { self.spec.target(partition) }
    }

    /// Fills `elsewhere` with one copy per alternative or `MAGNETIC` reservation.
    pub(crate) fn in_each_reservation(mut self, cluster: &Cluster) -> Self {
        if self.spec.requests.is_attracted() {
            // It is left from an earlier attempt or array task.
            Arc::make_mut(&mut self.spec).requests.reserve(None);
        }
        let requests = &self.spec.requests;
        let view = |change: &dyn Fn(&mut JobSpec)| {
            let mut spec = (*self.spec).clone();
            change(&mut spec);
            Self { spec: Arc::new(spec), ..self.clone() }.where_admitted(cluster)
        };
        let elsewhere = if requests.reservation.is_none() && self.het.is_none() {
            let admits = |one: &&Reservation| {
                self.partitions.iter().any(|name| cluster.reservation_admits(one, &self.spec, name))
            };
            let magnetic = cluster.reservations().filter(|one| one.is_magnetic()).filter(admits);
            magnetic.map(|one| view(&|spec| spec.requests.attract(&one.name))).collect()
        } else {
            let names = requests.reservations_any.iter();
            let others = names.filter(|name| Some(*name) != requests.reservation.as_ref());
            others
                .map(|name| view(&|spec| spec.requests.reservation = Some(name.clone())))
                .collect()
        };
        Self { elsewhere, ..self.where_admitted(cluster) }
    }

    /// Applies each partition's defaults and memory limits, with a copy for each different result.
    pub(crate) fn in_each_partition(mut self, cluster: &Cluster) -> Self {
        let others = std::mem::take(&mut self.elsewhere);
        let mut elsewhere = Vec::new();
        for mut view in others {
            let more = view.split_by_request(cluster);
            elsewhere.extend(std::iter::once(view).chain(more));
        }
        let more = self.split_by_request(cluster);
        elsewhere.extend(more.into_iter().filter(|_| self.het.is_none()));
        Self { elsewhere, ..self }
    }

    /// Keeps the partitions with the same request as the first, and returns views for the others.
    fn split_by_request(&mut self, cluster: &Cluster) -> Vec<Self> {
        let request = |name: &PartitionName| match cluster.partition(name) {
            Some(partition) => request_in(cluster, &self.spec, &partition.conf),
            None => Some(Cow::Borrowed(&*self.spec)),
        };
        let time_limit = |name: &PartitionName| {
            let conf = cluster.partition(name).map(|partition| &*partition.conf);
            match conf.and_then(|conf| cluster.partition_time_limit(&self.spec, conf)) {
                Some(limit) if self.spec.deadline.is_some() => limit.min(self.time_limit),
                limit => limit.unwrap_or(self.time_limit),
            }
        };
        let is_unchanged = |name| {
            matches!(request(name), Some(Cow::Borrowed(_))) && time_limit(name) == self.time_limit
        };
        if self.partitions.iter().all(is_unchanged) {
            return Vec::new();
        }
        let mut views: Vec<Self> = Vec::new();
        for (nth, name) in self.partitions.iter().enumerate() {
            let Some(spec) = request(name) else { continue };
            let time_limit = time_limit(name);
            let is_same = |view: &Self| {
                view.spec.size == spec.size
                    && view.spec.requests == spec.requests
                    && view.time_limit == time_limit
            };
            let at = views.iter().position(is_same).unwrap_or(views.len());
            if at == views.len() {
                let spec = Arc::new(spec.into_owned());
                views.push(Self {
                    spec,
                    time_limit,
                    partitions: Vec::new(),
                    priorities: Vec::new(),
                    ..self.clone()
                });
            }
            views[at].partitions.push(name.clone());
            views[at].priorities.extend(self.priorities.get(nth));
        }
        match views.is_empty() {
            true => self.depends = self.depends.or(Some(Reason::MaxMemPerLimit)),
            false => *self = views.remove(0),
        }
        views
    }

    /// Keeps the partitions in which the job's reservation admits it. With none, the job waits.
    fn where_admitted(mut self, cluster: &Cluster) -> Self {
        let name = self.spec.requests.reservation.as_deref();
        let Some(own) = name.and_then(|name| cluster.reservation(name)) else { return self };
        let admits = |partition| cluster.reservation_admits(own, &self.spec, partition);
        let admitted: Vec<bool> = self.partitions.iter().map(admits).collect();
        if !admitted.contains(&true) {
            self.depends = self.depends.or(Some(Reason::Reservation));
            return self;
        }
        let mut keep = admitted.iter();
        self.partitions.retain(|_| keep.next() == Some(&true));
        let mut keep = admitted.iter();
        self.priorities.retain(|_| keep.next() == Some(&true));
        self
    }
}

/// Resources of one node that a running job releases by its time limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedRelease {
    /// The job.
    pub job: JobId,
    /// Release time; later than `Snapshot::now`.
    pub at: Time,
    /// Position in `Snapshot::nodes`.
    pub node: usize,
    /// CPUs.
    pub cpus: u32,
    /// Memory, MB.
    pub memory_mb: u64,
    /// Whether the allocation is exclusive.
    pub whole_node: bool,
    /// Whether the CPUs can be oversubscribed.
    pub shared: bool,
    /// Counts, indexed like the node's GRES entries.
    pub gres: Vec<u64>,
}
