//! Selects nodes for one job: lowest weights first, then as few nodes as possible.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use flurm_model::Placement;

use crate::NodeView;
use crate::select::demand::Demand;
use crate::select::round_robin::round_robin;

/// A candidate node and the number of units that fit on it.
#[derive(Clone, Copy, Debug)]
struct NodeCapacity {
    at: usize,
    units: u32,
    weight: u32,
    required: bool,
}

/// Places a job on a subset of `candidates`, which are sorted by weight. Returns placements with
/// their node indices, or `None` if it does not fit.
pub(crate) fn place(
    demand: &Demand,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Vec<(usize, Placement)>> {
    let candidates = &*emptiest_first(demand, nodes, candidates);
    match demand.near && !demand.contiguous {
        true => crate::select::switches::place(demand, nodes, candidates),
        false => place_anywhere(demand, nodes, candidates),
    }
}

/// With `LLN=YES`, sorts nodes of equal weight by descending idle CPUs.
fn emptiest_first<'c>(
    demand: &Demand,
    nodes: &[NodeView],
    candidates: &'c [usize],
) -> Cow<'c, [usize]> {
    if !demand.least_loaded {
        return Cow::Borrowed(candidates);
    }
    let mut sorted = candidates.to_vec();
    sorted.sort_by_key(|at| (nodes[*at].weight, Reverse(nodes[*at].cpus_free(demand.rows)), *at));
    Cow::Owned(sorted)
}

/// Units that fit on node `at`; 0 if it is unsuitable.
pub(crate) fn units_at(demand: &Demand, nodes: &[NodeView], at: usize) -> u32 {
    room(demand, nodes, at).map_or(0, |room| room.units)
}

/// Places a job ignoring topology.
///
/// Adds groups of equal weight in ascending order until they suffice. Then picks as few nodes as
/// possible: the first ones if they suffice, otherwise those with the most capacity.
pub(crate) fn place_anywhere(
    demand: &Demand,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Vec<(usize, Placement)>> {
    if !demand.constraint.same.is_empty() {
        return place_alike(demand, nodes, candidates);
    }
    if !demand.constraint.counts.is_empty() {
        return place_counted(demand, nodes, candidates);
    }
    if demand.has_totals() {
        return crate::select::totals::place(demand, nodes, candidates);
    }
    let mut rooms: Vec<NodeCapacity> = Vec::new();
    let named = demand.contiguous || !demand.required.is_empty();
    for at in candidates {
        let Some(room) = room(demand, nodes, *at) else { continue };
        let heavier = rooms.last().is_some_and(|last| last.weight != room.weight);
        if !named
            && heavier
            && let Some(chosen) = choose(demand, &rooms)
            && chosen.len() >= demand.nodes_wanted as usize
        {
            return Some(distribute(demand, nodes, chosen));
        }
        // Lower weights did not suffice, and a single node is optimal.
        if !named && demand.nodes_wanted == 1 && room.units >= demand.units {
            return Some(distribute(demand, nodes, vec![room]));
        }
        rooms.push(room);
    }
    let chosen = if demand.contiguous {
        neighbours(demand, &rooms)
    } else if named {
        choose_named(demand, &rooms)
    } else {
        choose(demand, &rooms)
    };
    chosen.map(|chosen| distribute(demand, nodes, chosen))
}

/// Handles `[a|b]`: all nodes must share the first alternative that fits.
fn place_alike(
    demand: &Demand,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Vec<(usize, Placement)>> {
    let mut plain = demand.clone();
    plain.constraint.same = Vec::new();
    // A constraint can list hundreds of alternatives that select the same nodes.
    let mut tried = BTreeSet::new();
    demand.constraint.same.iter().find_map(|same| {
        let alike = |at: &&usize| same.met_by(&nodes[**at].features);
        let alike: Vec<usize> = candidates.iter().filter(alike).copied().collect();
        tried.insert(alike.clone()).then(|| place_anywhere(&plain, nodes, &alike))?
    })
}

/// Handles feature counts such as `[a*2&b*1]`: requires the lowest-weight nodes with each feature,
/// then places the rest.
fn place_counted(
    demand: &Demand,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Vec<(usize, Placement)>> {
    let has_room = |at: &&usize| room(demand, nodes, **at).is_some();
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

fn room(demand: &Demand, nodes: &[NodeView], at: usize) -> Option<NodeCapacity> {
    let node = &nodes[at];
    let units = if demand.suits(node) { demand.units_on(node) } else { 0 };
    let required = demand.required.contains(&node.name);
    (units > 0).then_some(NodeCapacity { at, units, weight: node.weight, required })
}

/// Selects all required nodes plus the lowest-weight others that are needed.
fn choose_named(demand: &Demand, rooms: &[NodeCapacity]) -> Option<Vec<NodeCapacity>> {
    let required = rooms.iter().filter(|room| room.required).count();
    if required < demand.required.len() {
        return None;
    }
    let mut end = 0;
    while end < rooms.len() {
        let weight = rooms[end].weight;
        end += rooms[end..].iter().take_while(|room| room.weight == weight).count();
        let later = rooms[end..].iter().filter(|room| room.required);
        let at_hand: Vec<NodeCapacity> = rooms[..end].iter().chain(later).copied().collect();
        if let Some(chosen) = choose(demand, &at_hand)
            && (chosen.len() >= demand.nodes_wanted as usize || end == rooms.len())
        {
            return Some(chosen);
        }
    }
    None
}

/// Selects the fewest nodes that suffice, or the preferred count, including all required ones.
fn choose(demand: &Demand, rooms: &[NodeCapacity]) -> Option<Vec<NodeCapacity>> {
    let must: Vec<NodeCapacity> = rooms.iter().filter(|room| room.required).copied().collect();
    let mut free: Vec<NodeCapacity> = rooms.iter().filter(|room| !room.required).copied().collect();
    if let Some(first) = must.first().map(|room| room.at) {
        // Prefer nodes near the first required one, higher indices first.
        free.sort_by_key(|room| (room.weight, room.at < first, room.at.abs_diff(first)));
    }
    let mut roomy = free.clone();
    roomy.sort_by_key(|room| (Reverse(room.units), room.weight, room.at));
    let fixed: u64 = units_of(&must);
    let least = (demand.nodes_min as usize).saturating_sub(must.len());
    let most = (demand.nodes_max as usize).checked_sub(must.len())?.min(free.len());
    let mut total = fixed + units_of(&roomy[..least.min(roomy.len())]);
    if least > most {
        return None;
    }
    let mut extra = least;
    while total < u64::from(demand.units) {
        if extra == most {
            return None;
        }
        total += u64::from(roomy[extra].units);
        extra += 1;
    }
    let wanted = (demand.nodes_wanted as usize).saturating_sub(must.len());
    extra = extra.max(wanted.min(most));
    if must.is_empty() && extra == 1 {
        let enough = |room: &&NodeCapacity| room.units >= demand.units;
        return rooms.iter().find(enough).map(|room| vec![*room]);
    }
    let first = &free[..extra];
    let suffices = fixed + units_of(first) >= u64::from(demand.units);
    let picked = if suffices { first } else { &roomy[..extra] };
    let mut chosen: Vec<NodeCapacity> = must.into_iter().chain(picked.iter().copied()).collect();
    chosen.sort_by_key(|room| room.at);
    Some(chosen)
}

/// Selects the first contiguous run that suffices, as close to the preferred count as possible.
fn neighbours(demand: &Demand, rooms: &[NodeCapacity]) -> Option<Vec<NodeCapacity>> {
    if rooms.iter().filter(|room| room.required).count() < demand.required.len() {
        return None;
    }
    let mut sorted = rooms.to_vec();
    sorted.sort_by_key(|room| room.at);
    let mut found = run_of(demand, &sorted, demand.nodes_min)?;
    // A longer run implies a shorter one, so binary search works.
    let most = demand.nodes_wanted.min(u32::try_from(rooms.len()).unwrap_or(u32::MAX));
    let (mut low, mut high) = (demand.nodes_min + 1, most);
    while low <= high {
        let middle = low + (high - low) / 2;
        match run_of(demand, &sorted, middle) {
            Some(run) => (found, low) = (run, middle + 1),
            None => high = middle - 1,
        }
    }
    Some(found)
}

/// The first sufficient run of at least `least` contiguous nodes.
fn run_of(demand: &Demand, sorted: &[NodeCapacity], least: u32) -> Option<Vec<NodeCapacity>> {
    let must = sorted.iter().filter(|room| room.required).count();
    for start in 0..sorted.len() {
        let mut run: Vec<NodeCapacity> = Vec::new();
        for room in &sorted[start..] {
            let adjacent = run.last().is_none_or(|last| last.at + 1 == room.at);
            if !adjacent || run.len() >= demand.nodes_max as usize {
                break;
            }
            run.push(*room);
            let has_all = run.iter().filter(|room| room.required).count() == must;
            let enough = units_of(&run) >= u64::from(demand.units);
            if has_all && enough && run.len() >= least as usize {
                return Some(run);
            }
        }
    }
    None
}

fn units_of(rooms: &[NodeCapacity]) -> u64 {
    rooms.iter().map(|room| u64::from(room.units)).sum()
}

/// Distributes units: each node gets its minimum, and the rest fill nodes in order (round-robin
/// with `--spread-job`).
fn units_each(demand: &Demand, nodes: &[NodeView], chosen: &[NodeCapacity]) -> Vec<u32> {
    let step = demand.step;
    let count = u32::try_from(chosen.len()).expect("chosen nodes are within a u32 limit");
    let first = |room: &NodeCapacity| demand.units_first(&nodes[room.at], count).min(room.units);
    let mut each: Vec<u32> = chosen.iter().map(first).collect();
    let all = u64::from(demand.units_over(count)).min(units_of(chosen));
    let all = u32::try_from(all).expect("no more than a u32 limit");
    let rest = all.saturating_sub(each.iter().fold(0, |sum, units| units.saturating_add(sum)));
    let capacities = chosen.iter().map(|room| room.units);
    round_robin(&mut each, capacities, rest, if demand.spreads { step } else { u32::MAX });
    each
}

fn distribute(
    demand: &Demand,
    nodes: &[NodeView],
    chosen: Vec<NodeCapacity>,
) -> Vec<(usize, Placement)> {
    let units = units_each(demand, nodes, &chosen);
    let parts = chosen.iter().zip(units);
    let mut placements: Vec<Placement> =
        parts.map(|(room, units)| demand.placement(&nodes[room.at], units)).collect();
    demand.trim_tasks(&mut placements);
    chosen.iter().map(|room| room.at).zip(placements).collect()
}
