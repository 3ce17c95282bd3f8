//! Core selection for steps, within the job's cores.

use crate::resources::cores::Spread;
use crate::{
    CoreMap, Errno, JobSteps, NodeAllocation, NodeName, Refusal, StepPart, StepSpec, step_flags,
};

/// Assigns cores to a step's `parts`; `shares` holds the job's allocation on the same nodes, in the
/// same order. Steps share cores only with `--overlap` or `--overcommit` (`_pick_step_cores`).
pub(crate) fn assign(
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
            return Err(Errno::ESLURM_NODES_BUSY.into());
        }
        let mut others = share.cores.clone();
        others.subtract(&part.cores);
        let more = needed - part.cores.len();
        part.cores.union_with(&map.pick(&others, more, per_task, spread));
    }
    Ok(())
}
