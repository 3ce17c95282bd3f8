//! The CPU counts from which the layout of a step is derived.

use super::nodes::Selection;
use super::resources::JobNode;
use super::{Request, gres, saturate};
use crate::shape::layout::{self, Layout};
use crate::{Errno, GresRequest, Memory};

/// The ranks on each selected node.
pub(super) fn distribute(step: Request<'_>, selection: &Selection) -> Result<Vec<Vec<u32>>, Errno> {
    let nodes: Vec<&JobNode<'_>> = selection.nodes.iter().map(|at| &step.job.nodes[*at]).collect();
    let has_memory = matches!(step.spec.memory, Some(Memory::PerNode(1..) | Memory::PerCpu(1..)));
    let failure = if has_memory { Errno::ESLURM_INVALID_TASK_MEMORY } else { Errno::SLURM_ERROR };
    let room: Option<Vec<_>> = (0..nodes.len()).map(|at| room(step, &nodes, at)).collect();
    let mut layout = Layout::new(selection.tasks, step.distribution(), room.ok_or(failure)?);
    layout.plane_size = step.options.plane_size;
    let order = Vec::from_iter(nodes.iter().map(|node| (node.leaf, node.position)));
    if order.iter().all(|it| *it != (None, None)) && !layout.distribution.is_arbitrary() {
        let mut sorted = order.clone();
        sorted.sort_unstable();
        let places = Vec::from_iter(order.iter().map(|own| sorted.partition_point(|it| it < own)));
        return layout.ranks_by_leaf(&places).ok_or(failure);
    }
    if !layout.distribution.is_arbitrary() {
        return layout.ranks().ok_or(failure);
    }
    let names: Vec<_> = nodes.iter().map(|node| node.share.node.clone()).collect();
    // Without a list, the selected nodes are the list.
    let hosts = Some(&step.spec.nodes_of_tasks).filter(|it| !it.is_empty()).unwrap_or(&names);
    let is_complete = hosts.len() == selection.tasks as usize;
    layout::arbitrary(&names, hosts).filter(|_| is_complete).ok_or(failure)
}

/// The CPUs and the CPUs per task of `nodes[at]`; `None` if it lacks memory or GRES.
fn room(step: Request<'_>, nodes: &[&JobNode<'_>], at: usize) -> Option<(u32, u32)> {
    let node = nodes[at];
    let mut each = u32::from(step.options.cpus_per_task);
    let unit = if step.uses_one_thread() { node.threads } else { 1 };
    if !step.uses_one_thread() && step.tasks_per_core() == Some(1) {
        each = each.max(step.threads_per_core().unwrap_or(node.threads));
    }
    let used = if step.overlaps() { 0 } else { node.used.cpus };
    let mut cpus = (node.share.cpus / unit).saturating_sub(used / unit).max(1);
    // The memory of other steps counts here even with `--overlap`.
    if let Some(Memory::PerCpu(mb)) = step.memory() {
        cpus = cpus.min(saturate(node.memory_mb(false) / mb));
    }
    // The last node must supply what the others lack of a total.
    let missing = |request: &GresRequest| {
        let others = nodes[..at].iter().map(|it| gres::available(it, request, step.overlaps()));
        if at + 1 == nodes.len() { others.fold(request.per_job, u64::saturating_sub) } else { 0 }
    };
    cpus = cpus.min(gres::cpu_limit(step, node, step.overlaps(), missing).ok()?);
    (cpus > 0).then_some((cpus, each))
}
