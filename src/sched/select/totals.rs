//! Node selection for per-job GRES (`--gpus`): as few nodes as possible, the first ones if they
//! suffice, otherwise those with the most GRES.

use flurm_model::Placement;

use crate::NodeView;
use crate::select::demand::Demand;

/// A node that fits at least one task.
#[derive(Clone, Debug)]
struct NodeCapacity {
    at: usize,
    units: u32,
    required: bool,
    /// Available count of each GRES request together with one task.
    gres: Vec<u64>,
}

/// Places a job on some of the nodes at `candidates`, lightest first.
pub(crate) fn place(
    demand: &Demand,
    nodes: &[NodeView],
    candidates: &[usize],
) -> Option<Vec<(usize, Placement)>> {
    let room = |at: &usize| {
        let node = &nodes[*at];
        let units = if demand.suits(node) { demand.units_on(node) } else { 0 };
        let most = |nth: usize| demand.gres_most(node, 1, nth, demand.gres[nth].per_job);
        let gres = (0..demand.gres.len()).map(most).collect();
        let required = demand.required.contains(&node.name);
        (units > 0).then_some(NodeCapacity { at: *at, units, required, gres })
    };
    let mut rooms: Vec<NodeCapacity> = candidates.iter().filter_map(room).collect();
    if rooms.iter().filter(|room| room.required).count() < demand.required.len() {
        return None;
    }
    let most = rooms.len().min(demand.nodes_max as usize);
    let least = (demand.nodes_min as usize).max(demand.required.len()).max(1);
    if demand.contiguous {
        rooms.sort_by_key(|room| room.at);
        let runs =
            (least..=most).flat_map(|count| rooms.windows(count).map(<[NodeCapacity]>::to_vec));
        let mut whole = runs.filter(|run| is_whole(demand, run));
        return whole.find_map(|run| distribute(demand, nodes, &run));
    }
    rooms.sort_by_key(|room| !room.required);
    let by = |key: fn(&NodeCapacity) -> (Vec<u64>, u32)| {
        let mut sorted = rooms.clone();
        sorted.sort_by_key(|room| (!room.required, std::cmp::Reverse(key(room))));
        sorted
    };
    let rich = by(|room| (room.gres.clone(), room.units));
    let roomy = by(|room| (vec![u64::from(room.units)], 0));
    // Try the preferred node count, then ascending counts.
    let wanted = (demand.nodes_wanted as usize).clamp(least, most.max(least)).min(most);
    let sizes = (wanted..=wanted).chain(least..=most).filter(|count| *count >= least);
    let found = sizes.into_iter().find_map(|count| {
        let sets = [&rooms[..count], &rich[..count], &roomy[..count]];
        sets.into_iter().find_map(|set| distribute_sorted(demand, nodes, set.iter()))
    });
    found.or_else(|| try_all(demand, nodes, &rooms, least, most))
}

/// Maximum number of candidate nodes for the exhaustive fallback.
const TRIED_MAX: usize = 10;

/// Tries every subset, smallest first: the heuristics can fail if CPUs and GRES are scarce on
/// different nodes.
fn try_all(
    demand: &Demand,
    nodes: &[NodeView],
    rooms: &[NodeCapacity],
    least: usize,
    most: usize,
) -> Option<Vec<(usize, Placement)>> {
    if rooms.len() > TRIED_MAX {
        return None;
    }
    (least..=most).find_map(|count| {
        let sets = (1_u32..1 << rooms.len()).filter(|set| set.count_ones() as usize == count);
        sets.into_iter().find_map(|set| {
            let chosen = || rooms.iter().enumerate().filter(move |(at, _)| set & (1 << at) != 0);
            let required = chosen().filter(|(_, room)| room.required).count();
            let chosen = chosen().map(|(_, room)| room);
            if required < demand.required.len() {
                return None;
            }
            distribute_sorted(demand, nodes, chosen)
        })
    })
}

fn distribute_sorted<'r>(
    demand: &Demand,
    nodes: &[NodeView],
    rooms: impl Iterator<Item = &'r NodeCapacity>,
) -> Option<Vec<(usize, Placement)>> {
    let mut set: Vec<NodeCapacity> = rooms.cloned().collect();
    set.sort_by_key(|room| room.at);
    distribute(demand, nodes, &set)
}

/// Whether the run is contiguous and contains all required nodes.
fn is_whole(demand: &Demand, run: &[NodeCapacity]) -> bool {
    let adjacent = run.windows(2).all(|pair| pair[0].at + 1 == pair[1].at);
    let required = run.iter().filter(|room| room.required).count();
    adjacent && required == demand.required.len()
}

/// Distributes tasks and GRES: each node gets at least one, and earlier nodes are filled first, as
/// in Slurm.
fn distribute(
    demand: &Demand,
    nodes: &[NodeView],
    rooms: &[NodeCapacity],
) -> Option<Vec<(usize, Placement)>> {
    let count = u32::try_from(rooms.len()).ok()?;
    let step = demand.step;
    let mut left = demand.units.max(count.checked_mul(step)?) - count * step;
    let mut totals: Vec<u64> = demand.gres.iter().map(|request| request.per_job).collect();
    if totals.iter().any(|total| *total > 0 && *total < u64::from(count)) {
        return None;
    }
    let mut placed = Vec::with_capacity(rooms.len());
    for (nth, room) in rooms.iter().enumerate() {
        let node = &nodes[room.at];
        let units = step + left.min(room.units - step);
        left -= units - step;
        let later = (rooms.len() - nth - 1) as u64;
        let mut counts = Vec::with_capacity(totals.len());
        for (request, total) in totals.iter_mut().enumerate() {
            let cap = total.saturating_sub(later);
            let least = demand.gres[request].on_node(units);
            let given = match demand.gres[request].tasks_each {
                0 => demand.gres_most(node, units, request, cap).max(least),
                // `--ntasks-per-gpu` fixes the count.
                _ => least,
            };
            *total = total.saturating_sub(given);
            counts.push(given);
        }
        if !demand.fits_with(node, units, &counts) {
            return None;
        }
        placed.push((room.at, demand.placement_with(node, units, &counts)));
    }
    let complete = left == 0 && totals.iter().all(|total| *total == 0);
    complete.then(|| {
        let (places, mut parts): (Vec<usize>, Vec<Placement>) = placed.into_iter().unzip();
        demand.trim_tasks(&mut parts);
        places.into_iter().zip(parts).collect()
    })
}
