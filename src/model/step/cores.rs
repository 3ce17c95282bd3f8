//! Cores of steps: their own part of what the job has on a node.

use crate::resources::cores::Spread;
use crate::{
    CoreMap, Errno, JobSteps, NodeAllocation, NodeName, Refusal, StepPart, StepSpec, step_flags,
};

/// Gives the parts of a step their cores; `shares` are the parts' own, in their order. Steps do not
/// share a core, but for those that overlap or have more tasks than CPUs (source:
/// `_pick_step_cores`).
pub(crate) fn give(
    spec: &StepSpec,
    steps: &JobSteps,
    shares: &[&NodeAllocation],
    parts: &mut [StepPart],
    map: impl Fn(&NodeName) -> CoreMap,
) -> Result<(), Refusal> {
    let spread = Spread::of(spec.distribution).unwrap_or(Spread::Cyclic);
    for (part, share) in parts.iter_mut().zip(shares) {
        if spec.has(step_flags::WHOLE) {
            part.cores = share.cores.clone();
            continue;
        }
        let map = map(&share.node);
        let needed = (map.cores_of(part.cpus) as usize).min(share.cores.len());
        let per_task = needed / part.tasks.len().max(1);
        let mut free = share.cores.clone();
        if !spec.has(step_flags::OVERLAP) {
            free.subtract(&steps.cores_on(&share.node));
        }
        part.cores = map.pick(&free, needed, per_task, spread);
        if part.cores.len() < needed && !spec.has(step_flags::OVERCOMMIT) {
            return Err(Errno::NodesBusy.into());
        }
        let mut others = share.cores.clone();
        others.subtract(&part.cores);
        let more = needed - part.cores.len();
        part.cores.union_with(&map.pick(&others, more, per_task, spread));
    }
    Ok(())
}
