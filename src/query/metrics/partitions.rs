//! The partition metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_model::{Cluster, Partition, PartitionConf};

use super::counters::{JobCounters, PartitionJobs};
use super::exposition::Exposition;
use super::jobs;
use super::nodes::{self, NodeSample, ResourceMetric};
use super::tally::{Figure, Multiset, Tally};

const LABEL: &str = "partition";

/// The name suffix, source and help of a metric of the largest node count of pending jobs.
type RequestMetric = (&'static str, fn(&PartitionJobs) -> &Multiset<u32>, &'static str);

const REQUESTS: [RequestMetric; 4] = [
    ("max_job_nodes", |jobs| &jobs.pending.max, "Largest maximum node count of a pending job"),
    ("min_job_nodes", |jobs| &jobs.pending.min, "Largest minimum node count of a pending job"),
    (
        "max_job_nodes_nohold",
        |jobs| &jobs.not_held.max,
        "Largest maximum node count of a pending job that is not held",
    ),
    (
        "min_job_nodes_nohold",
        |jobs| &jobs.not_held.min,
        "Largest minimum node count of a pending job that is not held",
    ),
];

/// Sums over a partition's nodes, by name suffix.
const RESOURCES: [ResourceMetric; 10] = [
    ("nodes", |_| 1, "Nodes in any state"),
    ("cpus", |node| node.cpus, "Configured CPUs"),
    ("gpus", |node| node.gpus, "Configured GPUs"),
    ("nodes_cpus_alloc", |node| node.cpus_allocated, "CPUs allocated to jobs of any partition"),
    ("nodes_cpus_efctv", |node| node.cpus_effective, "CPUs without specialized cores"),
    ("nodes_cpus_idle", NodeSample::cpus_idle, "Effective CPUs that are not allocated"),
    ("nodes_mem_alloc", |node| node.memory_allocated, "Allocated memory, in MiB"),
    ("nodes_mem_avail", |node| node.memory_effective, "RealMemory minus MemSpecLimit, in MiB"),
    ("nodes_mem_free", |node| node.memory_free, "Last reported free memory, in MiB"),
    ("nodes_mem_tot", |node| node.memory, "RealMemory, in MiB"),
];

/// One partition and the figures of its jobs.
pub(super) struct PartitionSample {
    conf: Arc<PartitionConf>,
    jobs: Tally,
    /// The values of [`REQUESTS`].
    requests: [u32; REQUESTS.len()],
}

/// Samples all partitions.
pub(super) fn sample(cluster: &Cluster, counters: &JobCounters) -> Vec<PartitionSample> {
    let none = PartitionJobs::default();
    let sample = |partition: &Partition| {
        let jobs = counters.partition(&partition.conf.name).unwrap_or(&none);
        let requests = REQUESTS.map(|(_, counts, _)| counts(jobs).largest().copied().unwrap_or(0));
        PartitionSample { conf: partition.conf.clone(), jobs: jobs.tally, requests }
    };
    cluster.partitions().map(sample).collect()
}

/// Writes `/metrics/partitions`.
pub(super) fn write(out: &mut Exposition, partitions: &[PartitionSample], nodes: &[NodeSample]) {
    out.gauge("slurm_partitions", "Partitions", partitions.len() as u64);
    write_jobs(out, partitions);
    write_nodes(out, partitions, nodes);
}

fn write_jobs(out: &mut Exposition, partitions: &[PartitionSample]) {
    let mut family = |name: &str, help: &str, value: &dyn Fn(&PartitionSample) -> u64| {
        let series = partitions.iter().map(|one| (one.conf.name.as_str(), value(one)));
        out.family(name, help, LABEL, series);
    };
    let help = "Job records that have not ended, or are completing";
    family("slurm_partition_jobs", help, &|one| one.jobs[Figure::Active]);
    let help = "Job records that are pending with reason PartitionNodeLimit";
    let node_limit = ("wait_part_node_limit", Figure::PartitionNodeLimit, help);
    for (suffix, figure, help) in jobs::COMMON.into_iter().chain([node_limit]) {
        family(&format!("slurm_partition_jobs_{suffix}"), help, &|one| one.jobs[figure]);
    }
    for (index, (suffix, _, help)) in REQUESTS.into_iter().enumerate() {
        family(&format!("slurm_partition_jobs_{suffix}"), help, &|one| one.requests[index].into());
    }
}

fn write_nodes(out: &mut Exposition, partitions: &[PartitionSample], nodes: &[NodeSample]) {
    let by_name: BTreeMap<&str, &NodeSample> =
        nodes.iter().map(|node| (node.name.as_str(), node)).collect();
    let members = |partition: &PartitionSample| -> Vec<&NodeSample> {
        partition.conf.nodes.iter().filter_map(|name| by_name.get(name.as_str()).copied()).collect()
    };
    let members: Vec<(&str, Vec<&NodeSample>)> =
        partitions.iter().map(|one| (one.conf.name.as_str(), members(one))).collect();
    let mut family = |name: &str, help: &str, value: &dyn Fn(&NodeSample) -> u64| {
        let sum = |nodes: &[&NodeSample]| {
            nodes.iter().map(|node| value(node)).fold(0, u64::saturating_add)
        };
        out.family(name, help, LABEL, members.iter().map(|(name, nodes)| (*name, sum(nodes))));
    };
    for (suffix, value, help) in RESOURCES {
        family(&format!("slurm_partition_{suffix}"), help, &value);
    }
    for metric in &nodes::STATES {
        let name = format!("slurm_partition_nodes_{}", metric.in_partition);
        family(&name, metric.help, &|node| node.meets(metric.condition).into());
    }
}
