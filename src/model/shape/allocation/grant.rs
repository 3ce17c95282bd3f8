//! Turns the selected offers into each node's CPUs, cores, devices and memory.

use std::borrow::Cow;

use super::devices::{self, Host};
use super::offer::{Offer, keep_usable_cores};
use super::tasks::{self, Load};
use super::{Candidate, MemoryNeed, Needs, Rooms, cores};
use crate::{Chosen, GresHeld, GresRequest, NodeRoom, SelectUnit, held_of};

/// A job's allocation on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// [`Candidate::position`].
    pub position: usize,
    /// Allocated CPUs: all threads of the cores, except with `CR_CPU`.
    pub cpus: u32,
    /// The number of cores.
    pub cores: usize,
    /// The tasks that the CPUs were allocated for.
    pub tasks: u32,
    /// Memory, MB; 0 unless it is a consumable resource.
    pub memory_mb: u64,
    /// Cores and devices. Unless [`Candidate::is_exact`], it has no cores and only its counts hold.
    pub chosen: Chosen,
}

/// The cores of one node.
struct Picked<'r> {
    /// `None` if only the number of cores matters.
    room: Option<Cow<'r, NodeRoom>>,
    by_socket: Vec<u64>,
    cores: u64,
    cpus: u64,
}

pub(super) fn grants(needs: &Needs, offers: Vec<Offer>, rooms: Rooms<'_>) -> Option<Vec<Grant>> {
    let loads = tasks::divide(needs, &offers)?;
    let picked =
        offers.iter().zip(&loads).map(|(offer, load)| pick_cores(needs, offer, load.cpus, rooms));
    let picked = picked.collect::<Option<Vec<Picked<'_>>>>()?;
    if picked.iter().map(|one| one.cpus).sum::<u64>() < needs.cpus_least {
        return None;
    }
    let hosts = offers.iter().zip(&loads).zip(&picked).filter_map(|((offer, load), one)| {
        let room = one.room.as_deref().filter(|_| !needs.gres.is_empty())?;
        Some(Host { offer, room, cores: &one.by_socket, cpus: one.cpus, tasks: load.tasks })
    });
    let mut held = devices::pick(needs, &hosts.collect::<Vec<_>>())?.into_iter();
    let mut grants = Vec::with_capacity(offers.len());
    for ((offer, one), tasks) in offers.iter().zip(&picked).zip(task_counts(needs, &loads)) {
        let mut chosen = Chosen { gres: held.next().unwrap_or_default(), ..Chosen::default() };
        if let Some(room) = &one.room {
            if needs.whole_node {
                chosen.gres = devices::of_whole_node(room, &chosen.gres);
            }
            if offer.node.is_exact {
                chosen.cores = room.first_free(&one.by_socket);
            }
        }
        grants.push(Grant {
            position: offer.node.position,
            cpus: u32::try_from(one.cpus).ok().filter(|cpus| *cpus > 0)?,
            cores: usize::try_from(one.cores).ok()?,
            tasks: u32::try_from(tasks).ok()?,
            memory_mb: Some(memory(needs, &offer.node, one.cpus, |request| {
                units_with_memory(needs, &chosen.gres, request)
            }))
            .filter(|mb| *mb <= offer.node.memory_free_mb)?,
            chosen,
        });
    }
    Some(grants)
}

fn pick_cores<'r>(needs: &Needs, offer: &Offer, cpus: u64, rooms: Rooms<'r>) -> Option<Picked<'r>> {
    let (node, unit) = (&offer.node, needs.select.unit);
    let per_core = needs.cpus_per_core(node.threads());
    let allocated = |cores: u64| match unit == SelectUnit::Cpu {
        true => cpus.min(cores * node.threads()),
        false => (cores * node.threads()).min(node.cpus_free.into()),
    };
    if !node.is_exact && needs.gres.is_empty() && !needs.whole_node && unit != SelectUnit::Socket {
        let cores = needs.cores_for(cpus, per_core);
        return Some(Picked { room: None, by_socket: Vec::new(), cores, cpus: allocated(cores) });
    }
    let room = rooms(node.position);
    let mut by_socket = cores::free(needs, node, &room);
    if !needs.whole_node {
        let mut open = by_socket.clone();
        match &offer.devices {
            Some(devices) => open.clone_from(&devices.cores),
            None => _ = keep_usable_cores(needs, node, &mut open)?,
        }
        by_socket = cores::pick(needs, &by_socket, &open, cpus, per_core)?;
    }
    let cores = by_socket.iter().sum();
    let cpus = allocated(cores).min(node.cpus_free.into());
    Some(Picked { room: Some(room), by_socket, cores, cpus })
}

/// The tasks of each node. Overcommitted tasks, which got no CPUs, are dealt out evenly.
fn task_counts(needs: &Needs, loads: &[Load]) -> Vec<u64> {
    let counts: Vec<u64> = loads.iter().map(|load| load.tasks.max(1)).collect();
    let requested = match needs.tasks {
        0 => needs.tasks_per_node.max(1) * loads.len() as u64,
        tasks => tasks,
    };
    if counts.iter().sum::<u64>() < requested {
        return tasks::in_turn(&vec![u64::MAX; loads.len()], requested);
    }
    counts
}

/// An exclusive job gets the memory for the devices of all types.
fn units_with_memory(needs: &Needs, gres: &[GresHeld], request: &GresRequest) -> u64 {
    let of_name = gres.iter().filter(|held| held.name == request.name);
    match needs.whole_node {
        true => of_name.fold(0, |sum, held| held.count.saturating_add(sum)),
        false => held_of(gres, request),
    }
}

/// The memory that goes with `cpus` and the `units` of each GRES request.
fn memory(needs: &Needs, node: &Candidate, cpus: u64, units: impl Fn(&GresRequest) -> u64) -> u64 {
    match needs.memory {
        _ if !needs.select.memory => 0,
        MemoryNeed::All => node.memory_mb,
        MemoryNeed::PerNode(mb) => mb,
        MemoryNeed::PerCpu(mb) if needs.select.unit == SelectUnit::Cpu => mb.saturating_mul(cpus),
        MemoryNeed::PerCpu(mb) => {
            let used = cpus.div_ceil(node.threads()) * needs.threads_used(node.threads());
            mb.saturating_mul(used.min(cpus))
        }
        MemoryNeed::PerDevice => {
            let each = needs.gres.iter().map(|one| units(one).saturating_mul(one.memory_each_mb));
            // The devices that an exclusive job did not ask for get the memory that is left.
            let most = if needs.whole_node { node.memory_mb } else { u64::MAX };
            each.fold(0, u64::saturating_add).min(most)
        }
    }
}

impl Needs {
    /// The fewest units of a GRES on a node with `tasks` tasks.
    pub fn units_least(&self, request: &GresRequest, tasks: u32) -> u64 {
        request.on_node(tasks).max(request.per_socket.saturating_mul(self.sockets.into())).max(1)
    }

    /// The fewest CPUs and MB that `tasks` tasks take of an idle node, to explain a wait.
    pub fn least_on(&self, node: &Candidate, tasks: u32) -> (u64, u64) {
        let cpus = (u64::from(tasks) * self.cpus_per_task)
            .max(self.cpus_per_node)
            .max(self.gres_cpus_per_node());
        let cores = self.cores_for(cpus.min(u32::MAX.into()), self.cpus_per_core(node.threads()));
        let unit =
            if self.select.unit == SelectUnit::Socket { node.map.per_socket.max(1) } else { 1 };
        let all = if self.whole_node { node.cpus_free } else { 0 };
        let cpus = (cores.next_multiple_of(unit.into()) * node.threads()).max(all.into());
        (cpus, memory(self, node, cpus, |request| self.units_least(request, tasks)))
    }
}
