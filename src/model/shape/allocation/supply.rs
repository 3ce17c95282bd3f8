//! The free units of one requested GRES on a node, by the socket that they are attached to.

use super::needs::or_unlimited;
use super::{Candidate, Needs};
use crate::{GresRequest, Layout, NodeRoom, is_shared_gres};

/// A node's free units for one GRES request.
#[derive(Debug)]
pub(super) struct Supply {
    /// Units without affinity.
    pub(super) anywhere: u64,
    /// Units attached to each socket.
    pub(super) by_socket: Vec<u64>,
    /// Units that the job could use.
    pub(super) usable: u64,
    /// Units that the current selection leaves the job.
    pub(super) offered: u64,
    /// The limit that the request, CPUs and memory set; `u64::MAX` for none.
    pub(super) limit: u64,
    /// The most free units of one device; 0 for a GRES without devices.
    pub(super) largest: u64,
}

impl Supply {
    /// Counts the free units; `None` if they are too few. With enforced binding, this removes the
    /// `cores` of sockets that lack their `--gpus-per-socket`.
    pub(super) fn of(
        needs: &Needs,
        request: &GresRequest,
        room: &NodeRoom,
        cores: &mut [u64],
    ) -> Option<Self> {
        let is_shared = is_shared_gres(&request.name);
        let counted = room.counted(request);
        let (mut anywhere, mut usable, mut largest) = (counted, counted, 0);
        let mut by_socket = vec![0u64; cores.len()];
        for device in room.candidates(&Layout::default(), request) {
            if is_shared && device.free < request.per_task {
                continue;
            }
            largest = device.free.max(largest);
            let mut is_reachable = device.sockets.is_none();
            anywhere = anywhere.saturating_add(if is_reachable { device.free } else { 0 });
            for socket in device.sockets.iter().flatten() {
                if !needs.enforce_binding || cores[*socket] > 0 {
                    by_socket[*socket] = by_socket[*socket].saturating_add(device.free);
                    is_reachable = true;
                }
            }
            usable = usable.saturating_add(if is_reachable { device.free } else { 0 });
        }
        // Devices without `Cores=` serve any socket.
        if request.per_socket > 0 && by_socket.iter().any(|units| *units > 0) {
            for (units, cores) in by_socket.iter_mut().zip(cores) {
                let kept = if *units < request.per_socket { 0 } else { request.per_socket };
                usable = usable.saturating_sub(*units - kept);
                *units = kept;
                if kept == 0 && needs.enforce_binding {
                    *cores = 0;
                }
            }
        }
        // A job's shards on a node come from one GPU.
        let limit = if is_shared && !needs.is_test { or_unlimited(largest) } else { u64::MAX };
        let supply = Self { anywhere, by_socket, usable, offered: usable, limit, largest };
        (usable >= request.per_node.max(request.per_task).max(1)).then_some(supply)
    }

    /// Lowers the supply to the units for which the node has CPUs and memory; `None` if too few
    /// remain. The job could use `cpus` CPUs on `cores`.
    pub(super) fn restrict(
        &mut self,
        needs: &Needs,
        request: &GresRequest,
        node: &Candidate,
        cores: &[u64],
        cpus: u64,
    ) -> Option<()> {
        let least = if needs.whole_node { self.usable } else { request.per_node.max(1) }
            .max(request.per_socket.saturating_mul(sockets_least(needs)))
            .max(request.per_task.saturating_mul(needs.tasks_per_node));
        if needs.enforce_binding {
            self.usable = self.usable.saturating_sub(self.remote(cores));
            let sockets = self.by_socket.iter_mut().zip(cores);
            sockets.filter(|(_, cores)| **cores == 0).for_each(|(units, _)| *units = 0);
        }
        if needs.select.memory && request.memory_each_mb > 0 {
            self.limit = node.memory_free_mb / request.memory_each_mb;
            self.usable = self.usable.min(self.limit);
        }
        if !needs.whole_node {
            self.limit = match or_unlimited(request.per_node) {
                count if count < self.limit => count,
                _ => self.limit.min(or_unlimited(request.per_job)),
            };
        }
        let each = needs.cpus_each(request);
        if let Some(by_cpus) = cpus.checked_div(each) {
            if by_cpus < request.per_node.max(request.per_task).max(request.per_socket).max(1) {
                return None;
            }
            if request.tasks_each == 0 || !needs.whole_node {
                self.limit = self.limit.min(cores.iter().sum::<u64>() * node.threads() / each);
            }
        }
        self.offered = self.usable;
        (self.usable >= least && self.limit >= least).then_some(())
    }

    /// The units on sockets where the job has none of `cores`.
    pub(super) fn remote(&self, cores: &[u64]) -> u64 {
        let sockets = self.by_socket.iter().zip(cores).filter(|(_, cores)| **cores == 0);
        sockets.fold(0, |sum, (units, _)| units.saturating_add(sum))
    }
}

/// The sockets per node that `--ntasks-per-socket` implies.
fn sockets_least(needs: &Needs) -> u64 {
    let cpus = needs.cpus.max(needs.tasks * needs.cpus_per_task) / needs.nodes_min;
    match needs.tasks_per_socket {
        each if each > 0 && cpus > 1 => (needs.tasks / needs.nodes_min).div_ceil(each.into()),
        _ => 1,
    }
}
