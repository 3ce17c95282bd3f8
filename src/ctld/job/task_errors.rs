//! Refusals of updates and requeues, which Slurm reports for each record of an array.

use flurm_model::{Cluster, Errno, Job, JobBase, Refusal, TaskSet};
use flurm_wire::Message;
use flurm_wire::records::JobDesc;

use crate::access::identity::Level;
use crate::job::target::{Found, Target, array_errors};
use crate::job::update;
use crate::request::Rpc;

/// Builds the reply to a request that is refused as a whole.
pub fn refusal_reply(message: &Message, refused: &Refusal, cluster: &Cluster) -> Message {
    let size_max = cluster.settings().array_size_max();
    let named = match message {
        Message::RequestUpdateJob(desc) => desc.job_id_str.as_deref(),
        Message::RequestJobRequeue(requeue) => requeue.job_id_str.as_deref(),
        _ => None,
    };
    let found = named.and_then(|text| Target::parse(text, size_max).ok()?.find(cluster).ok());
    found.map_or_else(
        || refused.clone().into(),
        |(found, job)| {
            // A requeue gives no task a record of its own, so the error names all tasks of their record.
            let is_requeue = matches!(message, Message::RequestJobRequeue(_));
            reply_for(&found, job, cluster, is_requeue, |_| refused.clone())
        },
    )
}

/// Returns one job's error. Where its state rules the update out, that is the error.
pub(super) fn update_error(rpc: Rpc<'_>, desc: &JobDesc, job: &Job, refused: &Refusal) -> Refusal {
    let Rpc { caller, cluster, now, .. } = rpc;
    let (by, changes) = (caller.actor(cluster.settings()), update::changes(desc, Level::SlurmUser));
    let precedes_state = refused.errno == Errno::ESLURM_INVALID_QOS
        && desc.account.is_none()
        && desc.partition.is_none();
    match (&changes, job.base) {
        _ if [Errno::ESLURM_USER_ID_MISSING, Errno::ESLURM_NOT_SUPPORTED]
            .contains(&refused.errno) =>
        {
            refused.clone()
        }
        (_, base) if base.is_terminal() => Errno::ESLURM_JOB_FINISHED.into(),
        (Ok(changes), JobBase::Running | JobBase::Suspended) if !precedes_state => {
            cluster.check_update(now, by, job, changes).err().unwrap_or_else(|| refused.clone())
        }
        _ => refused.clone(),
    }
}

/// Builds a reply with the `error` of each record.
pub(super) fn reply(
    found: &Found,
    job: &Job,
    cluster: &Cluster,
    error: impl Fn(&Job) -> Refusal,
) -> Message {
    reply_for(found, job, cluster, false, error)
}

fn reply_for(
    found: &Found,
    job: &Job,
    cluster: &Cluster,
    names_whole_records: bool,
    error: impl Fn(&Job) -> Refusal,
) -> Message {
    let Found::Tasks(array, named) = found else { return error(job).into() };
    let of_record = |(job, _): (&Job, u32)| {
        let own = job.array.as_ref()?;
        let tasks = match (own.task, named) {
            (Some(task), _) => TaskSet::from_iter([task]),
            (None, _) if job.has_lost_all_tasks() => TaskSet::default(),
            (None, Some(named)) if !names_whole_records => own.undivided.common(named),
            (None, _) => own.undivided.clone(),
        };
        Some((tasks, error(job)))
    };
    let mut results: Vec<_> = found.records(cluster).into_iter().filter_map(of_record).collect();
    if results.is_empty() {
        results.push((named.clone().unwrap_or_default(), Errno::ESLURM_INVALID_JOB_ID.into()));
    }
    array_errors(*array, results)
}
