//! The distribution of ranks over nodes.
//!
//! A layout is derived from CPU counts alone, for a step and for the `SLURM_TASKS_PER_NODE` of a
//! batch script. It first decides how many tasks each node runs, and then numbers them.

mod counts;
mod distribution;

use std::collections::BTreeMap;

pub use distribution::Distribution;
use distribution::NodeOrder;

/// The most tasks of a step on one node: the wire format has 16 bits for them.
const TASKS_PER_NODE_MAX: u32 = 0xffff;

/// A request to distribute tasks over nodes.
///
/// ```
/// use flurm_model::shape::layout::{Distribution, Layout};
///
/// // Five tasks of two CPUs, on nodes with two and eight CPUs.
/// let layout = Layout::new(5, Distribution::BLOCK, [(2, 2), (8, 2)]);
/// assert_eq!(layout.ranks(), Some(vec![vec![0], vec![1, 2, 3, 4]]));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The number of tasks.
    pub tasks: u32,
    /// The method.
    pub distribution: Distribution,
    /// The CPUs and the CPUs per task of each node. No CPUs per task count as one.
    pub nodes: Vec<(u32, u32)>,
    /// The size of a plane. With another distribution, srun sends `--ntasks-per-node` here.
    pub plane_size: Option<u16>,
    /// `CR_Pack_Nodes`.
    pub pack_by_default: bool,
}

impl Layout {
    /// A request without a plane size or `CR_Pack_Nodes`.
    pub fn new(
        tasks: u32,
        distribution: Distribution,
        nodes: impl IntoIterator<Item = (u32, u32)>,
    ) -> Self {
        let nodes = nodes.into_iter().collect();
        Self { tasks, distribution, nodes, plane_size: None, pack_by_default: false }
    }

    /// The number of tasks on each node. `None` without nodes, for more than 65,535 tasks per
    /// node, for a plane size of 0, and for the [`arbitrary`] distribution.
    pub fn counts(&self) -> Option<Vec<u32>> {
        let nodes = u32::try_from(self.nodes.len()).ok().filter(|nodes| *nodes > 0)?;
        if self.tasks.div_ceil(nodes) > TASKS_PER_NODE_MAX {
            return None;
        }
        let room: Vec<u32> = self.nodes.iter().map(|node| self.room(*node)).collect();
        let packs = self.distribution.pack().unwrap_or(self.pack_by_default);
        match self.distribution.nodes() {
            NodeOrder::Block if packs => Some(counts::packed(self.tasks, &room)),
            NodeOrder::Block => Some(counts::balanced(self.tasks, &room)),
            NodeOrder::Cyclic => Some(counts::cyclic(self.tasks, &room)),
            NodeOrder::Plane => Some(counts::planes(self.tasks, &room, self.plane()?)),
            NodeOrder::Arbitrary => None,
        }
    }

    /// The ranks on each node; `None` where [`Self::counts`] is. Takes memory for every task.
    pub fn ranks(&self) -> Option<Vec<Vec<u32>>> {
        let counts = self.counts()?;
        let turn = match self.distribution.nodes() {
            NodeOrder::Block | NodeOrder::Arbitrary => u32::MAX,
            NodeOrder::Cyclic => 1,
            NodeOrder::Plane => self.plane()?,
        };
        flurm_base::work::count(self.tasks as usize);
        let mut ranks = vec![Vec::new(); counts.len()];
        let mut open: Vec<(&mut Vec<u32>, u32)> = ranks.iter_mut().zip(counts).collect();
        let mut next = 0;
        while !open.is_empty() {
            open.retain_mut(|(ranks, left)| {
                let count = turn.min(*left);
                ranks.extend(next..next + count);
                next += count;
                *left -= count;
                *left > 0
            });
        }
        Some(ranks)
    }

    /// Like [`Self::ranks`], where `leaves` has each node's leaf switch or base block. A block
    /// distribution then goes through the nodes leaf by leaf, and never packs.
    pub fn ranks_by_leaf(&self, leaves: &[usize]) -> Option<Vec<Vec<u32>>> {
        if self.distribution.nodes() != NodeOrder::Block {
            return self.ranks();
        }
        self.counts()?;
        let mut order: Vec<usize> = (0..self.nodes.len()).collect();
        order.sort_by_key(|at| leaves.get(*at));
        let room: Vec<u32> = order.iter().map(|at| self.room(self.nodes[*at])).collect();
        flurm_base::work::count(self.tasks as usize);
        let (mut ranks, mut next) = (vec![Vec::new(); order.len()], 0);
        for (at, count) in order.into_iter().zip(counts::cyclic(self.tasks, &room)) {
            ranks[at].extend(next..next + count);
            next += count;
        }
        Some(ranks)
    }

    fn plane(&self) -> Option<u32> {
        Some(self.plane_size.map_or(TASKS_PER_NODE_MAX, u32::from)).filter(|size| *size > 0)
    }

    /// The tasks that fit on a node. Slurm multiplies `--ntasks-per-node` by the CPUs per task
    /// before it applies it as a limit on tasks.
    fn room(&self, (cpus, cpus_per_task): (u32, u32)) -> u32 {
        let each = cpus_per_task.max(1);
        let limit = self.plane().filter(|_| self.distribution.nodes() != NodeOrder::Plane);
        let limit = limit.map_or(u32::MAX, |tasks| tasks.saturating_mul(each));
        (cpus / each).min(limit).clamp(1, TASKS_PER_NODE_MAX)
    }
}

/// The ranks on each of `nodes` with `--distribution=arbitrary`, where `hosts` has the node of each
/// rank. `None` if a host is not among the nodes.
pub fn arbitrary<N: Ord>(nodes: &[N], hosts: &[N]) -> Option<Vec<Vec<u32>>> {
    let positions: BTreeMap<&N, usize> = nodes.iter().zip(0..).collect();
    let mut ranks = vec![Vec::new(); nodes.len()];
    for (host, rank) in hosts.iter().zip(0..) {
        ranks[*positions.get(host)?].push(rank);
    }
    Some(ranks)
}
