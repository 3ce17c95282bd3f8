//! A node's free cores by socket, and rooms that stand for counts.

use std::cmp::Reverse;
use std::sync::Arc;

use flurm_base::BitSet;

use super::gres_select::CoreRules;
use crate::shape::allocation::Rules;
use crate::{Chosen, CoreMap, GresHeld, GresPart, GresUses, NodeRoom, SelectUnit, is_shared_gres};

impl NodeRoom {
    /// An idle node.
    pub fn idle(map: CoreMap, parts: Arc<[GresPart]>, unit: SelectUnit, rules: Rules) -> Self {
        let rules = CoreRules { unit, selection: rules };
        Self::new(map, map.usable(0), parts, GresUses::new(), rules)
    }

    /// The cluster's settings of selection.
    pub fn rules(&self) -> Rules {
        self.rules.selection
    }

    pub(crate) fn parts(&self) -> &[GresPart] {
        &self.parts
    }

    pub(crate) fn take_cores(&mut self, cores: &BitSet) {
        self.free.subtract(cores);
    }

    fn socket_of(&self, core: usize) -> usize {
        core / usize::from(self.map.per_socket)
    }

    /// The number of free cores on each socket.
    pub(crate) fn free_by_socket(&self) -> Vec<u64> {
        let mut counts = vec![0; self.map.sockets.into()];
        self.free.iter().for_each(|core| counts[self.socket_of(core)] += 1);
        counts
    }

    /// The socket of each core that is in use.
    pub(crate) fn used_sockets(&self) -> impl Iterator<Item = usize> {
        self.usable
            .iter()
            .filter(|core| !self.free.contains(*core))
            .map(|core| self.socket_of(core))
    }

    /// The lowest `counts` free cores of each socket.
    pub(crate) fn first_free(&self, counts: &[u64]) -> BitSet {
        let mut left = counts.to_vec();
        let is_wanted = |core: &usize| {
            let left = &mut left[self.socket_of(*core)];
            left.checked_sub(1).map(|rest| *left = rest).is_some()
        };
        self.free.iter().filter(is_wanted).collect()
    }

    /// Whether it has `cores` free cores, and at most `gres` free units of each GRES entry.
    pub fn has_counts(&self, cores: u32, gres: impl Fn(usize) -> u64) -> bool {
        let mut parts = self.parts.iter().enumerate();
        self.free_cores() == cores && parts.all(|(at, part)| self.free_count(part) <= gres(at))
    }

    /// Establishes [`Self::has_counts`], where only the amounts that others take are known. If too
    /// few cores are free, the job shares cores or uses specialized ones, and any may be chosen.
    pub fn set_counts(&mut self, cores: u32, gres: impl Fn(usize) -> u64) {
        if self.free_cores() < cores {
            self.free = self.map.usable(0);
        }
        let mut counts = self.free_by_socket();
        for _ in cores..self.free_cores() {
            let open = counts.iter_mut().rev().filter(|count| **count > 0);
            let is_even = self.rules.unit != SelectUnit::Socket;
            if let Some(count) = open.min_by_key(|count| is_even.then_some(Reverse(**count))) {
                *count -= 1;
            }
        }
        self.free = self.first_free(&counts);
        let parts = Arc::clone(&self.parts);
        let mut order: Vec<usize> = (0..parts.len()).collect();
        order.sort_by_key(|at| is_shared_gres(&parts[*at].name));
        for at in order {
            let mut surplus = self.free_count(&parts[at]).saturating_sub(gres(at));
            let mut taken = Chosen::default();
            for device in parts[at].devices.iter().rev() {
                let units = surplus.min(self.free_of(&parts[at], device));
                taken.gres.extend((units > 0).then(|| self.held(at, units, vec![device.number])));
                surplus -= units;
            }
            taken.gres.extend((surplus > 0).then(|| self.held(at, surplus, Vec::new())));
            self.take(&taken);
        }
    }

    /// Whether `held` names as many distinct devices as its count needs, and they are free.
    pub(crate) fn has_free(&self, held: &GresHeld) -> bool {
        let mut parts = self.parts.iter();
        let Some(part) = parts.find(|part| part.name == held.name && part.kind == held.kind) else {
            return false;
        };
        let is_free = |(number, units): (u32, u64)| {
            let device = part.devices.iter().find(|device| device.number == number);
            device.is_some_and(|device| units <= self.free_of(part, device))
        };
        let named: u64 = held.amounts().map(|(_, units)| units).sum();
        held.devices.is_sorted_by(|one, next| one < next)
            && held.amounts().all(is_free)
            && (named == held.count || part.devices.is_empty())
    }
}
