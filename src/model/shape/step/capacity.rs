//! The CPUs of each node that a step can use, given its needs for memory and GRES.

use std::collections::BTreeSet;

use super::resources::JobNode;
use super::{Request, gres, saturate};
use crate::{Errno, GresRequest, Memory, NodeName, step_flags};

/// The resources of the job's nodes that are available to a step.
#[derive(Default)]
pub(super) struct Capacity {
    /// The usable CPUs of each node; 0 where no task can start.
    pub(super) cpus: Vec<u32>,
    /// The CPUs that would be usable as well without other steps.
    pub(super) blocked_cpus: u32,
    /// Whether a node is unusable for lack of CPUs, memory or GRES.
    pub(super) has_blocked_node: bool,
}

/// The CPUs of a node for which there are enough memory and GRES.
struct Supply {
    now: u32,
    /// If other steps held no memory and no GRES.
    ever: u32,
    /// The resource that limits `now`, if that is GRES or their memory.
    gres_shortage: Option<Errno>,
}

/// Fails if the step needs a node that lacks memory or GRES. Slurm takes a lack of memory for
/// temporary, unless the step asks for more than the job's `--mem`.
pub(super) fn measure(step: Request<'_>) -> Result<Capacity, Errno> {
    if let (Some(Memory::PerNode(wanted)), Some(Memory::PerNode(held @ 1..))) =
        (step.memory(), step.job.spec.size.memory)
        && wanted > held
    {
        return Err(Errno::ESLURM_INVALID_TASK_MEMORY);
    }
    let nodes = &step.job.nodes;
    let spare_nodes =
        step.spec.nodes_min.map_or(Some(0), |it| nodes.len().checked_sub(it as usize));
    let excluded: BTreeSet<&NodeName> = step.spec.nodes_excluded.iter().collect();
    let is_limited = step.memory().is_some() || !step.spec.gres.is_empty();
    let mut all = Capacity { cpus: vec![0; nodes.len()], ..Capacity::default() };
    // For a step on one node, the total of `--gpus` is tested until a node passes.
    let mut needs_total = step.spec.nodes_max == 1;
    let mut without_gres = 0;
    for (node, usable) in nodes.iter().zip(&mut all.cpus) {
        if !node.is_up || excluded.contains(&node.share.node) {
            continue;
        }
        *usable = free_cpus(step, node);
        let mut blocked = if step.overlaps() { 0 } else { node.used.cpus };
        if is_limited && *usable > 0 {
            let supply = supply(step, node, *usable, needs_total);
            let fits = supply.now >= step.cpus_per_task_min();
            if !fits && spare_nodes == Some(0) {
                let is_final = supply.ever < step.cpus_per_task_min()
                    && supply.gres_shortage == Some(Errno::ESLURM_INVALID_GRES);
                return Err(if is_final {
                    Errno::ESLURM_INVALID_GRES
                } else {
                    Errno::ESLURM_NODES_BUSY
                });
            }
            without_gres += usize::from(supply.gres_shortage.is_some() && supply.ever == 0);
            blocked = blocked.saturating_add(supply.ever.saturating_sub(supply.now));
            needs_total &= !fits;
            *usable = if fits { supply.now } else { 0 };
        }
        all.blocked_cpus = all.blocked_cpus.saturating_add(blocked);
        all.has_blocked_node |= *usable == 0;
    }
    match spare_nodes {
        Some(spare) if without_gres > spare => Err(Errno::ESLURM_INVALID_GRES),
        _ => Ok(all),
    }
}

fn free_cpus(step: Request<'_>, node: &JobNode<'_>) -> u32 {
    match step.options.threads_per_core.map(u32::from) {
        _ if step.overlaps() => node.share.cpus,
        _ if step.spec.has(step_flags::WHOLE) && node.used.cpus > 0 => 0,
        Some(threads) if threads != node.threads => {
            (node.free_cpus() / node.threads).saturating_mul(threads)
        }
        _ => node.free_cpus(),
    }
}

fn supply(step: Request<'_>, node: &JobNode<'_>, cpus: u32, needs_total: bool) -> Supply {
    let by_memory = |overlap| match step.memory() {
        Some(Memory::PerCpu(mb)) => cpus.min(saturate(node.memory_mb(overlap) / mb)),
        Some(Memory::PerNode(mb)) if mb > node.memory_mb(overlap) => 0,
        Some(Memory::PerNode(_)) | None => cpus,
    };
    let missing = |request: &GresRequest| if needs_total { request.per_job } else { 0 };
    let by_gres = |overlap| gres::cpu_limit(step, node, overlap, missing);
    let (memory, gres) = (by_memory(step.overlaps()), by_gres(step.overlaps()));
    let now = memory.min(gres.unwrap_or(0));
    Supply {
        now,
        ever: by_memory(true).min(by_gres(true).unwrap_or(0)),
        gres_shortage: (now < memory).then(|| gres.err().unwrap_or(Errno::ESLURM_INVALID_GRES)),
    }
}
