//! Feasibility: whether a job could run if every node were usable and idle.

use std::borrow::Cow;
use std::sync::Arc;

use flurm_base::Time;
use flurm_model::reservation_flags::{ANY_NODES, FLEX};
use flurm_model::shape::allocation::request_in;
use flurm_model::{
    Cluster, Errno, JobSpec, Limit, Node, NodeName, PartitionName, Refusal, Reservation, job_spec,
};

use crate::select::demand::Demand;
use crate::select::place::place;
use crate::select::shortage::{Supply, summary};
use crate::{PartitionView, Snapshot};

/// Nodes per partition, beyond the job's minimum node count, in the first and second sample.
const SPARE_NODES: [usize; 2] = [0, 16];

/// Checks that a job could ever run in one of `partitions`, and in one of its reservations. Returns
/// the number of nodes that the test gave the job.
pub fn idle_node_count(
    cluster: &Cluster,
    now: Time,
    spec: &JobSpec,
    partitions: &[PartitionName],
) -> Result<usize, Refusal> {
    let mut refusal = Refusal::from(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE);
    for name in partitions {
        let Some(partition) = cluster.partition(name) else { continue };
        // A job above the partition's memory limit may wait for a higher one.
        let spec = request_in(cluster, spec, &partition.conf).unwrap_or(Cow::Borrowed(spec));
        match could_run_as(cluster, now, &spec, std::slice::from_ref(name)) {
            Ok(count) => return Ok(count),
            Err(why) => refusal = why,
        }
    }
    Err(refusal)
}

fn could_run_as(
    cluster: &Cluster,
    now: Time,
    spec: &JobSpec,
    partitions: &[PartitionName],
) -> Result<usize, Refusal> {
    let count = could_run_anywhere(cluster, now, spec, partitions);
    let Some(names) = spec.requests.reservation_text() else { return count };
    let (account, qos) = cluster.account_and_qos(spec);
    let qos = qos.map(|qos| qos.to_ascii_lowercase());
    let spec = &job_spec! { account, qos, partitions: partitions.to_vec(), ..spec.clone() };
    let accepting =
        |name| cluster.reservation(name).filter(|own| cluster.reservation_accepts(own, spec));
    // `apply` refuses a job without access with the proper error.
    let all: Option<Vec<&Reservation>> = names.split(',').map(accepting).collect();
    let Some(mut all) = all.filter(|_| !spec.requests.is_attracted()) else { return count };
    all.retain(|own| may_use(cluster, now, spec, own));
    if all.is_empty() {
        return Err(Refusal::new(
            Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE,
            "Problem using reservation",
        ));
    }
    let count = count?;
    if all.iter().any(|own| could_run_in(cluster, now, spec, partitions, &own.name)) {
        return Ok(count);
    }
    let text = format!("the job does not fit on the nodes of reservation {names}");
    Err(Refusal::new(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE, text))
}

/// Whether a reservation allows one of the job's QOS and partitions, and has its required nodes
/// (`job_test_resv`).
fn may_use(cluster: &Cluster, now: Time, spec: &JobSpec, own: &Reservation) -> bool {
    let admits = |spec: &JobSpec| {
        spec.partitions.iter().any(|name| cluster.reservation_admits(own, spec, name))
    };
    let admits_under = |qos: &str| admits(&job_spec! { qos: Some(qos.into()), ..spec.clone() });
    let confines =
        !spec.nodes_required.is_empty() && own.is_active(now) && !own.has(FLEX | ANY_NODES);
    let has_required = || {
        let nodes: std::collections::BTreeSet<&NodeName> = own.nodes.iter().collect();
        spec.nodes_required.iter().all(|name| nodes.contains(name))
    };
    (admits(spec) || spec.qos_choices().skip(1).any(admits_under)) && (!confines || has_required())
}

/// Whether a job fits on a reservation's nodes. As in Slurm, only an active reservation is checked,
/// and its nodes count in full even if it has only some of their cores (`_build_node_list`).
fn could_run_in(
    cluster: &Cluster,
    now: Time,
    spec: &JobSpec,
    partitions: &[PartitionName],
    name: &str,
) -> bool {
    let own = cluster.reservation(name).filter(|own| own.is_active(now) || own.end == now);
    let Some(own) = own.filter(|own| !own.has(FLEX | ANY_NODES)) else { return true };
    let nodes = own.nodes.iter().filter_map(|name| cluster.node(name));
    let mut nodes: Vec<&Node> = nodes.filter(|node| !node.removed).collect();
    nodes.sort_by_key(|node| node.index);
    feasible(&Snapshot::idle_of(cluster, now, &nodes), spec, partitions).is_ok()
}

/// This is on the submit path and nearly every job fits on a small sample of nodes, so all nodes
/// are examined only if the sample fails.
fn could_run_anywhere(
    cluster: &Cluster,
    now: Time,
    spec: &JobSpec,
    partitions: &[PartitionName],
) -> Result<usize, Refusal> {
    // Nodes adjacent in the sample need not be contiguous.
    let fits = |spare: usize| {
        let nodes = few_nodes(cluster, spec, partitions, spare);
        node_count(&Snapshot::idle_of(cluster, now, &nodes), spec, partitions).ok()
    };
    // A job with a range of nodes takes as many as it can.
    let range = spec.size.nodes_max.map_or(0, |max| max.saturating_sub(spec.size.nodes_min));
    let mut spares = SPARE_NODES.into_iter().map(|spare| spare + range as usize);
    if !spec.contiguous
        && let Some(count) = spares.find_map(fits)
    {
        return Ok(count);
    }
    node_count(&Snapshot::idle(cluster, now), spec, partitions)
}

/// An evenly spaced sample of each partition, plus the job's required nodes.
fn few_nodes<'c>(
    cluster: &'c Cluster,
    spec: &JobSpec,
    partitions: &[PartitionName],
    spare: usize,
) -> Vec<&'c Node> {
    let count =
        usize::try_from(spec.size.nodes_min.max(1)).unwrap_or(usize::MAX).saturating_add(spare);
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

/// Checks that a job fits in one of `partitions`. `snapshot` comes from [`Snapshot::idle`].
pub fn feasible(
    snapshot: &Snapshot,
    spec: &JobSpec,
    partitions: &[PartitionName],
) -> Result<(), Refusal> {
    node_count(snapshot, spec, partitions).map(drop)
}

fn node_count(
    snapshot: &Snapshot,
    spec: &JobSpec,
    partitions: &[PartitionName],
) -> Result<usize, Refusal> {
    let mut refusal = Refusal::from(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE);
    for name in partitions {
        let Some(partition) = snapshot.partition(name) else { continue };
        let closed = Arc::new(partition.closed_when_idle.clone());
        let fits = |demand: &Demand| {
            let demand = demand.fenced(&closed).as_test();
            place(&demand, &snapshot.nodes, &partition.nodes).map(|placed| placed.len())
        };
        // Relaxing the limits copies the names of all nodes, which most submissions can do without.
        let conf = &partition.conf;
        let is_within = conf.nodes_min <= spec.size.nodes_min.max(1)
            && conf.nodes_max.allows(Limit::Max(spec.size.nodes_min));
        if is_within && let Some(count) = snapshot.demands(spec, conf, None).iter().find_map(fits) {
            return Ok(count);
        }
        let demands = snapshot.demands(spec, &relaxed(partition), None);
        let Some(last) = demands.last() else {
            return Err(Refusal::from(Errno::ESLURM_INVALID_FEATURE));
        };
        if let Some(count) = demands.iter().find_map(fits) {
            return Ok(count);
        }
        refusal = never(last, snapshot, partition);
    }
    Err(refusal)
}

/// Drops the partition's node limits: a job that violates them stays pending but is feasible.
fn relaxed(partition: &PartitionView) -> flurm_model::PartitionConf {
    let mut conf = (*partition.conf).clone();
    conf.nodes_max = Limit::Unlimited;
    conf.nodes_min = 0;
    conf
}

/// Why a demand can never be met.
fn never(demand: &Demand, snapshot: &Snapshot, partition: &PartitionView) -> Refusal {
    if let Some(text) = demand.near.as_ref().and_then(|near| near.misfit(demand)) {
        return Refusal::new(Errno::ESLURM_REQUESTED_TOPO_CONFIG_UNAVAILABLE, text);
    }
    let demand = demand.fenced(&Arc::new(partition.closed_when_idle.clone()));
    let shortages = demand.shortages(&snapshot.nodes, &partition.nodes);
    let text =
        summary(&shortages, &format!("partition {}", partition.conf.name), Supply::Configured);
    Refusal::new(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE, text)
}
