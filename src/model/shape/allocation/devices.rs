//! How many devices each node of a job gives, and from which sockets.

use super::Needs;
use super::needs::{first_set, or_unlimited};
use super::offer::Offer;
use super::picker::{Picker, sockets};
use crate::{GresHeld, GresRequest, NodeRoom, is_shared_gres};

/// A selected node whose cores are decided.
pub(super) struct Host<'h> {
    pub(super) offer: &'h Offer,
    pub(super) room: &'h NodeRoom,
    /// The job's cores on each socket.
    pub(super) cores: &'h [u64],
    pub(super) cpus: u64,
    pub(super) tasks: u64,
}

/// Picks the GRES of each host; `None` if a request cannot be met.
pub(super) fn pick(needs: &Needs, hosts: &[Host<'_>]) -> Option<Vec<Vec<GresHeld>>> {
    let mut held = vec![Vec::new(); hosts.len()];
    for (nth, request) in needs.gres.iter().enumerate() {
        let mut pickers: Vec<Picker<'_>> =
            hosts.iter().map(|host| Picker::new(host.room, request)).collect();
        if request.per_node > 0 || request.per_socket > 0 || request.per_task > 0 {
            let tasks = tasks_by_socket(needs, request, hosts)?;
            for ((picker, host), tasks) in pickers.iter_mut().zip(hosts).zip(&tasks) {
                pick_on_node(needs, request, picker, host, tasks)?;
            }
        } else {
            pick_total(needs, nth, &mut pickers, hosts);
        }
        if pickers.iter().map(Picker::count).fold(0, u64::saturating_add) < request.per_job {
            return None;
        }
        held.iter_mut().zip(pickers).for_each(|(held, picker)| held.extend(picker.finish()));
    }
    Some(held)
}

/// A node's tasks, and the tasks that could begin on each of its sockets.
type SocketTasks = (u64, Vec<u64>);

fn pick_on_node(
    needs: &Needs,
    request: &GresRequest,
    picker: &mut Picker<'_>,
    host: &Host<'_>,
    (tasks, by_socket): &SocketTasks,
) -> Option<()> {
    let (goal, weights) = match (request.per_node, request.per_socket) {
        (0, 0) => (request.per_task.saturating_mul(*tasks), by_socket.clone()),
        (0, each) => {
            let used = sockets_with_devices(needs, each, picker, host);
            (each.saturating_mul(used.iter().sum()), used)
        }
        (count, _) => (count, host.cores.to_vec()),
    };
    let remote = sockets(&weights, false).filter(|_| !needs.enforce_binding);
    if is_shared_gres(&request.name) && picker.has_devices() {
        picker.share(sockets(&weights, true).chain([None]).chain(remote), goal);
    } else if request.per_node == 0 && request.per_socket == 0 {
        picker
            .fill_quotas(weights.iter().map(|tasks| tasks.saturating_mul(request.per_task)), goal);
        picker.fill((0..weights.len()).filter(|_| !needs.enforce_binding).map(Some), goal);
    } else {
        fill_in_proportion(picker, &weights, goal);
        picker.fill(remote, goal);
    }
    (picker.count() >= goal).then_some(())
}

/// Picks local devices, from each socket in proportion to its weight.
fn fill_in_proportion(picker: &mut Picker<'_>, weights: &[u64], goal: u64) {
    let all = weights.iter().sum::<u64>().max(1);
    picker.fill_quotas(weights.iter().map(|weight| weight.saturating_mul(goal) / all), goal);
    picker.fill(sockets(weights, true), goal);
}

/// Marks with 1 the sockets for `--gpus-per-socket`: those of the job's cores, and others that
/// have `each` devices until there are `--sockets-per-node`.
fn sockets_with_devices(
    needs: &Needs,
    each: u64,
    picker: &Picker<'_>,
    host: &Host<'_>,
) -> Vec<u64> {
    let mut used: Vec<u64> = host.cores.iter().map(|cores| u64::from(*cores > 0)).collect();
    let missing = usize::from(needs.sockets).saturating_sub(sockets(&used, true).count());
    let suits = |socket: &usize| picker.attached(*socket) >= each;
    let others = sockets(host.cores, false).flatten().filter(suits);
    others.take(missing).for_each(|socket| used[socket] = 1);
    used
}

/// `--gpus`: each node gives local devices and leaves one to each later node. Remote devices then
/// make up the rest.
fn pick_total(needs: &Needs, nth: usize, pickers: &mut [Picker<'_>], hosts: &[Host<'_>]) {
    let request = &needs.gres[nth];
    let by_tasks = u64::from(request.tasks_each) * needs.cpus_per_task;
    let cpus_each = first_set([needs.explicit_cpus_each(request), by_tasks]);
    let mut left = request.per_job;
    for (at, (picker, host)) in pickers.iter_mut().zip(hosts).enumerate() {
        let cpus = host.cores.iter().sum::<u64>() * needs.threads_used(host.offer.node.threads());
        let most = match picker.has_topology() {
            true => host.offer.gres(nth).min(cpus.checked_div(cpus_each).unwrap_or(u64::MAX)),
            false => u64::MAX,
        };
        let goal = left.saturating_sub((hosts.len() - at - 1) as u64).min(most).max(1);
        if is_shared_gres(&request.name) && picker.has_devices() {
            picker.share((0..host.cores.len()).map(Some).chain([None]), goal);
        } else if goal > 1 && picker.has_links() {
            picker.fill(sockets(host.cores, true).chain([None]), u64::MAX);
            picker.keep_best_linked(goal);
        } else {
            fill_in_proportion(picker, host.cores, goal);
        }
        picker.fill(sockets(host.cores, false).filter(|_| !needs.enforce_binding), 1);
        left = left.saturating_sub(picker.count());
    }
    for (picker, host) in pickers.iter_mut().zip(hosts).filter(|_| !is_shared_gres(&request.name)) {
        let goal = picker.count().saturating_add(left);
        picker.fill((0..host.cores.len()).map(Some).chain([None]), goal);
        left = goal - picker.count();
    }
}

/// Where the tasks are that a per-task request serves; `None` if the cores hold too few.
fn tasks_by_socket(
    needs: &Needs,
    request: &GresRequest,
    hosts: &[Host<'_>],
) -> Option<Vec<SocketTasks>> {
    if request.per_task == 0 {
        return Some(vec![SocketTasks::default(); hosts.len()]);
    }
    let on = |host: &Host<'_>| {
        let threads = host.offer.node.threads();
        let each = (host.cpus / host.tasks.max(1)).max(1);
        let on_socket = |cores: &u64| {
            let tasks = match first_set([needs.tasks_on_core(), needs.threads_used(threads) / each])
            {
                0 => cores.div_ceil((each / threads).max(1)),
                per_core => cores * per_core,
            };
            tasks.min(or_unlimited(needs.tasks_per_socket.into()))
        };
        let by_socket: Vec<u64> = host.cores.iter().map(on_socket).collect();
        (first_set([needs.tasks_per_node, host.tasks]).min(by_socket.iter().sum()), by_socket)
    };
    let all: Vec<SocketTasks> = hosts.iter().map(on).collect();
    (all.iter().map(|(tasks, _)| tasks).sum::<u64>() >= needs.tasks).then_some(all)
}

/// An exclusive job gets all GRES of a node: its GPUs, or their shards if it has `picked` any.
/// Of an explicit GRES it gets only what it has picked.
pub(super) fn of_whole_node(room: &NodeRoom, picked: &[GresHeld]) -> Vec<GresHeld> {
    let shared = || picked.iter().filter(|held| is_shared_gres(&held.name));
    let is_included = |name: &str| match is_shared_gres(name) {
        true => shared().any(|held| held.name == name),
        false => name != "gpu" || shared().next().is_none(),
    };
    let is_explicit = |name: &str| room.explicit.iter().any(|at| room.parts()[at].name == name);
    let requested = picked.iter().filter(|held| is_explicit(&held.name));
    let parts = room.parts().iter().enumerate().filter(|(at, _)| !room.explicit.contains(*at));
    let all =
        parts.filter(|(_, part)| part.count > 0 && is_included(&part.name)).map(|(at, part)| {
            room.held(at, part.count, part.devices.iter().map(|device| device.number).collect())
        });
    requested.cloned().chain(all).collect()
}
