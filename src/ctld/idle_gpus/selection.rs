//! The jobs and GPUs that a policy covers.

use std::collections::BTreeSet;

use flurm_conf::IdleGpuPolicy;
use flurm_model::{Cluster, Job, JobBase, JobFlags, NodeName};

/// The running jobs that hold whole GPUs or MIG instances. A shard does not tell who uses its GPU.
pub(super) fn gpu_jobs(cluster: &Cluster) -> impl Iterator<Item = &Job> {
    let is_running =
        |job: &&Job| job.base == JobBase::Running && !job.flags.has(JobFlags::CONFIGURING);
    cluster.holding().filter(is_running).filter(|job| gpus_of(job).next().is_some())
}

/// The node and device index of each GPU. GPUs without device files give one item without an index.
pub(super) fn gpus_of(job: &Job) -> impl Iterator<Item = (&NodeName, Option<u32>)> {
    job.allocation.iter().flat_map(|allocation| &allocation.shares).flat_map(|share| {
        let gpus = share.gres.iter().filter(|held| held.name == "gpu" && held.count > 0);
        let devices = gpus.flat_map(|held| {
            held.devices.iter().copied().map(Some).chain(held.devices.is_empty().then_some(None))
        });
        devices.map(|device| (&share.node, device))
    })
}

/// The nodes on which running jobs hold GPUs.
pub fn nodes_to_poll(cluster: &Cluster) -> Vec<NodeName> {
    let nodes: BTreeSet<&NodeName> =
        gpu_jobs(cluster).flat_map(gpus_of).map(|(node, _)| node).collect();
    nodes.into_iter().cloned().collect()
}

/// The first policy for the job's partition and QOS, unless that exempts the job.
pub(super) fn policy_of<'p>(job: &Job, policies: &'p [IdleGpuPolicy]) -> Option<&'p IdleGpuPolicy> {
    let spec = &job.spec;
    let has = |names: &[String], name: Option<&str>| names.iter().any(|it| Some(&**it) == name);
    // The names of accounts and QOS have no case.
    let has_folded = |names: &[String], name: &Option<String>| {
        name.as_ref().is_some_and(|name| names.iter().any(|it| it.eq_ignore_ascii_case(name)))
    };
    let policy = policies.iter().find(|policy| {
        (policy.partitions.is_empty() || has(&policy.partitions, Some(&job.partition)))
            && (policy.qos.is_empty() || has_folded(&policy.qos, &spec.qos))
    })?;
    let is_exempt = has(&policy.exempt_users, spec.user_name.as_deref())
        || policy.exempt_users.iter().any(|user| user.parse() == Ok(spec.uid))
        || has_folded(&policy.exempt_accounts, &spec.account)
        || has_folded(&policy.exempt_qos, &spec.qos)
        || has(&policy.exempt_reservations, spec.requests.reservation.as_deref());
    (!is_exempt).then_some(policy)
}
