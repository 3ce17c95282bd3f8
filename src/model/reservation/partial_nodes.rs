//! Selection of cores and devices for partial-node reservations (scontrol(1), `CoreCnt`, `TRES`,
//! `TRESPerNode`).

use std::collections::BTreeMap;

use flurm_base::BitSet;

use crate::reservation_flags as flags;
use crate::resources::gres_select::Cores;
use crate::{
    CLUSTER_VERSION_DETAILS, Chosen, Cluster, Errno, GresRequest, GresUses, Layout, NodeName,
    NodeRoom, Refusal, Reservation, SelectUnit,
};

/// Cores and GRES still to be selected.
#[derive(Clone, Debug)]
struct Needs {
    cores: u32,
    /// `FIRST_CORES`: only a node's lowest-numbered cores.
    first: bool,
    gres: Vec<(GresRequest, u64)>,
}

impl Needs {
    /// The total needs of a reservation on `nodes` nodes (0 if unspecified).
    fn of(wanted: &Reservation, nodes: usize) -> Self {
        let each = match wanted.has(flags::TRES_PER_NODE) {
            true => u32::try_from(nodes).unwrap_or(u32::MAX).max(1),
            false => 1,
        };
        let cores = wanted.cores_wanted.iter().fold(0_u32, |sum, count| sum.saturating_add(*count));
        let gres = wanted.gres_wanted.iter().map(|take| {
            let count = take.count.saturating_mul(u64::from(each));
            let (name, kind) = (take.name.clone(), take.kind.clone());
            (GresRequest { name, kind, per_job: count, ..GresRequest::default() }, count)
        });
        let first = wanted.has(flags::FIRST_CORES);
        Self { cores: cores.saturating_mul(each), first, gres: gres.collect() }
    }

    fn is_met(&self) -> bool {
        self.cores == 0 && self.gres.iter().all(|(_, count)| *count == 0)
    }

    /// An even share for one of `nodes` nodes, capped by its free resources.
    fn share(&self, nodes: usize, room: &NodeRoom) -> Self {
        let nodes = nodes.max(1);
        let cores = self.cores.div_ceil(u32::try_from(nodes).unwrap_or(u32::MAX));
        let gres = self.gres.iter().map(|(request, count)| {
            let share = count.div_ceil(nodes as u64);
            (request.clone(), share.min(room.free_like(request)))
        });
        Self { cores: cores.min(room.free_cores()), first: self.first, gres: gres.collect() }
    }

    fn less(&mut self, given: &Self) {
        self.cores = self.cores.saturating_sub(given.cores);
        for ((_, left), (_, given)) in self.gres.iter_mut().zip(&given.gres) {
            *left = left.saturating_sub(*given);
        }
    }

    /// Selects the cores and devices on one node, with at least one core. `None` if they are not
    /// free.
    fn take(&self, room: &NodeRoom) -> Option<Chosen> {
        let cores = self.cores.max(1);
        let enough = self.gres.iter().all(|(request, count)| *count <= room.free_like(request));
        if cores > room.free_cores() || !enough {
            return None;
        }
        let wanted: Vec<(GresRequest, u64)> =
            self.gres.iter().filter(|(_, count)| *count > 0).cloned().collect();
        let cpus = Cores::Free(cores.saturating_mul(room.cpus_per_core()));
        let chosen = room.choose(&Layout::default(), cpus, &wanted)?;
        if !self.first {
            return Some(chosen);
        }
        let cores: BitSet = (0..cores as usize).collect();
        cores.is_subset(room.free()).then_some(Chosen { cores, ..chosen })
    }
}

impl Reservation {
    /// Whether it reserves cores or GRES instead of whole nodes.
    pub fn is_partial(&self) -> bool {
        !self.cores_wanted.is_empty() || !self.gres_wanted.is_empty()
    }
}

impl Cluster {
    /// Selects a reservation's cores and devices. An existing selection is only checked for
    /// conflicts.
    pub(crate) fn pick_parts(&self, wanted: &mut Reservation) -> Result<(), Refusal> {
        if self.settings.select.unit == SelectUnit::Node {
            let text = "CoreCnt only supported with cons_tres.";
            return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
        }
        if wanted.has(flags::REPLACE | flags::REPLACE_DOWN) {
            let text = "REPLACE and REPLACE_DOWN require NodeCnt and cannot be used with CoreCnt";
            return Err(Refusal::new(Errno::ESLURM_INVALID_CPU_COUNT, text));
        }
        if !wanted.parts.is_empty() {
            let is_free = |(name, part): &(NodeName, Chosen)| {
                let room = self.free_during(wanted, name);
                room.is_some_and(|room| part.cores.is_subset(room.free()))
            };
            return match wanted.parts.iter().all(is_free) {
                true => Ok(()),
                false => Err(Refusal::new(
                    Errno::ESLURM_NODES_BUSY,
                    "the cores are not free at that time",
                )),
            };
        }
        let is_named = !wanted.nodes.is_empty();
        let mut names = if is_named { wanted.nodes.clone() } else { self.candidate_nodes(wanted)? };
        if !is_named {
            self.prefer_unreserved(wanted, &mut names);
        }
        let rooms: Vec<(NodeName, NodeRoom)> = names
            .into_iter()
            .filter_map(|name| self.free_during(wanted, &name).map(|room| (name, room)))
            .collect();
        if is_named && rooms.len() < wanted.nodes.len() {
            return Err(Refusal::new(
                Errno::ESLURM_RESERVATION_OVERLAP,
                "some nodes are already reserved",
            ));
        }
        let count = if is_named { rooms.len() } else { wanted.nodes_wanted as usize };
        let parts = match is_named && wanted.cores_wanted.len() == count && count > 1 {
            true => select_per_node(wanted, &rooms),
            false => spread(Needs::of(wanted, count), count, &rooms),
        };
        let mut parts = parts.ok_or_else(|| {
            Refusal::new(Errno::ESLURM_NODES_BUSY, "too few cores or devices are free at that time")
        })?;
        if self.takes_all_cores(wanted) {
            let rooms: BTreeMap<_, _> = rooms.iter().map(|(name, room)| (name, room)).collect();
            parts.iter_mut().for_each(|(name, part)| part.cores = rooms[name].free().clone());
        }
        if wanted.is_revised {
            parts.sort_by_key(|(name, _)| self.nodes.get(name).map(|node| node.index));
        }
        wanted.nodes = parts.iter().map(|(name, _)| name.clone()).collect();
        wanted.parts = parts;
        Ok(())
    }

    /// As in Slurm, `TRES` with devices and no CPU count takes all cores of the nodes with those devices.
    fn takes_all_cores(&self, wanted: &Reservation) -> bool {
        self.version() >= CLUSTER_VERSION_DETAILS
            && wanted.cores_wanted.is_empty()
            && !wanted.has(flags::TRES_PER_NODE)
    }

    /// A node's free resources during the reservation; `None` if another one holds the whole node.
    fn free_during(&self, wanted: &Reservation, name: &NodeName) -> Option<NodeRoom> {
        let node = self.nodes.get(name).filter(|node| !node.removed)?;
        if self.is_reserved_by_other(wanted, name) {
            return None;
        }
        let parts = self.gres_shared(name).unwrap_or_else(|| [].into());
        let mut room = self.vacant_room(&node.conf, parts, GresUses::default());
        let cores = room.free_cores();
        if !wanted.has(flags::MAINT | flags::OVERLAP) {
            let others = self.reservations.values().filter(|other| other.name != wanted.name);
            for other in others.filter(|other| self.overlap_in_time(wanted, other)) {
                let own = other.parts.iter().filter(|(node, _)| node == name);
                own.for_each(|(_, part)| room.take(part));
            }
        }
        // Slurm selects new cores as for a job, even with `IGNORE_JOBS`.
        let is_new = wanted.parts.is_empty() && self.version() >= crate::CLUSTER_VERSION_LIMITS;
        if is_new || !wanted.has(flags::IGNORE_JOBS) {
            for job in self.jobs_on(name).filter(|job| wanted.conflicts_with(job)) {
                let share = job.allocation.as_ref().and_then(|all| all.share(name));
                for share in share.into_iter().filter(|share| share.is_open()) {
                    room.take(&Chosen { cores: share.cores.clone(), gres: share.gres.clone() });
                }
            }
        }
        let lacks_cores = self.takes_all_cores(wanted) && room.free_cores() < cores;
        if is_new && (lacks_cores || node.base == crate::NodeBase::Down) {
            room.take(&Chosen { cores: room.free().clone(), gres: Vec::new() });
        }
        Some(room)
    }
}

/// Selects the given core count on each listed node (`CoreCnt=2,4`).
fn select_per_node(
    wanted: &Reservation,
    rooms: &[(NodeName, NodeRoom)],
) -> Option<Vec<(NodeName, Chosen)>> {
    let mut left = Needs::of(wanted, rooms.len());
    let mut parts = Vec::new();
    for (nth, ((name, room), cores)) in rooms.iter().zip(&wanted.cores_wanted).enumerate() {
        let share = Needs { cores: *cores, ..left.share(rooms.len() - nth, room) };
        parts.push((name.clone(), share.take(room)?));
        left.less(&share);
    }
    left.is_met().then_some(parts)
}

/// Spreads the needs evenly over `count` nodes, or over as few as possible if `count` is 0.
fn spread(
    mut left: Needs,
    count: usize,
    rooms: &[(NodeName, NodeRoom)],
) -> Option<Vec<(NodeName, Chosen)>> {
    if count == 0 {
        let alone = |(name, room): &(NodeName, NodeRoom)| Some((name.clone(), left.take(room)?));
        if let Some(part) = rooms.iter().find_map(alone) {
            return Some(vec![part]);
        }
    }
    let mut parts = Vec::new();
    for (name, room) in rooms {
        if left.is_met() || count > 0 && parts.len() == count {
            break;
        }
        let share = left.share(count.saturating_sub(parts.len()), room);
        if share.is_met() {
            continue;
        }
        if let Some(part) = share.take(room) {
            left.less(&share);
            parts.push((name.clone(), part));
        }
    }
    (left.is_met() && (count == 0 || parts.len() == count)).then_some(parts)
}
