//! The groups of nodes that a job may get in a ring or a torus.

use std::collections::BTreeMap;

use flurm_conf::Geometry;

use super::step_order::Cell;

/// Adjacent nodes of one ring or torus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeGroup {
    /// The position of the ring or torus.
    pub unit: usize,
    /// The position of the placement in the torus; 0 in a ring.
    pub placement: usize,
    /// The nodes' indexes.
    pub nodes: Vec<u32>,
}

/// All groups of a topology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeGroups {
    is_ring: bool,
    by_size: BTreeMap<usize, Vec<NodeGroup>>,
    /// By the node's index.
    cells: BTreeMap<u32, Cell>,
}

impl NodeGroups {
    pub(super) fn new(geometry: &Geometry, index_of: impl Fn(&str) -> Option<u32>) -> Self {
        let mut all = Self::default();
        let mut add = |unit, placement, nodes: Vec<u32>| {
            all.by_size.entry(nodes.len()).or_default().push(NodeGroup { unit, placement, nodes });
        };
        if let Geometry::Tori(tori) = geometry {
            for (unit, torus) in tori.iter().enumerate() {
                let cells = Vec::from_iter(torus.cells.iter().map(|it| index_of(it.as_deref()?)));
                let size = torus.dims.map(usize::from);
                for (nth, node) in cells.iter().enumerate() {
                    let at = torus.coordinates(nth);
                    all.cells.extend(node.map(|node| (node, Cell { at, size })));
                }
                for (at, placement) in torus.placements.iter().enumerate() {
                    let nodes = |corner| {
                        torus.cells_of(corner, placement.dims).map(|it| cells[it]).collect()
                    };
                    torus
                        .anchors(placement)
                        .into_iter()
                        .filter_map(nodes)
                        .for_each(|it| add(unit, at, it));
                }
            }
            return all;
        }
        for (unit, (_, names)) in geometry.units().into_iter().enumerate() {
            let ring = Vec::from_iter(names.into_iter().filter_map(&index_of));
            for (x, node) in ring.iter().enumerate() {
                all.cells.entry(*node).or_insert(Cell { at: [x, 0, 0], size: [ring.len(), 1, 1] });
            }
            for (size, start) in
                (1..=ring.len()).flat_map(|it| (0..ring.len()).map(move |at| (it, at)))
            {
                add(unit, 0, ring.iter().cycle().skip(start).take(size).copied().collect());
            }
        }
        Self { is_ring: true, ..all }
    }

    pub(super) fn cell_of(&self, node: u32) -> Option<Cell> {
        self.cells.get(&node).copied()
    }

    /// Whether they are arcs of rings. A job has at most one in each ring.
    pub const fn is_ring(&self) -> bool {
        self.is_ring
    }

    /// The groups of `size` nodes, in the order of the configuration.
    pub fn of_size(&self, size: usize) -> &[NodeGroup] {
        self.by_size.get(&size).map_or(&[], Vec::as_slice)
    }

    /// The groups of the next placement of a torus that is larger than `size`.
    pub fn next_larger(&self, unit: usize, size: usize) -> impl Iterator<Item = &NodeGroup> {
        let larger = self.by_size.range(size + 1..).flat_map(|(_, groups)| groups);
        let mut own = larger.filter(move |it| !self.is_ring && it.unit == unit).peekable();
        let placement = own.peek().map(|first| first.placement);
        own.take_while(move |it| Some(it.placement) == placement)
    }
}
