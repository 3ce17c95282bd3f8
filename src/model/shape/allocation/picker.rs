//! Picks the devices for one GRES request on one node, by their distance from the job's cores.

use std::cmp::Reverse;

use crate::resources::gres_select::Candidate as Device;
use crate::{GresHeld, GresRequest, Layout, NodeRoom};

/// The free and the picked devices of a request.
pub(super) struct Picker<'r> {
    room: &'r NodeRoom,
    request: &'r GresRequest,
    open: Vec<Device<'r>>,
    /// Devices with the units taken of each.
    picked: Vec<(Device<'r>, u64)>,
    /// Units of a GRES without devices.
    counted: u64,
}

fn is_at(device: &Device<'_>, socket: Option<usize>) -> bool {
    socket.map_or(device.sockets.is_none(), |socket| device.has_affinity(socket))
}

fn links(from: &Device<'_>, to: &Device<'_>) -> u64 {
    from.device.links.get(to.device.number as usize).copied().unwrap_or(0).into()
}

/// The sockets on which `weights` is positive, or else those on which it is 0.
pub(super) fn sockets(weights: &[u64], used: bool) -> impl Iterator<Item = Option<usize>> {
    (0..weights.len()).filter(move |socket| (weights[*socket] > 0) == used).map(Some)
}

impl<'r> Picker<'r> {
    pub(super) fn new(room: &'r NodeRoom, request: &'r GresRequest) -> Self {
        let mut open = room.candidates(&Layout::default(), request);
        open.sort_by_key(|one| one.device.number);
        Self { room, request, open, picked: Vec::new(), counted: 0 }
    }

    /// Units picked.
    pub(super) fn count(&self) -> u64 {
        self.picked.iter().fold(self.counted, |sum, (_, units)| sum.saturating_add(*units))
    }

    /// Free devices that are attached to a socket.
    pub(super) fn attached(&self, socket: usize) -> u64 {
        self.open.iter().filter(|one| one.has_affinity(socket)).count() as u64
    }

    pub(super) fn has_devices(&self) -> bool {
        !self.open.is_empty()
    }

    /// Whether Slurm selects single devices: those with a type, `Cores=` or shards. It only counts
    /// the others.
    pub(super) fn has_topology(&self) -> bool {
        let parts = self.room.parts();
        let has_shards = parts.iter().any(|part| crate::is_shared_gres(&part.name));
        let is_described =
            |one: &Device<'_>| parts[one.part].kind.is_some() || !one.device.near.is_empty();
        self.open.iter().any(|one| has_shards || is_described(one))
    }

    pub(super) fn has_links(&self) -> bool {
        self.open.iter().any(|one| !one.device.links.is_empty())
    }

    /// Picks from `places` in order until it has `goal` units. A place is a socket, or `None` for
    /// the units without affinity. Within one, the device best linked to those picked comes first.
    pub(super) fn fill(&mut self, places: impl IntoIterator<Item = Option<usize>>, goal: u64) {
        let has_links = self.has_links();
        for place in places {
            for _ in self.count()..goal {
                let mut there = (0..self.open.len()).filter(|at| is_at(&self.open[*at], place));
                let score = |at: &usize| {
                    Reverse(
                        self.picked.iter().map(|(one, _)| links(one, &self.open[*at])).sum::<u64>(),
                    )
                };
                let next = if has_links { there.min_by_key(score) } else { there.next() };
                let Some(next) = next else { break };
                self.picked.push((self.open.remove(next), 1));
            }
            if place.is_none() {
                let wanted = self.counted + goal.saturating_sub(self.count());
                self.counted = wanted.min(self.room.counted(self.request));
            }
        }
    }

    /// Picks each socket's quota, then units without affinity, until it has `goal` units.
    pub(super) fn fill_quotas(&mut self, quotas: impl Iterator<Item = u64>, goal: u64) {
        for (socket, quota) in quotas.enumerate() {
            self.fill([Some(socket)], goal.min(self.count().saturating_add(quota)));
        }
        self.fill([None], goal);
    }

    /// Takes `units` shards of the first device in `places` that has them.
    pub(super) fn share(&mut self, mut places: impl Iterator<Item = Option<usize>>, units: u64) {
        let fits = |place| self.open.iter().position(|one| one.free >= units && is_at(one, place));
        if let Some(at) = places.find_map(fits) {
            self.picked.push((self.open.remove(at), units));
        }
    }

    /// Keeps `count` devices: one of the best linked pair, and those best linked to it.
    pub(super) fn keep_best_linked(&mut self, count: u64) {
        self.picked.sort_by_key(|(one, _)| one.device.number);
        let best_link = |at: &usize| {
            let later = self.picked[at + 1..].iter();
            Reverse(later.map(|(other, _)| links(&self.picked[*at].0, other)).max())
        };
        let Some(centre) = (0..self.picked.len()).min_by_key(best_link) else { return };
        let centre = self.picked.remove(centre);
        self.picked.sort_by_key(|(one, _)| links(&centre.0, one));
        self.picked.push(centre);
        let surplus =
            self.picked.len().saturating_sub(usize::try_from(count).unwrap_or(usize::MAX));
        self.open.extend(self.picked.drain(..surplus).map(|(one, _)| one));
        self.open.sort_by_key(|one| one.device.number);
        self.counted = self.counted.min(count - self.picked.len() as u64);
    }

    /// The picked units by type.
    pub(super) fn finish(mut self) -> Vec<GresHeld> {
        self.picked.sort_by_key(|(one, _)| one.device.number);
        let mut held = Vec::new();
        for (at, part) in self.room.parts().iter().enumerate() {
            let own = self.picked.iter().filter(|(one, _)| one.part == at);
            let mut count = own.clone().map(|(_, units)| units).sum();
            if part.devices.is_empty() && self.request.is_met_by(&part.name, part.kind.as_deref()) {
                count = self.counted.min(self.room.free_count(part));
                self.counted -= count;
            }
            if count > 0 {
                held.push(self.room.held(
                    at,
                    count,
                    own.map(|(one, _)| one.device.number).collect(),
                ));
            }
        }
        held
    }
}
