//! Topology-aware placement (`topology/tree` and `topology/block`).
//!
//! A job is placed under the lowest switch that fits it; ties go to the lowest node weight, then
//! the tightest fit. Under a higher switch it uses as few leaf switches as possible (source:
//! `_eval_nodes_topo`, which considers node counts only).

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_model::shape::request::flags::{CONSOLIDATE_SEGMENTS, SPREAD_SEGMENTS};
use flurm_model::{Annotation, Cluster, JobSpec};

use crate::NodeView;
use crate::backfill::timeline::Placed;
use crate::select::demand::Demand;
use crate::select::place::{place_anywhere, units_at};

/// Nodes grouped by `(true, switch)`, or `(false, node)` if they have no switch.
type Groups = BTreeMap<(bool, usize), Vec<usize>>;

/// Places a job by the switches of its nodes; each placement comes with its node's position.
pub(crate) fn place(demand: &Demand, nodes: &[NodeView], candidates: &[usize]) -> Option<Placed> {
    let has_room = |at: &usize| units_at(demand, nodes, *at) > 0;
    let open: Vec<usize> = candidates.iter().copied().filter(has_room).collect();
    if demand.segment > 0 {
        let Some(level) = demand.segments_level else {
            return place_segments(demand, nodes, &open);
        };
        let mut blocks: Vec<Vec<usize>> = groups(nodes, &open, level).into_values().collect();
        blocks.sort_by_key(Vec::len);
        return blocks.iter().find_map(|block| place_segments(demand, nodes, block));
    }
    let levels = open.iter().map(|at| nodes[*at].way_up.len()).max().unwrap_or(0).max(1);
    for level in 0..levels {
        let mut groups: Vec<Vec<usize>> = groups(nodes, &open, level).into_values().collect();
        let lightest = |group: &Vec<usize>| group.iter().map(|at| nodes[*at].weight).min();
        groups.sort_by_key(|group| (lightest(group), group.len()));
        for group in &groups {
            let Some(placed) = place_anywhere(demand, nodes, group) else { continue };
            if level == 0 {
                return Some(placed);
            }
            let gathered = gather(demand, nodes, group).unwrap_or(placed);
            let count = groups_of(nodes, &gathered);
            let most = demand.switches_max.into_iter().chain(demand.blocks_max).min();
            let is_ignored = flurm_base::planted::is("sched_ignores_switch_counts");
            if is_ignored || most.is_none_or(|most| count <= most as usize) {
                return Some(gathered);
            }
        }
    }
    None
}

/// Places segments, each within one block, on as few blocks as possible. The last block is the
/// tightest that fits the remainder.
fn place_segments(demand: &Demand, nodes: &[NodeView], open: &[usize]) -> Option<Placed> {
    let size = demand.segment as usize;
    let per_block = if demand.spreads_segments { 1 } else { usize::MAX };
    let mut blocks: Vec<Vec<usize>> = groups(nodes, open, 0).into_values().collect();
    blocks.iter_mut().for_each(|block| {
        block.sort_by_key(|at| (Reverse(units_at(demand, nodes, *at)), nodes[*at].weight, *at));
    });
    let (mut left, mut taken) = (demand.nodes_min as usize / size, Vec::new());
    // Required nodes decide the first segments.
    let is_required = |at: &usize| demand.required.contains(&nodes[*at].name);
    for block in &mut blocks {
        let segments = block.iter().copied().filter(is_required).count().div_ceil(size);
        if segments > per_block.min(block.len() / size) {
            return None;
        }
        left = left.checked_sub(segments)?;
        block.sort_by_key(|at| !is_required(at));
        taken.extend(block.drain(..segments * size));
        if segments == per_block {
            block.clear();
        }
    }
    while left > 0 {
        let sizes = blocks
            .iter()
            .enumerate()
            .map(|(at, one)| ((one.len() / size).min(per_block), one.len(), at));
        let tightest = sizes.clone().filter(|(segments, ..)| *segments >= left).min();
        let largest = || sizes.max_by_key(|(segments, len, at)| (*segments, Reverse((*len, *at))));
        let (segments, _, at) = tightest.or_else(largest).filter(|found| found.0 > 0)?;
        let part = segments.min(left);
        taken.extend(blocks.swap_remove(at).into_iter().take(part * size));
        left -= part;
    }
    taken.sort_by_key(|at| (nodes[*at].weight, *at));
    place_anywhere(demand, nodes, &taken)
}

/// Adds the lowest level whose blocks are large enough to a request with `--consolidate-segments`.
pub(crate) fn with_block_level(cluster: &Cluster, spec: &Arc<JobSpec>) -> Arc<JobSpec> {
    let (topology, requests, mut spec) =
        (&cluster.settings().topology, &spec.requests, Arc::clone(spec));
    if requests.bitflags & CONSOLIDATE_SEGMENTS == 0
        || requests.segment == 0
        || topology.block_size == 0
    {
        return spec;
    }
    let nodes = match requests.bitflags & SPREAD_SEGMENTS {
        0 => spec.size.nodes_min,
        _ => {
            (spec.size.nodes_min / u32::from(requests.segment)).saturating_mul(topology.block_size)
        }
    };
    let mut sizes = BTreeMap::new();
    for way in topology.ways_up_where(|_| true).values() {
        way.iter().copied().enumerate().for_each(|block| *sizes.entry(block).or_insert(0) += 1);
    }
    let level =
        sizes.iter().find(|(_, size)| **size >= nodes).map(|((level, _), _)| level.to_string());
    Arc::make_mut(&mut spec).requests.annotate(Annotation::BlockLevel, level.as_deref());
    spec
}

/// Returns `demands` without the `--switches` limit.
pub(crate) fn anywhere(demands: &[Demand]) -> Cow<'_, [Demand]> {
    if demands.iter().all(|demand| demand.switches_max.is_none()) {
        return Cow::Borrowed(demands);
    }
    let mut open = demands.to_vec();
    open.iter_mut().for_each(|demand| demand.switches_max = None);
    Cow::Owned(open)
}

/// Groups nodes by their switch at `level`. A node without a switch forms its own group.
fn groups(nodes: &[NodeView], some: &[usize], level: usize) -> Groups {
    let mut groups = Groups::new();
    for at in some {
        let way = &nodes[*at].way_up;
        let switch = way.get(level).map(|switch| (true, usize::from(*switch)));
        let key = match (switch, level) {
            (Some(key), _) => key,
            (None, 0) => (false, *at),
            // Its root switch was tried at a lower level.
            (None, _) => continue,
        };
        groups.entry(key).or_default().push(*at);
    }
    groups
}

/// Number of leaf switches that a placement spans.
fn groups_of(nodes: &[NodeView], placed: &Placed) -> usize {
    let leaves: BTreeSet<_> = placed.iter().map(|(at, _)| nodes[*at].way_up.first()).collect();
    leaves.len()
}

/// Places a job on few leaf switches: the largest first, then the tightest that fits the remainder.
fn gather(demand: &Demand, nodes: &[NodeView], group: &[usize]) -> Option<Placed> {
    let mut leaves: Vec<Vec<usize>> = groups(nodes, group, 0).into_values().collect();
    let requires =
        |leaf: &Vec<usize>| leaf.iter().any(|at| demand.required.contains(&nodes[*at].name));
    let (named, others): (Vec<_>, Vec<_>) = leaves.drain(..).partition(requires);
    let mut taken: Vec<usize> = named.into_iter().flatten().collect();
    let mut leaves = others;
    let units = |some: &[usize]| -> u64 {
        some.iter().map(|at| u64::from(units_at(demand, nodes, *at))).sum()
    };
    loop {
        if !taken.is_empty() {
            let mut in_order = taken.clone();
            in_order.sort_by_key(|at| (nodes[*at].weight, *at));
            if let Some(placed) = place_anywhere(demand, nodes, &in_order) {
                return Some(placed);
            }
        }
        let units_left = u64::from(demand.units).saturating_sub(units(&taken));
        let nodes_left = (demand.nodes_min as usize).saturating_sub(taken.len());
        let suffices = |leaf: &Vec<usize>| leaf.len() >= nodes_left && units(leaf) >= units_left;
        let tightest = leaves.iter().enumerate().filter(|(_, leaf)| suffices(leaf));
        let tightest = tightest.min_by_key(|(at, leaf)| (leaf.len(), *at));
        let largest = || {
            let sizes = leaves.iter().enumerate();
            sizes.min_by_key(|(at, leaf)| (Reverse(leaf.len()), Reverse(units(leaf)), *at))
        };
        let next = tightest.or_else(largest)?.0;
        taken.extend(leaves.remove(next));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flurm_base::Span;

    use crate::test_support::{NOW, add_job, cluster, line};
    use crate::{Snapshot, TopologyPolicy};

    /// Single-CPU nodes, `leaves[i]` on leaf switch `i`, under one root.
    fn connected(leaves: &[usize]) -> Snapshot {
        let count = leaves.iter().sum();
        let mut snapshot = cluster(&vec![1; count]);
        let top = u16::try_from(leaves.len()).unwrap();
        let switches = leaves.iter().enumerate().flat_map(|(leaf, count)| vec![leaf; *count]);
        for (node, leaf) in snapshot.nodes.iter_mut().zip(switches) {
            node.way_up = Arc::from([u16::try_from(leaf).unwrap(), top]);
        }
        snapshot.near = TopologyPolicy {
            connected: true,
            optional: false,
            wait_max: Span::secs(300),
            ..TopologyPolicy::default()
        };
        snapshot
    }

    fn asks(snapshot: &mut Snapshot, nodes: u32, switches: Option<(u32, Option<u32>)>) {
        add_job(snapshot, nodes, |_, spec| {
            spec.size.nodes_min = nodes;
            spec.requests.switches = switches;
        });
    }

    #[test]
    fn a_job_takes_the_switch_that_it_uses_up_the_most() {
        let mut snapshot = connected(&[4, 2, 3]);
        asks(&mut snapshot, 2, None);
        asks(&mut snapshot, 3, None);
        assert_eq!(line(&snapshot), "1=n5:1 n6:1, 2=n7:1 n8:1 n9:1");
    }

    #[test]
    fn a_job_that_fits_no_switch_takes_as_few_as_suffice() {
        let mut snapshot = connected(&[2, 2, 4, 1]);
        asks(&mut snapshot, 5, None);
        assert_eq!(line(&snapshot), "1=n5:1 n6:1 n7:1 n8:1 n9:1", "the largest and the tightest");
    }

    #[test]
    fn a_job_waits_some_time_for_fewer_switches() {
        let mut snapshot = connected(&[2, 2]);
        asks(&mut snapshot, 3, Some((1, Some(60))));
        assert_eq!(line(&snapshot), "1=Resources");
        let plan = crate::plan(&snapshot);
        assert_eq!(plan.again_at, Some(NOW + Span::secs(60)));
        snapshot.now = NOW + Span::secs(60);
        assert_eq!(line(&snapshot), "1=n1:1 n2:1 n3:1");
    }

    #[test]
    fn segments_stay_within_blocks() {
        let mut snapshot = connected(&[3, 2, 3, 4]);
        snapshot.near.block_size = 4;
        for (nodes, segment) in [(6, 2), (4, 2), (3, 3)] {
            add_job(&mut snapshot, nodes, |_, spec| {
                spec.size.nodes_min = nodes;
                spec.requests.segment = segment;
            });
        }
        // Job 1 fills the blocks of four and two. Job 2 takes a segment in each other block, which
        // leaves two isolated nodes.
        assert_eq!(
            line(&snapshot),
            "1=n4:1 n5:1 n9:1 n10:1 n11:1 n12:1, 2=n1:1 n2:1 n6:1 n7:1, 3=Resources"
        );
    }

    #[test]
    fn nodes_without_a_common_switch_are_not_given_together() {
        let mut snapshot = connected(&[2, 2]);
        for at in 2..4 {
            snapshot.nodes[at].way_up = Arc::from([1]);
        }
        asks(&mut snapshot, 3, None);
        asks(&mut snapshot, 2, None);
        assert_eq!(line(&snapshot), "1=BadConstraints, 2=n1:1 n2:1");
        snapshot.near.optional = true;
        assert_eq!(line(&snapshot), "1=n1:1 n2:1 n3:1, 2=Resources");
    }
}
