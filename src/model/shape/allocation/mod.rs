//! From a resolved request to nodes, cores and devices, as `select/cons_tres` chooses them.
//!
//! ```text
//! offer     what each node could give          offer, supply, affinity
//! select    which nodes, and at most how much  search, strategy, best_fit, tree, blocks, selection
//! divide    tasks and CPUs of each node        tasks
//! pick      its cores, then its devices        cores, devices
//! ```
//!
//! A job always gets the lowest free cores of a socket, so every stage but the last counts cores
//! per socket. The scheduler calls [`allocate`] and sends the result with the start; `apply` only
//! verifies it, so these rules can change without a cluster version.

mod affinity;
mod best_fit;
mod blocks;
mod candidate;
mod cores;
mod devices;
mod grant;
mod locality;
mod needs;
mod offer;
mod picker;
mod search;
mod selection;
mod spread;
mod strategy;
mod supply;
mod tasks;
#[cfg(test)]
mod tests;
mod tree;

pub use candidate::{Candidate, NodeCounts, Rooms, Strategy};
pub use grant::Grant;
pub use locality::Locality;
pub use needs::{MemoryNeed, Needs, Rules, cpus_least, request_in};
pub use offer::cpus_offered;

/// Allocates a job on some of `candidates`, which are in ascending order of weight and position.
/// Returns the grants in order of position, or `None` if the job does not fit.
pub fn allocate(
    needs: &Needs,
    counts: NodeCounts,
    candidates: impl Iterator<Item = Candidate>,
    rooms: Rooms<'_>,
) -> Option<Vec<Grant>> {
    allocate_near(needs, (counts, None), candidates, rooms)
}

/// Like [`allocate`]. With a [`Locality`], the topology chooses the nodes instead of the strategy.
pub fn allocate_near(
    needs: &Needs,
    goal: (NodeCounts, Option<Locality<'_>>),
    candidates: impl Iterator<Item = Candidate>,
    rooms: Rooms<'_>,
) -> Option<Vec<Grant>> {
    grant::grants(needs, search::select(needs, goal, candidates, rooms)?, rooms)
}

/// Selects only the nodes of a job, and returns an empty grant for each. Slurm accepts a job that
/// passes this test on idle nodes, even if its tasks, devices or memory then cannot be divided.
pub fn select_nodes(
    needs: &Needs,
    counts: NodeCounts,
    candidates: impl Iterator<Item = Candidate>,
    rooms: Rooms<'_>,
) -> Option<Vec<Grant>> {
    select_nodes_near(needs, (counts, None), candidates, rooms)
}

/// [`select_nodes`] with the arguments of [`allocate_near`].
pub fn select_nodes_near(
    needs: &Needs,
    goal: (NodeCounts, Option<Locality<'_>>),
    candidates: impl Iterator<Item = Candidate>,
    rooms: Rooms<'_>,
) -> Option<Vec<Grant>> {
    let needs = Needs { is_test: true, ..needs.clone() };
    let empty = |offer: &offer::Offer| Grant {
        position: offer.node.position,
        cpus: 0,
        cores: 0,
        tasks: 0,
        memory_mb: 0,
        chosen: crate::Chosen::default(),
    };
    Some(search::select(&needs, goal, candidates, rooms)?.iter().map(empty).collect())
}
