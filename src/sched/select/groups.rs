//! Placement in rings and tori, where a job or each of its segments gets one group of adjacent nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use flurm_base::work;
use flurm_model::{Fabric, NodeGroup, NodeGroups};

use crate::NodeView;
use crate::backfill::timeline::Placed;
use crate::select::demand::Demand;
use crate::select::place::{place_anywhere, units_at};
use crate::select::switches::Near;

/// Most selections whose CPUs or GRES turn out too few. After each, the poorest node is left out.
const ATTEMPTS_MAX: usize = 16;

/// The positions of the nodes that have room for the job, by index.
type Open = BTreeMap<u32, usize>;

/// The groups of one size in each ring or torus.
type ByUnit<'g> = BTreeMap<usize, Vec<&'g NodeGroup>>;

/// Places a job on its minimum number of nodes.
pub(super) fn place(
    (demand, near): (&Demand, &Near),
    (fabric, groups): (&Fabric, &NodeGroups),
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Placed> {
    let count = demand.nodes_min as usize;
    let segment = Some(near.segment as usize).filter(|size| (1..=count).contains(size));
    let size = segment.unwrap_or(count);
    let mut plain = demand.clone();
    (plain.near, plain.nodes_wanted, plain.nodes_max) = (None, demand.nodes_min, demand.nodes_min);
    // As in Slurm, a job that is limited to one node takes any node of a ring.
    if demand.nodes_max == 1 && groups.is_ring() {
        return place_anywhere(&plain, nodes, candidates);
    }
    let is_required = |at: &usize| demand.required.contains(&nodes[*at].name);
    // Only a job of one group in a torus can name some of its nodes.
    let names_all = !demand.required.is_empty() && (groups.is_ring() || size < count);
    if !count.is_multiple_of(size) || !demand.tasks_on.is_empty() {
        return None;
    }
    let suits = |at: &&usize| units_at(demand, nodes, **at) > 0 && (!names_all || is_required(at));
    let mut open: Open =
        candidates.iter().filter(suits).map(|at| (nodes[*at].index, *at)).collect();
    let required = open.values().filter(|at| !names_all && is_required(at));
    let required = Vec::from_iter(required.map(|at| nodes[*at].index));
    for _ in 0..ATTEMPTS_MAX {
        let search = Search { fabric, groups, nodes, size, required: &required };
        let mut chosen = search.choose(open.clone(), count / size)?;
        plain.near.get_or_insert_with(|| near.clone()).group =
            chosen.iter().map(|at| nodes[*at].index).collect();
        chosen.sort_by_key(|at| (nodes[*at].weight, *at));
        if let Some(placed) = place_anywhere(&plain, nodes, &chosen) {
            return Some(placed);
        }
        chosen.retain(|at| !is_required(at));
        let smallest = chosen.into_iter().min_by_key(|at| units_at(demand, nodes, *at))?;
        open.remove(&nodes[smallest].index);
    }
    None
}

struct Search<'a> {
    fabric: &'a Fabric,
    groups: &'a NodeGroups,
    nodes: &'a [NodeView],
    size: usize,
    /// The indexes that a group must have.
    required: &'a [u32],
}

impl Search<'_> {
    /// The positions of the nodes of the best `count` groups, in the order in which they get CPUs.
    fn choose(&self, mut open: Open, count: usize) -> Option<Vec<usize>> {
        let mut by_unit = ByUnit::new();
        for group in self.groups.of_size(self.size) {
            by_unit.entry(group.unit).or_default().push(group);
        }
        let chosen = match self.groups.is_ring() {
            true => self.arcs(&by_unit, &open, count),
            false => self.boxes(&by_unit, open.clone(), count)?,
        };
        let chosen = Vec::from_iter(chosen.iter().filter_map(|index| open.remove(index)));
        // Rings may share nodes.
        (chosen.len() == count * self.size).then_some(chosen)
    }

    /// The nodes of the best arc of up to `count` rings, the worst ring first. Among equal rings, a
    /// better one replaces the earliest.
    fn arcs(&self, rings: &ByUnit<'_>, open: &Open, count: usize) -> Vec<u32> {
        let mut kept = BTreeMap::new();
        for (unit, own) in rings {
            let Some((weight, arc)) = self.best_of(own, open) else { continue };
            let rank = Reverse((weight, self.idle(*unit, open)));
            if kept.len() < count
                || kept.first_key_value().is_some_and(|((worst, _), _)| *worst < rank)
            {
                kept.insert((rank, *unit), arc);
            }
            if kept.len() > count {
                kept.pop_first();
            }
        }
        kept.values().flat_map(|arc| &arc.nodes).copied().collect()
    }

    /// The nodes of `count` boxes, each the best of those that remain.
    fn boxes(&self, tori: &ByUnit<'_>, mut open: Open, count: usize) -> Option<Vec<u32>> {
        let mut best: BTreeMap<usize, _> = BTreeMap::new();
        let (mut stale, mut chosen) = (Vec::from_iter(tori.keys().copied()), Vec::new());
        for _ in 0..count {
            for unit in stale.drain(..) {
                best.extend(self.best_of(&tori[&unit], &open).map(|it| (unit, it)));
            }
            work::count(best.len() / 8);
            let rank =
                |(unit, (weight, _)): &(&usize, &(u32, _))| (*weight, self.idle(**unit, &open));
            let unit = *best.iter().min_by_key(rank)?.0;
            let (_, group) = best.remove(&unit)?;
            group.nodes.iter().for_each(|index| _ = open.remove(index));
            chosen.extend(BTreeSet::from_iter(group.nodes.iter().copied()));
            stale.push(unit);
        }
        Some(chosen)
    }

    fn idle(&self, unit: usize, open: &Open) -> usize {
        let nodes = self.fabric.nodes_of(unit);
        work::count(nodes.len() / 8);
        nodes.iter().filter(|index| open.contains_key(index)).count()
    }

    /// The lightest open group of one ring or torus. Among those of one placement, it is the one
    /// that breaks up the fewest open groups of the next larger placement.
    fn best_of<'g>(&self, own: &[&'g NodeGroup], open: &Open) -> Option<(u32, &'g NodeGroup)> {
        let is_open = |group: &&NodeGroup| {
            work::count(group.nodes.len() / 8 + 1);
            group.nodes.iter().all(|index| open.contains_key(index))
        };
        let mut larger = BTreeMap::<u32, Vec<usize>>::new();
        for (nth, group) in
            self.groups.next_larger(own.first()?.unit, self.size).filter(is_open).enumerate()
        {
            group.nodes.iter().for_each(|index| larger.entry(*index).or_default().push(nth));
        }
        let has_required =
            |it: &&NodeGroup| self.required.iter().all(|index| it.nodes.contains(index));
        let rank = |group: &NodeGroup| {
            let weights = group.nodes.iter().map(|index| self.nodes[open[index]].weight);
            let broken = group.nodes.iter().filter_map(|index| larger.get(index)).flatten();
            let broken = BTreeSet::from_iter(broken.inspect(|_| work::tick())).len();
            (weights.max().unwrap_or(0), group.placement, broken)
        };
        let best =
            own.iter().copied().filter(is_open).filter(has_required).min_by_key(|it| rank(it))?;
        Some((rank(best).0, best))
    }
}
