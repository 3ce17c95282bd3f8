//! Selection under `topology/block`.
//!
//! A job, or each of its segments, lies within the smallest kind of block that can hold it, on as
//! few blocks of the next smaller kind as its size allows. Here the latter are called parts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Locality;
use super::locality::{ByLeaf, Failure, Member, leaves_taken, take_lighter, take_members};
use super::offer::{Offer, Rank};
use super::selection::Selection;
use super::strategy::take_required;
use crate::Fabric;

/// Takes the nodes of a job among the offers in `open`.
pub(super) fn take(
    selection: &mut Selection<'_>,
    locality: Locality<'_>,
    mut open: ByLeaf<usize>,
) -> Result<(), Failure> {
    let (fabric, nodes) = (locality.fabric, selection.aim_at_minimum());
    let segment = Some(locality.segment as usize).filter(|size| (1..=nodes).contains(size));
    let size = segment.unwrap_or(nodes);
    if !nodes.is_multiple_of(size) {
        return Err(Failure::Final);
    }
    let (count, shape) = (nodes / size, Shape::of(fabric, size));
    let mut all: Vec<usize> = open.values().flatten().copied().collect();
    all.sort_unstable();
    if count == 1 {
        segment.into_iter().for_each(|size| selection.aim_at_segment((1, 1), size));
        take_required(selection, &all).ok_or(Failure::Final)?;
        open.values_mut().for_each(|own| own.retain(|at| !selection.offers[*at].node.required));
        let block = choose_block(selection, fabric, shape, &open)?;
        return fill(selection, fabric, shape, (&open, 0), block);
    }
    if all.iter().any(|at| selection.offers[*at].node.required) {
        open.values_mut().for_each(|own| own.retain(|at| selection.offers[*at].node.required));
    }
    let footprint =
        if locality.spreads_segments { size.next_multiple_of(fabric.block_size) } else { size };
    let span = locality.consolidates_segments.then(|| Shape::of(fabric, footprint * count).block);
    let (mut home, mut fitting, mut previous) = (None::<Vec<usize>>, BTreeSet::new(), None);
    for nth in 1..=count {
        selection.aim_at_segment((nth, count), size);
        let first = selection.taken.len();
        if let Some(start) = previous {
            // All segments need the same, so only the block of the last one has changed.
            fitting.extend(preference(selection, shape, &open, start));
        } else {
            fitting = fitting_blocks(selection, shape, &open);
            if let Some(span) = span {
                let around = consolidate(&fitting, &open, span, nodes).ok_or(Failure::Final)?;
                open.retain(|leaf, _| around.contains(leaf));
                fitting = fitting_blocks(selection, shape, &open);
                let own = BTreeSet::from_iter(open.values().flatten().copied());
                home = Some(own.into_iter().collect());
            }
        }
        let mut failed = |failure| home.take().map_or(failure, Failure::Within);
        let (.., Reverse(start)) = fitting.pop_first().ok_or_else(|| failed(Failure::Final))?;
        fill(selection, fabric, shape, (&open, first), aligned(start, shape.block))
            .map_err(failed)?;
        let taken = BTreeSet::from_iter(&selection.taken[first..]);
        for leaf in BTreeSet::from_iter(leaves_taken(selection, fabric, first)) {
            let is_open = |at: &usize| !locality.spreads_segments && !taken.contains(at);
            open.entry(leaf).or_default().retain(is_open);
        }
        previous = Some(start);
    }
    Ok(())
}

/// The run of `span` base blocks around the best block that has `nodes` open nodes in it.
fn consolidate(
    fitting: &BTreeSet<Preference>,
    open: &ByLeaf<usize>,
    span: usize,
    nodes: usize,
) -> Option<Range<usize>> {
    let mut tried = BTreeSet::new();
    let mut runs = fitting.iter().map(|(.., Reverse(start))| aligned(*start, span));
    runs.find(|run| {
        tried.insert(run.start)
            && open.range(run.clone()).map(|it| it.1.len()).sum::<usize>() >= nodes
    })
}

/// The run of `length` base blocks that contains `leaf`.
fn aligned(leaf: usize, length: usize) -> Range<usize> {
    leaf - leaf % length..leaf - leaf % length + length
}

/// The blocks for a number of nodes, in base blocks.
#[derive(Clone, Copy)]
struct Shape {
    block: usize,
    part: usize,
    /// The most parts; `None` if that is all of a block.
    parts_max: Option<usize>,
}

impl Shape {
    fn of(fabric: &Fabric, nodes: usize) -> Self {
        let least = nodes.div_ceil(fabric.block_size).next_power_of_two();
        let sizes =
            || (0..32).filter(|it| fabric.block_levels >> it & 1 == 1).map(|it| 1_usize << it);
        let all = || fabric.units.iter().filter(|unit| unit.level == 0).count();
        let block = sizes().find(|size| *size >= least).unwrap_or_else(all).max(1);
        let part = sizes().rfind(|size| *size < least).unwrap_or(1);
        let parts = nodes.div_ceil(part * fabric.block_size);
        Self { block, part, parts_max: (block != part * parts).then_some(parts) }
    }
}

/// The open offers, and the number of offers that earlier segments have taken.
type Progress<'a> = (&'a ByLeaf<usize>, usize);

/// Returns the block of the required nodes, or else the fullest among the lightest that fit.
fn choose_block(
    selection: &Selection<'_>,
    fabric: &Fabric,
    shape: Shape,
    open: &ByLeaf<usize>,
) -> Result<Range<usize>, Failure> {
    let required = leaves_taken(selection, fabric, 0);
    if let Some(block) = required.first().map(|leaf| aligned(*leaf, shape.block)) {
        return required
            .iter()
            .all(|leaf| block.contains(leaf))
            .then_some(block)
            .ok_or(Failure::Final);
    }
    let best = fitting_blocks(selection, shape, open).pop_first();
    best.map(|(.., Reverse(start))| aligned(start, shape.block)).ok_or(Failure::Final)
}

/// A block's lightest rank, its open nodes and its first base block. The least is the best.
type Preference = (Rank, usize, Reverse<usize>);

fn fitting_blocks(
    selection: &Selection<'_>,
    shape: Shape,
    open: &ByLeaf<usize>,
) -> BTreeSet<Preference> {
    let starts: BTreeSet<usize> = open.keys().map(|leaf| leaf - leaf % shape.block).collect();
    starts.into_iter().filter_map(|start| preference(selection, shape, open, start)).collect()
}

/// `None` if the job or its segment does not fit in the block that begins at `start`.
fn preference(
    selection: &Selection<'_>,
    shape: Shape,
    open: &ByLeaf<usize>,
    start: usize,
) -> Option<Preference> {
    let block = aligned(start, shape.block);
    let nodes_in = |range| open.range(range).map(|(_, own)| own.len()).sum::<usize>();
    let parts = block.clone().step_by(shape.part).map(|it| nodes_in(aligned(it, shape.part)));
    let mut parts: Vec<usize> = parts.collect();
    let total: usize = parts.iter().sum();
    flurm_base::work::count(parts.len() + total / 8);
    // As in Slurm, an incomplete last part of the whole topology does not count.
    parts.truncate(shape.parts_max.map_or(usize::MAX, |_| shape.block / shape.part));
    parts.sort_unstable_by_key(|nodes| Reverse(*nodes));
    let usable: usize = parts.iter().take(shape.parts_max.unwrap_or(usize::MAX)).sum();
    let offers = || open.range(block.clone()).flat_map(|it| it.1).map(|at| &selection.offers[*at]);
    let fits = usable >= selection.nodes_missing()
        && offers().map(|offer| offer.cpus).sum::<u64>() >= selection.cpus_missing;
    let rank = offers().map(Offer::rank).min().filter(|_| fits)?;
    Some((rank, total, Reverse(start)))
}

/// Takes nodes of `block` until the job or its segment is complete.
fn fill(
    selection: &mut Selection<'_>,
    fabric: &Fabric,
    shape: Shape,
    (open, first): Progress<'_>,
    block: Range<usize>,
) -> Result<(), Failure> {
    let parts_of = |leaves: &[usize]| BTreeSet::from_iter(leaves.iter().map(|it| it / shape.part));
    let exceeds = |parts: &BTreeSet<usize>| shape.parts_max.is_some_and(|most| parts.len() > most);
    let required = selection.taken.len();
    if exceeds(&parts_of(&leaves_taken(selection, fabric, first))) {
        return Err(Failure::Final);
    }
    if selection.is_over() {
        return selection.suffices().then_some(()).ok_or(Failure::Final);
    }
    let offers = open.range(block).flat_map(|it| it.1).copied().collect();
    let mut members = take_lighter(selection, fabric, offers).ok_or(Failure::Unlucky)?;
    // As in Slurm, required nodes attract the others only where the number of parts is limited.
    let attracting = if shape.parts_max.is_some() { first } else { required };
    let used = leaves_taken(selection, fabric, attracting);
    let mut entered = parts_of(&used);
    if exceeds(&entered) {
        return Err(Failure::Unlucky);
    }
    for leaf in BTreeSet::from_iter(used) {
        take_members(selection, &members.remove(&leaf).unwrap_or_default());
    }
    let mut part_sizes = BTreeMap::<usize, usize>::new();
    members
        .iter()
        .for_each(|(at, own)| *part_sizes.entry(at / shape.part).or_default() += own.len());
    let key = |entered: &BTreeSet<usize>, (leaf, own): (&usize, &Vec<Member>)| {
        let part = leaf / shape.part;
        let of_part = shape.parts_max.map(|_| (!entered.contains(&part), part_sizes[&part]));
        let (is_new, nodes) = of_part.unwrap_or_default();
        (is_new, nodes, own.len(), Reverse(*leaf))
    };
    let mut leaves: Leaves = members.iter().map(|it| key(&entered, it)).collect();
    while !selection.is_over() {
        let Some(best @ (.., Reverse(leaf))) = best_leaf(&leaves, selection.nodes_wanted()) else {
            break;
        };
        leaves.remove(&best);
        let own = members.remove(&leaf).unwrap_or_default();
        if !entered.contains(&(leaf / shape.part)) {
            let siblings = || members.range(aligned(leaf, shape.part));
            siblings().for_each(|it| _ = leaves.remove(&key(&entered, it)));
            entered.insert(leaf / shape.part);
            leaves.extend(siblings().map(|it| key(&entered, it)));
        }
        if exceeds(&entered) {
            break;
        }
        take_members(selection, &own);
    }
    selection.suffices().then_some(()).ok_or(Failure::Unlucky)
}

/// Whether a base block's part has not been entered, the nodes of that part, its own, and its index.
type Leaf = (bool, usize, usize, Reverse<usize>);
type Leaves = BTreeSet<Leaf>;

/// Parts that have been entered come first. Among parts, and then among their base blocks, the
/// smallest that has the `wanted` nodes is the best, or else the largest.
fn best_leaf(leaves: &Leaves, wanted: usize) -> Option<Leaf> {
    flurm_base::work::tick();
    let (first, last, most) = (Reverse(usize::MAX), Reverse(0), usize::MAX);
    let tightest = |least: Leaf, fitting: Leaf, end: Leaf| {
        leaves.range(fitting..=end).next().or_else(|| leaves.range(least..=end).next_back())
    };
    let &(is_new, ..) = leaves.first()?;
    let of_parts = |nodes| (is_new, nodes, 0, first);
    let &(_, part, ..) = tightest(of_parts(0), of_parts(wanted), (is_new, most, most, last))?;
    let of_part = |nodes| (is_new, part, nodes, first);
    let &(_, _, own, _) = tightest(of_part(0), of_part(wanted), (is_new, part, most, last))?;
    leaves.range(of_part(own)..).next().copied()
}
