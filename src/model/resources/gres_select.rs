//! Joint selection of cores and devices on nodes whose GRES have core affinity or links, or are
//! shared (gres.conf(5), `Cores`, `Links`; sbatch(1), `--gres-flags`).
//!
//! `apply` uses it for reservations, and for a start that names no cores and devices or some that
//! are no longer free. Other starts follow [`crate::shape::allocation`].

use std::cmp::Reverse;
use std::sync::Arc;

use flurm_base::BitSet;
use serde::{Deserialize, Serialize};

use crate::resources::cores::{CoreRequest, Spread};
use crate::{
    CoreMap, GresDevice, GresGrant, GresHeld, GresPart, GresRequest, GresUses, JobSpec, SelectUnit,
    is_shared_gres,
};

/// The job flag bits for `--gres-flags` (slurm.h).
const ENFORCE_BIND: u64 = 1 << 4;
const DISABLE_BIND: u64 = 1 << 19;
/// Link scores are quantized to this many steps, as in Slurm.
const LINK_STEPS: u32 = 4;

/// A job's options for placement within a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Layout {
    cpus_per_task: u32,
    tasks_per_socket: Option<u32>,
    distribution: Option<u32>,
    /// `--gres-flags=enforce-binding`: core affinity is mandatory.
    enforce: bool,
    /// `--gres-flags=disable-binding`: core affinity is ignored.
    disable: bool,
}

/// Cluster-wide settings for core selection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CoreRules {
    pub(crate) unit: SelectUnit,
    pub(crate) selection: crate::shape::allocation::Rules,
}

impl Layout {
    /// Extracts the options from a job spec.
    pub fn of(spec: &JobSpec) -> Self {
        let size = &spec.size;
        let flags = spec.requests.bitflags;
        Self {
            cpus_per_task: if size.overcommit { 1 } else { size.cpus_per_task_or_default() },
            tasks_per_socket: size.tasks_per_socket.filter(|tasks| *tasks > 0).map(u32::from),
            distribution: spec.requests.task_dist,
            enforce: flags & ENFORCE_BIND != 0,
            disable: flags & DISABLE_BIND != 0,
        }
    }

    /// Whether the requests can fail even though enough units are free.
    pub fn is_strict(&self, requested: &[GresRequest]) -> bool {
        let by_socket = requested.iter().any(|request| request.per_socket > 0);
        let shares = requested.iter().any(|request| is_shared_gres(&request.name));
        !requested.is_empty() && (self.enforce || by_socket || shares)
    }

    pub(crate) fn core_request(&self, rules: CoreRules, cpus: u32) -> CoreRequest {
        let spread = match rules.unit {
            // Either whole sockets are allocated or the socket is irrelevant.
            SelectUnit::Node | SelectUnit::Socket | SelectUnit::Cpu => Spread::Block,
            SelectUnit::Core => {
                let usual = if rules.selection.in_blocks { Spread::Block } else { Spread::Cyclic };
                self.distribution.and_then(Spread::of).unwrap_or(usual)
            }
        };
        CoreRequest {
            cpus,
            cpus_per_task: self.cpus_per_task,
            tasks_per_socket: self.tasks_per_socket,
            spread,
        }
    }
}

/// The cores and devices of a node selected for a job or reservation.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Chosen {
    /// Cores.
    pub cores: BitSet,
    /// Generic resources.
    pub gres: Vec<GresHeld>,
}

/// How a job's cores are determined.
#[derive(Clone, Copy, Debug)]
pub enum Cores<'c> {
    /// Select this many CPUs from the free cores.
    Free(u32),
    /// Use these cores: the whole node's, or oversubscribed ones.
    These(&'c BitSet),
}

/// The free cores and devices of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRoom {
    pub(super) map: CoreMap,
    pub(super) usable: BitSet,
    pub(super) free: BitSet,
    pub(super) parts: Arc<[GresPart]>,
    uses: GresUses,
    pub(super) rules: CoreRules,
    /// The positions in `parts` with `Flags=Explicit`.
    pub(crate) explicit: BitSet,
    /// `RestrictedCoresPerGPU`.
    pub(crate) cores_per_gpu: u16,
    /// The cluster's topologies. A snapshot of the scheduler keeps them with its first node.
    pub fabrics: Option<Arc<crate::Fabrics>>,
    /// The filters of the snapshot's nodes, kept likewise.
    pub filters: Option<Arc<crate::NodeFilters>>,
}

/// A device that could satisfy a request.
pub(crate) struct Candidate<'r> {
    pub(crate) part: usize,
    pub(crate) device: &'r GresDevice,
    pub(crate) free: u64,
    /// The sockets it has affinity to; `None` for all.
    pub(crate) sockets: Option<Vec<usize>>,
}

impl Candidate<'_> {
    pub(crate) fn has_affinity(&self, socket: usize) -> bool {
        self.sockets.as_ref().is_some_and(|sockets| sockets.contains(&socket))
    }

    /// Whether it has affinity to one of `sockets`, or to all.
    fn serves(&self, sockets: &[usize]) -> bool {
        self.sockets.as_ref().is_none_or(|near| near.iter().any(|one| sockets.contains(one)))
    }
}

/// A request with the count needed on this node.
type Wanted = (GresRequest, u64);

impl NodeRoom {
    pub(crate) fn new(
        map: CoreMap,
        usable: BitSet,
        parts: Arc<[GresPart]>,
        uses: GresUses,
        rules: CoreRules,
    ) -> Self {
        let (free, explicit) = (usable.clone(), BitSet::new());
        Self {
            map,
            free,
            usable,
            parts,
            uses,
            rules,
            explicit,
            cores_per_gpu: 0,
            fabrics: None,
            filters: None,
        }
    }

    /// Frees all cores and devices.
    pub fn vacate(&mut self) {
        self.free = self.usable.clone();
        self.uses.clear();
    }

    /// Marks a selection as allocated.
    pub fn take(&mut self, chosen: &Chosen) {
        self.free.subtract(&chosen.cores);
        self.count(&chosen.gres, true);
    }

    /// Restricts the free resources to those of a reservation, of the GRES that it `limits`.
    pub(crate) fn keep_only(&mut self, own: &Chosen, limits: impl Fn(&str) -> bool) {
        self.free.intersect_with(&own.cores);
        let parts = Arc::clone(&self.parts);
        for part in parts.iter().filter(|part| limits(&part.name)) {
            let like = |held: &&GresHeld| held.name == part.name && held.kind == part.kind;
            let own = own.gres.iter().find(like);
            let is_its = |number: u32| own.is_some_and(|own| own.devices.contains(&number));
            for device in part.devices.iter().filter(|device| !is_its(device.number)) {
                let (name, kind) = part.key();
                let devices = vec![device.number];
                self.count(&[GresHeld { name, kind, count: device.amount, devices }], true);
            }
            if part.devices.is_empty() {
                let (name, kind) = part.key();
                let least = own.map_or(0, |own| own.count);
                let count = self.free_count(part).saturating_sub(least);
                self.count(&[GresHeld { name, kind, count, devices: Vec::new() }], true);
            }
        }
    }

    /// Cores that are free.
    pub(crate) fn free(&self) -> &BitSet {
        &self.free
    }

    /// Number of free cores.
    pub(crate) fn free_cores(&self) -> u32 {
        u32::try_from(self.free.len()).unwrap_or(u32::MAX)
    }

    /// CPUs per core.
    pub(crate) fn cpus_per_core(&self) -> u32 {
        u32::from(self.map.cpus_per_core)
    }

    /// Free units that match a request.
    pub(crate) fn free_like(&self, request: &GresRequest) -> u64 {
        let devices = self.candidates(&Layout::default(), request);
        let free = devices.iter().map(|one| one.free).fold(0, u64::saturating_add);
        free.saturating_add(self.counted(request))
    }

    /// Frees the cores of a selection but not its devices.
    pub fn give_cores_back(&mut self, chosen: &Chosen) {
        let mut back = chosen.cores.clone();
        back.intersect_with(&self.usable);
        self.free.union_with(&back);
    }

    /// Frees a selection.
    pub fn give_back(&mut self, chosen: &Chosen) {
        self.give_cores_back(chosen);
        self.count(&chosen.gres, false);
    }

    fn count(&mut self, gres: &[GresHeld], add: bool) {
        for held in gres {
            let key = (held.name.clone(), held.kind.clone());
            self.uses.entry(key).or_default().change(held, add);
        }
        self.uses.retain(|_, used| used.count > 0);
    }

    /// Whether counts alone cannot decide if the requests fit.
    pub fn is_particular(&self, layout: &Layout, requested: &[GresRequest]) -> bool {
        let shares = self.parts.iter().any(|part| is_shared_gres(&part.name));
        !requested.is_empty() && (shares || layout.is_strict(requested))
    }

    /// Pairs each request with the count that a placement grants.
    pub fn wanted(requested: &[GresRequest], takes: &[GresGrant], whole: bool) -> Vec<Wanted> {
        let of = |request: &GresRequest| {
            let like =
                takes.iter().filter(|take| request.is_met_by(&take.name, take.kind.as_deref()));
            like.map(|take| take.count).fold(0, u64::saturating_add)
        };
        let mut wanted: Vec<Wanted> = match whole {
            true => Vec::new(),
            false => requested.iter().map(|request| (request.clone(), of(request))).collect(),
        };
        // A whole-node allocation includes GRES that were not requested.
        for take in takes {
            let like = |(request, _): &Wanted| request.is_met_by(&take.name, take.kind.as_deref());
            if !wanted.iter().any(like) {
                let (name, kind) = (take.name.clone(), take.kind.clone());
                let request =
                    GresRequest { name, kind, per_node: take.count, ..GresRequest::default() };
                wanted.push((request, take.count));
            }
        }
        wanted
    }

    /// Selects cores and devices; `None` if the requests cannot be satisfied.
    pub fn choose(&self, layout: &Layout, cores: Cores<'_>, wanted: &[Wanted]) -> Option<Chosen> {
        let candidates: Vec<Vec<Candidate<'_>>> =
            wanted.iter().map(|(request, _)| self.candidates(layout, request)).collect();
        let by_socket = wanted.iter().any(|(request, _)| request.per_socket > 0);
        let strict = layout.enforce || by_socket;
        let (cores, sockets) = match cores {
            Cores::These(cores) => (cores.clone(), None),
            Cores::Free(cpus) => {
                let near = self.sockets_for(wanted, &candidates);
                let near = near.filter(|near| self.suffice(near, cpus));
                if strict && near.is_none() {
                    return None;
                }
                (self.cores_for(layout, cpus, near.as_deref(), by_socket), near)
            }
        };
        let used = self.sockets_of(&cores);
        let mut chosen = Chosen { cores, gres: Vec::new() };
        for ((request, count), candidates) in wanted.iter().zip(&candidates) {
            // Strict binding allows only devices on the selected sockets.
            let only = sockets.as_deref().filter(|_| strict);
            let held = self.select_devices(
                layout,
                (request, *count),
                candidates,
                &used,
                only,
                &chosen.cores,
            )?;
            chosen.gres.extend(held);
        }
        Some(chosen)
    }

    /// Free devices that match a request.
    pub(crate) fn candidates(&self, layout: &Layout, request: &GresRequest) -> Vec<Candidate<'_>> {
        let mut all = Vec::new();
        let parts = self.parts.iter().enumerate();
        for (at, part) in parts.filter(|(_, p)| request.is_met_by(&p.name, p.kind.as_deref())) {
            for device in &part.devices {
                let free = self.free_of(part, device);
                let sockets = if layout.disable { None } else { self.affinity_sockets(device) };
                if free > 0 {
                    all.push(Candidate { part: at, device, free, sockets });
                }
            }
        }
        all
    }

    /// Free units of a device. Allocating a GPU and sharing it are mutually exclusive.
    pub(crate) fn free_of(&self, part: &GresPart, device: &GresDevice) -> u64 {
        let shared = is_shared_gres(&part.name);
        let excludes = |name: &str| match shared {
            true => name == "gpu" || is_shared_gres(name),
            false => part.name == "gpu" && is_shared_gres(name),
        };
        let mut mine = 0_u64;
        let mut in_use = false;
        for ((name, _), using) in &self.uses {
            let amount = using.devices.get(&device.number).copied().unwrap_or(0);
            if *name == part.name {
                mine = mine.saturating_add(amount);
                in_use |= using.count > 0;
            } else if amount > 0 && excludes(name) {
                return 0;
            }
        }
        if part.one_at_once && in_use && mine == 0 {
            return 0;
        }
        device.amount.saturating_sub(mine)
    }

    /// The sockets of a device's core affinity; `None` if it is unset or covers all.
    fn affinity_sockets(&self, device: &GresDevice) -> Option<Vec<usize>> {
        let sockets = self.sockets_of(&device.near);
        let all = sockets.is_empty() || sockets.len() == usize::from(self.map.sockets);
        (!all).then_some(sockets)
    }

    fn sockets_of(&self, cores: &BitSet) -> Vec<usize> {
        let per_socket = usize::from(self.map.per_socket);
        let all = cores.iter().take_while(|core| *core < self.map.count() as usize);
        let mut sockets: Vec<usize> = all.map(|core| core / per_socket).collect();
        sockets.dedup();
        sockets
    }

    fn free_on(&self, socket: usize) -> usize {
        let per_socket = usize::from(self.map.per_socket);
        (socket * per_socket..(socket + 1) * per_socket)
            .filter(|core| self.free.contains(*core))
            .count()
    }

    /// Selects sockets with free cores and the requested devices, preferring those with the most
    /// free cores. If affinity is irrelevant, returns all sockets with free cores.
    fn sockets_for(
        &self,
        wanted: &[Wanted],
        candidates: &[Vec<Candidate<'_>>],
    ) -> Option<Vec<usize>> {
        let mut open: Vec<usize> =
            (0..usize::from(self.map.sockets)).filter(|socket| self.free_on(*socket) > 0).collect();
        let per_socket = wanted.iter().any(|(request, _)| request.per_socket > 0);
        let of = |socket: usize, all: &[Candidate<'_>]| -> u64 {
            all.iter().filter(|one| one.serves(&[socket])).map(|one| one.free).sum()
        };
        let satisfied = |sockets: &[usize]| {
            wanted.iter().zip(candidates).all(|((request, count), all)| {
                let counted = self.counted(request);
                let near = all.iter().filter(|one| one.serves(sockets)).map(|one| one.free);
                counted.saturating_add(near.sum()) >= *count
            })
        };
        if !per_socket && satisfied(&[]) {
            return Some(open);
        }
        open.sort_by_key(|socket| Reverse(self.free_on(*socket)));
        let by_socket = wanted.iter().filter(|(request, _)| request.per_socket > 0);
        let most = by_socket.map(|(request, count)| count.div_ceil(request.per_socket)).max();
        let most = most.map_or(usize::MAX, |count| usize::try_from(count).unwrap_or(usize::MAX));
        let mut sockets: Vec<usize> = Vec::new();
        for socket in open {
            let enough = wanted.iter().zip(candidates).all(|((request, _), all)| {
                request.per_socket == 0 || of(socket, all) >= request.per_socket
            });
            let any = candidates.iter().any(|all| of(socket, all) > 0);
            if enough && any {
                sockets.push(socket);
            }
            let complete = !per_socket || sockets.len() == most;
            if complete && !sockets.is_empty() && satisfied(&sockets) {
                sockets.sort_unstable();
                return Some(sockets);
            }
            if sockets.len() >= most {
                return None;
            }
        }
        None
    }

    /// Free count-only units that match a request.
    pub(crate) fn counted(&self, request: &GresRequest) -> u64 {
        let parts = self.parts.iter().filter(|part| part.devices.is_empty());
        let like = parts.filter(|part| request.is_met_by(&part.name, part.kind.as_deref()));
        like.map(|part| self.free_count(part)).fold(0, u64::saturating_add)
    }

    pub(crate) fn free_count(&self, part: &GresPart) -> u64 {
        let used = self.uses.get(&part.key()).map_or(0, |used| used.count);
        part.count.saturating_sub(used)
    }

    fn suffice(&self, sockets: &[usize], cpus: u32) -> bool {
        let cores: usize = sockets.iter().map(|socket| self.free_on(*socket)).sum();
        cores >= (self.map.cores_of(cpus) as usize).max(1)
    }

    /// Selects free cores, restricted to the sockets in `near` if given.
    fn cores_for(
        &self,
        layout: &Layout,
        cpus: u32,
        near: Option<&[usize]>,
        by_socket: bool,
    ) -> BitSet {
        let request = layout.core_request(self.rules, cpus);
        let Some(near) = near else { return self.map.choose(&self.free, &request) };
        let per_socket = usize::from(self.map.per_socket);
        let mut open = BitSet::new();
        let own = self.free.iter().filter(|core| near.contains(&(core / per_socket)));
        own.for_each(|core| _ = open.insert(core));
        // A per-socket request needs cores on every selected socket.
        let spread = if by_socket && near.len() > 1 { Spread::Full } else { request.spread };
        self.map.choose(&open, &CoreRequest { spread, ..request })
    }

    /// Selects `count` units for one request.
    fn select_devices(
        &self,
        layout: &Layout,
        (request, count): (&GresRequest, u64),
        candidates: &[Candidate<'_>],
        used: &[usize],
        only: Option<&[usize]>,
        cores: &BitSet,
    ) -> Option<Vec<GresHeld>> {
        let open: Vec<&Candidate<'_>> = candidates
            .iter()
            .filter(|one| only.is_none_or(|sockets| one.serves(sockets)))
            .collect();
        if is_shared_gres(&request.name) && !open.is_empty() {
            let rank = |one: &&&Candidate<'_>| (one.sockets.is_some(), !one.serves(used));
            let one = open.iter().filter(|one| one.free >= count).min_by_key(rank)?;
            let devices = vec![one.device.number];
            return Some(vec![self.held(one.part, count, devices)]);
        }
        let mut picked = Picked::new(&open, used, usize::try_from(count).unwrap_or(usize::MAX));
        if request.per_socket > 0 {
            picked.for_each_socket(usize::try_from(request.per_socket).unwrap_or(usize::MAX));
        } else if request.per_node > 0 {
            picked.for_each_socket(1);
        } else if request.per_task > 0 {
            let tasks = |socket: usize| self.tasks_on(layout, cores, socket);
            picked.for_tasks(request.per_task, tasks);
        } else {
            picked.best_connected();
        }
        picked.fill();
        let mut left = count.saturating_sub(picked.chosen.len() as u64);
        let mut held: Vec<GresHeld> = Vec::new();
        for (at, part) in self.parts.iter().enumerate() {
            let own = picked.chosen.iter().filter(|one| one.part == at);
            let mut devices: Vec<u32> = own.map(|one| one.device.number).collect();
            devices.sort_unstable();
            let is_like = request.is_met_by(&part.name, part.kind.as_deref());
            let counted = match is_like && part.devices.is_empty() {
                true => self.free_count(part).min(left),
                false => 0,
            };
            left -= counted;
            let count = counted + devices.len() as u64;
            if count > 0 {
                held.push(self.held(at, count, devices));
            }
        }
        (left == 0).then_some(held)
    }

    pub(crate) fn held(&self, part: usize, count: u64, devices: Vec<u32>) -> GresHeld {
        let (name, kind) = self.parts[part].key();
        GresHeld { name, kind, count, devices }
    }

    /// Number of tasks that fit on the job's cores of a socket.
    fn tasks_on(&self, layout: &Layout, cores: &BitSet, socket: usize) -> u64 {
        let per_socket = usize::from(self.map.per_socket);
        let own = cores.iter().filter(|core| core / per_socket == socket).count() as u64;
        own * u64::from(self.map.cpus_per_core) / u64::from(layout.cpus_per_task.max(1))
    }
}

/// Device selection in progress for one request.
struct Picked<'c> {
    open: Vec<&'c Candidate<'c>>,
    chosen: Vec<&'c Candidate<'c>>,
    /// Sockets on which the job has cores.
    used: &'c [usize],
    count: usize,
}

impl<'c> Picked<'c> {
    fn new(open: &[&'c Candidate<'c>], used: &'c [usize], count: usize) -> Self {
        Self { open: open.to_vec(), chosen: Vec::new(), used, count }
    }

    fn pick(&mut self, at: usize) {
        let one = self.open.remove(at);
        self.chosen.push(one);
    }

    /// Picks, in order, up to `most` devices that `allows` accepts.
    fn pick_some(&mut self, most: usize, allows: impl Fn(&Candidate<'_>) -> bool) {
        for _ in 0..most {
            let next = self.open.iter().position(|one| allows(one));
            match next.filter(|_| self.chosen.len() < self.count) {
                Some(at) => self.pick(at),
                None => return,
            }
        }
    }

    /// Picks up to `each` devices without affinity, then `each` per socket of the job.
    fn for_each_socket(&mut self, each: usize) {
        self.pick_some(each, |one| one.sockets.is_none());
        for socket in self.used {
            self.pick_some(each, |one| one.has_affinity(*socket));
        }
    }

    /// Picks `each` devices per task, with affinity to the task's socket.
    fn for_tasks(&mut self, each: u64, tasks: impl Fn(usize) -> u64) {
        let mut goal = 0_u64;
        for socket in self.used {
            goal = goal.saturating_add(tasks(*socket).saturating_mul(each));
            let goal = usize::try_from(goal).unwrap_or(usize::MAX);
            let more = goal.saturating_sub(self.chosen.len());
            self.pick_some(more, |one| one.serves(&[*socket]));
        }
    }

    /// Picks all devices with suitable affinity, then drops the worst linked until the count is
    /// met.
    fn best_connected(&mut self) {
        let used = self.used;
        let linked = self.open.iter().any(|one| !one.device.links.is_empty());
        let wanted = self.count;
        if linked && wanted > 1 {
            self.count = usize::MAX;
        }
        self.pick_some(self.count, |one| one.sockets.is_none());
        for socket in used {
            self.pick_some(self.count, |one| one.has_affinity(*socket));
        }
        self.count = wanted;
        if self.chosen.len() <= wanted {
            return;
        }
        let link = |one: &Candidate<'_>, other: &Candidate<'_>| {
            one.device.links.get(other.device.number as usize).copied().unwrap_or(0)
        };
        let to_later = |at: usize| {
            let later = self.chosen[at + 1..].iter().map(|other| link(self.chosen[at], other));
            later.max().unwrap_or(0)
        };
        let best = (0..self.chosen.len()).max_by_key(|at| (to_later(*at), Reverse(*at)));
        let best = self.chosen[best.unwrap_or(0)];
        while self.chosen.len() > wanted {
            let others = self.chosen.iter().enumerate();
            let others = others.filter(|(_, one)| one.device.number != best.device.number);
            let worst = others.min_by_key(|(_, one)| link(best, one)).map(|(at, _)| at);
            self.chosen.remove(worst.unwrap_or(0));
        }
    }

    /// Picks the remaining devices, ordered by affinity and then by links to those already picked.
    fn fill(&mut self) {
        let score = |one: &Candidate<'_>| -> u32 {
            let links = self.chosen.iter().filter(|other| other.device.number != one.device.number);
            let at = one.device.number as usize;
            links.map(|other| other.device.links.get(at).map_or(0, |link| u32::from(*link))).sum()
        };
        let scores: Vec<u32> = self.open.iter().map(|one| score(one)).collect();
        let best = scores.iter().copied().max().unwrap_or(0);
        let step = if best > LINK_STEPS { best.div_ceil(LINK_STEPS) } else { 1 };
        let mut order: Vec<(u32, &Candidate<'_>)> =
            scores.into_iter().map(|score| score / step).zip(self.open.drain(..)).collect();
        let used = self.used;
        order.sort_by_key(|(score, one)| {
            let near = one.sockets.as_ref().and_then(|near| near.first().copied());
            (!one.serves(used), Reverse(*score), near, one.device.number)
        });
        let missing = self.count.saturating_sub(self.chosen.len());
        self.chosen.extend(order.into_iter().take(missing).map(|(_, one)| one));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(cores: std::ops::Range<usize>) -> BitSet {
        let mut set = BitSet::new();
        cores.for_each(|core| _ = set.insert(core));
        set
    }

    /// Two sockets of two cores, each with two of four devices.
    fn room(found: &str, conf: &str) -> NodeRoom {
        let map = CoreMap { sockets: 2, per_socket: 2, cpus_per_core: 1 };
        let parts = GresPart::of_node(Some(conf), Some(found));
        let rules = CoreRules { unit: SelectUnit::Core, selection: Default::default() };
        NodeRoom::new(map, set(0..4), parts.into(), GresUses::new(), rules)
    }

    fn near() -> NodeRoom {
        room("gpu:2(IDX;C=0-1),gpu:2(IDX;C=2-3)", "gpu:4")
    }

    fn request(per_node: u64) -> Vec<Wanted> {
        vec![(GresRequest { name: "gpu".into(), per_node, ..GresRequest::default() }, per_node)]
    }

    fn got(chosen: Option<Chosen>) -> (Vec<usize>, Vec<u32>) {
        let chosen = chosen.expect("there is room");
        let devices = chosen.gres.iter().flat_map(|held| held.devices.clone()).collect();
        (chosen.cores.iter().collect(), devices)
    }

    fn layout() -> Layout {
        Layout { cpus_per_task: 1, ..Layout::default() }
    }

    #[test]
    fn cores_follow_device_affinity() {
        let mut room = near();
        let first = room.choose(&layout(), Cores::Free(1), &request(1)).unwrap();
        room.take(&first);
        assert_eq!(got(Some(first)), (vec![0], vec![0]));
        // The other socket has more cores that are free.
        let second = room.choose(&layout(), Cores::Free(1), &request(1)).unwrap();
        assert_eq!(got(Some(second.clone())), (vec![2], vec![2]));
        room.take(&second);
        room.give_back(&second);
        let two = room.choose(&layout(), Cores::Free(2), &request(2));
        assert_eq!(got(two), (vec![2, 3], vec![2, 3]));
    }

    #[test]
    fn enforce_binding_requires_affinity_to_free_cores() {
        let mut room = near();
        room.take(&Chosen { cores: set(0..2), gres: Vec::new() });
        let three = room.choose(&layout(), Cores::Free(1), &request(3));
        assert_eq!(got(three), (vec![2], vec![0, 2, 3]));
        let strict = Layout { enforce: true, ..layout() };
        assert_eq!(room.choose(&strict, Cores::Free(1), &request(3)), None);
        assert_eq!(got(room.choose(&strict, Cores::Free(1), &request(2))), (vec![2], vec![2, 3]));
        let whatever = Layout { disable: true, ..layout() };
        assert_eq!(got(room.choose(&whatever, Cores::Free(1), &request(2))), (vec![2], vec![0, 1]));
    }

    #[test]
    fn per_socket_counts_are_met() {
        let each = |per_socket: u64, sockets: u32| {
            let count = per_socket * u64::from(sockets);
            let request = GresRequest { per_socket, ..request(count)[0].0.clone() };
            near().choose(&layout(), Cores::Free(sockets), &[(request, count)])
        };
        assert_eq!(got(each(1, 2)), (vec![0, 2], vec![0, 2]));
        assert_eq!(got(each(2, 1)), (vec![0], vec![0, 1]));
        assert_eq!(each(3, 1), None);
    }

    #[test]
    fn devices_that_are_connected_come_together() {
        let links = ["-1,0,2,0", "0,-1,0,2", "2,0,-1,0", "0,2,0,-1"];
        let text = links.map(|links| format!("gpu:1(IDX;L={})", links.replace(',', "+")));
        let room = room(&text.join(","), "gpu:4");
        assert_eq!(got(room.choose(&layout(), Cores::Free(1), &request(2))).1, [0, 2]);
        let total = GresRequest { name: "gpu".into(), per_job: 2, ..GresRequest::default() };
        assert_eq!(got(room.choose(&layout(), Cores::Free(1), &[(total, 2)])).1, [0, 2]);
    }

    #[test]
    fn shards_and_whole_gpus_exclude_each_other() {
        let mut room = room("shard:2(IDX),shard:2(IDX),gpu:2(IDX)", "gpu:2,shard:4");
        let shard = |per_node: u64| {
            let request = GresRequest { name: "shard".into(), per_node, ..GresRequest::default() };
            vec![(request, per_node)]
        };
        assert_eq!(room.choose(&layout(), Cores::Free(1), &shard(3)), None, "one device has two");
        let one = room.choose(&layout(), Cores::Free(1), &shard(1)).unwrap();
        room.take(&one);
        let whole = room.choose(&layout(), Cores::Free(1), &request(1)).unwrap();
        assert_eq!(whole.gres[0].devices, [1]);
        assert_eq!(room.choose(&layout(), Cores::Free(1), &request(2)), None);
        room.take(&whole);
        let beside = room.choose(&layout(), Cores::Free(1), &shard(1)).unwrap();
        assert_eq!((beside.gres[0].devices.as_slice(), beside.gres[0].count), (&[0][..], 1));
        assert_eq!(room.choose(&layout(), Cores::Free(1), &shard(2)), None);
    }
}
