//! One attempt to select nodes: the nodes taken so far, and what the job still lacks.

use super::affinity::{Progress, units_for};
use super::needs::{first_set, or_unlimited};
use super::offer::Offer;
use super::{Candidate, Needs, NodeCounts};
use crate::SelectUnit;

/// A selection in progress. A strategy evaluates offers and takes some of them.
pub(super) struct Selection<'s> {
    pub(super) needs: &'s Needs,
    pub(super) offers: &'s mut [Offer],
    /// Indexes of the offers taken.
    pub(super) taken: Vec<usize>,
    pub(super) cpus_missing: u64,
    counts: NodeCounts,
    is_local: bool,
    /// The node count at which the selection may stop.
    nodes_goal: u32,
    /// CPUs that the remaining nodes may get together.
    cpu_budget: u64,
    /// Tasks for which the remaining nodes get devices.
    task_budget: u64,
    /// Units of each GRES request that count towards its total.
    pub(super) gres_taken: Vec<u64>,
    /// The fraction of each total that the selection must reach; less than 1 between segments.
    gres_part: (u64, u64),
}

impl<'s> Selection<'s> {
    /// `is_local` admits only cores on the sockets of the job's devices.
    pub(super) fn new(
        needs: &'s Needs,
        counts: NodeCounts,
        offers: &'s mut [Offer],
        is_local: bool,
    ) -> Self {
        let nodes_goal = match needs.has_totals() {
            true => counts.min.min(counts.wanted),
            false => counts.min.max(counts.wanted),
        };
        let tasks = needs.tasks_per_node.max(1) * needs.nodes_min;
        let cpu_budget = (needs.cpus_max.map_or(needs.cpus, u64::from))
            .max(needs.gres_cpus_per_node().saturating_mul(nodes_goal.into()))
            .max(needs.gres_cpus_in_total(needs.nodes_min, tasks));
        let task_budget = match needs.tasks_per_node {
            _ if needs.overcommit => cpu_budget.max(needs.tasks),
            _ if needs.cpus_per_task == 1 => cpu_budget,
            0 => cpu_budget / needs.cpus_per_task,
            each => each * u64::from(counts.max),
        };
        Self {
            needs,
            offers,
            taken: Vec::new(),
            cpus_missing: needs.cpus,
            counts,
            is_local,
            nodes_goal,
            cpu_budget,
            task_budget,
            gres_taken: vec![0; needs.gres.len()],
            gres_part: (1, 1),
        }
    }

    /// The minimum node count, which a job in blocks never exceeds for the sake of a range.
    pub(super) fn aim_at_minimum(&mut self) -> usize {
        self.counts.wanted = self.counts.min;
        self.nodes_goal = self.counts.min;
        self.counts.min as usize
    }

    /// Aims at the `nth` of `count` equal segments of `size` nodes, counted from 1.
    pub(super) fn aim_at_segment(&mut self, (nth, count): (usize, usize), size: usize) {
        let goal = u32::try_from(nth * size).unwrap_or(u32::MAX);
        (self.nodes_goal, self.counts.min, self.counts.wanted, self.counts.max) =
            (goal, goal, goal, goal);
        self.cpus_missing = self.needs.cpus / count as u64;
        self.gres_part = (nth as u64, count as u64);
        if self.needs.cpus_max.is_none() {
            self.cpu_budget = u32::MAX.into();
        }
    }

    /// Takes `offers` in order. Each segment, if `segment` is not 0, has the budget of the whole job.
    pub(super) fn take_all(mut self, offers: &[usize], segment: usize) -> Option<Vec<usize>> {
        let size = if (1..offers.len()).contains(&segment) { segment } else { offers.len().max(1) };
        let budgets = (self.cpu_budget, self.task_budget);
        for (nth, own) in offers.chunks(size).enumerate() {
            self.aim_at_segment((nth + 1, offers.len().div_ceil(size)), size);
            (self.cpu_budget, self.task_budget) = budgets;
            for at in own {
                let cpus = self.evaluate(*at);
                self.take(*at, cpus).then_some(())?;
            }
            self.suffices().then_some(())?;
        }
        self.finish()
    }

    fn nodes_until(&self, count: u32) -> usize {
        (count as usize).saturating_sub(self.taken.len())
    }

    /// Further nodes that the job would like.
    pub(super) fn nodes_wanted(&self) -> usize {
        self.nodes_until(self.nodes_goal)
    }

    /// Further nodes that the job may have.
    pub(super) fn nodes_allowed(&self) -> usize {
        self.nodes_until(self.counts.max)
    }

    /// The most nodes that a spread job can use, whatever its own maximum.
    pub(super) fn nodes_limit(&self) -> usize {
        let needs = self.needs;
        let totals = needs.gres.iter().map(|request| or_unlimited(request.per_job));
        let most = totals.fold(needs.cpus / needs.cpus_per_task, u64::min);
        let most = most.min(self.counts.limit.into());
        most.max(self.counts.max.into()) as usize
    }

    /// Further nodes that a run needs to count as sufficient.
    pub(super) fn nodes_missing(&self) -> usize {
        let optional = self.counts.wanted.saturating_sub(self.counts.min);
        self.nodes_until(self.nodes_goal.saturating_sub(optional))
    }

    fn nodes_after(&self) -> u64 {
        self.nodes_until(self.counts.min).saturating_sub(1) as u64
    }

    /// Whether `more` units of each GRES request complete the job's totals.
    pub(super) fn has_gres_with(&self, more: impl Fn(usize) -> u64) -> bool {
        let mut requests = self.needs.gres.iter().zip(&self.gres_taken).enumerate();
        let goal = |total: u64| total.saturating_mul(self.gres_part.0).div_ceil(self.gres_part.1);
        requests
            .all(|(nth, (request, taken))| taken.saturating_add(more(nth)) >= goal(request.per_job))
    }

    fn has_resources(&self) -> bool {
        self.cpus_missing == 0 && self.has_gres_with(|_| 0)
    }

    /// Whether the job needs no further node, or may have none.
    pub(super) fn is_over(&self) -> bool {
        self.nodes_allowed() == 0 || (self.nodes_wanted() == 0 && self.has_resources())
    }

    /// Whether the offers taken suffice.
    pub(super) fn suffices(&self) -> bool {
        self.nodes_until(self.counts.min.min(self.nodes_goal)) == 0 && self.has_resources()
    }

    /// The offers taken, if they suffice.
    pub(super) fn finish(self) -> Option<Vec<usize>> {
        self.suffices().then_some(self.taken)
    }

    /// The CPUs that an offer has for the job at this point; 0 if it is of no use.
    pub(super) fn evaluate(&mut self, at: usize) -> u64 {
        flurm_base::work::tick();
        let (needs, nodes_after) = (self.needs, self.nodes_after());
        let offer = &mut self.offers[at];
        let (least, most) = task_range(needs, &offer.node);
        if most == 0 || (!needs.overcommit && offer.cpus < least * needs.cpus_per_task) {
            return 0;
        }
        let Some(devices) = &mut offer.devices else { return offer.cpus };
        let fitting = if needs.overcommit { u64::MAX } else { offer.cpus / needs.cpus_per_task };
        let most = most.min(fitting).min(or_unlimited(needs.tasks));
        let progress = Progress { is_local: self.is_local, nodes_after, taken: &self.gres_taken };
        devices.fit(needs, &offer.node, progress, (least, most), offer.cpus).unwrap_or(0)
    }

    /// Takes an offer that was evaluated at `cpus`, leaving one core or socket of the job's budget
    /// to each node that must follow. Returns whether the job can use it.
    pub(super) fn take(&mut self, at: usize, mut cpus: u64) -> bool {
        let (needs, nodes_after) = (self.needs, self.nodes_after());
        let offer = &mut self.offers[at];
        let is_socket = needs.select.unit == SelectUnit::Socket;
        let cores = if is_socket { offer.node.map.per_socket.into() } else { 1 };
        let kept = nodes_after * cores * needs.cpus_per_core(offer.node.threads());
        let named =
            u64::from(if needs.overcommit { 0 } else { offer.node.tasks }) * needs.cpus_per_task;
        if cpus < named {
            return false;
        }
        let budget = first_set([named, self.cpu_budget.saturating_sub(kept)]);
        if !needs.whole_node && cpus > budget {
            let own = offer.devices.as_ref().map_or(0, |devices| devices.cpus_min);
            let for_devices = first_set([own, needs.gres_cpus_per_node()]);
            cpus = budget.max(needs.cpus_per_node).max(for_devices);
            offer.cpus = cpus;
        }
        if cpus > 0 && needs.has_totals() {
            cpus = self.take_devices(at, cpus).unwrap_or(0);
            self.offers[at].cpus = cpus;
        }
        if cpus > 0 {
            self.cpus_missing = self.cpus_missing.saturating_sub(cpus);
            self.cpu_budget = self.cpu_budget.saturating_sub(cpus);
            self.taken.push(at);
        }
        cpus > 0
    }

    /// Counts a node's devices towards the job's totals, and returns the CPUs that go with them.
    fn take_devices(&mut self, at: usize, cpus: u64) -> Option<u64> {
        let (needs, nodes_after) = (self.needs, self.nodes_after());
        let devices = self.offers[at].devices.as_mut()?;
        let fitting = if needs.overcommit { u64::MAX } else { cpus / needs.cpus_per_task };
        let open = self.task_budget.checked_sub(nodes_after).unwrap_or(u64::MAX).min(fitting);
        let plane = if needs.one_task_per_node { 0 } else { needs.plane.into() };
        let mut tasks = open.max(1).min(or_unlimited(plane));
        if tasks < devices.tasks_max {
            for (request, supply) in needs.gres.iter().zip(&mut devices.supplies) {
                supply.offered = supply.offered.min(units_for(request, tasks));
                if request.per_node == 0 && request.per_task == 0 && request.tasks_each > 0 {
                    tasks -= tasks % u64::from(request.tasks_each);
                }
            }
            devices.tasks_max = tasks;
        }
        let tasks = devices.tasks_max;
        let running = if needs.overcommit { 1 } else { tasks };
        let least = needs.cpus_per_node.max(running * needs.cpus_per_task);
        self.task_budget = self.task_budget.saturating_add((open == 0).into());
        if tasks == 0 || cpus < least {
            return None;
        }
        self.task_budget = self.task_budget.saturating_sub(tasks);
        let mut for_devices = 0;
        let requests = needs.gres.iter().zip(&mut devices.supplies).zip(&mut self.gres_taken);
        for ((request, supply), taken) in requests.filter(|((one, _), _)| one.per_job > 0) {
            let each = needs.explicit_cpus_each(request);
            supply.offered = supply.offered.min(cpus.checked_div(each).unwrap_or(u64::MAX));
            for_devices = for_devices.max(supply.offered * each);
            if request.per_task == 0 && request.tasks_each == 0 {
                let missing = or_unlimited(request.per_job.saturating_sub(*taken));
                supply.offered = supply.offered.min(missing).max(request.per_node).max(1);
            }
            *taken = taken.saturating_add(supply.offered);
        }
        Some(if for_devices > least { for_devices } else { cpus })
    }
}

/// The fewest and the most tasks on a node. The first of these options that is set decides.
fn task_range(needs: &Needs, node: &Candidate) -> (u64, u64) {
    let (per_socket, per_core) = (u64::from(needs.tasks_per_socket), needs.tasks_on_core());
    let is_fixed = needs.nodes_min == needs.nodes_max;
    if needs.tasks_per_node > 0 {
        (needs.tasks_per_node, needs.tasks_per_node)
    } else if per_socket > 0 {
        (per_socket, per_socket * u64::from(node.map.sockets))
    } else if per_core > 0 {
        (per_core, per_core * u64::from(node.map.count()))
    } else if needs.tasks_per_gpu > 0 && is_fixed {
        (needs.tasks / needs.nodes_min, needs.tasks / needs.nodes_min)
    } else if needs.tasks_per_gpu > 0 {
        (needs.tasks_per_gpu.into(), needs.tasks)
    } else if needs.nodes_max == 1 && needs.tasks > 0 {
        (needs.tasks, needs.tasks)
    } else if needs.tasks == 1 || (is_fixed && needs.tasks == needs.nodes_min) {
        (1, 1)
    } else {
        (1, u64::MAX)
    }
}
