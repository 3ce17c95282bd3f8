//! A job's `SLURM_TASKS_PER_NODE`, by which mpirun places its ranks.

use crate::shape::layout::{Distribution, Layout, arbitrary};
use crate::shape::request::flags::NTASKS_SET;
use crate::{JobSpec, NodeName};

/// `SLURM_DIST_CYCLIC`, which a job has if its client sent no distribution.
const CYCLIC: u32 = 1;
/// `SLURM_DIST_PACK_NODES`.
const PACK: u32 = 0x80_0000;

/// Makes a job's tasks fill its first nodes, unless it asks for `NoPack`.
pub fn pack_by_default(spec: &mut JobSpec) {
    if let Some(bits) = &mut spec.requests.task_dist
        && Distribution::from_bits(*bits).pack().is_none()
    {
        *bits |= PACK;
    }
}

/// Returns the task count that the client asked for. One that was derived from other options stays
/// out of the job's environment, where every step would inherit it.
pub fn requested_tasks(spec: &JobSpec) -> Option<u32> {
    spec.size.tasks.filter(|tasks| *tasks > 0 && spec.requests.bitflags & NTASKS_SET != 0)
}

/// Lays a job's tasks out on its `nodes`, which have `cpus` usable CPUs each. Without `--ntasks`
/// and `--ntasks-per-node`, there are as many as fit.
pub fn tasks_per_node(spec: &JobSpec, nodes: &[NodeName], cpus: &[u32]) -> Option<Vec<u32>> {
    let per_task = u32::from(spec.size.cpus_per_task.unwrap_or(1).max(1));
    let per_node = spec.size.tasks_per_node.filter(|tasks| *tasks > 0);
    let on_each = cpus.iter().map(|cpus| per_node.map_or(cpus / per_task, u32::from));
    let tasks = requested_tasks(spec).unwrap_or_else(|| on_each.fold(0, u32::saturating_add));
    let distribution = Distribution::from_bits(spec.requests.task_dist.unwrap_or(CYCLIC));
    if distribution.is_arbitrary() {
        let hosts = spec.task_hosts().filter(|hosts| hosts.len() == tasks as usize)?;
        return arbitrary(nodes, &hosts)?.iter().map(|ranks| ranks.len().try_into().ok()).collect();
    }
    let mut layout = Layout::new(tasks, distribution, cpus.iter().map(|cpus| (*cpus, per_task)));
    layout.plane_size = spec.requests.plane_size.filter(|size| *size > 0);
    layout.counts()
}
