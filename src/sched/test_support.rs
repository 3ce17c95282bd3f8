//! Snapshot builders for tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Span, Time};
use flurm_model::shape::allocation::Rules;
use flurm_model::shape::request::resolve;
use flurm_model::{
    Cluster, ClusterAct, FORMAT_VERSION, Hold, JobSpec, Limit, Memory, NodeName, NodeRoom,
    Operation, PartitionConf, PartitionName, Reason, Select, SelectUnit, Size, job_spec,
};

use crate::{ExpectedRelease, JobView, NodeView, PartitionView, Plan, Snapshot};

pub(crate) const NOW: Time = Time::from_secs(1_000_000);

/// Nodes `n1`… with the given CPUs and 1,000 MB for each CPU, all in partition `main`.
pub(crate) fn cluster(cpus: &[u32]) -> Snapshot {
    let node = |(at, cpus): (usize, &u32)| NodeView {
        name: NodeName::from(format!("n{}", at + 1)),
        index: u32::try_from(at).expect("few nodes"),
        weight: 1,
        usable: true,
        cpus: *cpus,
        sockets: 1,
        threads_per_core: 1,
        cores_per_socket: *cpus,
        cpus_per_core: 1,
        cpus_kept: 0,
        memory_mb: u64::from(*cpus) * 1_000,
        tmp_disk_mb: 0,
        features: Vec::new(),
        cpus_used: 0,
        cpus_alone: 0,
        memory_used_mb: 0,
        jobs: 0,
        whole_node_taken: false,
        tenants: flurm_model::Tenants::Nobody,
        gres: None,
        gres_used: Vec::new(),
        way_up: Arc::default(),
        room: None,
    };
    let mut snapshot = Snapshot {
        now: NOW,
        select: Select { unit: SelectUnit::Core, memory: true },
        planned_max: 0,
        over_time_limit: Limit::Max(0),
        leaves: Vec::new(),
        nodes: cpus.iter().enumerate().map(node).collect(),
        partitions: Vec::new(),
        pending: Vec::new(),
        licenses: crate::Licenses::default(),
        reservations: Vec::new(),
        parts: flurm_model::ReservedParts::default(),
        room: crate::PreemptCandidates::default(),
        near: crate::TopologyPolicy::default(),
    };
    let rules = Rules::default();
    snapshot.nodes.iter_mut().for_each(|node| set_room(node, snapshot.select.unit, rules));
    add_partition(&mut snapshot, "main", 0..cpus.len(), |_| {});
    snapshot
}

fn set_room(node: &mut NodeView, unit: SelectUnit, rules: Rules) {
    let parts = node.gres.clone().unwrap_or_default();
    node.room = Some(Arc::new(NodeRoom::idle(node.core_map(), parts, unit, rules)));
}

/// Changes a node's cores or GRES, and its room with them.
pub(crate) fn change_node(snapshot: &mut Snapshot, at: usize, change: impl FnOnce(&mut NodeView)) {
    let (unit, rules) = (snapshot.select.unit, snapshot.rules());
    change(&mut snapshot.nodes[at]);
    set_room(&mut snapshot.nodes[at], unit, rules);
}

/// Changes the unit of `SelectTypeParameters`.
pub(crate) fn set_unit(snapshot: &mut Snapshot, unit: SelectUnit) {
    snapshot.select.unit = unit;
    (0..snapshot.nodes.len()).for_each(|at| change_node(snapshot, at, |_| {}));
}

/// The release of `cpus`, and nothing else, by a job that is not in the snapshot.
pub(crate) fn release(node: usize, cpus: u32, at: Time) -> ExpectedRelease {
    let (job, gres) = (JobId(0), Vec::new());
    ExpectedRelease { job, at, node, cpus, memory_mb: 0, whole_node: false, shared: false, gres }
}

/// Allocates CPUs of a node, without memory, for `minutes`.
pub(crate) fn occupy(snapshot: &mut Snapshot, node: usize, cpus: u32, minutes: u64) {
    snapshot.nodes[node].cpus_used += cpus;
    snapshot.nodes[node].jobs += 1;
    snapshot.leaves.push(release(node, cpus, NOW + Span::secs(minutes * 60)));
}

/// An unconfigured replicated state.
pub(crate) fn new_state() -> Cluster {
    let mut cluster = Cluster::default();
    cluster
        .apply(&Operation::OfCluster { act: ClusterAct::Finalize(FORMAT_VERSION) }.at(Time::EPOCH));
    cluster
}

pub(crate) fn add_partition(
    snapshot: &mut Snapshot,
    name: &str,
    members: impl IntoIterator<Item = usize>,
    change: impl FnOnce(&mut PartitionConf),
) {
    let mut nodes: Vec<usize> = members.into_iter().collect();
    nodes.sort_by_key(|at| (snapshot.nodes[*at].weight, *at));
    let mut conf = PartitionConf { name: PartitionName::from(name), ..PartitionConf::default() };
    change(&mut conf);
    snapshot.partitions.push(PartitionView {
        conf: Arc::new(conf),
        nodes,
        taken: Default::default(),
        closed: Default::default(),
        closed_when_idle: Default::default(),
    });
}

/// Adds a job with `tasks` tasks, by default in `main`, at the end of the queue.
pub(crate) fn add_job(
    snapshot: &mut Snapshot,
    tasks: u32,
    change: impl FnOnce(&mut JobView, &mut JobSpec),
) -> JobId {
    let number = u32::try_from(snapshot.pending.len()).expect("few jobs") + 1;
    // Without a memory request the job would take all memory of its nodes.
    let memory = Some(Memory::PerNode(1));
    let size = Size { tasks: Some(tasks), cpus_min: tasks, memory, ..Size::default() };
    let mut spec = job_spec! { size, ..JobSpec::default() };
    let mut view = JobView {
        depends: None,
        tasks: 1,
        tasks_startable: 1,
        het: None,
        elsewhere: Vec::new(),
        exemptions: flurm_model::Exemptions::default(),
        may_reserve: true,
        id: JobId(number),
        attempt: AttemptId(u64::from(number)),
        spec: Arc::new(JobSpec::default()),
        priority: 1_000_000 - number,
        priorities: Vec::new(),
        submit: NOW,
        hold: Hold::None,
        partitions: vec![PartitionName::from("main")],
        time_limit: Limit::Max(10),
        time_limit_fixed: false,
        reason: Reason::None,
    };
    change(&mut view, &mut spec);
    // Admission derives the counts.
    let mut size = spec.size.clone();
    if resolve(&spec.requests, &mut size).is_ok() {
        spec.size = size;
    }
    view.spec = Arc::new(spec);
    let id = view.id;
    snapshot.pending.push(view);
    id
}

/// `n1:2 n2:1` for each started job, in order, and the reason of each other.
pub(crate) fn summary(plan: &Plan) -> BTreeMap<u32, String> {
    let mut summary = BTreeMap::new();
    for start in &plan.starts {
        let parts: Vec<String> =
            start.placements.iter().map(|part| format!("{}:{}", part.node, part.cpus)).collect();
        summary.insert(start.job.0, parts.join(" "));
    }
    for why in &plan.waiting {
        summary.insert(why.job.0, String::from(why.reason.text()));
    }
    summary
}

/// Runs a pass and formats its summary as one line.
pub(crate) fn line(snapshot: &Snapshot) -> String {
    let summary = summary(&crate::plan(snapshot));
    let parts: Vec<String> = summary.into_iter().map(|(id, what)| format!("{id}={what}")).collect();
    parts.join(", ")
}
