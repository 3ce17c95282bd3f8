//! Matches a node's cores with its devices: which sockets a job with GRES uses, how many tasks fit,
//! and how many cores they keep.
//!
//! Selection first admits only cores on the sockets of the devices. If the job does not fit that
//! way, it may use any core, unless it has `--gres-flags=enforce-binding`.

use std::cmp::Reverse;

use super::needs::{first_set, or_unlimited};
use super::supply::Supply;
use super::{Candidate, Needs};
use crate::{GresRequest, SelectUnit, is_shared_gres};

const GPU: &str = "gpu";

/// The part of an offer that only jobs with GRES have.
#[derive(Debug)]
pub(super) struct Devices {
    /// Cores of each socket that the job could use.
    usable: Vec<u64>,
    /// Cores of each socket that the current selection leaves the job.
    pub(super) cores: Vec<u64>,
    /// One entry for each GRES request.
    pub(super) supplies: Vec<Supply>,
    /// Usable GPUs; 1 for a job without GPUs.
    pub(super) gpus: u64,
    /// Usable GPUs on sockets with usable cores.
    pub(super) gpus_near: u8,
    /// The most tasks that the devices support.
    pub(super) tasks_max: u64,
    /// CPUs that the job gets with the devices, whatever its tasks need.
    pub(super) cpus_min: u64,
}

/// How far a selection has come.
#[derive(Clone, Copy)]
pub(super) struct Progress<'p> {
    /// Whether cores must be on the sockets of the devices.
    pub(super) is_local: bool,
    /// Nodes that must follow this one.
    pub(super) nodes_after: u64,
    /// Units of each GRES request on the nodes taken so far.
    pub(super) taken: &'p [u64],
}

impl Devices {
    pub(super) fn new(needs: &Needs, cores: Vec<u64>, supplies: Vec<Supply>) -> Self {
        let (mut gpus, mut near) = (0u64, 0u64);
        for (_, supply) in needs.gres.iter().zip(&supplies).filter(|(one, _)| one.name == GPU) {
            gpus = gpus.saturating_add(supply.usable);
            let local = supply.usable.saturating_sub(supply.remote(&cores));
            near = near.saturating_add(local.min(supply.limit));
        }
        let (gpus, gpus_near) = (gpus.max(1), u8::try_from(near).unwrap_or(u8::MAX));
        Self { usable: cores.clone(), cores, supplies, gpus, gpus_near, tasks_max: 0, cpus_min: 0 }
    }

    /// Fits between `tasks.0` and `tasks.1` tasks and their devices into `cpus` CPUs. Returns the
    /// CPUs that remain on offer.
    pub(super) fn fit(
        &mut self,
        needs: &Needs,
        node: &Candidate,
        progress: Progress<'_>,
        tasks: (u64, u64),
        cpus: u64,
    ) -> Option<u64> {
        self.cores.clone_from(&self.usable);
        let mut fit = Fit {
            needs,
            progress,
            threads: needs.threads_used(node.threads()),
            serving: vec![false; self.cores.len()],
            cores: &mut self.cores,
            cpus,
            tasks_min: tasks.0.max(1),
            tasks_max: tasks.1,
            cores_min: None,
            has_gpu_cpus: false,
        };
        let mut order: Vec<usize> = (0..needs.gres.len()).collect();
        order.sort_by_key(|at| (self.supplies[*at].largest == 0, needs.gres[*at].per_socket == 0));
        for nth in order {
            let (request, supply) = (&needs.gres[nth], &mut self.supplies[nth]);
            supply.offered = supply.usable;
            if supply.largest > 0 || request.name == GPU {
                fit.add(request, supply, progress.taken[nth])?;
            }
        }
        let cores_min = fit.cores_min.unwrap_or(0);
        self.tasks_max = fit.tasks_max;
        self.cpus_min = cores_min * needs.cpus_per_core(node.threads());
        if fit.has_gpu_cpus || (needs.cpus_per_task == 1 && needs.rules.one_task_per_core) {
            return Some(fit.cpus);
        }
        let by_tasks = fit.tasks_max.saturating_mul(needs.cpus_per_task);
        Some(fit.cpus.min(by_tasks.max(cores_min * fit.threads)))
    }
}

/// An offer while each GRES request narrows it.
struct Fit<'f> {
    needs: &'f Needs,
    progress: Progress<'f>,
    threads: u64,
    cores: &'f mut [u64],
    /// The sockets whose devices the job needs.
    serving: Vec<bool>,
    cpus: u64,
    tasks_min: u64,
    tasks_max: u64,
    cores_min: Option<u64>,
    has_gpu_cpus: bool,
}

impl Fit<'_> {
    fn add(&mut self, request: &GresRequest, supply: &mut Supply, taken: u64) -> Option<()> {
        let limit = self.unit_limit(request, supply, taken)?;
        let each = first_set([self.needs.cpus_each(request), self.estimated_cpus_each(request)]);
        self.has_gpu_cpus |= self.needs.explicit_cpus_each(request) > 0
            || (request.cpus_each > 0 && request.tasks_each == 0);
        let (units, sockets) = self.choose_sockets(request, supply, each, limit);
        let by_cpus = self.cpus.checked_div(each).unwrap_or(u64::MAX);
        let units = units.min(by_cpus).min(limit).min(or_unlimited(request.per_node));
        let least = request.per_node.max(request.per_task).max(1);
        if units < least {
            return None;
        }
        let mut units = self.limit_tasks(request, supply, each, units)?;
        if self.is_bound() {
            self.drop_remote_cores(0);
        }
        if self.tasks_max != u64::MAX {
            let cores = self.cores_needed(request, each, &mut units, sockets)?;
            if self.needs.select.unit != SelectUnit::Socket {
                self.drop_remote_cores(cores);
                self.level_sockets(cores);
            }
            if self.needs.enforce_binding || self.has_gpu_cpus {
                self.cores_min = Some(self.cores_min.map_or(cores, |known| known.min(cores)));
            }
            supply.offered = supply.offered.min(units);
        }
        supply.offered = supply.offered.min(self.cpus.checked_div(each).unwrap_or(u64::MAX));
        (supply.offered >= least && self.tasks_max > 0).then_some(())
    }

    fn is_bound(&self) -> bool {
        self.progress.is_local || self.needs.enforce_binding
    }

    fn core_count(&self) -> u64 {
        self.cores.iter().sum()
    }

    /// Gives up cores of a socket until the node has only `kept`, or the socket none.
    fn drop_cores(&mut self, socket: usize, kept: u64) {
        let all = self.core_count();
        let dropped = all.saturating_sub(kept).min(self.cores[socket]);
        if dropped > 0 {
            self.cores[socket] -= dropped;
            self.cpus = self.cpus.min((all - dropped) * self.threads);
        }
    }

    fn drop_remote_cores(&mut self, kept: u64) {
        for socket in 0..self.cores.len() {
            if !self.serving[socket] {
                self.drop_cores(socket, kept);
            }
        }
    }

    /// Takes cores from the fullest sockets, the first of equals, until `kept` remain.
    fn level_sockets(&mut self, kept: u64) {
        for left in (kept..self.core_count()).rev() {
            let fullest = (0..self.cores.len()).min_by_key(|socket| Reverse(self.cores[*socket]));
            self.drop_cores(fullest.unwrap_or(0), left);
        }
    }

    /// The most units for this node: each node that must follow needs one of the job's total.
    fn unit_limit(&mut self, request: &GresRequest, supply: &Supply, taken: u64) -> Option<u64> {
        let on_sockets = request.per_socket.saturating_mul(self.needs.sockets.max(1).into());
        let mut wanted = match request.per_job.saturating_sub(taken) {
            _ if request.per_job == 0 => 0,
            0 => first_set([request.per_node, on_sockets.max(request.per_task), 1]),
            left => left.checked_sub(self.progress.nodes_after).unwrap_or(u64::MAX),
        };
        if request.per_task > 0 && self.tasks_max != u64::MAX {
            if wanted < request.per_task.saturating_mul(self.tasks_min) {
                return None;
            }
            wanted = wanted.min(request.per_task.saturating_mul(self.tasks_max));
        }
        let limit = match supply.limit {
            u64::MAX => u64::MAX,
            limit => limit.min(or_unlimited(wanted)),
        };
        if request.per_node > 0 && request.per_task > 0 {
            let tasks = request.per_node / request.per_task;
            if !(self.tasks_min..=self.tasks_max).contains(&tasks) {
                return None;
            }
            self.tasks_max = tasks;
        }
        (limit >= request.per_node.max(on_sockets)).then_some(limit)
    }

    /// The CPUs per device of a job whose tasks and devices divide evenly.
    fn estimated_cpus_each(&self, request: &GresRequest) -> u64 {
        let (tasks, units, each) = (self.needs.tasks, request.per_job, self.needs.cpus_per_task);
        if !self.progress.is_local || is_shared_gres(&request.name) || tasks == 0 || units == 0 {
            0
        } else if tasks.is_multiple_of(units) {
            tasks / units * each
        } else if units.is_multiple_of(tasks) && each.is_multiple_of(units / tasks) {
            each / (units / tasks)
        } else {
            0
        }
    }

    /// Marks sockets as serving, those with the most cores first, until they have `limit` units.
    /// Returns the reachable units and the number of sockets marked.
    fn choose_sockets(
        &mut self,
        request: &GresRequest,
        supply: &mut Supply,
        cpus_each: u64,
        limit: u64,
    ) -> (u64, u64) {
        let cores_min = (self.tasks_min * self.needs.cpus_per_task).div_ceil(self.threads);
        let enough = limit.min(or_unlimited(request.per_node));
        let mut order: Vec<usize> = (0..self.cores.len()).collect();
        order.sort_by_key(|socket| Reverse(self.cores[*socket]));
        let (mut units, mut marked) = (supply.anywhere, 0);
        for socket in order {
            let by_cpus = (self.cores[socket] * self.threads).checked_div(cpus_each);
            let by_cpus = by_cpus.filter(|_| self.is_bound()).unwrap_or(u64::MAX);
            let attached = supply.by_socket[socket].min(by_cpus);
            if supply.anywhere.saturating_add(attached) < request.per_socket.max(1) {
                if request.per_socket > 0 || self.needs.enforce_binding {
                    let lost = std::mem::take(&mut supply.by_socket[socket]);
                    supply.offered = supply.offered.saturating_sub(lost);
                }
                if self.progress.is_local {
                    self.drop_cores(socket, cores_min);
                }
            }
            if self.is_bound() && self.cores[socket] == 0 {
                continue;
            }
            if supply.anywhere > 0 || (attached > 0 && units < enough) {
                self.serving[socket] = true;
                marked += 1;
            }
            units = units.saturating_add(attached);
        }
        (units, marked)
    }

    /// Lowers the tasks to what `units` support, in multiples of the minimum. Returns the units
    /// that these tasks use.
    fn limit_tasks(
        &mut self,
        request: &GresRequest,
        supply: &Supply,
        cpus_each: u64,
        units: u64,
    ) -> Option<u64> {
        let (needs, cpus) = (self.needs, cpus_each.saturating_mul(units));
        let mut tasks = self.tasks_max;
        if cpus >= needs.cpus_per_node.max(self.tasks_min * needs.cpus_per_task) {
            tasks = tasks.min(cpus / needs.cpus_per_task);
        } else if cpus > 0 {
            tasks = self.tasks_min;
        }
        let divisible = if is_shared_gres(&request.name) { supply.largest } else { units };
        tasks = tasks.min(divisible.checked_div(request.per_task).unwrap_or(u64::MAX));
        if request.tasks_each > 0 {
            let each = u64::from(request.tasks_each);
            tasks = units.min(tasks / each) * each;
        }
        self.tasks_max = tasks - tasks % self.tasks_min;
        (self.tasks_max > 0).then(|| units.min(units_for(request, tasks)))
    }

    /// Lowers the tasks and `units` to what the cores hold, and returns the cores that they need.
    fn cores_needed(
        &mut self,
        request: &GresRequest,
        cpus_each: u64,
        units: &mut u64,
        sockets: u64,
    ) -> Option<u64> {
        let needs = self.needs;
        let unit = if needs.tasks_on_core() == 1 { self.threads } else { 1 };
        let per_task = needs.cpus_per_task.next_multiple_of(unit);
        let fitting = self.core_count() * self.threads / per_task;
        if fitting < self.tasks_max {
            self.tasks_max = fitting.max(self.tasks_min - 1);
            *units = units_for(request, self.tasks_max).min(*units);
        }
        // Slurm goes on with one task too few if the node has a core for each of the others' CPUs.
        let per_core = if self.tasks_max < self.tasks_min { 1 } else { self.threads };
        let mut cores = (self.tasks_max * per_task).div_ceil(per_core);
        if cpus_each > 0 {
            let by_sockets = request.per_socket.saturating_mul(sockets);
            let by_tasks = request.per_task.saturating_mul(self.tasks_max);
            let count = first_set([request.per_node, by_sockets, by_tasks, *units, 1]);
            let cpus = count.saturating_mul(cpus_each);
            self.tasks_max = self.tasks_max.min(cpus);
            cores = cores.max(cpus.div_ceil(self.threads));
        }
        if needs.enforce_binding {
            cores = cores.max(sockets);
        }
        let is_short = needs.enforce_binding && cores.saturating_mul(self.threads) > self.cpus;
        (cores <= self.core_count() && !is_short).then_some(cores)
    }
}

/// The units that `tasks` tasks use; `u64::MAX` if the count does not follow the tasks.
pub(super) fn units_for(request: &GresRequest, tasks: u64) -> u64 {
    match (request.per_node, request.per_task) {
        (0, 0) => tasks.checked_div(request.tasks_each.into()).unwrap_or(u64::MAX),
        (0, each) => tasks.saturating_mul(each),
        _ => u64::MAX,
    }
}
