//! A step's cores among those of its job.

use flurm_base::BitSet;

use super::resources::JobNode;
use super::{Request, gres};
use crate::shape::request::flags::GRES_ENFORCE_BIND;
use crate::{Errno, GresHeld, step_flags};

/// Selects the cores for `tasks` tasks that need `cpus` CPUs in all, or a core each if that is 0.
pub(super) fn select(
    step: Request<'_>,
    node: &JobNode<'_>,
    (tasks, cpus): (u32, u32),
    gres: &[GresHeld],
) -> Result<BitSet, Errno> {
    let per_core = match step.uses_one_thread() || node.cpus_per_core() == 1 {
        true => 1,
        false => step.threads_per_core().unwrap_or(node.threads),
    };
    let overcommits = step.spec.has(step_flags::OVERCOMMIT);
    let of_job = node.share.cpus.div_ceil(per_core);
    let tasks_max = node.map.count().saturating_mul(step.tasks_per_core().unwrap_or(per_core));
    // A task for each core of the node takes all of the job's cores, even with `--exact`.
    let takes_all =
        tasks == node.map.count() || (step.spec.has(step_flags::WHOLE) && tasks <= tasks_max);
    let needed = match cpus {
        _ if takes_all => of_job,
        0 => tasks,
        _ => cpus.div_ceil(per_core),
    };
    if needed > of_job && !overcommits {
        return Err(Errno::ESLURM_TOO_MANY_REQUESTED_CPUS);
    }
    let (per_task, needed) = (needed.div_ceil(tasks).max(1) as usize, needed as usize);
    let mut cores = BitSet::new();
    for mut pool in pools(step, node, gres) {
        pool.subtract(&cores);
        if !takes_all && !step.overlaps() {
            pool.subtract(&node.used.cores);
        }
        for core in in_order(step, node, &pool, per_task).into_iter().take(needed - cores.len()) {
            cores.insert(core);
        }
    }
    // Jobs from before state format 12 have no record of their cores.
    let suffices = cores.len() == needed || takes_all || node.share.cores.is_empty();
    if suffices || (overcommits && !cores.is_empty()) {
        Ok(cores)
    } else {
        Err(Errno::ESLURM_NODES_BUSY)
    }
}

/// The job's cores in order of preference: near all of the step's devices, near any, and the rest
/// unless the job has `--gres-flags=enforce-binding`.
fn pools(step: Request<'_>, node: &JobNode<'_>, gres: &[GresHeld]) -> Vec<BitSet> {
    let of_job = &node.share.cores;
    let (mut near_all, mut near_any) = (of_job.clone(), BitSet::new());
    for held in gres {
        for number in &held.devices {
            let near = gres::affinity(node, &held.name, *number).unwrap_or(of_job);
            near_all.intersect_with(near);
            near_any.union_with(near);
        }
    }
    near_any.intersect_with(of_job);
    let is_enforced = step.job.spec.requests.bitflags & GRES_ENFORCE_BIND != 0;
    [near_all, near_any].into_iter().chain((!is_enforced).then(|| of_job.clone())).collect()
}

/// Orders cores by the distribution over sockets. By default each task begins on the next socket.
fn in_order(step: Request<'_>, node: &JobNode<'_>, pool: &BitSet, per_task: usize) -> Vec<usize> {
    let per_socket = usize::from(node.map.per_socket);
    let mut cores: Vec<usize> = pool.iter().collect();
    if step.distribution().alternates_sockets() {
        cores.sort_by_key(|core| core % per_socket);
        return cores;
    }
    if step.distribution().fills_sockets() {
        return cores;
    }
    let sockets = cores.chunk_by(|one, other| one / per_socket == other / per_socket);
    let mut sockets: Vec<_> = sockets.map(|cores| cores.iter().copied()).collect();
    let mut order = Vec::with_capacity(cores.len());
    while !sockets.is_empty() {
        sockets.retain_mut(|socket| {
            let rest_of_task = per_task - order.len() % per_task;
            order.extend(socket.by_ref().take(rest_of_task));
            socket.len() > 0
        });
    }
    order
}
