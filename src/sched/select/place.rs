//! Places one job: narrows the nodes by features and topology, and allocates among them by
//! [`flurm_model::shape::allocation`].

use std::collections::BTreeSet;
use std::ops::Deref;

use flurm_model::shape::allocation::{
    Grant, NodeCounts, Strategy, allocate_near, select_nodes_near,
};
use flurm_model::{Chosen, GresGrant, GresHeld, Placement};

use crate::NodeView;
use crate::backfill::timeline::Placed;
use crate::select::demand::Demand;

/// A placement with the cores and devices that were selected for it.
#[derive(Clone, Debug)]
pub(crate) struct Share {
    pub(crate) placement: Placement,
    /// Has no cores if they are unknown or oversubscribed.
    pub(crate) chosen: Chosen,
    /// The number of cores.
    pub(crate) cores: usize,
    /// The positions of the nodes that the job closes to others, beyond its resources.
    pub(crate) closes: Vec<usize>,
}

impl Deref for Share {
    type Target = Placement;

    fn deref(&self) -> &Placement {
        &self.placement
    }
}

/// Places a job on a subset of `candidates`, which are sorted by weight. Returns placements with
/// their node indices, or `None` if it does not fit.
pub(crate) fn place(demand: &Demand, nodes: &[NodeView], candidates: &[usize]) -> Option<Placed> {
    match &demand.filter {
        Some(filter) => filter.place(demand, nodes, candidates),
        None => place_unfiltered(demand, nodes, candidates),
    }
}

/// Like [`place`], without the caps of the demand's filter.
pub(super) fn place_unfiltered(
    demand: &Demand,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Placed> {
    if !demand.node_counts.is_empty() {
        return place_listed(demand, nodes, candidates);
    }
    if demand.from_end
        && let Some(placed) = place_on_last(demand, nodes, candidates)
    {
        return Some(placed);
    }
    match &demand.near {
        Some(near) => crate::select::switches::place((demand, near), nodes, candidates),
        None => place_anywhere(demand, nodes, candidates),
    }
}

/// Places a job on the largest of its listed node counts that fits.
fn place_listed(demand: &Demand, nodes: &[NodeView], candidates: &[usize]) -> Option<Placed> {
    /// Bounds the cost. Below the most nodes available, fewer nodes rarely fit where more did not.
    const ATTEMPTS_MAX: usize = 8;
    let mut plain = demand.clone();
    let counts = std::mem::take(&mut plain.node_counts);
    plain.nodes_wanted = plain.nodes_max.max(plain.nodes_min);
    let most = u32::try_from(place(&plain, nodes, candidates)?.len()).ok()?;
    let counts = counts.into_iter().rev().filter(|count| (demand.nodes_min..=most).contains(count));
    counts.take(ATTEMPTS_MAX).find_map(|count| {
        (plain.nodes_min, plain.nodes_wanted, plain.nodes_max) = (count, count, count);
        place(&plain, nodes, candidates).filter(|placed| placed.len() == count as usize)
    })
}

/// Places a job on the last node that fits it among those of the lowest weight.
fn place_on_last(demand: &Demand, nodes: &[NodeView], candidates: &[usize]) -> Option<Placed> {
    let by_weight = candidates.chunk_by(|a, b| nodes[*a].weight == nodes[*b].weight);
    let reversed: Vec<usize> = by_weight.flat_map(|equal| equal.iter().rev()).copied().collect();
    let mut single = demand.clone();
    (single.nodes_max, single.near) = (1, None);
    place_anywhere(&single, nodes, &reversed)
}

/// Tasks that fit on node `at`; 0 if it is unsuitable.
pub(crate) fn units_at(demand: &Demand, nodes: &[NodeView], at: usize) -> u32 {
    if demand.suits(&nodes[at]) { demand.units_on(&nodes[at]) } else { 0 }
}

/// Places a job without regard to `--switches` and exclusive blocks. It shares cores only if the idle ones do not suffice.
pub(crate) fn place_anywhere(
    demand: &Demand,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Placed> {
    if !demand.constraint.same.is_empty() {
        return place_matching(demand, nodes, candidates);
    }
    if !demand.constraint.counts.is_empty() {
        return place_counted(demand, nodes, candidates);
    }
    let shared =
        || (demand.rows > 1).then(|| place_in_rows(demand, nodes, candidates, demand.rows));
    place_in_rows(demand, nodes, candidates, 1).or_else(|| shared().flatten())
}

fn place_in_rows(
    demand: &Demand,
    nodes: &[NodeView],
    candidates: &[usize],
    rows: u16,
) -> Option<Placed> {
    let strategies = [
        (demand.contiguous, Strategy::Contiguous),
        (demand.spreads, Strategy::Spread),
        (demand.least_loaded, Strategy::LeastLoaded),
    ];
    let strategy =
        strategies.iter().find(|(applies, _)| *applies).map_or(Strategy::BestFit, |one| one.1);
    let mut counts =
        NodeCounts::new(demand.nodes_min, demand.nodes_wanted, demand.nodes_max, strategy);
    counts.limit = demand.spread_limit;
    counts.required = demand.required.len();
    let filters = demand.filters_nodes();
    let counted = candidates.iter().inspect(|_| flurm_base::work::tick());
    let suitable = counted.filter(|at| !filters || demand.suits(&nodes[**at]));
    let open = suitable.filter_map(|at| {
        let mut candidate = demand.candidate(&nodes[*at], rows)?;
        candidate.position = *at;
        candidate.required = demand.required.contains(&nodes[*at].name);
        candidate.tasks = demand.tasks_on.get(&nodes[*at].name).copied().unwrap_or(0);
        candidate.is_exact &= rows == 1;
        Some(candidate)
    });
    let rooms = |at: usize| demand.room(&nodes[at], rows);
    let select = if demand.is_test { select_nodes_near } else { allocate_near };
    let locality = demand.near.as_ref().map(crate::select::switches::Near::locality);
    let grants = select(&demand.needs, (counts, locality), open, &rooms)?.into_iter();
    Some(
        grants
            .map(|grant| (grant.position, share(demand, &nodes[grant.position], grant)))
            .collect(),
    )
}

fn share(demand: &Demand, node: &NodeView, grant: Grant) -> Share {
    let count = |held: &GresHeld| GresGrant {
        name: held.name.clone(),
        kind: held.kind.clone(),
        count: held.count,
    };
    let placement = Placement {
        node: node.name.clone(),
        cpus: grant.cpus,
        memory_mb: grant.memory_mb,
        tasks: grant.tasks,
        whole_node: demand.needs.whole_node,
        shared: demand.rows > 1,
        gres: grant.chosen.gres.iter().map(count).collect(),
    };
    Share { placement, chosen: grant.chosen, cores: grant.cores, closes: Vec::new() }
}

/// Handles `[a|b]`: all nodes must share the first alternative that fits.
fn place_matching(demand: &Demand, nodes: &[NodeView], candidates: &[usize]) -> Option<Placed> {
    let mut plain = demand.clone();
    plain.constraint.same = Vec::new();
    // A constraint can list hundreds of alternatives that select the same nodes.
    let mut tried = BTreeSet::new();
    demand.constraint.same.iter().find_map(|same| {
        flurm_base::work::count(candidates.len() / 4);
        let matches_features = |at: &&usize| same.met_by(&nodes[**at].features);
        let matches_features: Vec<usize> =
            candidates.iter().filter(matches_features).copied().collect();
        tried
            .insert(matches_features.clone())
            .then(|| place_anywhere(&plain, nodes, &matches_features))?
    })
}

/// Handles feature counts such as `[a*2&b*1]`: requires the lowest-weight nodes with each feature,
/// then places the rest.
fn place_counted(demand: &Demand, nodes: &[NodeView], candidates: &[usize]) -> Option<Placed> {
    let has_room = |at: &&usize| units_at(demand, nodes, **at) > 0;
    let mut open: Vec<usize> = candidates.iter().filter(has_room).copied().collect();
    // Nodes that are required anyhow are counted first.
    open.sort_by_key(|at| !demand.required.contains(&nodes[*at].name));
    let features: Vec<&[String]> = open.iter().map(|at| &nodes[*at].features[..]).collect();
    let counted = demand.constraint.count_off(&features)?;
    let mut plain = demand.clone();
    plain.constraint.counts = Vec::new();
    plain.required.extend(counted.iter().map(|nth| nodes[open[*nth]].name.clone()));
    place_anywhere(&plain, nodes, candidates)
}
