//! Divides a job's tasks among its nodes, which gives the CPUs of each.

use super::Needs;
use super::needs::{first_set, or_unlimited};
use super::offer::Offer;

/// The tasks of a node, and the CPUs that they and its devices need.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) tasks: u64,
    pub(super) cpus: u64,
}

/// `None` if the tasks do not fit into the offers.
pub(super) fn divide(needs: &Needs, offers: &[Offer]) -> Option<Vec<Load>> {
    let tasks = task_count(needs, offers).max(1);
    if needs.whole_node {
        return over_whole_nodes(needs, offers, tasks);
    }
    let mut deal = Deal {
        needs,
        offers,
        loads: vec![Load::default(); offers.len()],
        limits: offers.iter().map(|offer| device_limit(needs, offer)).collect(),
        left: tasks,
    };
    match needs.plane > 0 && !needs.one_task_per_node {
        true => deal.by_planes()?,
        false => deal.by_cores()?,
    }
    for (load, offer) in deal.loads.iter_mut().zip(offers) {
        let for_devices = offer.devices.as_ref().map_or(0, |devices| devices.cpus_min);
        load.cpus = load.cpus.max(for_devices.max(1).min(offer.cpus));
    }
    Some(deal.loads)
}

/// The tasks to allocate CPUs for. Without a task count, the job's CPU count stands for it.
fn task_count(needs: &Needs, offers: &[Offer]) -> u64 {
    let nodes = offers.len() as u64;
    if needs.tasks_per_node > 0 {
        return needs.tasks_per_node * nodes;
    }
    if needs.tasks > 0 && needs.has_task_count {
        return needs.tasks;
    }
    if needs.tasks > 0 && needs.overcommit {
        return needs.tasks.min(offers.iter().map(|offer| offer.cpus).sum()) / needs.cpus_per_task;
    }
    let gpus = needs.gres.iter().filter(|request| request.name == "gpu").map(|request| {
        let on_sockets = request.per_socket.saturating_mul(needs.sockets.into());
        first_set([
            request.per_job,
            first_set([request.per_node, on_sockets]).saturating_mul(nodes),
        ])
    });
    let cpus = (needs.cpus.max(nodes * needs.cpus_per_node))
        .max(gpus.max().unwrap_or(0).saturating_mul(needs.tasks_per_gpu.into()))
        .max(needs.gres_cpus_in_total(nodes, needs.tasks));
    cpus / needs.cpus_per_task
}

/// The tasks for which a node has devices.
fn device_limit(needs: &Needs, offer: &Offer) -> u64 {
    let Some(devices) = &offer.devices else { return u64::MAX };
    let requests = needs.gres.iter().zip(&devices.supplies);
    let by_tasks = requests.filter_map(|(one, supply)| supply.offered.checked_div(one.per_task));
    by_tasks.min().unwrap_or(devices.tasks_max)
}

fn over_whole_nodes(needs: &Needs, offers: &[Offer], tasks: u64) -> Option<Vec<Load>> {
    let cpus = |offer: &Offer| offer.node.cores_free() * needs.threads_used(offer.node.threads());
    let room: Vec<u64> = offers.iter().map(|offer| cpus(offer) / needs.cpus_per_task).collect();
    let counts = in_turn(&room, tasks);
    let loads =
        counts.iter().zip(offers).map(|(tasks, offer)| Load { tasks: *tasks, cpus: cpus(offer) });
    (counts.iter().sum::<u64>() >= tasks).then(|| loads.collect())
}

/// Gives each node one task, and then one in turn while it has `room`, up to `tasks` in total. The
/// time does not depend on the task count.
pub(super) fn in_turn(room: &[u64], tasks: u64) -> Vec<u64> {
    let mut counts = vec![1; room.len()];
    let mut left = tasks.saturating_sub(room.len() as u64);
    while left > 0 {
        flurm_base::work::count(room.len());
        let open = counts.iter().zip(room).filter(|(count, room)| count < room).count();
        let Some(rounds) = left.checked_div(open as u64) else { break };
        for (count, room) in counts.iter_mut().zip(room) {
            let more = rounds.max(1).min(left).min(room.saturating_sub(*count));
            *count += more;
            left -= more;
        }
    }
    counts
}

/// Tasks being dealt out. Each takes at least one CPU, which bounds the rounds.
struct Deal<'d> {
    needs: &'d Needs,
    offers: &'d [Offer],
    loads: Vec<Load>,
    limits: Vec<u64>,
    left: u64,
}

impl Deal<'_> {
    fn spare_cpus(&self, at: usize) -> u64 {
        self.offers[at].cpus - self.loads[at].cpus
    }

    fn give(&mut self, at: usize, tasks: u64) {
        let tasks = tasks.min(self.left);
        self.loads[at].cpus += self.spare_cpus(at).min(tasks * self.needs.cpus_per_task);
        self.loads[at].tasks += tasks;
        self.left -= tasks;
    }

    /// Further tasks that a node's CPUs, devices and `--ntasks-per-node` allow.
    fn room(&self, at: usize) -> u64 {
        let most = first_set([self.offers[at].node.tasks.into(), self.needs.tasks_per_node]);
        let most = self.limits[at].min(or_unlimited(most));
        let by_cpus = self.spare_cpus(at) / self.needs.cpus_per_task;
        by_cpus.min(most.saturating_sub(self.loads[at].tasks))
    }

    /// Lets tasks share devices, unless each needs its own; `None` if that changes nothing.
    fn lift_limits(&mut self) -> Option<()> {
        let is_strict = self.needs.gres.iter().any(|request| request.per_task > 0);
        let is_limited = self.limits.iter().any(|limit| *limit != u64::MAX);
        (is_limited && !is_strict).then(|| self.limits.fill(u64::MAX))
    }

    /// One task for each node, then tasks that fill its first core, then a core's worth in turn.
    fn by_cores(&mut self) -> Option<()> {
        let (nodes, each) = (0..self.offers.len(), self.needs.cpus_per_task);
        nodes.clone().for_each(|at| self.give(at, 1));
        for at in nodes.clone() {
            let filling = self.loads[at].cpus % self.offers[at].node.threads() / each;
            self.give(at, filling.min(self.room(at)));
        }
        if self.needs.one_task_per_node {
            return Some(());
        }
        if nodes.clone().map(|at| self.room(at)).sum::<u64>() <= self.left {
            nodes.clone().for_each(|at| self.give(at, self.room(at)));
        }
        while self.left > 0 {
            let before = self.left;
            for at in nodes.clone() {
                let per_core = (self.offers[at].node.threads() / each).max(1);
                self.give(at, per_core.min(self.room(at)));
            }
            if self.left == before {
                self.lift_limits()?;
            }
        }
        Some(())
    }

    /// A plane of tasks for each node in turn. Devices limit them only until one node runs out.
    fn by_planes(&mut self) -> Option<()> {
        let mut is_limited = true;
        while self.left > 0 {
            (0..self.offers.len()).find(|at| self.spare_cpus(*at) > 0)?;
            for at in 0..self.offers.len() {
                let limit = if is_limited { self.limits[at] } else { u64::MAX };
                let by_devices = limit.saturating_sub(self.loads[at].tasks);
                let by_cpus = self.spare_cpus(at).div_ceil(self.needs.cpus_per_task);
                self.give(at, by_devices.min(by_cpus).min(self.needs.plane.into()));
                is_limited &= by_devices > 0;
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::in_turn;

    #[test]
    fn billions_of_tasks_are_dealt_in_whole_rounds() {
        let counts = in_turn(&[u64::MAX, 5, u64::MAX], 2_000_000_006);
        assert_eq!(counts, [1_000_000_001, 5, 1_000_000_000]);
    }
}
