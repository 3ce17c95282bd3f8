//! Whether a job could ever run: with every node in service and nothing on it.

use std::sync::Arc;

use flurm_base::Time;
use flurm_model::{Cluster, Errno, JobSpec, Limit, Node, PartitionName, Refusal};

use crate::select::demand::Demand;
use crate::select::place::place;
use crate::{PartitionView, Snapshot};

/// So many nodes of a partition are looked at first, beside as many as a job asks for.
const FEW: usize = 16;

/// Whether a job could ever run in any of the partitions of a cluster.
///
/// Nearly every job fits on any few nodes, and whoever submits one waits for the answer: only where it does not
/// fit on these, all are looked at.
pub fn could_run(
    cluster: &Cluster,
    now: Time,
    spec: &JobSpec,
    partitions: &[PartitionName],
) -> Result<(), Refusal> {
    // Nodes that are neighbours among these few need not be neighbours.
    if !spec.contiguous {
        let nodes = few_nodes(cluster, spec, partitions);
        if feasible(&Snapshot::idle_of(cluster, now, &nodes), spec, partitions).is_ok() {
            return Ok(());
        }
    }
    feasible(&Snapshot::idle(cluster, now), spec, partitions)
}

/// Some nodes of each partition, from all over it, and those that the job names.
fn few_nodes<'c>(
    cluster: &'c Cluster,
    spec: &JobSpec,
    partitions: &[PartitionName],
) -> Vec<&'c Node> {
    let count = FEW + usize::try_from(spec.size.nodes_min).unwrap_or(usize::MAX - FEW);
    let members = partitions.iter().filter_map(|name| cluster.partition(name));
    let some = members.flat_map(|partition| {
        let nodes = &partition.conf.nodes;
        nodes.iter().step_by((nodes.len() / count).max(1))
    });
    let named = some.chain(&spec.nodes_required).filter_map(|name| cluster.node(name));
    let mut nodes: Vec<&Node> = named.filter(|node| !node.removed).collect();
    nodes.sort_by_key(|node| node.index);
    nodes.dedup_by_key(|node| node.index);
    nodes
}

/// Whether a job could ever run in any of the partitions: with every node in service and idle.
/// `snapshot` is what [`Snapshot::idle`] gives.
pub fn feasible(
    snapshot: &Snapshot,
    spec: &JobSpec,
    partitions: &[PartitionName],
) -> Result<(), Refusal> {
    let mut refusal = Refusal::from(Errno::RequestedNodeConfigUnavailable);
    for name in partitions {
        let Some(partition) = snapshot.partition(name) else { continue };
        let demands = snapshot.demands(spec, &relaxed(partition), None);
        let Some(last) = demands.last() else {
            return Err(Refusal::from(Errno::InvalidFeature));
        };
        let closed = Arc::new(partition.closed_when_idle.clone());
        let fits = |demand: &Demand| {
            let demand = demand.fenced(&closed);
            place(&demand, &snapshot.nodes, &partition.nodes).is_some()
        };
        if demands.iter().any(fits) {
            return Ok(());
        }
        refusal = never(last, snapshot, partition);
    }
    Err(refusal)
}

/// A partition whose node limits do not count: a job over them waits, it is not impossible.
fn relaxed(partition: &PartitionView) -> flurm_model::PartitionConf {
    let mut conf = (*partition.conf).clone();
    conf.nodes_max = Limit::Unlimited;
    conf.nodes_min = 0;
    conf
}

/// Why a demand can never be met, naming the closest fit.
fn never(demand: &Demand, snapshot: &Snapshot, partition: &PartitionView) -> Refusal {
    let members = partition.nodes.iter().map(|at| &snapshot.nodes[*at]);
    let units: Vec<u32> = members
        .filter(|node| demand.suits(node))
        .map(|node| demand.units_on(node))
        .filter(|units| *units > 0)
        .collect();
    let total: u64 = units.iter().map(|units| u64::from(*units)).sum();
    let name = &partition.conf.name;
    if demand.segment > 0 {
        let text = format!("no segments of {} nodes make it up within blocks", demand.segment);
        return Refusal::new(Errno::RequestedTopoConfigUnavailable, text);
    }
    let text = format!(
        "it needs {} tasks on {} or more nodes; in partition {name} {} nodes fit, with room for \
         {total}",
        demand.units,
        demand.nodes_min,
        units.len()
    );
    Refusal::new(Errno::RequestedNodeConfigUnavailable, text)
}
