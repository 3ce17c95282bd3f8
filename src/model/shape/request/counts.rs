//! The task, node and CPU counts that a job's options imply.

use super::gres::{gres_requests, total_gres};
use super::gres_counts::reconcile;
use crate::{Errno, JobSpec, Memory, Refusal, Requests, Size};

/// Completes `size` with the counts that follow from the other options.
///
/// ```
/// use flurm_model::{Requests, Size, shape::request::resolve};
///
/// // sbatch -N2 --ntasks-per-node=3 -c2
/// let (tasks_per_node, cpus_per_task) = (Some(3), Some(2));
/// let mut size = Size { nodes_min: 2, tasks_per_node, cpus_per_task, ..Size::default() };
/// resolve(&Requests::default(), &mut size).unwrap();
/// assert_eq!((size.tasks, size.cpus_min, size.cpus_per_node_min), (Some(6), 12, Some(6)));
/// ```
///
/// # Errors
/// If a GRES list is malformed, or contradicts another option.
pub fn resolve(requests: &Requests, size: &mut Size) -> Result<(), Refusal> {
    derive_tasks(size);
    reconcile(requests, size)?;
    derive_cpus_per_node(size);
    if size.memory == Some(Memory::PerCpu(0)) {
        size.memory = Some(Memory::PerNode(0));
    }
    Ok(())
}

/// Derives the task count from the minimum nodes, and the CPU count from the tasks.
pub(super) fn derive_tasks(size: &mut Size) {
    size.tasks = size.tasks.or_else(|| tasks_by_nodes(size));
    if let Some(tasks) = size.tasks.filter(|tasks| !size.overcommit && *tasks > size.cpus_min) {
        set_cpus(size, tasks.saturating_mul(size.cpus_per_task_or_default()));
    }
}

/// The tasks of the minimum node count. `--ntasks-per-gpu` assumes one GPU per node here.
pub(super) fn tasks_by_nodes(size: &Size) -> Option<u32> {
    let per_node = size.tasks_per_tres.or(size.tasks_per_node).filter(|tasks| *tasks > 0)?;
    Some(size.nodes_min.saturating_mul(per_node.into()))
}

/// Every node must hold one task, or without `--overcommit` all of `--ntasks-per-node`.
pub(super) fn derive_cpus_per_node(size: &mut Size) {
    let several = !size.overcommit && size.tasks.is_some_and(|tasks| tasks > 1);
    let tasks = size.tasks_per_node.filter(|_| several).unwrap_or(1);
    let cpus = narrow(u64::from(tasks) * u64::from(size.cpus_per_task_or_default()));
    if cpus > size.cpus_per_node_min.unwrap_or(1) {
        size.cpus_per_node_min = Some(cpus);
    }
}

/// Sets the minimum CPU count, and keeps the maximum at or above it.
pub(super) fn set_cpus(size: &mut Size, cpus: u32) {
    size.cpus_min = cpus;
    size.cpus_max = size.cpus_max.map(|max| max.max(cpus));
}

/// Saturates a count below the two 16-bit values that Slurm's protocol reserves.
pub(super) fn narrow(count: u64) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX).min(u16::MAX - 2)
}

/// Saturates a count below the two 32-bit values that Slurm's protocol reserves.
pub(super) fn narrow32(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX).min(u32::MAX - 2)
}

/// The most nodes that a job may get: its own maximum, or else one for each task or for each
/// `--ntasks-per-node` tasks.
///
/// Only a job with its own maximum prefers more nodes to fewer (`JOB_IMPLICIT_MAX_NODES`).
pub fn nodes_max(size: &Size) -> Option<u32> {
    let per_node = u32::from(size.tasks_per_node.unwrap_or(1).max(1));
    size.nodes_max.or(size.tasks.map(|tasks| tasks.div_ceil(per_node).max(size.nodes_min)))
}

/// The CPUs that a job needs on `nodes` nodes. It may have been `allocated` more, to fill cores.
pub fn cpus_needed(spec: &JobSpec, nodes: usize, allocated: u32) -> u32 {
    let size = Size { nodes_min: narrow32(nodes as u64), ..spec.size.clone() };
    if let Some(tasks) = size.tasks.filter(|_| size.overcommit) {
        return tasks.min(allocated);
    }
    let per_node = size.tasks_per_node.max(size.cpus_per_node_min).unwrap_or(1);
    let of_gres = gres_requests(spec).into_iter().map(|request| {
        total_gres(&request, &size).saturating_mul(request.cpus_each.max(request.tasks_each).into())
    });
    let of_gres = narrow32(of_gres.fold(0, u64::saturating_add));
    size.nodes_min.saturating_mul(per_node.into()).max(size.cpus_min).max(of_gres)
}

/// Checks that every node gets a task.
///
/// # Errors
/// If the job has fewer tasks than nodes.
pub fn check_task_count(size: &Size) -> Result<(), Refusal> {
    match size.tasks {
        Some(tasks) if tasks < size.nodes_min => {
            let text = format!("task count {tasks} is below the node count {}", size.nodes_min);
            Err(Refusal::new(Errno::ESLURM_BAD_TASK_COUNT, text))
        }
        _ => Ok(()),
    }
}
