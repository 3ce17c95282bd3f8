//! The order in which steps take the nodes of a ring or a torus, or of a flat topology that sorts by name.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::natural;

use crate::{Cluster, Node};

/// The coordinates of a node, and the size of its torus. A ring is a torus with one axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cell {
    pub(super) at: [usize; 3],
    pub(super) size: [usize; 3],
}

/// The first coordinate of the shortest arc that covers `used`, on an axis that wraps around.
fn arc_start(used: &BTreeSet<usize>, size: usize) -> usize {
    let before = used.last().into_iter().chain(used);
    let gaps = used.iter().zip(before).map(|(at, before)| ((at + size - before - 1) % size, *at));
    gaps.min_by_key(|(gap, _)| std::cmp::Reverse(*gap)).map_or(0, |(_, at)| at)
}

/// Like [`arc_start`] for a torus, where Slurm wraps around only if `used` has wide gaps.
fn box_start(used: &BTreeSet<usize>, size: usize) -> usize {
    match used.first().zip(used.last()) {
        Some((first, last)) if 2 * (last - first) < size + used.len() => *first,
        _ => arc_start(used, size),
    }
}

/// Interleaves the bits of the coordinates, so that nodes with close numbers are close in the torus.
fn z_order(at: [usize; 3]) -> u64 {
    let bit = |nth: usize| ((at[nth % 3] as u64 >> (nth / 3)) & 1) << nth;
    (0..48).map(bit).sum()
}

impl Cluster {
    /// The position of each of a job's nodes within its leaf (`topology_p_get_rank`). `None` if the
    /// partition's topology has no such order.
    pub(crate) fn step_positions<'a>(
        &self,
        partition: &str,
        nodes: impl Iterator<Item = &'a Node> + Clone,
    ) -> Option<Vec<u64>> {
        let Some(fabric) = self.fabrics().of_partition(partition) else {
            let topology = self.partition_topology(partition);
            self.setting_details.name_ordered_topologies.get(topology.unwrap_or_default())?;
            let mut names = Vec::from_iter(nodes.clone().map(|node| node.conf.name.as_str()));
            names.sort_by(|one, other| natural::order(one, other));
            let positions: BTreeMap<&str, u64> = names.into_iter().zip(0..).collect();
            return Some(nodes.map(|node| positions[node.conf.name.as_str()]).collect());
        };
        let groups = fabric.groups()?;
        let cell = |node: &Node| Some((fabric.leaf_of(node.index)?, groups.cell_of(node.index)?));
        let mut used = BTreeMap::<(usize, usize, usize), BTreeSet<usize>>::new();
        for (leaf, Cell { at, size }) in nodes.clone().filter_map(cell) {
            (0..3).for_each(|axis| {
                _ = used.entry((leaf, axis, size[axis])).or_default().insert(at[axis])
            });
        }
        let start = if groups.is_ring() { arc_start } else { box_start };
        let starts: BTreeMap<_, _> =
            used.iter().map(|(key, all)| (*key, start(all, key.2))).collect();
        let position = |(leaf, Cell { at, size }): (usize, Cell)| {
            z_order([0, 1, 2].map(|axis| {
                (at[axis] + size[axis] - starts[&(leaf, axis, size[axis])]) % size[axis]
            }))
        };
        Some(nodes.map(|node| cell(node).map_or(0, position)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arc_starts_after_its_longest_gap() {
        for (used, start) in
            [(&[1, 2][..], 1), (&[0, 5], 5), (&[0, 1, 4, 5], 4), (&[0, 3], 0), (&[4], 4)]
        {
            assert_eq!(arc_start(&used.iter().copied().collect(), 6), start, "{used:?}");
        }
    }

    #[test]
    fn a_box_wraps_around_only_across_a_wide_gap() {
        for (used, size, start) in [([0, 2], 3, 0), ([0, 3], 4, 3), ([0, 5], 6, 5)] {
            assert_eq!(box_start(&used.into(), size), start, "{used:?} of {size}");
        }
    }

    #[test]
    fn each_box_of_two_by_two_has_consecutive_numbers() {
        let row = |y| [0, 1, 2, 3].map(|x| z_order([x, y, 0]));
        assert_eq!([row(0), row(1)], [[0, 1, 8, 9], [2, 3, 10, 11]]);
    }
}
