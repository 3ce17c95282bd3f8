//! GRES selection for steps, within the job's GRES.

use crate::{
    Errno, GresHeld, GresRequest, GresUses, JobSteps, NodeAllocation, Refusal, StepPart, StepSpec,
    held_of, is_shared_gres, step_flags,
};

/// Whether a node meets the step's per-node GRES needs: currently, and with no other step running.
pub(crate) fn on_node(spec: &StepSpec, steps: &JobSteps, share: &NodeAllocation) -> (bool, bool) {
    if spec.gres.is_empty() {
        return (true, true);
    }
    let used = taken(spec, steps, share);
    let least = |request: &GresRequest| request.on_node(1).max(u64::from(request.per_job > 0));
    let now = spec.gres.iter().all(|request| free(share, &used, request) >= least(request));
    let ever = spec.gres.iter().all(|request| held_of(&share.gres, request) >= least(request));
    (now, ever)
}

/// The GRES that other steps hold on a node; empty with `--overlap`.
fn taken(spec: &StepSpec, steps: &JobSteps, share: &NodeAllocation) -> GresUses {
    match spec.has(step_flags::OVERLAP) {
        true => GresUses::new(),
        false => steps.gres_on(&share.node),
    }
}

fn free(share: &NodeAllocation, used: &GresUses, request: &GresRequest) -> u64 {
    let like = used.iter().filter(|((name, kind), _)| request.is_met_by(name, kind.as_deref()));
    let used = like.map(|(_, used)| used.count).fold(0, u64::saturating_add);
    held_of(&share.gres, request).saturating_sub(used)
}

/// Assigns GRES to a step's `parts`; `shares` holds the job's allocation on the same nodes, in the
/// same order.
pub(crate) fn assign(
    spec: &StepSpec,
    steps: &JobSteps,
    shares: &[&NodeAllocation],
    parts: &mut [StepPart],
) -> Result<(), Refusal> {
    if spec.gres.is_empty() {
        for (part, share) in parts.iter_mut().zip(shares) {
            part.gres = share.gres.clone();
        }
        return Ok(());
    }
    for request in &spec.gres {
        assign_one(spec, steps, shares, parts, request)?;
    }
    Ok(())
}

fn assign_one(
    spec: &StepSpec,
    steps: &JobSteps,
    shares: &[&NodeAllocation],
    parts: &mut [StepPart],
    request: &GresRequest,
) -> Result<(), Refusal> {
    let mut left = request.per_job;
    let count = parts.len();
    let mut could_have = 0_u64;
    for (at, (part, share)) in parts.iter_mut().zip(shares).enumerate() {
        let used = taken(spec, steps, share);
        let free = free(share, &used, request);
        could_have = could_have.saturating_add(held_of(&share.gres, request));
        let tasks = u32::try_from(part.tasks.len()).unwrap_or(u32::MAX);
        let needed = request.on_node(tasks);
        // Leave at least one for each remaining node, as in Slurm.
        let later = u64::try_from(count - at - 1).unwrap_or(u64::MAX);
        let more = left.saturating_sub(later).min(free);
        // A request without a count gets all of the job's free units on the node.
        let amount = if request.names_no_number() { free } else { needed.max(more) };
        if amount > free {
            let ever = held_of(&share.gres, request) >= amount;
            return Err(
                if ever { Errno::ESLURM_NODES_BUSY } else { Errno::ESLURM_INVALID_GRES }.into()
            );
        }
        left = left.saturating_sub(amount);
        part.gres.extend(select_devices(share, &used, request, amount));
    }
    match left {
        0 => Ok(()),
        _ if could_have >= request.per_job => Err(Errno::ESLURM_NODES_BUSY.into()),
        _ => Err(Errno::ESLURM_INVALID_GRES.into()),
    }
}

/// Selects `count` units of the job's GRES on a node, lowest device index first.
fn select_devices(
    share: &NodeAllocation,
    used: &GresUses,
    request: &GresRequest,
    count: u64,
) -> Vec<GresHeld> {
    let mut left = count;
    let mut held = Vec::new();
    let like = share.gres.iter().filter(|of| request.is_met_by(&of.name, of.kind.as_deref()));
    for of in like {
        let used = used.get(&(of.name.clone(), of.kind.clone()));
        let count = of.count.saturating_sub(used.map_or(0, |used| used.count)).min(left);
        if count == 0 {
            continue;
        }
        left -= count;
        // A shared device stays available as long as units remain.
        let is_shared = is_shared_gres(&of.name);
        let is_free = |one: &&u32| used.is_none_or(|used| !used.devices.contains_key(*one));
        let free = of.devices.iter().filter(|one| is_shared || is_free(one));
        let devices = free.take(usize::try_from(count).unwrap_or(usize::MAX)).copied().collect();
        held.push(GresHeld { name: of.name.clone(), kind: of.kind.clone(), count, devices });
    }
    held
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use flurm_base::{BitSet, Span, Time};

    use super::*;
    use crate::{NodeAllocationState, NodeName, Step};

    fn share(node: &str, devices: &[u32]) -> NodeAllocation {
        let count = devices.len() as u64;
        let held = GresHeld { name: "gpu".into(), kind: None, count, devices: devices.into() };
        NodeAllocation {
            unfenced: false,
            node: NodeName::from(node),
            cpus: 4,
            memory_mb: 0,
            tasks: 1,
            whole_node: false,
            state: NodeAllocationState::Held,
            user_only: false,
            gres: vec![held],
            cores: BitSet::new(),
            rows: 0,
        }
    }

    fn part(node: &str) -> StepPart {
        StepPart {
            node: NodeName::from(node),
            cpus: 1,
            cpus_counted: 1,
            memory_counted_mb: 0,
            memory_mb: 0,
            tasks: vec![0],
            ended: false,
            gres: Vec::new(),
            gres_counted: true,
            cores: BitSet::new(),
        }
    }

    fn wanting(per_job: u64, per_node: u64) -> StepSpec {
        let request =
            GresRequest { name: "gpu".into(), per_job, per_node, ..GresRequest::default() };
        StepSpec { gres: vec![request], ..StepSpec::default() }
    }

    fn beside(part: StepPart) -> JobSteps {
        let step = Step {
            number: 0,
            spec: Arc::default(),
            key: None,
            start: Time::EPOCH,
            cpus_per_task: 1,
            parts: vec![part],
            status: 0,
            timed_out: false,
            signals: Vec::new(),
            signal_next: 0,
            paused: Span(0),
            ports: Vec::new(),
        };
        JobSteps { running: BTreeMap::from([(0, step)]), ..JobSteps::default() }
    }

    #[test]
    fn a_step_that_asks_for_nothing_has_all() {
        let n1 = share("n1", &[0, 1]);
        let mut parts = [part("n1")];
        assign(&StepSpec::default(), &JobSteps::default(), &[&n1], &mut parts).unwrap();
        assert_eq!(parts[0].gres, n1.gres);
    }

    #[test]
    fn a_request_without_a_count_gets_all_units() {
        let n1 = share("n1", &[0, 1]);
        let mut parts = [part("n1")];
        assign(&wanting(0, 0), &JobSteps::default(), &[&n1], &mut parts).unwrap();
        assert_eq!(parts[0].gres, n1.gres);
        let other = GresRequest { name: "shard".into(), per_node: 0, ..GresRequest::default() };
        let spec = StepSpec { gres: vec![other], ..StepSpec::default() };
        let mut parts = [part("n1")];
        assign(&spec, &JobSteps::default(), &[&n1], &mut parts).unwrap();
        assert_eq!(parts[0].gres, []);
    }

    #[test]
    fn steps_do_not_share_devices() {
        let n1 = share("n1", &[2, 3]);
        let mut parts = [part("n1")];
        assign(&wanting(0, 1), &JobSteps::default(), &[&n1], &mut parts).unwrap();
        assert_eq!(parts[0].gres[0].devices, [2]);
        let steps = beside(parts[0].clone());
        let mut more = [part("n1")];
        assign(&wanting(0, 1), &steps, &[&n1], &mut more).unwrap();
        assert_eq!(more[0].gres[0].devices, [3]);
        let busy = assign(&wanting(0, 2), &steps, &[&n1], &mut [part("n1")]).unwrap_err();
        assert_eq!(busy.errno, Errno::ESLURM_NODES_BUSY);
        let never = assign(&wanting(0, 3), &steps, &[&n1], &mut [part("n1")]).unwrap_err();
        assert_eq!(never.errno, Errno::ESLURM_INVALID_GRES);
        assert_eq!(on_node(&wanting(0, 2), &steps, &n1), (false, true));
        let overlapping = StepSpec { flags: step_flags::OVERLAP, ..wanting(0, 2) };
        assign(&overlapping, &steps, &[&n1], &mut [part("n1")]).unwrap();
    }

    #[test]
    fn a_total_is_spread_with_one_on_every_node() {
        let (n1, n2) = (share("n1", &[0, 1, 2, 3]), share("n2", &[0, 1]));
        let counts = |total: u64| {
            let mut parts = [part("n1"), part("n2")];
            let gave = assign(&wanting(total, 0), &JobSteps::default(), &[&n1, &n2], &mut parts);
            gave.map(|()| parts.map(|part| part.gres[0].count))
        };
        assert_eq!(counts(3), Ok([2, 1]));
        assert_eq!(counts(6), Ok([4, 2]));
        assert_eq!(counts(7).unwrap_err().errno, Errno::ESLURM_INVALID_GRES);
    }
}
