//! The lists of partitions and QOS in a request.

use flurm_model::{Cluster, JobSpec, PartitionName, Refusal};
use flurm_wire::Errno;

/// Completes the partitions and the QOS of a new job (`_get_job_parts`, `_get_qos_info`).
pub(super) fn resolve(spec: &mut JobSpec, cluster: &Cluster) -> Result<(), Refusal> {
    if spec.partitions.is_empty() {
        let own = spec.requests.reservation_text().and_then(|name| cluster.reservation(&name));
        let partition = own.and_then(|own| cluster.partition(own.partition.as_ref()?));
        spec.partitions.extend(partition.map(|partition| partition.conf.name.clone()));
    }
    let names = spec.partitions.iter().map(PartitionName::as_str);
    let unknown: Vec<&str> = names.filter(|name| cluster.partition(name).is_none()).collect();
    if unknown.len() > 1 {
        let text = format!("invalid partition specified: {}", unknown.join(","));
        return Err(Refusal::new(Errno::ESLURM_INVALID_PARTITION_NAME, text));
    }
    drop_closed(&mut spec.partitions, cluster);
    check_associations(spec, cluster)?;
    cluster.expand_qos(spec)
}

/// Removes the partitions that accept no jobs and have no `Alternate`, unless none would remain.
pub(super) fn drop_closed(names: &mut Vec<PartitionName>, cluster: &Cluster) {
    let is_closed = |name: &PartitionName| {
        let partition = cluster.partition(name);
        partition.is_some_and(|one| !one.conf.state.takes() && one.conf.alternate.is_none())
    };
    if names.iter().any(is_closed) && !names.iter().all(is_closed) {
        names.retain(|name| !is_closed(name));
        sort_by_tier(names, cluster);
    }
}

/// Sorts partitions by descending `PriorityTier`.
pub(crate) fn sort_by_tier(names: &mut [PartitionName], cluster: &Cluster) {
    let tier = |name: &PartitionName| cluster.partition(name).map(|one| one.conf.priority_tier);
    names.sort_by_key(|name| std::cmp::Reverse(tier(name)));
}

/// A job must have the same association in all of its partitions (`_check_for_part_assocs`).
pub(super) fn check_associations(spec: &JobSpec, cluster: &Cluster) -> Result<(), Refusal> {
    let [first, others @ ..] = &spec.partitions[..] else { return Ok(()) };
    let find = |name| cluster.association_for(spec.uid, spec.account.as_deref(), name);
    let mut others = others.iter().filter(|name| cluster.partition(name).is_some());
    match others.any(|name| find(first).is_some_and(|own| find(name) != Some(own))) {
        true => Err(Refusal::from(Errno::ESLURM_PARTITION_ASSOC)),
        false => Ok(()),
    }
}
