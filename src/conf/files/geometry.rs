//! Rings and tori: topologies in which a job gets a group of adjacent nodes (topology.yaml(5)).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::diagnostic::{Place, Report};
use crate::files::switches::Declared;
use crate::files::topology::hosts;
use crate::syntax::yaml::{self, Entries, Node, name, number};

/// Most nodes of a ring, as in Slurm.
const RING_NODES_MAX: usize = 16;
/// Most cells of a topology's tori, and most cells of all their anchored placements. A search for
/// a job reads those of its size.
const CELLS_MAX: usize = 2_000_000;

/// Sizes or coordinates along x, y and z.
pub type Axes = [u16; 3];

/// The structure of a topology. Stored: append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Geometry {
    /// `topology/ring`: each ring's name, and its nodes in order.
    Rings(Vec<(String, Vec<String>)>),
    /// `topology/torus3d`.
    Tori(Vec<Torus>),
}

/// A three-dimensional torus. Stored: append fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Torus {
    /// Its name.
    pub name: String,
    /// Its size.
    pub dims: Axes,
    /// The node of each cell; x varies fastest.
    pub cells: Vec<Option<String>>,
    /// The shapes that jobs may get, smallest first.
    pub placements: Vec<TorusPlacement>,
}

/// A box that recurs in a torus. Stored: append fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TorusPlacement {
    /// Its size.
    pub dims: Axes,
    /// `anchor_seed`: the corner of the first box.
    pub seed: Axes,
    /// `anchor_spacing`: the distance to the next.
    pub spacing: Axes,
}

fn volume(dims: Axes) -> usize {
    dims.into_iter().map(usize::from).product()
}

impl Geometry {
    /// The name and the nodes of each ring or torus.
    pub fn units(&self) -> Vec<(&str, Vec<&str>)> {
        match self {
            Self::Rings(rings) => {
                rings.iter().map(|it| (&*it.0, it.1.iter().map(String::as_str).collect())).collect()
            }
            Self::Tori(tori) => tori.iter().map(|it| (&*it.name, it.nodes().collect())).collect(),
        }
    }
}

impl Torus {
    /// The coordinates of the cell at this position in `cells`.
    pub fn coordinates(&self, cell: usize) -> [usize; 3] {
        let [x, y, _] = self.dims.map(usize::from);
        [cell % x, cell / x % y, cell / x / y]
    }

    /// Its nodes, in the order of the cells.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().filter_map(Option::as_deref)
    }

    /// The corners of a placement's boxes; z varies fastest.
    pub fn anchors(&self, placement: &TorusPlacement) -> Vec<Axes> {
        let [xs, ys, zs] = [0, 1, 2].map(|axis| {
            let (size, seed) = (u32::from(self.dims[axis]), placement.seed[axis]);
            let next = |at: &u16| {
                let next = (u32::from(*at) + u32::from(placement.spacing[axis])) % size;
                u16::try_from(next).ok().filter(|next| *next != seed)
            };
            Vec::from_iter(std::iter::successors(Some(seed), next))
        });
        let planes = xs.iter().flat_map(|x| ys.iter().map(move |y| (*x, *y)));
        planes.flat_map(|(x, y)| zs.iter().map(move |z| [x, y, *z])).collect()
    }

    /// The positions in `cells` of a box, which wraps around; x varies fastest.
    pub fn cells_of(&self, corner: Axes, dims: Axes) -> impl Iterator<Item = usize> + use<> {
        let [size, corner, dims] = [self.dims, corner, dims].map(|it| it.map(usize::from));
        (0..dims.iter().product()).map(move |nth: usize| {
            let offset = [nth % dims[0], nth / dims[0] % dims[1], nth / dims[0] / dims[1]];
            let [x, y, z] = [0, 1, 2].map(|axis| (corner[axis] + offset[axis]) % size[axis]);
            x + size[0] * (y + size[1] * z)
        })
    }
}

/// Validates the rings of topology.yaml or topology.conf. `key` names a ring there.
pub(crate) fn rings(declared: Vec<Declared>, key: &str, report: &mut Report) -> Geometry {
    let mut names = BTreeSet::new();
    for Declared { conf, place, .. } in &declared {
        let fault = if !names.insert(&conf.name) {
            "is defined twice".to_owned()
        } else if conf.nodes.len() > RING_NODES_MAX {
            format!("has more than {RING_NODES_MAX} nodes")
        } else if BTreeSet::from_iter(&conf.nodes).len() < conf.nodes.len() {
            "has a node twice".to_owned()
        } else {
            continue;
        };
        report.error(place, Some(key), format!("{} {fault}", conf.name));
    }
    Geometry::Rings(declared.into_iter().map(|it| (it.conf.name, it.conf.nodes)).collect())
}

/// Reads the value of `torus3d`.
pub(crate) fn tori(node: &Node, report: &mut Report) -> Geometry {
    let entries = node.entries(&["toruses"], report);
    let (mut tori, mut room) = (Vec::<Torus>::new(), CELLS_MAX);
    let (mut names, mut nodes) = (BTreeSet::new(), BTreeSet::new());
    for item in yaml::required_items(node, &entries, "toruses", report) {
        let Some(torus) = torus(item, &mut room, report) else { break };
        if !names.insert(torus.name.clone()) {
            report.error(&item.place, Some("name"), format!("{} is defined twice", torus.name));
        } else if let Some(node) = torus.nodes().find(|node| !nodes.insert((*node).to_owned())) {
            report.error(&item.place, Some("nodes"), format!("{node} is in two cells"));
        }
        tori.push(torus);
    }
    Geometry::Tori(tori)
}

/// `room` is what remains of [`CELLS_MAX`].
fn torus(item: &Node, room: &mut usize, report: &mut Report) -> Option<Torus> {
    let entries = item.entries(&["name", "dims", "nodes", "regions", "placements"], report);
    let name = name(&entries, "name", &item.place, report)?;
    let dims = axes(&entries, "dims", report);
    let mut spend = |cells: usize, report: &mut Report| {
        let text = || format!("the tori and their placements have more than {CELLS_MAX} cells");
        let left = room.checked_sub(cells);
        left.map(|left| *room = left).or_else(|| fail(&item.place, "dims", &text(), report))
    };
    if volume(dims) == 0 {
        return fail(&item.place, "dims", "needs x, y and z above 0", report);
    }
    spend(volume(dims), report)?;
    let mut torus = Torus { name, dims, cells: vec![None; volume(dims)], placements: Vec::new() };
    let regions = entries.get("regions").map(|it| it.items("regions", report)).unwrap_or_default();
    if entries.get("nodes").and_then(|it| it.text()).is_some_and(|it| !it.is_empty()) {
        if !regions.is_empty() {
            return fail(&item.place, "nodes", "cannot be combined with regions", report);
        }
        fill(&mut torus, ([0; 3], dims), &entries, &item.place, report)?;
    }
    for region in regions {
        let entries = region.entries(&["anchor", "dims", "nodes"], report);
        let cuboid = (axes(&entries, "anchor", report), axes(&entries, "dims", report));
        fill(&mut torus, cuboid, &entries, &region.place, report)?;
    }
    let items = entries.get("placements").map(|it| it.items("placements", report));
    for item in items.unwrap_or_default() {
        let placement = placement(item, dims, report)?;
        spend(torus.anchors(&placement).len().saturating_mul(volume(placement.dims)), report)?;
        torus.placements.push(placement);
    }
    torus.placements.sort_by_key(|it| volume(it.dims));
    Some(torus)
}

/// Puts the `nodes` of `entries` into a box.
fn fill(
    torus: &mut Torus,
    (corner, dims): (Axes, Axes),
    entries: &Entries<'_>,
    place: &Place,
    report: &mut Report,
) -> Option<()> {
    let end = |axis: usize| u32::from(corner[axis]) + u32::from(dims[axis]);
    if (0..3).any(|axis| end(axis) > torus.dims[axis].into()) {
        return fail(place, "dims", "exceeds the torus", report);
    }
    let text = entries.get("nodes").and_then(|it| it.text()).unwrap_or_default();
    let nodes = hosts(text, "nodes", place, report);
    if nodes.is_empty() || nodes.len() != volume(dims) {
        let text = format!("has {} nodes for {} cells", nodes.len(), volume(dims));
        return fail(place, "nodes", &text, report);
    }
    for (cell, node) in torus.cells_of(corner, dims).zip(nodes) {
        if torus.cells[cell].replace(node).is_some() {
            return fail(place, "regions", "overlap", report);
        }
    }
    Some(())
}

fn placement(item: &Node, torus: Axes, report: &mut Report) -> Option<TorusPlacement> {
    let keys = ["dims", "anchor_seed", "anchor_spacing"];
    let entries = item.entries(&keys, report);
    let [dims, seed, spacing] = keys.map(|key| axes(&entries, key, report));
    let spacing = [0, 1, 2].map(|axis| if spacing[axis] == 0 { dims[axis] } else { spacing[axis] });
    let fits = |axis: usize| {
        (1..=torus[axis]).contains(&dims[axis])
            && seed[axis] < torus[axis]
            && spacing[axis] <= torus[axis]
    };
    match (0..3).all(fits) {
        true => Some(TorusPlacement { dims, seed, spacing }),
        false => {
            let text = "dims must be above 0, and dims and the anchors within the torus";
            fail(&item.place, "placements", text, report)
        }
    }
}

/// Reads `{x: …, y: …, z: …}`. What is missing is 0.
fn axes(entries: &Entries<'_>, key: &str, report: &mut Report) -> Axes {
    let Some(node) = entries.get(key) else { return [0; 3] };
    let (keys, place) = (["x", "y", "z"], &node.place);
    let own = node.entries(&keys, report);
    keys.map(|key| if own.contains_key(key) { number(&own, key, place, report) } else { 0 })
}

fn fail<T>(place: &Place, key: &str, text: &str, report: &mut Report) -> Option<T> {
    report.error(place, Some(key), text);
    None
}
