//! Availability of nodes on which reservations hold individual cores and devices (scontrol(1),
//! `CoreCnt`, `TRES`).
//!
//! A reservation's jobs are confined to its part of the node; other jobs may use the rest.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{BitSet, Time};

use crate::{
    CLUSTER_VERSION_DETAILS, Chosen, Cluster, GresHeld, GresPart, NodeBounds, NodeName, NodeRoom,
    Reservation,
};

/// Reserved cores and devices, by reservation and node.
type Parts = BTreeMap<String, BTreeMap<NodeName, Chosen>>;

/// The cores and devices of all partial-node reservations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReservedParts {
    all: Parts,
    /// The subset of `all` that no job uses.
    spare: Parts,
    /// The earliest expected end among each reservation's running jobs.
    until: BTreeMap<String, Time>,
    /// The names of each reservation's GRES. Empty below cluster version 27.
    gres_names: BTreeMap<String, BTreeSet<String>>,
}

impl ReservedParts {
    /// Returns the cores and devices of a job that leaves `node` to the reservations that have them.
    pub fn release(&mut self, node: &NodeName, freed: &Chosen) {
        for (all, spare) in self.all.values().zip(self.spare.values_mut()) {
            let Some((all, spare)) = all.get(node).zip(spare.get_mut(node)) else { continue };
            let mut cores = freed.cores.clone();
            cores.intersect_with(&all.cores);
            spare.cores.union_with(&cores);
            for reserved in &all.gres {
                let is_like =
                    |held: &GresHeld| held.name == reserved.name && held.kind == reserved.kind;
                // A GRES without devices is the reservation's if the job has run on its cores.
                let freed =
                    freed.gres.iter().filter(|_| !cores.is_empty() || !reserved.devices.is_empty());
                let unused = spare.gres.iter().chain(freed).filter(|held| is_like(held));
                let mut held = reserved.clone();
                held.devices.retain(|device| unused.clone().any(|it| it.devices.contains(device)));
                held.count = match reserved.devices.is_empty() {
                    true => {
                        unused.map(|it| it.count).fold(0, u64::saturating_add).min(reserved.count)
                    }
                    false => held.devices.len() as u64,
                };
                spare.gres.retain(|held| !is_like(held));
                spare.gres.extend(Some(held).filter(|held| held.count > 0));
            }
        }
    }

    /// A reservation's unused resources, currently (`None`) or at `at`. All count as unused once
    /// the first of its jobs is expected to have ended.
    fn left(&self, name: &str, at: Option<Time>) -> Option<&BTreeMap<NodeName, Chosen>> {
        let leaves = self.until.get(name).copied();
        let is_left = at.is_some_and(|at| leaves.is_none_or(|leaves| leaves <= at));
        if is_left { self.all.get(name) } else { self.spare.get(name) }
    }
}

/// The resources available to a job on each partly reserved node.
pub type AvailabilityMap = BTreeMap<NodeName, NodeAvailability>;

/// The resources of one node that reservations leave available to a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeAvailability {
    /// Resources that other reservations hold but do not use.
    kept: Chosen,
    /// Resources of the job's own reservation, if any.
    own: Option<Chosen>,
    /// The only GRES to which `own` limits the job, if it does not limit all.
    own_gres: Option<BTreeSet<String>>,
}

impl NodeAvailability {
    /// Everything except `cores`.
    pub(crate) fn excluding(cores: flurm_base::BitSet) -> Self {
        Self { kept: Chosen { cores, gres: Vec::new() }, ..Self::default() }
    }

    /// Whether the job gets a GRES only from its reservation. It competes with all jobs for the others.
    fn reserves(&self, name: &str) -> bool {
        self.own_gres.as_ref().is_none_or(|names| names.contains(name))
    }

    /// Also excludes the cores that `other` excludes.
    fn and(&mut self, other: &Self) {
        self.kept.cores.union_with(&other.kept.cores);
    }

    /// How many of the node's `free` CPUs are available, with `per_core` CPUs per core.
    pub fn cpus(&self, free: u32, per_core: u32) -> u32 {
        let cpus = |cores: &BitSet| {
            let cores = u32::try_from(cores.len()).unwrap_or(u32::MAX);
            cores.saturating_mul(per_core)
        };
        match &self.own {
            Some(own) => {
                let mut left = own.cores.clone();
                left.subtract(&self.kept.cores);
                free.min(cpus(&left))
            }
            None => free.saturating_sub(cpus(&self.kept.cores)),
        }
    }

    /// How many of the `free` units of a GRES are available.
    pub fn gres(&self, part: &GresPart, free: u64) -> u64 {
        match self.own.as_ref().filter(|_| self.reserves(&part.name)) {
            Some(own) => free.min(part_held(own, part).map_or(0, |held| held.count)),
            None => free.saturating_sub(part_held(&self.kept, part).map_or(0, |held| held.count)),
        }
    }

    /// Removes the unavailable cores from `free`.
    pub(crate) fn bound(&self, free: &mut BitSet) {
        if let Some(own) = &self.own {
            free.intersect_with(&own.cores);
        }
        free.subtract(&self.kept.cores);
    }

    /// Removes the unavailable cores and devices from `room`.
    pub fn close(&self, room: &mut NodeRoom) {
        match &self.own {
            Some(own) => {
                room.keep_only(own, |name| self.reserves(name));
                let mut kept = self.kept.clone();
                kept.gres.retain(|held| !self.reserves(&held.name));
                room.take(&kept);
            }
            None => room.take(&self.kept),
        }
    }
}

/// Adds the core exclusions in `more` to `fences`.
pub fn merge_exclusions(fences: &mut AvailabilityMap, more: &AvailabilityMap) {
    for (node, availability) in more {
        fences.entry(node.clone()).or_default().and(availability);
    }
}

/// The entry in `part` for the GRES `of`.
fn part_held<'p>(part: &'p Chosen, of: &GresPart) -> Option<&'p GresHeld> {
    part.gres.iter().find(|held| held.name == of.name && held.kind == of.kind)
}

impl NodeBounds {
    /// The availability of partly reserved nodes, currently (`None`) or at `at`.
    pub fn availability(&self, parts: &ReservedParts, at: Option<Time>) -> AvailabilityMap {
        let mut fences = AvailabilityMap::new();
        let others = self.parts_kept.iter().filter_map(|name| parts.left(name, at));
        for (node, part) in others.flatten() {
            let kept = &mut fences.entry(node.clone()).or_default().kept;
            kept.cores.union_with(&part.cores);
            for held in &part.gres {
                let like =
                    |known: &&mut GresHeld| known.name == held.name && known.kind == held.kind;
                match kept.gres.iter_mut().find(like) {
                    None => kept.gres.push(held.clone()),
                    Some(known) => {
                        known.count = known.count.saturating_add(held.count);
                        known.devices.extend(&held.devices);
                    }
                }
            }
        }
        let own = self.parts_own.as_ref().and_then(|name| parts.left(name, at));
        for (node, part) in own.into_iter().flatten() {
            let fence = fences.entry(node.clone()).or_default();
            fence.own = Some(part.clone());
            fence.own_gres =
                self.parts_own.as_ref().and_then(|name| parts.gres_names.get(name)).cloned();
        }
        fences
    }
}

impl Cluster {
    /// The cores and devices of all partial-node reservations.
    pub fn reserved_parts(&self) -> ReservedParts {
        let mut parts = ReservedParts::default();
        for one in self.reservations.values().filter(|one| !one.parts.is_empty()) {
            if self.version() >= CLUSTER_VERSION_DETAILS {
                let names = one.gres_wanted.iter().map(|gres| gres.name.clone());
                parts.gres_names.insert(one.name.clone(), names.collect());
            }
            let all = one.parts.iter().cloned().collect();
            let spare = one.parts.iter().map(|(node, part)| {
                let unused = self.unused(one, node, part);
                (node.clone(), unused)
            });
            parts.spare.insert(one.name.clone(), spare.collect());
            parts.all.insert(one.name.clone(), all);
            let own = |job: &&crate::Job| job.spec.requests.reservation.as_ref() == Some(&one.name);
            if let Some(until) =
                self.holding().filter(own).filter_map(|job| self.ends_by(job)).min()
            {
                parts.until.insert(one.name.clone(), until);
            }
        }
        parts
    }

    fn unused(&self, one: &Reservation, node: &NodeName, part: &Chosen) -> Chosen {
        let mut cores = part.cores.clone();
        if let Some(taken) = self.index.cores_taken(node) {
            cores.subtract(taken);
        }
        let gres = part.gres.iter().map(|held| match held.devices.is_empty() {
            true => {
                let count = held.count.saturating_sub(self.counted_within(one, node, held));
                GresHeld { count, ..held.clone() }
            }
            false => self.free_devices(node, held),
        });
        Chosen { cores, gres: gres.filter(|held| held.count > 0).collect() }
    }

    fn free_devices(&self, node: &NodeName, held: &GresHeld) -> GresHeld {
        let key = (held.name.clone(), held.kind.clone());
        let used = self.gres_use(node).and_then(|used| used.get(&key));
        let is_free = |device: &&u32| used.is_none_or(|used| !used.devices.contains_key(device));
        let devices: Vec<u32> = held.devices.iter().filter(is_free).copied().collect();
        GresHeld { count: devices.len() as u64, devices, ..held.clone() }
    }

    /// Units of a count-only GRES that the reservation's jobs use on a node.
    fn counted_within(&self, one: &Reservation, node: &NodeName, held: &GresHeld) -> u64 {
        let own = |job: &&crate::Job| job.spec.requests.reservation.as_ref() == Some(&one.name);
        let shares = self.jobs_on(node).filter(own).filter_map(|job| {
            let share = job.allocation.as_ref()?.share(node)?;
            share.gres.iter().find(|has| has.name == held.name && has.kind == held.kind)
        });
        shares.map(|has| has.count).fold(0, u64::saturating_add)
    }
}
