//! The most that one node could give a job, whatever the other nodes give.

use super::affinity::Devices;
use super::needs::or_unlimited;
use super::supply::Supply;
use super::{Candidate, MemoryNeed, Needs, Rooms};
use crate::SelectUnit;

/// A node's offer. Selection lowers it to what the job may take there.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) node: Candidate,
    /// CPUs, counting only the threads that the job uses.
    pub(super) cpus: u64,
    /// Set for a job with GRES.
    pub(super) devices: Option<Box<Devices>>,
}

/// See [`Offer::rank`].
pub(super) type Rank = (u32, u8);

impl Offer {
    /// `None` if the job cannot use the node.
    pub(super) fn of(needs: &Needs, node: Candidate, rooms: Rooms<'_>) -> Option<Self> {
        flurm_base::work::tick();
        if needs.gres.is_empty() && !needs.depends_on_sockets() && !needs.needs_whole_sockets(&node)
        {
            let cpus = cpus_offered(needs, &node);
            return (cpus > 0).then_some(Self { node, cpus, devices: None });
        }
        let room = rooms(node.position);
        let mut cores = super::cores::free(needs, &node, &room);
        let supplies = needs.gres.iter().map(|one| Supply::of(needs, one, &room, &mut cores));
        let mut supplies = supplies.collect::<Option<Vec<Supply>>>()?;
        let cpus = keep_usable_cores(needs, &node, &mut cores)?;
        for (request, supply) in needs.gres.iter().zip(&mut supplies) {
            supply.restrict(needs, request, &node, &cores, cpus)?;
        }
        let cpus = within_memory(needs, &node, cpus);
        let devices =
            (!supplies.is_empty()).then(|| Box::new(Devices::new(needs, cores, supplies)));
        (cpus > 0).then_some(Self { node, cpus, devices })
    }

    /// Among equal weights, nodes with more GPUs beside free cores come first.
    pub(super) fn rank(&self) -> Rank {
        let near = self.devices.as_ref().map_or(0, |devices| devices.gpus_near);
        (self.node.weight, u8::MAX - near)
    }

    /// The units offered for the job's `nth` GRES request.
    pub(super) fn gres(&self, nth: usize) -> u64 {
        self.devices.as_ref().map_or(0, |devices| devices.supplies[nth].offered)
    }
}

/// The CPUs that a node offers by its counts alone. This is an upper bound if sockets or devices
/// matter, and exact otherwise.
pub fn cpus_offered(needs: &Needs, node: &Candidate) -> u64 {
    let cores = node.cores_free();
    let per_core = needs.cpus_per_core(node.threads());
    let tasks = or_unlimited(u64::from(needs.tasks_per_socket) * u64::from(node.map.sockets));
    let cpus = cpus_for_tasks(needs, cores, per_core, tasks.min(cores * per_core));
    let cpus = cpus.and_then(|cpus| allowed(needs, node, cpus.min(needs.cpus_in(cores, per_core))));
    cpus.map_or(0, |cpus| within_memory(needs, node, cpus))
}

/// Lowers the free `cores` of each socket to those that the job could use, and returns their CPUs.
pub(super) fn keep_usable_cores(needs: &Needs, node: &Candidate, cores: &mut [u64]) -> Option<u64> {
    let per_core = needs.cpus_per_core(node.threads());
    let per_socket = u64::from(needs.tasks_per_socket);
    let is_small = |free: &&mut u64| **free < needs.cores_per_socket.into();
    cores.iter_mut().filter(is_small).for_each(|free| *free = 0);
    if cores.iter().filter(|free| **free > 0).count() < needs.sockets.into()
        || per_socket > node.threads() * u64::from(node.map.per_socket)
    {
        return None;
    }
    let tasks = cores.iter().map(|free| or_unlimited(per_socket).min(free * per_core)).sum();
    let cpus = cpus_for_tasks(needs, cores.iter().sum(), per_core, tasks)?;
    let most = or_unlimited((per_socket * needs.cpus_per_task).div_ceil(per_core));
    let mut left = needs.cores_for(cpus, per_core);
    for free in cores.iter_mut() {
        *free = left.min(most).min(*free);
        left -= *free;
    }
    allowed(needs, node, cpus.min(needs.cpus_in(cores.iter().sum(), per_core)))
}

/// The CPUs of the whole tasks, at most `tasks`, that fit on `cores`. A job with GRES keeps all
/// cores for now, since its devices decide among them.
fn cpus_for_tasks(needs: &Needs, cores: u64, per_core: u64, mut tasks: u64) -> Option<u64> {
    let (all, each) = (cores * per_core, needs.cpus_per_task);
    if !needs.whole_node {
        tasks = tasks.min(or_unlimited(needs.tasks_per_node));
    }
    let cpus = if !needs.gres.is_empty() {
        all
    } else if each == 1 {
        tasks
    } else if needs.aligns_tasks(per_core) {
        cores / each.div_ceil(per_core) * each
    } else {
        tasks = tasks.min(all / each);
        tasks * each
    };
    let cpus = if needs.is_raised { cpus.max(needs.cpus_per_node) } else { cpus };
    let has_tasks = tasks > 0 && (needs.overcommit || tasks >= needs.tasks_per_node);
    (has_tasks && cpus.min(all) >= needs.cpus_per_node).then_some(cpus)
}

/// Applies `MaxCPUsPerNode`, and requires room for the tasks that any node of the job gets.
fn allowed(needs: &Needs, node: &Candidate, cpus: u64) -> Option<u64> {
    let tasks = match needs.tasks_per_node {
        0 if needs.nodes_max == 1 && !needs.overcommit => needs.tasks.max(1),
        tasks => tasks.max(1),
    };
    let cpus = cpus.min(node.cpus_allowed.min(node.cpus_free).into());
    // With `CPUs=` counting cores, a job cannot ask for their threads.
    let threads = if needs.tasks_per_core == 0 { needs.threads_per_core.into() } else { 0 };
    if threads > node.threads() {
        return None;
    }
    let is_cut = needs.whole_node && node.cpus_allowed < node.cpus_free;
    (!is_cut && cpus >= tasks * needs.cpus_per_task).then_some(cpus)
}

/// Lowers `cpus` to those for which memory is free.
fn within_memory(needs: &Needs, node: &Candidate, cpus: u64) -> u64 {
    let free = if needs.select.memory { node.memory_free_mb } else { node.memory_mb };
    let fits = match needs.memory {
        MemoryNeed::PerCpu(mb) if needs.select.memory => {
            return with_memory_per_cpu(needs, node, cpus, mb.max(1));
        }
        MemoryNeed::PerNode(mb) | MemoryNeed::PerCpu(mb) => mb <= free,
        MemoryNeed::All => free == node.memory_mb,
        MemoryNeed::PerDevice => true,
    };
    if fits { cpus } else { 0 }
}

fn with_memory_per_cpu(needs: &Needs, node: &Candidate, cpus: u64, mb: u64) -> u64 {
    let (most, threads) = (node.memory_free_mb / mb, node.threads());
    let unit = match needs.select.unit {
        SelectUnit::Cpu => 1,
        SelectUnit::Socket if needs.tasks_per_core == 0 => threads * u64::from(node.map.per_socket),
        SelectUnit::Core | SelectUnit::Socket | SelectUnit::Node => threads,
    };
    let unit = unit.min(needs.threads_limit()).max(1);
    let is_per_core = needs.tasks_per_core == 1 && needs.cpus_per_task == 1;
    let cpus = if needs.whole_node && cpus > most {
        0
    } else if is_per_core && needs.select.unit != SelectUnit::Cpu {
        cpus.min(most / threads)
    } else if cpus > most {
        cpus.saturating_sub((cpus - most).next_multiple_of(unit))
    } else {
        cpus
    };
    let cpus = if needs.cpus_per_task > 1 { cpus - cpus % needs.cpus_per_task } else { cpus };
    if cpus < needs.tasks_per_node || most < needs.cpus_per_node { 0 } else { cpus }
}
