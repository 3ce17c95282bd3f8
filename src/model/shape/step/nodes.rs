//! The selection of a step's nodes among those of its job.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::capacity::{self, Capacity};
use super::{Request, gres, sum};
use crate::{Errno, GresRequest, NodeName};

/// The first release whose steps take nodes round-robin. Those of older clients begin at the first.
const RELEASE_24_11: u16 = 42 << 8;

/// The nodes of a step, and its size.
pub(super) struct Selection {
    /// In the job's order. Never empty.
    pub(super) nodes: Vec<usize>,
    pub(super) tasks: u32,
    /// The CPUs that it requires; 0 if any number will do.
    pub(super) cpus: u32,
    pub(super) next_node: u32,
}

/// A selection in progress.
struct Search<'a> {
    step: Request<'a>,
    capacity: Capacity,
    /// Usable nodes that are not selected, in the job's order.
    open: Vec<usize>,
    /// Each node's place in the round: the job's order, or else leaf by leaf.
    turns: Vec<usize>,
    least: usize,
    most: usize,
    found: Selection,
}

pub(super) fn select(step: Request<'_>) -> Result<Selection, Errno> {
    let (spec, count) = (step.spec, step.job.nodes.len());
    let least = spec.nodes_min.map_or(count, |least| least as usize).max(1);
    let most = if spec.nodes_max == 0 { count } else { spec.nodes_max as usize };
    if most < least {
        return Err(Errno::ESLURM_INVALID_NODE_COUNT);
    }
    flurm_base::work::count(spec.nodes_required.len() + spec.nodes_excluded.len());
    let listed: BTreeSet<&NodeName> = spec.nodes_required.iter().collect();
    if spec.nodes_excluded.iter().any(|name| listed.contains(name)) {
        return Err(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE);
    }
    let capacity = capacity::measure(step)?;
    let open = (0..count).filter(|at| capacity.cpus[*at] > 0).collect();
    let next_node = if spec.client_release < RELEASE_24_11 { 0 } else { step.job.next_node };
    let found = Selection { nodes: Vec::new(), tasks: spec.tasks, cpus: spec.cpus, next_node };
    let mut round: Vec<usize> = (0..count).collect();
    round.sort_by_key(|at| (step.job.nodes[*at].leaf, step.job.nodes[*at].position));
    let mut turns = vec![0; count];
    round.into_iter().enumerate().for_each(|(turn, at)| turns[at] = turn);
    let mut search = Search { step, capacity, open, turns, least, most, found };
    // An srun that allocates repeats the job's list for its step, where it has no further effect.
    if step.distribution().is_arbitrary() || spec.nodes_required != step.job.spec.nodes_required {
        search.take_listed(&listed)?;
    }
    spec.gres.iter().filter(|it| it.per_job > 0).for_each(|it| search.narrow_to_total(it));
    if let Some(skipped) = spec.relative.map(usize::from) {
        if skipped > count {
            return Err(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE);
        }
        search.open.retain(|at| *at >= skipped);
        search.found.next_node = 0;
    }
    if spec.tasks == 0 {
        search.count_tasks()?;
    }
    search.count_nodes()?;
    search.add_nodes()?;
    search.add_cpus()?;
    search.found.nodes.sort_unstable();
    Ok(search.found)
}

impl Search<'_> {
    /// Takes the nodes of `--nodelist`. A list above the minimum count only limits the choice.
    fn take_listed(&mut self, names: &BTreeSet<&NodeName>) -> Result<(), Errno> {
        let is_listed = |at: &usize| names.contains(&self.step.job.nodes[*at].share.node);
        if (0..self.step.job.nodes.len()).filter(is_listed).count() < names.len() {
            return Err(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE);
        }
        let (listed, others): (Vec<usize>, _) = self.open.iter().copied().partition(is_listed);
        if listed.len() < names.len() {
            let waits = self.capacity.has_blocked_node;
            return Err(if waits {
                Errno::ESLURM_NODES_BUSY
            } else {
                Errno::ESLURM_INVALID_TASK_MEMORY
            });
        }
        if listed.len() > self.most {
            return Err(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE);
        }
        if self.step.distribution().is_arbitrary() {
            self.least = listed.len().max(1);
        }
        match listed.len() > self.least {
            true => self.open = listed,
            false => (self.found.nodes, self.open) = (listed, others),
        }
        Ok(())
    }

    /// Keeps only as many nodes as supply a total such as `--gpus`: those with an equal part of it
    /// first, then the largest.
    fn narrow_to_total(&mut self, request: &GresRequest) {
        let nodes = &self.step.job.nodes;
        let free = |at: usize| gres::available(&nodes[at], request, false);
        let part = request.per_job.div_ceil(self.least as u64);
        let mut order = self.open.clone();
        // Here Slurm compares the position of the next node with indexes in the cluster.
        let is_passed = |at: usize| nodes[at].index < self.found.next_node;
        order.sort_by_cached_key(|at| (Reverse(free(*at).min(part)), is_passed(*at)));
        let mut missing = request.per_job;
        let last = order.iter().position(|at| {
            missing = missing.saturating_sub(free(*at));
            missing == 0
        });
        if let Some(last) = last {
            order.truncate(self.least.max(last + 1));
            order.sort_unstable();
            self.open = order;
        }
    }

    /// The open nodes on which no step runs. `--relative` has no such preference.
    fn preferred(&self) -> Vec<usize> {
        let is_idle = |at: &usize| !self.step.job.nodes[*at].used.has_step;
        let any = self.step.spec.relative.is_some();
        self.open.iter().copied().filter(|at| any || is_idle(at)).collect()
    }

    /// Without a task count, a step has as many tasks as fit on the largest idle nodes.
    fn count_tasks(&mut self) -> Result<(), Errno> {
        let pool = if self.step.overlaps() { self.open.clone() } else { self.preferred() };
        if pool.len() < self.least {
            return Err(Errno::ESLURM_NODES_BUSY);
        }
        let each = self.step.cpus_per_task_min();
        let room = |at: usize| {
            let node = &self.step.job.nodes[at];
            let cores = node.share.cpus.div_ceil(node.cpus_per_core());
            let threads = self.step.threads_per_core();
            threads.map_or(node.share.cpus, |threads| cores.saturating_mul(threads)) / each
        };
        let mut tasks: Vec<u32> = pool.into_iter().map(room).collect();
        tasks.sort_unstable();
        self.found.tasks = sum(tasks.into_iter().rev().take(self.most));
        self.found.cpus = self.found.tasks.saturating_mul(each);
        if self.found.tasks == 0 { Err(Errno::ESLURM_TOO_MANY_REQUESTED_CPUS) } else { Ok(()) }
    }

    /// If the job has the same CPUs on every node, the step's CPUs give its minimum node count.
    fn count_nodes(&mut self) -> Result<(), Errno> {
        let (job, mut cpus) = (self.step.job, self.found.cpus);
        let Some(first) = job.nodes.first() else { return Ok(()) };
        let per_node = job.task_cpus(first);
        if cpus == 0 || job.nodes.iter().any(|node| job.task_cpus(node) != per_node) {
            return Ok(());
        }
        let of_job = job.spec.size.threads_used().unwrap_or(u32::MAX);
        match self.step.threads_per_core().filter(|threads| *threads < of_job) {
            Some(threads) if threads > first.cpus_per_core() => {
                return Err(Errno::ESLURM_BAD_THREAD_PER_CORE);
            }
            Some(threads) if threads < first.cpus_per_core() => {
                cpus = cpus.div_ceil(threads).saturating_mul(first.cpus_per_core());
            }
            Some(_) | None => {}
        }
        self.least = self.least.max(cpus.div_ceil(per_node.max(1)) as usize);
        if self.step.distribution().pack() == Some(true) {
            self.most = self.least;
        }
        if self.most < self.least { Err(Errno::ESLURM_TOO_MANY_REQUESTED_CPUS) } else { Ok(()) }
    }

    fn cpus_of(&self, nodes: &[usize]) -> u32 {
        sum(nodes.iter().map(|at| self.capacity.cpus[*at]))
    }

    fn missing_cpus(&self) -> u32 {
        self.found.cpus.saturating_sub(self.cpus_of(&self.found.nodes))
    }

    /// Below the minimum count, adds nodes up to the maximum: only idle ones, if those suffice.
    fn add_nodes(&mut self) -> Result<(), Errno> {
        let have = self.found.nodes.len();
        if have >= self.least {
            return Ok(());
        }
        let Some(more) = self.choose(self.preferred()).or_else(|| self.choose(self.open.clone()))
        else {
            let is_final = self.most <= have + self.open.len() && self.capacity.blocked_cpus == 0;
            return Err(if is_final {
                Errno::ESLURM_TOO_MANY_REQUESTED_CPUS
            } else {
                Errno::ESLURM_NODES_BUSY
            });
        };
        self.found.next_node = more.last().map_or(0, |last| self.turn_after(*last)) as u32;
        self.found.nodes.extend(more);
        Ok(())
    }

    /// Where the next step begins: on the next leaf, if the job has several.
    fn turn_after(&self, last: usize) -> usize {
        let nodes = &self.step.job.nodes;
        let passed = match nodes.iter().all(|node| node.leaf == nodes[last].leaf) {
            true => self.turns[last] + 1,
            false => nodes.iter().filter(|node| node.leaf <= nodes[last].leaf).count(),
        };
        passed % nodes.len()
    }

    /// Chooses round-robin among the nodes with an equal part of the missing CPUs, and then among
    /// the largest of the others.
    fn choose(&self, mut pool: Vec<usize>) -> Option<Vec<usize>> {
        let have = self.found.nodes.len();
        if have + pool.len() < self.least {
            return None;
        }
        let (count, missing) = (pool.len().min(self.most - have), self.missing_cpus());
        let part = missing.div_ceil(count as u32);
        let turn = |at: usize| (self.turns[at] < self.found.next_node as usize, self.turns[at]);
        pool.sort_by_key(|at| (Reverse(self.capacity.cpus[*at].min(part)), turn(*at)));
        pool.truncate(count);
        pool.sort_by_key(|at| (self.capacity.cpus[*at] < part, turn(*at)));
        (self.cpus_of(&pool) >= missing).then_some(pool)
    }

    /// Adds nodes if those of `--nodelist` have too few CPUs.
    fn add_cpus(&mut self) -> Result<(), Errno> {
        let mut missing = self.missing_cpus();
        for at in &self.open {
            if missing == 0 || self.found.nodes.len() >= self.most {
                break;
            }
            self.found.nodes.push(*at);
            missing = missing.saturating_sub(self.capacity.cpus[*at]);
        }
        let is_any_down = self.step.job.nodes.iter().any(|node| !node.is_up);
        match missing {
            0 => Ok(()),
            _ if missing <= self.capacity.blocked_cpus || is_any_down => {
                Err(Errno::ESLURM_NODES_BUSY)
            }
            _ => Err(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE),
        }
    }
}
