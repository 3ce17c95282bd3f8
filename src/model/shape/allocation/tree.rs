//! Selection under `topology/tree`: leaf by leaf, each the nearest to those taken and the tightest
//! that fits what is missing.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::locality::{ByLeaf, Failure, leaves_taken, take_lighter, take_members};
use super::selection::Selection;
use super::strategy::take_required;
use crate::Fabric;

/// Takes nodes among the offers at `open`, which `by_leaf` groups.
pub(super) fn take(
    selection: &mut Selection<'_>,
    fabric: &Fabric,
    open: &[usize],
    by_leaf: &ByLeaf<usize>,
) -> Result<(), Failure> {
    take_required(selection, open).ok_or(Failure::Final)?;
    let cpus = sums(fabric, |leaf| {
        by_leaf.get(&leaf).into_iter().flatten().map(|at| selection.offers[*at].cpus).sum()
    });
    let top = top_switch(selection, fabric, by_leaf, &cpus).ok_or(Failure::Final)?;
    if selection.is_over() {
        return Ok(());
    }
    let leaves = &fabric.units[top].leaves;
    let below = leaves.iter().filter_map(|leaf| by_leaf.get(leaf)).flatten().copied();
    let mut below: Vec<usize> = below.filter(|at| !selection.offers[*at].node.required).collect();
    below.sort_unstable();
    let Some(mut members) = take_lighter(selection, fabric, below.clone()) else {
        let has_choice = selection.taken.is_empty() && !below.is_empty();
        return Err(if has_choice { Failure::Within(below) } else { Failure::Final });
    };
    let used = BTreeSet::from_iter(leaves_taken(selection, fabric, 0));
    let mut distances = vec![Some(0); fabric.units.len()];
    for (at, unit) in fabric.units.iter().enumerate() {
        if !unit.leaves.is_disjoint(&used) {
            take_members(selection, &members.remove(&at).unwrap_or_default());
            add_distances(&mut distances, fabric, at);
        }
    }
    while !selection.is_over() {
        let nodes = sums(fabric, |leaf| members.get(&leaf).map_or(0, |all| all.len() as u64));
        let sizes = Sizes { fabric, selection, nodes: &nodes, cpus: &cpus };
        let reachable = members.keys().filter_map(|leaf| Some((*leaf, distances[*leaf]?)));
        let best = reachable.reduce(|best, next| {
            let (order, fits) = sizes.compare(next.0, best.0);
            let is_better = next.1 < best.1 && fits || next.1 == best.1 && order.is_gt();
            if is_better { next } else { best }
        });
        let Some((leaf, _)) = best else { break };
        take_members(selection, &members.remove(&leaf).unwrap_or_default());
        if !selection.is_over() {
            add_distances(&mut distances, fabric, leaf);
        }
    }
    Ok(())
}

/// Adds up an amount of the leaves for every switch.
fn sums(fabric: &Fabric, of_leaf: impl Fn(usize) -> u64) -> Vec<u64> {
    let own: Vec<u64> = (0..fabric.units.len()).map(of_leaf).collect();
    fabric.units.iter().map(|unit| unit.leaves.iter().map(|leaf| own[*leaf]).sum()).collect()
}

fn add_distances(sums: &mut [Option<u32>], fabric: &Fabric, from: usize) {
    flurm_base::work::count(sums.len());
    for (sum, distance) in sums.iter_mut().zip(fabric.distances(from)) {
        *sum = sum.zip(distance).map(|(sum, distance)| sum.saturating_add(distance));
    }
}

/// Returns the highest switch above the required nodes, or else the highest with room for the job.
fn top_switch(
    selection: &Selection<'_>,
    fabric: &Fabric,
    by_leaf: &ByLeaf<usize>,
    cpus: &[u64],
) -> Option<usize> {
    let units = fabric.units.iter().enumerate();
    let required = BTreeSet::from_iter(leaves_taken(selection, fabric, 0));
    if !required.is_empty() {
        let above = units.filter(|(_, unit)| unit.leaves.is_superset(&required));
        return above.rev().max_by_key(|(_, unit)| unit.level).map(|(at, _)| at);
    }
    let nodes = sums(fabric, |leaf| by_leaf.get(&leaf).map_or(0, |all| all.len() as u64));
    let lightest = |(leaf, all): (&usize, &Vec<usize>)| {
        (*leaf, all.iter().map(|at| selection.offers[*at].rank()).min())
    };
    let lightest: std::collections::BTreeMap<_, _> = by_leaf.iter().map(lightest).collect();
    let has_room = |at: usize| {
        nodes[at] >= selection.nodes_missing() as u64 && cpus[at] >= selection.cpus_missing
    };
    let ranked = units.filter(|(at, _)| has_room(*at)).filter_map(|(at, unit)| {
        Some((at, unit.level, unit.leaves.iter().filter_map(|leaf| *lightest.get(leaf)?).min()?))
    });
    let top =
        ranked.reduce(|top, next| if next.1 >= top.1 && next.2 <= top.2 { next } else { top });
    top.map(|(at, ..)| at)
}

/// The open nodes and the CPUs below each switch.
struct Sizes<'a, 's> {
    fabric: &'a Fabric,
    selection: &'a Selection<'s>,
    nodes: &'a [u64],
    cpus: &'a [u64],
}

impl Sizes<'_, '_> {
    /// Returns whether `one` is the better switch, and whether it fits the rest of the job. If
    /// neither fits, their parents are compared.
    fn compare(&self, mut one: usize, mut other: usize) -> (Ordering, bool) {
        let units = &self.fabric.units;
        let fits = |at: usize| {
            self.nodes[at] >= self.selection.nodes_wanted() as u64
                && self.cpus[at] >= self.selection.cpus_missing
        };
        // Bounded, because a stored topology is not guaranteed to be acyclic.
        for _ in 0..units.len() {
            match (fits(one), fits(other), units[one].parent.zip(units[other].parent)) {
                (true, true, _) if self.nodes[one] != self.nodes[other] => {
                    return (self.nodes[other].cmp(&self.nodes[one]), true);
                }
                (true, false, _) => return (Ordering::Greater, true),
                (false, true, _) => return (Ordering::Less, false),
                (false, false, Some(parents)) if parents.0 != parents.1 => (one, other) = parents,
                (true, true, _) | (false, false, _) => break,
            }
        }
        let by_level = units[other].level.cmp(&units[one].level);
        (self.nodes[one].cmp(&self.nodes[other]).then(by_level), fits(one))
    }
}
