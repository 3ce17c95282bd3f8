//! Requests as Slurm 26.05 resolves them. The expected counts are from its `scontrol show job`.

use super::*;
use crate::test_support::{ALICE, Fixture, config, spec};
use crate::{
    Cluster, EnforcePartLimits, Errno, JobChanges, JobSpec, MEMORY_SET, Memory, Reply, Size,
    job_spec,
};

/// The unresolved job of sbatch options, written as `name=value` words.
fn unresolved(options: &str) -> JobSpec {
    let mut job = job_spec! { size: Size::default(), ..spec() };
    for (name, value) in options.split(' ').filter_map(|word| word.split_once('=')) {
        let (size, requests) = (&mut job.template.size, &mut *job.requests);
        let gpus = Some(format!("gres/gpu:{value}"));
        match name {
            "N" => {
                let (min, max) = value.split_once('-').unwrap_or((value, value));
                (size.nodes_min, size.nodes_max) = (min.parse().unwrap(), max.parse().ok());
            }
            "n" => size.tasks = value.parse().ok(),
            "c" => {
                (size.cpus_per_task, size.cpus_min) = (value.parse().ok(), value.parse().unwrap())
            }
            "ntasks-per-node" => size.tasks_per_node = value.parse().ok(),
            "ntasks-per-gpu" => size.tasks_per_tres = value.parse().ok(),
            "mem" => size.memory = value.parse().ok().map(Memory::PerNode),
            "mem-per-cpu" => size.memory = value.parse().ok().map(Memory::PerCpu),
            "gpus" => requests.tres_per_job = gpus,
            "gpus-per-node" => requests.tres_per_node = gpus,
            "gpus-per-socket" => requests.tres_per_socket = gpus,
            "gpus-per-task" => requests.tres_per_task = gpus,
            "cpus-per-gpu" => requests.cpus_per_tres = gpus,
            "tres-per-task" => requests.tres_per_task = Some(value.to_owned()),
            other => panic!("unknown option {other}"),
        }
    }
    job.requests.bitflags = job.size.memory.map_or(0, |_| MEMORY_SET);
    job
}

fn job(options: &str) -> JobSpec {
    let mut job = unresolved(options);
    resolve(&job.requests, &mut job.template.size).unwrap();
    job
}

/// Both ends of `NumNodes`, then `NumCPUs`, `NumTasks`, `CPUs/Task` and `MinCPUsNode`.
fn counts(size: &Size) -> [u32; 6] {
    let (max, per_node) = (nodes_max(size).unwrap_or(0), size.cpus_per_node_min.unwrap_or(1));
    let (tasks, per_task) = (size.tasks_or_default(), size.cpus_per_task_or_default());
    [size.nodes_min, max, size.cpus_min, tasks, per_task, per_node.into()]
}

/// Partition `main` limits memory per CPU, and `short` per node.
fn limited_cluster(enforce: EnforcePartLimits) -> Fixture {
    let (mut fixture, mut config) = (Fixture::new(3), config(3));
    config.settings.enforce_part_limits = enforce;
    config.partitions[0].memory_default = Some(Memory::PerCpu(500));
    config.partitions[0].memory_max = Some(Memory::PerCpu(1_000));
    config.partitions[1].memory_max = Some(Memory::PerNode(4_000));
    fixture.configure(config);
    fixture
}

fn size_in(fixture: &Fixture, partition: &str, job: &JobSpec) -> Option<Size> {
    let conf = &fixture.cluster.partition(partition).unwrap().conf;
    fixture.cluster.request_in(job, conf).map(|request| request.size.clone())
}

#[test]
fn options_imply_the_other_counts() {
    for (options, expected) in [
        ("N=2 ntasks-per-node=3 c=2", [2, 2, 12, 6, 2, 6]),
        ("N=1-3 ntasks-per-node=2", [1, 3, 2, 2, 1, 2]),
        ("gpus=4 gpus-per-node=2", [2, 2, 1, 2, 1, 1]),
        ("gpus=4 gpus-per-task=2 cpus-per-gpu=3", [1, 2, 12, 2, 6, 6]),
        ("n=6 ntasks-per-gpu=2", [1, 6, 6, 6, 1, 1]),
        ("ntasks-per-node=2", [1, 1, 2, 2, 1, 2]),
        ("N=1-3 gpus=2", [1, 2, 1, 1, 1, 1]),
        ("N=2 ntasks-per-node=1 gpus-per-node=1 cpus-per-gpu=6", [2, 2, 12, 2, 1, 1]),
        ("gpus=a100:2 gpus-per-task=a100:1 cpus-per-gpu=2", [1, 2, 4, 2, 1, 1]),
    ] {
        assert_eq!(counts(&job(options).size), expected, "{options}");
    }
}

#[test]
fn gres_counts_per_job_follow_from_tasks() {
    for (options, expected) in [
        ("n=6 ntasks-per-gpu=2", ("gpu", 3, 0)),
        ("n=2 tres-per-task=gres/shard:1", ("shard", 2, 0)),
        ("n=2 gpus-per-task=a100:2 cpus-per-gpu=3", ("gpu", 4, 3)),
    ] {
        let list = gres_requests(&job(options));
        let short: Vec<_> = list.iter().map(|it| (&*it.name, it.per_job, it.cpus_each)).collect();
        assert_eq!(short, [expected], "{options}");
    }
}

#[test]
fn contradictory_gres_options_are_refused() {
    for options in [
        "gpus=3 gpus-per-node=2",
        "N=3 gpus=4 gpus-per-node=2",
        "N=3 gpus=2",
        "gpus-per-task=1",
        "gpus-per-socket=1",
        "n=5 ntasks-per-gpu=2",
        "n=2 ntasks-per-node=1 gpus-per-node=2 gpus-per-task=1",
        "cpus-per-gpu=2",
        "n=1 gpus=1 tres-per-task=gres/shard:1",
    ] {
        let mut job = unresolved(options);
        let errno = resolve(&job.requests, &mut job.template.size).map_err(|refusal| refusal.errno);
        assert_eq!(errno, Err(Errno::ESLURM_INVALID_GRES), "{options}");
    }
}

#[test]
fn max_mem_per_cpu_adds_cpus() {
    let fixture = limited_cluster(EnforcePartLimits::No);
    for (options, expected, memory) in [
        ("mem=8000", [1, 0, 8, 1, 8, 8], Memory::PerNode(8_000)),
        ("n=2 mem-per-cpu=3000", [1, 2, 6, 2, 3, 1], Memory::PerCpu(1_000)),
        ("c=2 mem-per-cpu=2500", [1, 0, 2, 1, 6, 6], Memory::PerCpu(834)),
        ("N=2 n=3 mem=5000", [2, 2, 6, 3, 4, 6], Memory::PerNode(5_000)),
        ("N=2 ntasks-per-node=2 mem=5000", [2, 2, 5, 4, 3, 6], Memory::PerNode(5_000)),
    ] {
        let size = size_in(&fixture, "main", &job(options)).unwrap();
        assert_eq!((counts(&size), size.memory), (expected, Some(memory)), "{options}");
    }
}

#[test]
fn max_mem_per_node_refuses_only_with_enforced_limits() {
    let large = job_spec! { partitions: vec!["short".into()], ..job("mem=5000") };
    let mut fixture = limited_cluster(EnforcePartLimits::No);
    assert_eq!(size_in(&fixture, "short", &large), None);
    assert!(size_in(&fixture, "short", &job("n=4 mem-per-cpu=2000")).is_some());
    assert!(fixture.try_submit(large.clone()).is_ok());
    let refusal = limited_cluster(EnforcePartLimits::All).try_submit(large).unwrap_err();
    assert_eq!(refusal.errno, Errno::ESLURM_INVALID_TASK_MEMORY);
}

#[test]
fn a_start_keeps_the_adjusted_request_until_a_requeue() {
    let mut fixture = limited_cluster(EnforcePartLimits::No);
    let id = fixture.try_submit(job("mem-per-cpu=2000")).unwrap();
    let submitted = fixture.job(id).spec.size.clone();
    let mut start = fixture.start_of(id, &["n1"]);
    (start.placements[0].cpus, start.placements[0].memory_mb) = (2, 2_000);
    fixture.schedule(vec![start]);
    fixture.configure(config(3));
    fixture.cluster = Cluster::restore(&fixture.cluster.snapshot()).unwrap();
    let size = &fixture.job(id).spec.size;
    assert_eq!((size.cpus_per_task, size.memory), (Some(2), Some(Memory::PerCpu(1_000))));
    let requested = fixture.cluster.requested_tres(fixture.job(id));
    assert_eq!((requested.cpus, requested.memory_mb), (1, 2_000));
    assert_eq!(fixture.requeues(id), Reply::Done);
    fixture.epilog(id, "n1");
    assert_eq!(fixture.job(id).spec.size, submitted);
}

#[test]
fn tasks_per_node_follow_an_updated_node_count() {
    let mut fixture = Fixture::new(3);
    let id = fixture.try_submit(job("N=2 ntasks-per-node=2")).unwrap();
    for (nodes, expected) in [(3, [3, 3, 6, 6, 1, 2]), (1, [1, 1, 2, 2, 1, 2])] {
        let changes = JobChanges { nodes: Some((nodes, Some(nodes))), ..JobChanges::default() };
        assert_eq!(fixture.updates(id, ALICE, changes), Reply::Done);
        assert_eq!(counts(&fixture.job(id).spec.size), expected);
    }
}
