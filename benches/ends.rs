//! Scheduling latency after a job ends in a full cluster.
//!
//! Starts from the replicated state, and runs the leader's passes, with the upkeep of their index.

use std::sync::Arc;
use std::time::Instant;

use flurm_base::{JobId, Span, Time};
use flurm_model::{
    Actor, Batch, BatchEnd, Cluster, ClusterAct, Config, FORMAT_VERSION, JobBase, JobSpec, Limit,
    Memory, NodeAllocation, NodeAllocationState, NodeConf, NodeFacts, NodeName, Operation,
    PartitionConf, PartitionName, Reply, Settings, Size, job_spec,
};
use flurm_sched::{Backlog, Policy, SampleSizes, Snapshot, plan};

use crate::{CPUS, FIRST, Lcg, NOW, PLANNED_MAX, ROUNDS};

/// Number of jobs that the leader's full pass reads at first.
const SAMPLE: usize = 1_500;

fn config(nodes: usize) -> Config {
    let node = |at: usize| NodeConf {
        name: NodeName::from(format!("n{at}")),
        cpus: CPUS,
        sockets: 2,
        cores_per_socket: 32,
        real_memory_mb: 256_000,
        ..NodeConf::default()
    };
    let nodes: Vec<NodeConf> = (0..nodes).map(node).collect();
    let main = PartitionConf {
        name: PartitionName::from("main"),
        nodes: nodes.iter().map(|node| node.name.clone()).collect(),
        is_default: true,
        ..PartitionConf::default()
    };
    let settings =
        Settings { jobs_planned_max: PLANNED_MAX, job_count_max: 2_000_000, ..Settings::default() };
    Config { settings, nodes, partitions: vec![main], by_order: false }
}

fn idle(nodes: usize) -> Cluster {
    let mut cluster = Cluster::default();
    cluster.apply(&Operation::OfCluster { act: ClusterAct::Finalize(FORMAT_VERSION) }.at(NOW));
    cluster.apply(&Operation::configure(Box::new(config(nodes))).at(NOW));
    for at in 0..nodes {
        let facts = NodeFacts {
            cpus: CPUS,
            boards: 1,
            sockets: 2,
            cores_per_socket: 32,
            threads_per_core: 1,
            real_memory_mb: 256_000,
            boot: Some(NOW),
            daemon_start: Some(NOW),
            ..NodeFacts::default()
        };
        let node = NodeName::from(format!("n{at}"));
        let facts = Box::new(facts);
        cluster.apply(
            &Operation::NodeRegistered { node, facts, running: vec![], features: None }.at(NOW),
        );
    }
    cluster
}

/// Submits a job as a user's loop would: all have one script and one environment.
fn submit(cluster: &mut Cluster, batch: &Batch, tasks: u32, minutes: u32) {
    let memory = Some(Memory::PerCpu(1_000));
    let number = cluster.jobs_count();
    let mut spec = job_spec! {
        name: format!("simulation-{number}"),
        uid: 1_000,
        gid: 1_000,
        user_name: Some(String::from("alice")),
        work_dir: format!("/home/alice/simulations/{number}"),
        submit_host: Some(String::from("login1")),
        submit_line: Some(format!("sbatch -n {tasks} ../simulate.sh").into()),
        time_limit: Some(Limit::Max(minutes)),
        size: Size { tasks: Some(tasks), cpus_min: tasks, memory, ..Size::default() },
        // Each job has its own copy, as when decoded from the log.
        batch: Some(Arc::new(batch.clone())),
        ..JobSpec::default()
    };
    flurm_model::shape::request::resolve(&spec.requests, &mut spec.template.size)
        .expect("the counts agree");
    let by = Actor { uid: 1_000, privileged: false };
    let submit = Operation::submit(None, by, Box::new(spec)).at(NOW);
    let reply = cluster.apply(&submit).reply;
    assert!(matches!(reply, Reply::Submitted { .. }), "{reply:?}");
}

/// A script of ten lines, and an environment of forty variables.
fn batch() -> Batch {
    let line = |at: u32| format!("srun ./step{at} --input data{at}.h5 --output result{at}.h5\n");
    let variable = |at: u32| format!("VARIABLE_{at}=/usr/local/software/package-{at}/bin");
    Batch {
        script: (0..10).map(line).fold(String::from("#!/bin/sh\n"), |text, line| text + &line),
        environment: (0..40).map(variable).collect::<Vec<_>>().into(),
        ..Batch::default()
    }
}

/// Schedules until no more jobs start.
fn fill(cluster: &mut Cluster) {
    loop {
        let planned = plan(&Snapshot::of(cluster, NOW));
        if planned.starts.is_empty() {
            return;
        }
        let schedule = Operation::schedule(planned.starts, Vec::new()).at(NOW);
        cluster.apply(&schedule);
    }
}

/// Completes a running job and its epilogs.
fn end(cluster: &mut Cluster, at: Time, id: JobId) {
    let job = cluster.job(id).expect("it runs");
    let attempt = job.attempt;
    let allocation = job.allocation.as_ref().expect("it runs");
    let node = allocation.batch_host().clone();
    let ending = BatchEnd {
        job: id,
        attempt,
        node,
        status: 0,
        errno: 0,
        out_of_memory: false,
        node_restarted: false,
    };
    cluster.apply(&Operation::batch_complete(ending).at(at));
    let job = cluster.job(id).expect("it is kept for a while");
    let ends = |share: &&NodeAllocation| matches!(share.state, NodeAllocationState::Ending { .. });
    let shares = job.allocation.iter().flat_map(|all| &all.shares).filter(ends);
    let nodes: Vec<NodeName> = shares.map(|share| share.node.clone()).collect();
    for node in nodes {
        cluster.apply(&Operation::EpilogComplete { job: id, attempt, node, rc: 0 }.at(at));
    }
}

fn median(mut times: Vec<f64>) -> f64 {
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}

fn ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e3
}

/// Prints a row for each size.
pub(crate) fn table() {
    println!("| nodes | waiting jobs | running | a job ends, ms | started | a whole pass, ms |");
    println!("|---|---|---|---|---|---|");
    for (nodes, jobs) in [(100, 10_000), (1_000, 10_000), (10_000, 10_000)] {
        let mut rng = Lcg(7);
        let batch = batch();
        let mut cluster = idle(nodes);
        // Small jobs to fill the cluster, then pending jobs of all sizes.
        for (count, sizes) in [(nodes * 3, 6), (jobs, 11)] {
            for _ in 0..count {
                let tasks = 1 << rng.roll(sizes);
                let minutes = 10 + u32::try_from(rng.roll(1_440)).expect("small");
                submit(&mut cluster, &batch, tasks, minutes);
            }
            fill(&mut cluster);
        }
        let running: Vec<JobId> =
            cluster.jobs().filter(|job| job.base == JobBase::Running).map(|job| job.id).collect();
        let (mut quick, mut whole, mut started) = (Vec::new(), Vec::new(), 0);
        let (policy, sizes) = (Policy::default(), SampleSizes { full: SAMPLE, head: FIRST });
        let mut backlog = Backlog::of(Arc::new(cluster.clone()));
        for round in 0..ROUNDS {
            let begin = Instant::now();
            backlog = backlog.advance(Arc::new(cluster.clone()));
            let hints = backlog.plan(NOW, &policy, sizes).0.expect("the pass succeeds").hints;
            whole.push(ms(begin));
            let now = NOW + Span::secs(1 + round as u64);
            end(&mut cluster, now, running[round * 7]);
            let begin = Instant::now();
            backlog = backlog.advance(Arc::new(cluster.clone()));
            let planned = backlog.plan_head(now, &policy, &hints, FIRST);
            quick.push(ms(begin));
            started += planned.starts.len();
            let schedule = Operation::schedule(planned.starts, Vec::new()).at(now);
            cluster.apply(&schedule);
            fill(&mut cluster);
        }
        let (quick, whole) = (median(quick), median(whole));
        println!("| {nodes} | {jobs} | {} | {quick:.1} | {started} | {whole:.1} |", running.len());
    }
}

/// Prints memory use and pass time for long queues.
pub(crate) fn memory() {
    println!("| waiting jobs on 100 nodes | memory, MB | a whole pass, ms |");
    println!("|---|---|---|");
    let batch = batch();
    let mut cluster = idle(100);
    let before = resident_mb();
    let mut rng = Lcg(7);
    let mut submitted = 0;
    for jobs in [10_000, 100_000, 1_000_000] {
        while submitted < jobs {
            let minutes = 10 + u32::try_from(rng.roll(1_440)).expect("small");
            submit(&mut cluster, &batch, 1 << rng.roll(11), minutes);
            submitted += 1;
        }
        let taken = resident_mb() - before;
        fill(&mut cluster);
        let begin = Instant::now();
        std::hint::black_box(plan(&Snapshot::of(&cluster, NOW)));
        println!("| {jobs} | {taken:.0} | {:.1} |", ms(begin));
    }
}

/// Memory of this process, MB.
fn resident_mb() -> f64 {
    let pages = std::fs::read_to_string("/proc/self/statm").expect("read /proc/self/statm");
    let pages = pages.split(' ').nth(1).and_then(|pages| pages.parse::<f64>().ok());
    pages.expect("a number of pages") * 4_096.0 / 1e6
}
