//! Duration of a scheduling pass on large clusters with long queues.
//!
//! Prints milliseconds, starts and backfill bookings by node and pending job count, on a full
//! cluster with mixed job sizes and limits.

mod ends;

use std::sync::Arc;
use std::time::Instant;

use flurm_base::{AttemptId, JobId, Span, Time};
use flurm_model::{
    Hold, JobSpec, Limit, Memory, NodeName, PartitionConf, PartitionName, Reason, Select,
    SelectUnit, Size, job_spec,
};
use flurm_sched::{ExpectedRelease, JobView, Licenses, NodeView, PartitionView, Plan, Snapshot};

const NOW: Time = Time::from_secs(1_000_000);
/// CPUs of each node.
const CPUS: u32 = 64;
/// Slurm's default of `bf_max_job_test`.
const PLANNED_MAX: u32 = 500;
/// Jobs in the quick pass that follows a release (`host.leader.plan_first_max`).
const FIRST: usize = 50;
/// Passes of each size; the median counts.
const ROUNDS: usize = 5;

/// Node and pending job counts.
const SIZES: [(usize, u32); 7] = [
    (8, 1_000),
    (8, 10_000),
    (100, 10_000),
    (1_000, 10_000),
    (10_000, 1_000),
    (10_000, 10_000),
    (10_000, 100_000),
];

/// A local random generator, so that results do not depend on a library's version.
struct Lcg(u64);

impl Lcg {
    fn roll(&mut self, below: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % below
    }
}

fn node(at: usize) -> NodeView {
    NodeView {
        name: NodeName::from(format!("n{at}")),
        index: u32::try_from(at).expect("few nodes"),
        weight: 1,
        usable: true,
        cpus: CPUS,
        sockets: 2,
        threads_per_core: 1,
        cores_per_socket: CPUS / 2,
        cpus_per_core: 1,
        cpus_kept: 0,
        memory_mb: 256_000,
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
    }
}

/// Jobs of 1 to 1,024 CPUs, of 10 minutes to a day.
fn job(number: u32, rng: &mut Lcg) -> JobView {
    let tasks = 1u32 << rng.roll(11);
    let size = Size {
        tasks: Some(tasks),
        cpus_min: tasks,
        memory: Some(Memory::PerCpu(1_000 + 500 * rng.roll(5))),
        ..Size::default()
    };
    JobView {
        het: None,
        elsewhere: Vec::new(),
        exemptions: flurm_model::Exemptions::default(),
        may_reserve: true,
        depends: None,
        tasks: 1,
        tasks_startable: 1,
        id: JobId(number),
        attempt: AttemptId(u64::from(number)),
        spec: Arc::new(job_spec! { size, ..JobSpec::default() }),
        priority: 10_000_000 - number,
        priorities: Vec::new(),
        submit: NOW,
        hold: Hold::None,
        partitions: vec![PartitionName::from("main")],
        time_limit: Limit::Max(10 * (1 + u32::try_from(rng.roll(144)).expect("small"))),
        time_limit_fixed: false,
        reason: Reason::None,
    }
}

/// A cluster where a few jobs run on every node, and some CPUs are idle on some.
fn snapshot(nodes: usize, jobs: u32) -> Snapshot {
    let mut rng = Lcg(7);
    let mut views: Vec<NodeView> = (0..nodes).map(node).collect();
    let mut leaves = Vec::new();
    for (at, view) in views.iter_mut().enumerate() {
        let idle = if rng.roll(4) == 0 { u32::try_from(rng.roll(8)).expect("small") } else { 0 };
        while view.cpus_used + idle < CPUS {
            let most = CPUS - idle - view.cpus_used;
            let cpus = (1u32 << rng.roll(7)).min(most);
            let memory_mb = u64::from(cpus) * 2_000;
            view.cpus_used += cpus;
            view.memory_used_mb += memory_mb;
            view.jobs += 1;
            let ends = NOW + Span::secs(60 * (1 + rng.roll(1_440)));
            leaves.push(ExpectedRelease {
                job: flurm_base::JobId(0),
                at: ends,
                node: at,
                cpus,
                memory_mb,
                whole_node: false,
                shared: false,
                gres: vec![],
            });
        }
    }
    let conf = PartitionConf { name: PartitionName::from("main"), ..PartitionConf::default() };
    let partition = PartitionView {
        closed: Default::default(),
        closed_when_idle: Default::default(),
        conf: Arc::new(conf),
        nodes: (0..nodes).collect(),
        taken: Default::default(),
    };
    Snapshot {
        now: NOW,
        select: Select { unit: SelectUnit::Core, memory: true },
        planned_max: PLANNED_MAX,
        over_time_limit: Limit::Max(0),
        leaves,
        nodes: views,
        partitions: vec![partition],
        licenses: Licenses::default(),
        reservations: Vec::new(),
        parts: flurm_model::ReservedParts::default(),
        room: flurm_sched::PreemptCandidates::default(),
        near: flurm_sched::TopologyPolicy::default(),
        pending: (1..=jobs).map(|number| job(number, &mut rng)).collect(),
    }
}

fn main() {
    ends::memory();
    println!();
    ends::table();
    println!();
    println!("| nodes | waiting jobs | a pass, ms | started | planned ahead |");
    println!("|---|---|---|---|---|");
    for (nodes, jobs) in SIZES {
        let whole = snapshot(nodes, jobs);
        let (ms, plan) = timed(&whole);
        let (started, planned) = (plan.starts.len(), plan.planned.len());
        println!("| {nodes} | {jobs} | {ms:.1} | {started} | {planned} |");
    }
}

/// The median time of a pass in milliseconds, and what it decided.
fn timed(snapshot: &Snapshot) -> (f64, Plan) {
    let mut plan = Plan::default();
    let mut times: Vec<f64> = (0..ROUNDS)
        .map(|_| {
            let begin = Instant::now();
            plan = flurm_sched::plan(snapshot);
            begin.elapsed().as_secs_f64() * 1e3
        })
        .collect();
    times.sort_by(f64::total_cmp);
    (times[ROUNDS / 2], plan)
}
