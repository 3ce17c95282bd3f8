//! Admission of `scontrol update job` with `Account=`, `QOS=` or `Partition=`.

use std::collections::BTreeMap;

use flurm_base::JobId;
use flurm_model::{Cluster, Errno, Job, JobBase, JobChanges, TaskSet};
use flurm_wire::Message;
use flurm_wire::records::JobDesc;

use crate::access::{self, Applicant};
use crate::job::target::Found;
use crate::refused::Refused;
use crate::request::Request;

/// Returns whether a request may change a job's association or QOS.
///
/// The caller must decide and commit such requests one at a time: two updates that are each valid
/// can combine into an account and a QOS that do not belong together.
pub fn changes_association(message: &Message) -> bool {
    matches!(message, Message::RequestUpdateJob(desc) if moves_job(desc))
}

pub(crate) fn moves_job(desc: &JobDesc) -> bool {
    desc.account.is_some() || desc.qos.is_some() || desc.partition.is_some()
}

/// Validates the update for every selected job, and replaces the account and QOS in `changes` with
/// their canonical names. An empty value selects the default.
pub(crate) fn validate(
    request: &Request<'_>,
    found: &Found,
    changes: &mut JobChanges,
    cluster: &Cluster,
) -> Result<(), Refused> {
    let by = request.identity.actor(cluster.settings());
    let specs = cluster.validate_association_update(by, &selected(found, cluster), changes)?;
    for spec in specs.iter().filter(|_| !by.privileged) {
        let applicant = Applicant {
            caller: request.identity,
            owner_uid: spec.uid,
            groups: &request.group_names,
            account: spec.account.as_deref(),
            qos: spec.qos.as_deref(),
        };
        access::check(cluster, &spec.partitions, &applicant)?;
    }
    let Some(first) = specs.first() else { return Err(Errno::InvalidJobId.into()) };
    if let Some(account) = &mut changes.account {
        *account = first.account.clone().unwrap_or_default();
    }
    if let Some(qos) = &mut changes.qos {
        if specs.iter().any(|spec| spec.qos != first.qos) {
            let text = "the selected jobs have different default QOS; name one";
            return Err(Refused::because(Errno::InvalidQos.number(), text));
        }
        *qos = first.qos.clone().unwrap_or_default();
    }
    Ok(())
}

/// The selected job records, each with the number of pending tasks that the update moves.
///
/// Records that are not pending are included with zero: they may be requeued before the commit.
fn selected(found: &Found, cluster: &Cluster) -> BTreeMap<JobId, u32> {
    let (ids, tasks) = match found {
        Found::Job(id) | Found::First(id) => (Some(vec![*id]), None),
        Found::Het(id) => (cluster.job(*id).map(|job| cluster.components(job)), None),
        Found::Tasks(id, tasks) => {
            let records = cluster.array(*id).map(|array| array.records.iter().copied().collect());
            (records, tasks.as_ref())
        }
    };
    let jobs = ids.into_iter().flatten().filter_map(|id| cluster.job(id));
    jobs.map(|job| (job, tasks_selected(job, tasks)))
        .filter(|(_, count)| *count > 0)
        .map(|(job, count)| (job.id, if job.base == JobBase::Pending { count } else { 0 }))
        .collect()
}

fn tasks_selected(job: &Job, tasks: Option<&TaskSet>) -> u32 {
    match (&job.array, tasks) {
        (Some(array), Some(tasks)) => match array.task {
            Some(task) => u32::from(tasks.contains(task)),
            None => array.undivided.common(tasks).count(),
        },
        _ => job.tasks_waiting().max(1),
    }
}
