//! The results of slurmctld's admission and scheduling that FLURM keeps in a job's request.

use std::collections::{BTreeMap, BTreeSet};

use flurm_model::{Annotation, Cluster, JobSpec, PartitionName, QOS_GRANTED};

use super::state::{ADMIN_SET_LIMIT, has_started};
use super::{Context, Saved, subject};
use crate::import::{Findings, Source};

/// The TRES from whose limits an operator can exempt a job, by position in `limit_set.tres`.
const GRANTED_TRES: [(usize, &str); 3] = [(0, "cpu"), (1, "mem"), (3, "node")];
/// `limit_set.time` of a job whose time limit is that of its association or QOS.
const IMPOSED_LIMIT: u16 = 1;

pub(super) fn restore(
    cluster: &Cluster,
    context: &Context<'_>,
    saved: Saved<'_>,
    spec: &mut JobSpec,
    findings: &mut Findings,
) {
    restore_qos(cluster, context, saved, spec, findings);
    restore_exemptions(saved, spec);
    restore_groups(cluster, context, spec);
    if !has_started(saved.job) {
        restore_estimates(saved, spec);
    }
}

/// A pending job with a list has its highest QOS, and remembers the one that was tried last.
fn restore_qos(
    cluster: &Cluster,
    context: &Context<'_>,
    Saved { job, details }: Saved<'_>,
    spec: &mut JobSpec,
    findings: &mut Findings,
) {
    spec.qos.clone_from(&details.qos_req);
    if let Err(refusal) = cluster.expand_qos(spec) {
        let difference = format!("only the QOS in use is kept: {}", refusal.text);
        findings.changed(subject(job), difference);
    }
    let in_use = context.names.qos.get(&job.qos_id).cloned();
    let highest = std::mem::replace(&mut spec.qos, in_use);
    if spec.qos_list().is_some() && !has_started(job) {
        let target = spec.partitions.first().map(|partition| spec.target(partition));
        spec.requests.annotate(Annotation::LastTried, target.as_ref().map(PartitionName::as_str));
        spec.qos = highest;
    }
}

fn restore_exemptions(Saved { job, .. }: Saved<'_>, spec: &mut JobSpec) {
    let (set, requests) = (&job.limit_set, &mut spec.requests);
    if set.qos == ADMIN_SET_LIMIT {
        requests.bitflags |= QOS_GRANTED;
    }
    let is_imposed = set.time == IMPOSED_LIMIT && spec.time_limit.is_some();
    requests.annotate(Annotation::ImposedTime, is_imposed.then_some(""));
    let granted = GRANTED_TRES.iter().filter(|(at, _)| set.tres.get(*at) == Some(&ADMIN_SET_LIMIT));
    let names = Vec::from_iter(granted.map(|(_, name)| *name)).join(",");
    requests.annotate(Annotation::GrantedTres, Some(&*names).filter(|names| !names.is_empty()));
}

/// Looks up the groups that partitions have in `AllowGroups`.
pub(super) fn allowed_groups(
    cluster: &Cluster,
    source: &dyn Source,
    findings: &mut Findings,
) -> BTreeMap<String, u32> {
    let names = cluster.partitions().flat_map(|partition| &partition.conf.allow_groups);
    let mut gids = BTreeMap::new();
    for name in BTreeSet::from_iter(names) {
        match source.group_id(name) {
            Some(gid) => _ = gids.insert(name.clone(), gid),
            None => findings.changed(
                format!("group {name}"),
                "it is unknown on this host, so AllowGroups admits no imported job for it",
            ),
        }
    }
    gids
}

/// Without its owner's groups, a job could start in a partition whose `AllowGroups` excludes it.
fn restore_groups(cluster: &Cluster, context: &Context<'_>, spec: &mut JobSpec) {
    if cluster.partitions().all(|partition| partition.conf.allow_groups.is_empty()) {
        return;
    }
    let is_member = |gid: &u32| spec.gid == *gid || spec.groups.contains(gid);
    let own = context.allowed_groups.iter().filter(|(_, gid)| is_member(gid));
    let names = Vec::from_iter(own.map(|(name, _)| name.as_str())).join(",");
    spec.requests.annotate(Annotation::Groups, Some(&names));
}

/// Keeps the nodes and CPUs that slurmctld last selected for a pending job.
fn restore_estimates(Saved { job, .. }: Saved<'_>, spec: &mut JobSpec) {
    let text = |count: u32| (count > 0).then(|| count.to_string());
    let nodes = text(job.total_nodes).filter(|_| job.total_nodes != spec.size.nodes_min);
    spec.requests.annotate(Annotation::NodeEstimate, nodes.as_deref());
    spec.requests.annotate(Annotation::Unselected, (job.total_nodes == 0).then_some(""));
    spec.requests.annotate(Annotation::PlacementTried, text(job.total_cpus).as_deref());
}
