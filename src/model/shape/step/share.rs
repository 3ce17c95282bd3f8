//! A step's CPUs and memory on each node, and how much of them other steps must leave to it.

use super::nodes::Selection;
use super::resources::JobNode;
use super::{Placed, Request, cores, gres, sum};
use crate::{Errno, Memory, StepPart, cpus_with_memory, step_flags};

/// One task with all that the job has on a node, none of which is withheld from other steps.
pub(super) fn uncounted(node: &JobNode<'_>, rank: u32) -> StepPart {
    StepPart {
        node: node.share.node.clone(),
        cpus: node.share.cpus,
        cpus_counted: 0,
        memory_counted_mb: 0,
        memory_mb: node.share.memory_mb,
        tasks: vec![rank],
        ended: false,
        gres: node.share.gres.clone(),
        gres_counted: false,
        cores: node.share.cores.clone(),
    }
}

/// Gives the ranks on each selected node their resources.
pub(super) fn assign(
    step: Request<'_>,
    selection: &Selection,
    ranks: Vec<Vec<u32>>,
) -> Result<Placed, Errno> {
    if ranks.iter().any(Vec::is_empty) {
        return Err(Errno::ESLURM_BAD_TASK_COUNT);
    }
    let nodes = || selection.nodes.iter().map(|at| &step.job.nodes[*at]);
    let mut missing: Vec<u64> = step.spec.gres.iter().map(|request| request.per_job).collect();
    let mut grants = Vec::new();
    for ((node, ranks), later) in nodes().zip(&ranks).zip((0..ranks.len() as u64).rev()) {
        grants.push(gres::grant(step, node, ranks.len() as u32, later, &mut missing)?);
    }
    let has_all_cores = !step.spec.has(step_flags::OVERCOMMIT)
        && selection.cpus == sum(step.job.nodes.iter().map(|node| node.share.cpus))
        && [None, step.job.spec.size.threads_used()].contains(&step.tasks_per_core());
    let (mut parts, mut cpus_per_task) = (Vec::new(), Vec::new());
    for ((node, ranks), grant) in nodes().zip(ranks).zip(grants) {
        let tasks = ranks.len() as u32;
        let (each, needed) = cpus_for_tasks(step, node, tasks, grant.cpus);
        cpus_per_task.push(if grant.cpus > 0 { each.try_into().unwrap_or(u16::MAX) } else { 0 });
        let cores = match has_all_cores {
            true => node.share.cores.clone(),
            false => cores::select(step, node, (tasks, needed), &grant.held)?,
        };
        let (cpus, memory_mb) = (cpus(step, node, needed), memory(step, node, needed, &grant));
        let is_counted = !step.overlaps();
        parts.push(StepPart {
            node: node.share.node.clone(),
            cpus,
            cpus_counted: if is_counted { cpus_counted(step, node, cpus) } else { 0 },
            memory_counted_mb: memory_mb
                .filter(|_| is_counted)
                .unwrap_or(0)
                .min(node.memory_mb(false)),
            memory_mb: memory_mb.unwrap_or(node.share.memory_mb),
            tasks: ranks,
            ended: false,
            gres: grant.held,
            gres_counted: is_counted,
            cores,
        });
    }
    if cpus_per_task.iter().all(|each| *each == 0) {
        cpus_per_task.clear();
    }
    Ok(Placed { parts, cpus_per_task, next_node: selection.next_node })
}

/// The CPUs for each task and for all. `of_gres` are those of `--cpus-per-gpu`. With
/// `--ntasks-per-core`, a task's CPUs are rounded up to its part of a core.
fn cpus_for_tasks(step: Request<'_>, node: &JobNode<'_>, tasks: u32, of_gres: u32) -> (u32, u32) {
    let each = match of_gres {
        0 => step.options.cpus_per_task.into(),
        _ => (of_gres / tasks).max(1),
    };
    let threads = step.threads_per_core().unwrap_or(node.cpus_per_core());
    let unit = step.tasks_per_core().map_or(1, |tasks| (threads / tasks).max(1));
    let each = each.div_ceil(unit).saturating_mul(unit);
    (each, each.saturating_mul(tasks).max(of_gres))
}

/// The step's CPUs: all of the job's, or with `--exact` those needed and their cores' idle threads.
fn cpus(step: Request<'_>, node: &JobNode<'_>, needed: u32) -> u32 {
    match step.threads_per_core() {
        _ if step.spec.has(step_flags::WHOLE) => node.share.cpus,
        Some(threads) if threads < node.cpus_per_core() && step.job.counts_whole_cores() => {
            needed.div_ceil(threads).saturating_mul(node.cpus_per_core())
        }
        _ => needed,
    }
}

/// The job's CPUs on the cores that `cpus` occupy. Overcommitted CPUs are not counted.
fn cpus_counted(step: Request<'_>, node: &JobNode<'_>, cpus: u32) -> u32 {
    let threads = step.threads_per_core().filter(|_| !step.job.counts_whole_cores());
    let cores = cpus.div_ceil(threads.unwrap_or(node.cpus_per_core()));
    cores.saturating_mul(step.job.cpus_counted_per_core(node)).min(node.free_cpus())
}

/// The step's own memory; `None` if it shares the job's.
fn memory(step: Request<'_>, node: &JobNode<'_>, needed: u32, grant: &gres::Grant) -> Option<u64> {
    let cpus = match step.spec.has(step_flags::WHOLE) {
        true => cpus_with_memory(node.share.cpus, node.cpus_per_core(), step.threads_per_core()),
        false => needed,
    };
    match step.memory() {
        Some(Memory::PerCpu(mb)) => Some(mb.saturating_mul(cpus.into())),
        Some(Memory::PerNode(mb)) => Some(mb),
        None if step.job.select.memory => Some(grant.memory_mb).filter(|mb| *mb > 0),
        None => Some(0),
    }
}
