//! A step's GRES on a node: how many it needs, and which of the job's devices it gets.

use flurm_base::{BitSet, planted};

use super::resources::JobNode;
use super::{Request, saturate};
use crate::{Errno, GresDevice, GresHeld, GresPart, GresRequest, held_of, is_shared_gres};

/// The units of `held` on each of its devices, for a node with the GRES `parts`.
pub fn units_per_device(held: &GresHeld, parts: &[GresPart]) -> Vec<(u32, u64)> {
    let mut left = held.count;
    let units = |number: &u32| {
        let units = match held.devices.len() {
            1 => left,
            _ => left.min(device(parts, &held.name, *number).map_or(1, |it| it.amount)),
        };
        left -= units;
        (*number, units)
    };
    held.devices.iter().map(units).collect()
}

fn device<'a>(parts: &'a [GresPart], name: &str, number: u32) -> Option<&'a GresDevice> {
    let named = parts.iter().filter(|part| part.name == name);
    named.flat_map(|part| &part.devices).find(|device| device.number == number)
}

/// The `Cores=` of a device, if it has any.
pub(super) fn affinity<'a>(node: &JobNode<'a>, name: &str, number: u32) -> Option<&'a BitSet> {
    device(node.gres, name, number).map(|it| &it.near).filter(|cores| !cores.is_empty())
}

/// The job's `no_consume` GRES that match a request.
fn unconsumed<'a>(
    node: &'a JobNode<'_>,
    request: &'a GresRequest,
) -> impl Iterator<Item = &'a GresHeld> {
    node.share.gres.iter().filter(|it| {
        it.count == 0
            && !is_shared_gres(&it.name)
            && request.is_met_by(&it.name, it.kind.as_deref())
    })
}

/// The job's units that match a request; with `overlap` also those of other steps.
pub(super) fn available(node: &JobNode<'_>, request: &GresRequest, overlap: bool) -> u64 {
    if unconsumed(node, request).next().is_some() {
        let parts = node.gres.iter().filter(|it| request.is_met_by(&it.name, it.kind.as_deref()));
        return parts.map(|part| part.count).fold(0, u64::saturating_add);
    }
    let used = node.used.gres.iter().filter(|_| !overlap);
    let used = used.filter(|((name, kind), _)| request.is_met_by(name, kind.as_deref()));
    used.map(|(_, used)| used.count).fold(held_of(&node.share.gres, request), u64::saturating_sub)
}

/// Shards that slurm.conf lists without a type have their GPU's type for jobs, but none for steps.
fn has_unknown_type(node: &JobNode<'_>, request: &GresRequest) -> bool {
    let is_untyped = |part: &GresPart| part.name == request.name && part.kind.is_none();
    request.kind.is_some()
        && is_shared_gres(&request.name)
        && GresPart::of_node(node.configured_gres, None).iter().any(is_untyped)
}

/// The CPUs that the node's GRES can serve. `missing` is the part of a total that the node must
/// supply. Fails if the GRES, or the memory for them, do not suffice for one task.
pub(super) fn cpu_limit(
    step: Request<'_>,
    node: &JobNode<'_>,
    overlap: bool,
    missing: impl Fn(&GresRequest) -> u64,
) -> Result<u32, Errno> {
    let has_gres_memory = step.job.select.memory && step.memory().is_none();
    step.spec.gres.iter().try_fold(u32::MAX, |limit, request| {
        let units = available(node, request, overlap);
        let counts = [request.per_node, request.per_socket, request.per_task, missing(request)];
        let least = counts.into_iter().fold(1, u64::max);
        if units < least || has_unknown_type(node, request) {
            return Err(Errno::ESLURM_INVALID_GRES);
        }
        if has_gres_memory && least.saturating_mul(request.memory_each_mb) > node.memory_mb(overlap)
        {
            return Err(Errno::ESLURM_INVALID_TASK_MEMORY);
        }
        let cpus = match (request.cpus_each, request.per_task) {
            (0, 0) => u32::MAX,
            (0, each) => saturate(units.div_ceil(each)).saturating_mul(step.cpus_per_task_min()),
            (each, _) => saturate(units).saturating_mul(each),
        };
        Ok(limit.min(cpus))
    })
}

/// A step's GRES on one node, with the CPUs and memory that come with them.
#[derive(Default)]
pub(super) struct Grant {
    pub(super) held: Vec<GresHeld>,
    pub(super) cpus: u32,
    pub(super) memory_mb: u64,
}

/// Grants GRES on a node with `tasks` tasks, which `later` nodes follow. `missing` is what remains
/// of each request's total.
pub(super) fn grant(
    step: Request<'_>,
    node: &JobNode<'_>,
    tasks: u32,
    later: u64,
    missing: &mut [u64],
) -> Result<Grant, Errno> {
    let mut grant = Grant::default();
    for (request, missing) in step.spec.gres.iter().zip(missing) {
        let free = available(node, request, step.overlaps());
        let units = match *request {
            GresRequest { per_node: units @ 1.., .. } => units,
            GresRequest { per_task: each @ 1.., .. } => each.saturating_mul(tasks.into()),
            GresRequest { tasks_each: each @ 1.., .. } => (tasks / each).into(),
            // No count, or one per socket.
            GresRequest { per_job: 0, .. } => free,
            // The earlier nodes have given only one unit each.
            _ if later == 0 && step.overlaps() && step.job.caps_overlap => free.min(*missing),
            _ if later == 0 || *missing == 0 => *missing,
            _ if step.overlaps() => 1,
            // Leave one for each later node, if the total allows that.
            _ if *missing > later => free.clamp(1, *missing - later),
            _ => free.clamp(1, *missing),
        };
        if units > free {
            return Err(Errno::ESLURM_INSUFFICIENT_GRES);
        }
        *missing = missing.saturating_sub(units);
        grant.held.extend(select(step, node, request, units));
        grant.cpus = grant.cpus.saturating_add(saturate(units).saturating_mul(request.cpus_each));
        let memory_mb = units.saturating_mul(request.memory_each_mb);
        grant.memory_mb = grant.memory_mb.saturating_add(memory_mb);
    }
    Ok(grant)
}

/// Selects units in the order of the job's devices. In a job of one node, devices near an unused
/// core come first. A shared GRES gets an entry for each device.
fn select(
    step: Request<'_>,
    node: &JobNode<'_>,
    request: &GresRequest,
    mut missing: u64,
) -> Vec<GresHeld> {
    let mut free: Vec<(&GresHeld, Option<u32>, u64)> = Vec::new();
    for of in node.share.gres.iter().filter(|it| request.is_met_by(&it.name, it.kind.as_deref())) {
        let used = node.used.gres.get(&(of.name.clone(), of.kind.clone()));
        let used = used.filter(|_| !step.overlaps() && !planted::is("model_steps_share_devices"));
        if of.devices.is_empty() {
            free.push((of, None, of.count.saturating_sub(used.map_or(0, |used| used.count))));
        }
        for (number, units) in units_per_device(of, node.gres) {
            let used = used.and_then(|used| used.devices.get(&number)).copied().unwrap_or(0);
            free.push((of, Some(number), units.saturating_sub(used)));
        }
    }
    let mut unused = node.share.cores.clone();
    unused.subtract(&node.used.cores);
    free.sort_by_cached_key(|(of, number, _)| {
        let near = number.and_then(|number| affinity(node, &of.name, number));
        near.is_some_and(|near| step.job.nodes.len() > 1 || !near.intersects(&unused))
    });
    let mut taken: Vec<GresHeld> = unconsumed(node, request).cloned().collect();
    for (of, number, units) in free {
        let count = units.min(missing);
        missing -= count;
        match taken.iter_mut().find(|it| it.kind == of.kind && !is_shared_gres(&of.name)) {
            _ if count == 0 => {}
            Some(held) => {
                held.count += count;
                held.devices.extend(number);
            }
            None => {
                let (name, kind) = (of.name.clone(), of.kind.clone());
                taken.push(GresHeld { name, kind, count, devices: number.into_iter().collect() });
            }
        }
    }
    taken.iter_mut().for_each(|held| held.devices.sort_unstable());
    taken
}
