//! Admission of `scontrol update job`.
//!
//! A move to another account, QOS or partition is validated here. A job that exceeds a limit after
//! any other update stays pending.

use std::collections::BTreeMap;

use flurm_base::JobId;
use flurm_model::{
    Errno, Job, JobBase, JobChanges, McsLabels, PriorityCalculator, PriorityChange, Reason,
    Refusal, enforce,
};
use flurm_wire::Message;

use crate::access::identity::Level;
use crate::access::{self, AccessSubject};
use crate::job::admission::check_frequency;
use crate::job::target::Found;
use crate::job::{constraint, update};
use crate::request::Rpc;

/// Returns whether a request may change a job's association, QOS or resources.
///
/// The caller must decide and commit such requests one at a time: two updates that are each valid
/// can combine into a job that is not, such as an account and a QOS that do not belong together.
pub fn changes_association(message: &Message) -> bool {
    let Message::RequestUpdateJob(desc) = message else { return false };
    update::changes(desc, Level::SlurmUser).is_ok_and(|changes| changes.needs_admission())
}

/// Validates the update for every selected job, and replaces the account and QOS in `changes` with
/// their canonical names. An empty QOS selects the default.
pub(crate) fn validate(
    rpc: Rpc<'_>,
    found: &Found,
    changes: &mut JobChanges,
) -> Result<(), Refusal> {
    let cluster = rpc.cluster;
    let selected = found.records(cluster);
    let shrinks = |job: &Job| {
        let nodes = job.allocation.as_ref().map_or(0, |it| it.shares.len());
        let has_fewer = changes.nodes.is_some_and(|(least, _)| (least as usize) < nodes);
        matches!(job.base, JobBase::Running | JobBase::Suspended)
            && (has_fewer || changes.nodes_required.is_some())
    };
    if rpc.request.restrictions.forbids_shrinking && selected.iter().any(|(job, _)| shrinks(job)) {
        let text = "SchedulerParameters=disable_job_shrink forbids shrinking a job";
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    if !changes.needs_admission() {
        return Ok(());
    }
    if changes.moves_job() {
        validate_association(rpc, &selected, changes)?;
    }
    for (job, _) in &selected {
        if changes.features.is_some() {
            constraint::check_batch(&job.updated_spec(changes))?;
        }
        if changes.memory.is_some() {
            check_frequency(&job.updated_spec(changes), cluster, rpc.request.gather_s)?;
        }
    }
    Ok(())
}

/// Returns the error that Slurm reports for an update that nevertheless takes effect.
pub(crate) fn warning(rpc: Rpc<'_>, found: &Found, changes: &JobChanges) -> Option<u32> {
    let Rpc { cluster, now, .. } = rpc;
    let (job, _) = found.records(cluster).into_iter().find(|(job, _)| !job.base.is_terminal())?;
    if let Some(PriorityChange::Set(priority)) = changes.priority
        && !rpc.caller.actor(cluster.settings()).privileged
        && priority != PriorityCalculator::new(cluster, now).priority(job)
    {
        return Some(Errno::ESLURM_PRIO_RESET_FAIL.0);
    }
    let mut spec = cluster.updated_request(job, changes).ok()?;
    let names_total = changes.cpus.is_some() || changes.tasks.is_some() || changes.nodes.is_some();
    if changes.cpus_per_task.is_some() && !names_total {
        // Slurm keeps the CPU count, and compares that with the partition's.
        spec.size.cpus_min = spec.size.cpus_min.min(job.spec.size.cpus_min);
    }

    if let Some(tasks) = changes.tasks.filter(|_| changes.cpus.is_none()) {
        // It counts one CPU for each task, whatever `CPUsPerTask` is.
        spec.size.cpus_min = spec.size.cpus_min.min(tasks.max(job.spec.size.cpus_min));
    }
    // Sorting a new list leaves the job in its last partition.
    let tier = |name: &&flurm_model::PartitionName| {
        std::cmp::Reverse(cluster.partition(name).map(|it| it.conf.priority_tier))
    };
    let partition =
        changes.partitions.iter().flatten().max_by_key(tier).unwrap_or(job.last_tried().0).clone();
    let time_limit = changes.time_limit.unwrap_or(job.time_limit);
    let partitions = spec.partitions.as_slice().into();
    let updated = Job { spec: spec.into(), partition, partitions, time_limit, ..job.clone() };
    let is_unavailable = matches!(
        cluster.partition_reason(&updated)?,
        Reason::PartitionConfig | Reason::PartitionInactive | Reason::MaxMemPerLimit
    );
    is_unavailable.then_some(Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE.0)
}

fn validate_association(
    rpc: Rpc<'_>,
    selected: &[(&Job, u32)],
    changes: &mut JobChanges,
) -> Result<(), Refusal> {
    let Rpc { request, caller, cluster, .. } = rpc;
    let by = caller.actor(cluster.settings());
    // Records that are not pending count no tasks, but may be requeued before the commit.
    let pending = |(job, tasks): &(&Job, u32)| {
        (job.id, if job.base == JobBase::Pending { *tasks } else { 0 })
    };
    let moved: BTreeMap<JobId, u32> = selected.iter().map(pending).collect();
    if let Some((job, _)) = selected.first().filter(|_| changes.partitions.is_some()) {
        super::choices::check_associations(&job.updated_spec(changes), cluster)?;
    }
    let is_enforced = cluster.settings().accounting.enforce & enforce::ASSOCIATIONS != 0;
    if is_enforced && changes.account.as_deref() == Some("") && moved.values().any(|it| *it > 0) {
        return Err(Errno::ESLURM_INVALID_ACCOUNT.into());
    }
    let specs = cluster.validate_association_update(by, &moved, changes)?;
    for spec in specs.iter().filter(|_| !by.privileged || changes.partitions.is_some()) {
        let submitter = AccessSubject {
            caller,
            groups: &request.group_names,
            host: match request.message {
                Message::RequestUpdateJob(desc) => desc.alloc_node.as_deref(),
                _ => None,
            },
        };
        access::check(cluster, spec, &submitter)?;
    }
    specs.iter().try_for_each(|spec| super::choices::check_associations(spec, cluster))?;
    let Some(first) = specs.first() else { return Err(Errno::ESLURM_INVALID_JOB_ID.into()) };
    if let Some(account) = &mut changes.account {
        *account = first.account.clone().unwrap_or_default();
        // With mcs/account, a job's label follows its account.
        let labelled = selected.iter().any(|(job, _)| job.spec.requests.mcs_label.is_some());
        if labelled && cluster.settings().mcs.labels == McsLabels::Account {
            changes.mcs_label.get_or_insert_with(|| account.clone());
        }
    }
    // Unless QOS are enforced, an unknown name passes. As in Slurm, the job then keeps its QOS and limits.
    let is_unknown = |name| !cluster.qos_all().is_empty() && cluster.qos(name).is_none();
    changes.qos.take_if(|_| first.qos.as_deref().is_some_and(is_unknown));
    if let Some(qos) = &mut changes.qos {
        if specs.iter().any(|spec| spec.qos != first.qos) {
            let text = "the selected jobs have different default QOS; name one";
            return Err(Refusal::new(Errno::ESLURM_INVALID_QOS, text));
        }
        if first.qos_list().is_none() {
            *qos = first.qos.clone().unwrap_or_default();
        }
    }
    Ok(())
}
