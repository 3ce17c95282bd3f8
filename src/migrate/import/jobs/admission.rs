//! The results of slurmctld's admission and scheduling that FLURM keeps in a job's request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_model::{Cancelled, Float};
use flurm_model::{Cluster, Job, JobSpec, McsSelect};
use flurm_wire::NO_VAL;

use super::state::{ADMIN_SET_LIMIT, has_started, is_finished};
use super::{Context, Saved, subject};
use crate::import::{Findings, Source};

/// The TRES from whose limits an operator can exempt a job, by position in `limit_set.tres`.
const GRANTED_TRES: [(usize, &str); 3] = [(0, "cpu"), (1, "mem"), (3, "node")];
/// `limit_set.time` of a job whose time limit is that of its association or QOS.
const IMPOSED_LIMIT: u16 = 1;
/// `features_use` of a job that has got the features of `--prefer`.
const PREFERRED_FEATURES: u8 = 2;

pub(super) fn restore(
    cluster: &Cluster,
    context: &Context<'_>,
    saved: Saved<'_>,
    spec: &mut JobSpec,
    findings: &mut Findings,
) {
    restore_qos(cluster, context, saved, spec, findings);
    restore_exemptions(saved, spec);
    cluster.complete_license_names(&mut spec.requests.licenses);
    if let Err(refusal) = cluster.add_task_licenses(spec, None) {
        findings.changed(subject(saved.job), format!("its licenses per task: {}", refusal.text));
    }
    restore_groups(cluster, context, spec);
    if cluster.settings().mcs.select == McsSelect::Always && spec.requests.mcs_label.is_some() {
        spec.requests.details.set_label_selects(true);
    }
    match has_started(saved.job) {
        true => restore_start(saved, spec),
        false => restore_estimates(saved, spec),
    }
    if spec.partitions.len() > 1 && (has_started(saved.job) || is_finished(saved.job)) {
        spec.requests.details.set_choice_priorities(Some(Vec::new()));
    }
    restore_array_failure(saved, spec);
}

/// Sets what FLURM fixes when it starts a job.
fn restore_start(Saved { details, .. }: Saved<'_>, spec: &mut JobSpec) {
    spec.requests.details.set_pending_deadline(spec.template.deadline.is_some());
    let is_met = spec.requests.prefer.as_ref().map(|_| details.features_use == PREFERRED_FEATURES);
    spec.requests.details.set_preference_met(is_met);
}

/// Makes `afterok` on an array fail after an unsuccessful task, which may have no record.
fn restore_array_failure(Saved { job, .. }: Saved<'_>, spec: &mut JobSpec) {
    let Some(array) = &job.array_recs else { return };
    let has_no_task = job.array_task_id == NO_VAL
        && array.task_id_str.as_deref().is_none_or(|mask| mask.trim_matches(['0', 'x']).is_empty());
    let tasks = if has_no_task { Cancelled::All } else { Cancelled::Some };
    let has_failed = has_no_task || array.max_exit_code != 0;
    spec.requests.details.set_cancelled_tasks(has_failed.then_some(tasks));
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
        spec.requests.details.set_last_tried(target.map(|it| it.to_string()));
        spec.qos = highest;
    }
}

fn restore_exemptions(Saved { job, .. }: Saved<'_>, spec: &mut JobSpec) {
    let (set, requests) = (&job.limit_set, &mut spec.requests);
    if set.qos == ADMIN_SET_LIMIT {
        requests.is_qos_granted = true;
    }
    let is_imposed = set.time == IMPOSED_LIMIT && spec.template.time_limit.is_some();
    requests.details.set_imposed_time(is_imposed);
    let granted = GRANTED_TRES.iter().filter(|(at, _)| set.tres.get(*at) == Some(&ADMIN_SET_LIMIT));
    let names = Vec::from_iter(granted.map(|(_, name)| (*name).to_owned()));
    requests.details.set_granted_tres(Some(names).filter(|names| !names.is_empty()));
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
    let names = Vec::from_iter(own.map(|(name, _)| name.clone()));
    spec.requests.details.set_groups(Some(names));
}

/// Keeps a `ReqTRES` that does not follow from the request, as after an update.
pub(super) fn restore_requested_tres(cluster: &Cluster, saved: Saved<'_>, job: &mut Job) {
    let text = saved.job.tres_req_str.as_deref().unwrap_or_default();
    let count = |id: &str| {
        let mut entries = text.split(',').filter_map(|entry| entry.split_once('='));
        entries.find(|(own, _)| *own == id)?.1.parse::<u64>().ok()
    };
    // slurmdb.h, `TRES_CPU`, `TRES_MEM` and `TRES_BILLING`.
    let Some(cpus) = count("1").filter(|_| job.resized.is_none()) else { return };
    let (memory_mb, billing) = (count("2").unwrap_or(0), count("5").unwrap_or(0));
    let derived = cluster.billed_request(job);
    if (cpus, memory_mb, billing) != (derived.cpus, derived.memory_mb, derived.billing / 1_000) {
        // FLURM counts billing in thousandths.
        let counts = [cpus, memory_mb, billing.saturating_mul(1_000)];
        Arc::make_mut(&mut job.spec).requests.details.set_recorded_tres(Some(counts));
    }
}

/// Keeps the nodes and CPUs that slurmctld last selected for a pending job, and the billing of its last attempt.
fn restore_estimates(Saved { job, .. }: Saved<'_>, spec: &mut JobSpec) {
    let has_billing = job.restart_cnt > 0 && (0.0..f64::from(NO_VAL)).contains(&job.billable_tres);
    spec.requests.details.set_last_billing(has_billing.then_some(Float(job.billable_tres)));
    let nodes = Some(job.total_nodes).filter(|nodes| *nodes > 0 && *nodes != spec.size.nodes_min);
    spec.requests.details.set_node_estimate(nodes);
    spec.requests.details.set_unselected(job.total_nodes == 0);
    spec.requests.details.set_placement_tried(Some(job.total_cpus).filter(|cpus| *cpus > 0));
}
