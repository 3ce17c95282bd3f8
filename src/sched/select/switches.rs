//! Topology constraints (`topology/tree`, `topology/block`) on a job's placement. The nodes are
//! chosen by [`flurm_model::shape::allocation`].

use std::borrow::Cow;
use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_model::shape::allocation::Locality;
use flurm_model::shape::request::flags::{CONSOLIDATE_SEGMENTS, SPREAD_SEGMENTS};
use flurm_model::{Fabric, Fabrics, JobSpec, NodeName, Switch, Topology};

use crate::backfill::timeline::Placed;
use crate::select::demand::Demand;
use crate::select::place::place_anywhere;
use crate::{NodeView, Snapshot};

/// A job's topology, and its options there.
#[derive(Clone, Debug)]
pub(crate) struct Near {
    fabric: Arc<Fabric>,
    /// The position of `fabric` among the cluster's.
    number: usize,
    /// `--segment`; 0 for none.
    pub(crate) segment: u32,
    /// The job's flags for segments.
    flags: u64,
    /// It shares no base block (`--exclusive=topo`).
    is_exclusive: bool,
    /// See [`Locality::group`]. It is set only within a placement.
    pub(super) group: Vec<u32>,
}

impl Near {
    /// Whether the topology consists of blocks, rings or tori, where a job waits for nodes that are close enough.
    pub(crate) fn is_strict(&self) -> bool {
        self.fabric.has_blocks() || self.fabric.groups().is_some()
    }

    /// `None` in a flat topology.
    pub(crate) fn of(fabrics: &Fabrics, spec: &JobSpec, partition: &str) -> Option<Self> {
        let fabric = fabrics.of_partition(partition)?;
        Some(Self {
            fabric: Arc::clone(fabric),
            number: fabrics.all().position(|other| Arc::ptr_eq(other, fabric))?,
            segment: if fabric.has_blocks() || fabric.groups().is_some() {
                spec.requests.segment.into()
            } else {
                0
            },
            flags: spec.requests.bitflags & (SPREAD_SEGMENTS | CONSOLIDATE_SEGMENTS),
            is_exclusive: fabrics.exclusive_for(spec, partition).is_some(),
            group: Vec::new(),
        })
    }

    /// The candidates that the job may use: with `--exclusive=topo`, those in base blocks without a job.
    pub(crate) fn open_among(&self, nodes: &[NodeView], candidates: &[usize]) -> Vec<usize> {
        let fabric = &self.fabric;
        // A snapshot leaves out only full nodes.
        let is_idle = |index: &u32| position(nodes, *index).is_some_and(|at| nodes[at].jobs == 0);
        let mut known = BTreeMap::new();
        let mut is_in_idle_block = |at: usize| {
            let Some(leaf) = fabric.leaf_of(nodes[at].index) else { return false };
            *known.entry(leaf).or_insert_with(|| fabric.nodes_of(leaf).iter().all(is_idle))
        };
        candidates
            .iter()
            .copied()
            .filter(|at| !self.is_exclusive || is_in_idle_block(*at))
            .collect()
    }

    /// Why the topology has no place for `demand`, however many nodes are free.
    pub(crate) fn misfit(&self, demand: &Demand) -> Option<String> {
        let (count, segment) = (demand.nodes_min, self.segment);
        let is_split = (1..count).contains(&segment);
        let is_partly_named = (1..count as usize).contains(&demand.required.len());
        if is_split && (is_partly_named || !count.is_multiple_of(segment)) {
            return Some(format!("the job's nodes cannot be divided into segments of {segment}"));
        }
        let (groups, size) = (self.fabric.groups()?, if is_split { segment } else { count });
        match groups.is_ring() {
            true => {
                is_partly_named.then(|| "a job in a ring names all of its nodes, or none".into())
            }
            false => {
                let text = || format!("no placement of a torus has a node count of {size}");
                groups.of_size(size as usize).is_empty().then(text)
            }
        }
    }

    pub(crate) fn locality(&self) -> Locality<'_> {
        let mut locality = Locality::new(&self.fabric);
        locality.segment = self.segment;
        locality.spreads_segments = self.flags & SPREAD_SEGMENTS != 0;
        locality.consolidates_segments = self.flags & CONSOLIDATE_SEGMENTS != 0;
        locality.group = &self.group;
        locality
    }

    const fn key(&self) -> (usize, u32, u64, bool) {
        (self.number, self.segment, self.flags, self.is_exclusive)
    }
}

impl PartialEq for Near {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Near {}

impl PartialOrd for Near {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Near {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

/// Places a job by its topology; each placement comes with its node's position.
pub(crate) fn place(
    (demand, near): (&Demand, &Near),
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Placed> {
    if let Some(groups) = near.fabric.groups() {
        return super::groups::place((demand, near), (&near.fabric, groups), nodes, candidates);
    }
    let placed = if near.is_strict() && !demand.tasks_on.is_empty() {
        None
    } else if near.is_exclusive && !demand.is_test {
        place_in_idle_blocks(demand, near, nodes, candidates)
    } else {
        place_on_few_leaves(demand, &near.fabric, nodes, candidates)
    };
    placed.or_else(|| place_outside(demand, &near.fabric, nodes, candidates))
}

/// The position of the node with this index, unless the snapshot leaves it out.
pub(crate) fn position(nodes: &[NodeView], index: u32) -> Option<usize> {
    nodes.binary_search_by_key(&index, |node| node.index).ok()
}

/// Places a job in base blocks without another. Its first share names their nodes.
fn place_in_idle_blocks(
    demand: &Demand,
    near: &Near,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Placed> {
    let mut placed = place_anywhere(demand, nodes, &near.open_among(nodes, candidates))?;
    let closed = near.fabric.whole_leaves(placed.iter().map(|(at, _)| nodes[*at].index));
    placed.first_mut()?.1.closes =
        closed.into_iter().filter_map(|it| position(nodes, it)).collect();
    Some(placed)
}

/// Applies `--switches`. A job with a range of nodes gives up nodes for it.
fn place_on_few_leaves(
    demand: &Demand,
    fabric: &Fabric,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Placed> {
    let most =
        demand.switches_max.filter(|_| !flurm_base::planted::is("sched_ignores_switch_counts"));
    let Some(most) = most else { return place_anywhere(demand, nodes, candidates) };
    let mut demand = Cow::Borrowed(demand);
    loop {
        let placed = place_anywhere(&demand, nodes, candidates)?;
        let mut leaves = BTreeMap::<Option<usize>, u32>::new();
        placed
            .iter()
            .for_each(|(at, _)| *leaves.entry(fabric.leaf_of(nodes[*at].index)).or_default() += 1);
        if leaves.len() <= most as usize {
            return Some(placed);
        }
        let mut sizes: Vec<u32> = leaves.into_values().collect();
        sizes.sort_unstable_by_key(|size| Reverse(*size));
        let fewer = sizes.iter().take(most as usize).sum::<u32>().max(demand.nodes_min);
        if fewer >= demand.nodes_wanted {
            return None;
        }
        demand.to_mut().nodes_wanted = fewer;
    }
}

/// Places a job on one of the nodes that the topology does not connect.
fn place_outside(
    demand: &Demand,
    fabric: &Fabric,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Placed> {
    let is_outside = |at: &usize| fabric.leaf_of(nodes[*at].index).is_none();
    let outside: Vec<usize> = candidates.iter().copied().filter(is_outside).collect();
    if outside.is_empty() || demand.nodes_min > 1 {
        return None;
    }
    let mut single = demand.clone();
    (single.near, single.nodes_wanted, single.nodes_max) = (None, 1, 1);
    place_anywhere(&single, nodes, &outside)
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

impl Snapshot {
    /// The topologies, if there are any. A snapshot that was not taken of a cluster has the one
    /// that [`NodeView::way_up`] describes.
    pub(crate) fn fabrics(&self) -> Option<Arc<Fabrics>> {
        if !self.near.connected {
            return None;
        }
        let kept = self.nodes.first()?.room.as_ref().and_then(|room| room.fabrics.clone());
        Some(kept.unwrap_or_else(|| Arc::new(Fabrics::single(self.described_fabric()))))
    }

    fn described_fabric(&self) -> Fabric {
        let mut topology = Topology { block_size: self.near.block_size, ..Topology::default() };
        for node in &self.nodes {
            let mut way = node.way_up.to_vec();
            way.dedup();
            for (level, at) in (0..).zip(&way) {
                let at = usize::from(*at);
                topology.switches.resize(topology.switches.len().max(at + 1), Switch::default());
                let switch = &mut topology.switches[at];
                switch.level = switch.level.max(level);
                switch.parent = way.get(usize::from(level) + 1).copied();
                switch.nodes.extend((level == 0).then(|| node.name.clone()));
            }
        }
        let indexes: BTreeMap<&NodeName, u32> =
            self.nodes.iter().map(|it| (&it.name, it.index)).collect();
        Fabric::new(&topology, |name| indexes.get(&NodeName::from(name)).copied())
    }
}
