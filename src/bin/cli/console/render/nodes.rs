//! Nodes and partitions.

use flurm_base::terminal::clipped;
use flurm_query::inspect::{NodeDetail, NodeRow, Page, PartitionRow};

use super::{CELL_MAX, footer, optional, time_limit};
use crate::cli::console::text::{fields, table};

/// Allocated and configured CPUs, memory and GPUs.
fn loads(node: &NodeRow) -> [String; 3] {
    [
        format!("{}/{}", node.cpus_allocated, node.cpus),
        format!("{}/{}", node.memory_allocated_mb, node.memory_mb),
        optional((node.gpus > 0).then(|| format!("{}/{}", node.gpus_allocated, node.gpus))),
    ]
}

pub(super) fn list(page: &Page<NodeRow>) -> String {
    let row = |node: &NodeRow| {
        let [cpus, memory, gpus] = loads(node);
        let (name, state, jobs) = (node.name.clone(), node.state.clone(), node.jobs.to_string());
        let partitions = clipped(&node.partitions.join(","), CELL_MAX);
        [name, state, cpus, memory, gpus, jobs, partitions, clipped(&node.reason, CELL_MAX)]
    };
    let header = ["NODE", "STATE", "CPUS", "MEMORY_MB", "GPUS", "JOBS", "PARTITIONS", "REASON"];
    table(header, page.rows.iter().map(row)) + &footer(page)
}

pub(super) fn detail(detail: &NodeDetail) -> String {
    let node = &detail.node;
    let [cpus, memory, gpus] = loads(node);
    let main = [
        ("NodeName", node.name.clone()),
        ("State", node.state.clone()),
        ("Reason", node.reason.clone()),
        ("Partitions", node.partitions.join(",")),
        ("Features", node.features.join(",")),
        ("CPUs", cpus),
        ("Memory", format!("{memory} MB")),
        ("GPUs", gpus),
    ];
    let more = detail.attributes.iter().map(|one| (one.name.as_str(), one.value.clone()));
    let text = fields(main.into_iter().chain(more));
    if detail.jobs.rows.is_empty() { text } else { text + "\n" + &super::jobs::list(&detail.jobs) }
}

pub(super) fn partitions(rows: &[PartitionRow]) -> String {
    let row = |partition: &PartitionRow| {
        let allocated = partition.cpus_allocated.map(|cpus| format!("{cpus}/"));
        [
            format!("{}{}", partition.name, if partition.is_default { "*" } else { "" }),
            partition.state.clone(),
            time_limit(partition.time_limit_s),
            partition.nodes.to_string(),
            format!("{}{}", allocated.unwrap_or_default(), partition.cpus),
            partition.running_jobs.to_string(),
            partition.pending_jobs.to_string(),
            partition.nodelist.clone(),
        ]
    };
    let header =
        ["PARTITION", "AVAIL", "TIMELIMIT", "NODES", "CPUS", "RUNNING", "PENDING", "NODELIST"];
    table(header, rows.iter().map(row))
}
