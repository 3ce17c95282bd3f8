//! Selection under `topology/block`.
//!
//! A job, or each of its segments, lies within the smallest kind of block that can hold it, on as
//! few blocks of the next smaller kind as its size allows. Here the latter are called parts.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use super::Locality;
use super::locality::{ByLeaf, Failure, Member, leaves_taken, take_lighter, take_members};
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
        let block = choose_block(selection, fabric, shape, (&open, 0), |_| true)?;
        return fill(selection, fabric, shape, (&open, 0), block);
    }
    if all.iter().any(|at| selection.offers[*at].node.required) {
        open.values_mut().for_each(|own| own.retain(|at| selection.offers[*at].node.required));
    }
    let footprint =
        if locality.spreads_segments { size.next_multiple_of(fabric.block_size) } else { size };
    let span = locality.consolidates_segments.then(|| Shape::of(fabric, footprint * count).block);
    let mut home: Option<Vec<usize>> = None;
    for nth in 1..=count {
        selection.aim_at_segment((nth, count), size);
        let first = selection.taken.len();
        let has_room = |block: &Range<usize>| {
            let around = span.filter(|_| nth == 1).map(|span| aligned(block.start, span));
            around.is_none_or(|around| {
                open.range(around).map(|it| it.1.len()).sum::<usize>() >= nodes
            })
        };
        let filled =
            choose_block(selection, fabric, shape, (&open, first), has_room).and_then(|block| {
                if let Some(around) =
                    span.filter(|_| nth == 1).map(|span| aligned(block.start, span))
                {
                    open.retain(|leaf, _| around.contains(leaf));
                    home = Some(
                        BTreeSet::from_iter(open.values().flatten().copied()).into_iter().collect(),
                    );
                }
                fill(selection, fabric, shape, (&open, first), block)
            });
        filled.map_err(|failure| home.take().map_or(failure, Failure::Within))?;
        for leaf in leaves_taken(selection, fabric, first) {
            let is_open =
                |at: &usize| !locality.spreads_segments && !selection.taken[first..].contains(at);
            open.entry(leaf).or_default().retain(is_open);
        }
    }
    Ok(())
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
    (open, first): Progress<'_>,
    is_allowed: impl Fn(&Range<usize>) -> bool,
) -> Result<Range<usize>, Failure> {
    let required = leaves_taken(selection, fabric, first);
    if let Some(block) = required.first().map(|leaf| aligned(*leaf, shape.block)) {
        return required
            .iter()
            .all(|leaf| block.contains(leaf))
            .then_some(block)
            .ok_or(Failure::Final);
    }
    let starts: BTreeSet<usize> = open.keys().map(|leaf| leaf - leaf % shape.block).collect();
    let blocks = starts.into_iter().map(|start| aligned(start, shape.block)).filter(is_allowed);
    let fitting = blocks.filter_map(|block| {
        flurm_base::work::tick();
        let nodes_in = |range| open.range(range).map(|(_, own)| own.len()).sum::<usize>();
        let parts = block.clone().step_by(shape.part).map(|it| nodes_in(aligned(it, shape.part)));
        let mut parts: Vec<usize> = parts.collect();
        let total: usize = parts.iter().sum();
        // As in Slurm, an incomplete last part of the whole topology does not count.
        parts.truncate(shape.parts_max.map_or(usize::MAX, |_| shape.block / shape.part));
        parts.sort_unstable_by_key(|nodes| Reverse(*nodes));
        let usable: usize = parts.iter().take(shape.parts_max.unwrap_or(usize::MAX)).sum();
        let offers =
            || open.range(block.clone()).flat_map(|it| it.1).map(|at| &selection.offers[*at]);
        let fits = usable >= selection.nodes_missing()
            && offers().map(|offer| offer.cpus).sum::<u64>() >= selection.cpus_missing;
        let rank = offers().map(super::offer::Offer::rank).min().filter(|_| fits)?;
        Some((rank, total, Reverse(block.start)))
    });
    fitting.min().map(|(.., Reverse(start))| aligned(start, shape.block)).ok_or(Failure::Final)
}

/// Takes nodes of `block` until the job or its segment is complete.
fn fill(
    selection: &mut Selection<'_>,
    fabric: &Fabric,
    shape: Shape,
    (open, first): Progress<'_>,
    block: Range<usize>,
) -> Result<(), Failure> {
    let parts_of =
        |leaves: &BTreeSet<usize>| BTreeSet::from_iter(leaves.iter().map(|it| it / shape.part));
    let exceeds = |leaves: &BTreeSet<usize>| {
        shape.parts_max.is_some_and(|most| parts_of(leaves).len() > most)
    };
    let required = selection.taken.len();
    if exceeds(&BTreeSet::from_iter(leaves_taken(selection, fabric, first))) {
        return Err(Failure::Final);
    }
    if selection.is_over() {
        return selection.suffices().then_some(()).ok_or(Failure::Final);
    }
    let offers = open.range(block).flat_map(|it| it.1).copied().collect();
    let mut members = take_lighter(selection, fabric, offers).ok_or(Failure::Unlucky)?;
    // As in Slurm, required nodes attract the others only where the number of parts is limited.
    let attracting = if shape.parts_max.is_some() { first } else { required };
    let mut used = BTreeSet::from_iter(leaves_taken(selection, fabric, attracting));
    if exceeds(&used) {
        return Err(Failure::Unlucky);
    }
    for leaf in &used {
        take_members(selection, &members.remove(leaf).unwrap_or_default());
    }
    let part_sizes: ByLeaf<Member> = members.clone();
    while !selection.is_over() {
        let (wanted, entered) = (selection.nodes_wanted(), parts_of(&used));
        // What fits the rest comes first, the smallest of those, or else the largest.
        let fit = |nodes: usize| {
            (nodes < wanted, if nodes < wanted { usize::MAX - nodes } else { nodes })
        };
        let best = members.iter().min_by_key(|(leaf, own)| {
            let of_part = shape.parts_max.map(|_| {
                let nodes =
                    part_sizes.range(aligned(**leaf, shape.part)).map(|it| it.1.len()).sum();
                (!entered.contains(&(**leaf / shape.part)), fit(nodes))
            });
            (of_part, fit(own.len()), Reverse(**leaf))
        });
        let Some(leaf) = best.map(|(leaf, _)| *leaf) else { break };
        used.insert(leaf);
        if exceeds(&used) {
            break;
        }
        take_members(selection, &members.remove(&leaf).unwrap_or_default());
    }
    selection.suffices().then_some(()).ok_or(Failure::Unlucky)
}
