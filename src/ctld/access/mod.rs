//! Access control. This file has the partition rules, checked when a job is submitted or moved.
//!
//! The model has those that it can check again before a start. This file adds what only the leader
//! knows: the submit host and the names of the owner's groups.

pub(crate) mod identity;
pub(crate) mod job;
#[cfg(test)]
mod role_tests;
pub(crate) mod rpc;
pub mod submit_host;
pub(crate) mod token;
pub(crate) mod visibility;

use flurm_model::{Cluster, Errno, JobSpec, PartitionConf, Refusal};

use crate::access::identity::Identity;

/// The facts about a request that partition access rules check.
pub(crate) struct AccessSubject<'a> {
    /// The sender of the request.
    pub caller: Identity,
    /// The job owner's groups that partitions have in `AllowGroups`.
    pub groups: &'a [String],
    /// The sender's host; see [`submit_host`].
    pub host: Option<&'a str>,
}

/// Checks a new job's association, QOS and partitions, and records its owner's groups.
pub(crate) fn admit(
    cluster: &Cluster,
    spec: &mut JobSpec,
    submitter: &AccessSubject<'_>,
) -> Result<(), Refusal> {
    if may_wait(cluster) && uses_allow_groups(cluster) {
        spec.requests.details.set_groups(Some(submitter.groups.to_vec()));
    }
    check(cluster, &cluster.check_admission(spec, submitter.caller.uid)?, submitter)
}

/// Whether a job may stay pending in a partition that excludes it. A sibling in a federation has to
/// decline it, and an upgraded cluster goes on refusing it.
fn may_wait(cluster: &Cluster) -> bool {
    !cluster.predates_limits() && cluster.federation().is_none()
}

/// Refuses a job that one of its partitions excludes by a rule which the scheduler cannot enforce.
pub(crate) fn check(
    cluster: &Cluster,
    spec: &JobSpec,
    submitter: &AccessSubject<'_>,
) -> Result<(), Refusal> {
    for partition in spec.partitions.iter().filter_map(|name| cluster.partition(name)) {
        let conf = &*partition.conf;
        submit_host::check(conf, submitter.host)?;
        // The model has the same rule for root.
        if conf.no_root && spec.uid != 0 && spec.uid == cluster.settings().slurm_uid {
            return Err(Errno::ESLURM_USER_ID_MISSING.into());
        }
        if !may_wait(cluster) {
            cluster.access_error(spec, conf, submitter.caller.uid).map_or(Ok(()), Err)?;
        }
        if spec.requests.details.groups.is_none() {
            check_groups(cluster, conf, spec.uid, submitter.groups)?;
        }
        crate::legacy::check_account(cluster, spec, conf)?;
    }
    Ok(())
}

/// Returns whether any partition sets `AllowGroups`.
pub fn uses_allow_groups(cluster: &Cluster) -> bool {
    cluster.partitions().any(|partition| !partition.conf.allow_groups.is_empty())
}

/// Checks the user-based rules: `RootOnly`, `DisableRootJobs` and `AllowGroups`.
pub(crate) fn check_user(
    cluster: &Cluster,
    conf: &PartitionConf,
    caller: Identity,
    owner_uid: u32,
    groups: &[String],
) -> Result<(), Refusal> {
    if conf.root_only && !caller.is_slurm_user(cluster.settings()) {
        return Err(Errno::ESLURM_ACCESS_DENIED.into());
    }
    if conf.no_root && (Identity { uid: owner_uid, gid: 0 }).is_slurm_user(cluster.settings()) {
        return Err(Errno::ESLURM_USER_ID_MISSING.into());
    }
    check_groups(cluster, conf, owner_uid, groups)
}

fn check_groups(
    cluster: &Cluster,
    conf: &PartitionConf,
    uid: u32,
    groups: &[String],
) -> Result<(), Refusal> {
    let is_allowed = conf.allow_groups.is_empty()
        || Identity { uid, gid: 0 }.is_slurm_user(cluster.settings())
        || conf.allow_groups.iter().any(|group| groups.contains(group));
    if is_allowed { Ok(()) } else { Err(Errno::ESLURM_JOB_MISSING_REQUIRED_PARTITION_GROUP.into()) }
}
