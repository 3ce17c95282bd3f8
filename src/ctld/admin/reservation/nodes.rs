//! A reservation's `PartitionName`, `Nodes` and `NodeCnt`.

use flurm_model::{Cluster, Errno, NodeName, Refusal, Reservation, reservation_flags as flags};
use flurm_wire::records::UpdateReservation;

use super::{flag_rules, refuse_if};

/// Sets the partition. `PART_NODES` requires one, and `Nodes=ALL`.
pub(super) fn put_partition(
    change: &UpdateReservation,
    cluster: &Cluster,
    wanted: &mut Reservation,
) -> Result<(), Refusal> {
    if let Some(name) = change.partition.as_deref() {
        let partition = cluster.partition(name).ok_or(Errno::ESLURM_INVALID_PARTITION_NAME)?;
        wanted.partition = Some(partition.conf.name.clone());
    }
    if !flag_rules::requests(change, flags::PART_NODES) {
        return Ok(());
    }
    let text = "PART_NODES requires PartitionName";
    refuse_if(wanted.partition.is_none(), Errno::ESLURM_INVALID_PARTITION_NAME, text)?;
    let all = change.node_list.as_deref().is_some_and(|list| list.eq_ignore_ascii_case("ALL"));
    refuse_if(!all, Errno::ESLURM_INVALID_NODE_NAME, "PART_NODES requires Nodes=ALL")
}

/// Names the partition from which nodes or cores are selected (`_validate_and_set_partition`).
pub(super) fn default_partition(
    cluster: &Cluster,
    wanted: &mut Reservation,
) -> Result<(), Refusal> {
    if wanted.partition.is_none() {
        let first = wanted.partitions_allowed.first().and_then(|name| cluster.partition(name));
        let partition = first.or_else(|| cluster.partition_default());
        wanted.partition =
            Some(partition.ok_or(Errno::ESLURM_DEFAULT_PARTITION_NOT_SET)?.conf.name.clone());
    }
    Ok(())
}

/// Sets `NodeCnt` of a reservation of whole nodes.
pub(super) fn put_count(
    count: u32,
    cluster: &Cluster,
    wanted: &mut Reservation,
) -> Result<(), Refusal> {
    wanted.flags &= !(flags::ALL_NODES | flags::PART_NODES);
    wanted.nodes_wanted = count;
    if count as usize > wanted.nodes.len() {
        default_partition(cluster, wanted)?;
    }
    wanted.resizes = true;
    Ok(())
}

/// Sets `Nodes`.
pub(super) fn put_list(
    text: &str,
    cluster: &Cluster,
    wanted: &mut Reservation,
) -> Result<(), Refusal> {
    wanted.flags |= flags::SPEC_NODES;
    wanted.nodes_wanted = 0;
    let of_partition = wanted.partition.as_ref().filter(|_| wanted.has(flags::PART_NODES));
    let partition = of_partition.and_then(|name| cluster.partition(name));
    wanted.nodes = match (text.eq_ignore_ascii_case("ALL"), partition) {
        (true, Some(partition)) => partition.conf.nodes.clone(),
        (true, None) => {
            wanted.flags = (wanted.flags | flags::ALL_NODES) & !flags::PART_NODES;
            cluster.nodes().map(|node| node.conf.name.clone()).collect()
        }
        (false, _) => {
            wanted.flags &= !(flags::ALL_NODES | flags::PART_NODES);
            crate::node::selection::update(cluster, &wanted.nodes, text, "Nodes")?
        }
    };
    let in_order = |name: &NodeName| cluster.node(name).map(|node| node.index);
    wanted.nodes.sort_by_key(in_order);
    wanted.nodes.dedup();
    Ok(())
}
