//! `scontrol top`: moves jobs ahead of their owner's other jobs.

use flurm_base::JobId;
use flurm_model::{Cluster, Errno, JobBase, Operation, Refusal};
use flurm_wire::messages::TopJob;

use crate::action::Action;
use crate::job::target::{Found, Target};
use crate::request::{ReplyKind, Rpc};

/// Maximum number of jobs per request.
const JOBS_MAX: usize = 1_000;

/// Handles the request: for operators, or for all users with `enable_user_top` (`job_set_top`).
pub(crate) fn answer(rpc: Rpc<'_>, msg: &TopJob) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let settings = cluster.settings();
    if !caller.is_operator(settings) && !settings.user_top {
        return Err(Errno::ESLURM_ACCESS_DENIED.into());
    }
    let named = msg.job_id_str.as_deref().unwrap_or("");
    let mut jobs = Vec::new();
    for text in named.split(',').filter(|text| !text.is_empty()) {
        if jobs.len() >= JOBS_MAX {
            let text = format!("too many jobs: the limit is {JOBS_MAX}");
            return Err(Refusal::new(Errno::ESLURM_INVALID_JOB_ID, text));
        }
        let target = Target::parse(text, settings.array_size_max())?;
        let (found, _) = target.find(cluster)?;
        jobs.push(record_of(found, cluster)?);
    }
    if jobs.is_empty() {
        return Err(Errno::ESLURM_INVALID_JOB_ID.into());
    }
    let command = Operation::Top { by: caller.actor(settings), jobs }.at(now);
    Ok(Action::Propose(Box::new(command), ReplyKind::Code))
}

/// Returns the record to move. For an array, that of the named task, or else of the pending tasks.
fn record_of(found: Found, cluster: &Cluster) -> Result<JobId, Refusal> {
    let invalid = || Refusal::from(Errno::ESLURM_INVALID_JOB_ID);
    let (array, tasks) = match found {
        Found::Job(job) | Found::Het(job) | Found::First(job) => return Ok(job),
        Found::Tasks(array, tasks) => (array, tasks),
    };
    let known = cluster.array_index(array).ok_or_else(invalid)?;
    let own =
        tasks.as_ref().and_then(|tasks| tasks.first()).and_then(|task| known.tasks.get(&task));
    let waits = |id: &&JobId| {
        cluster.job(**id).is_some_and(|job| job.base == JobBase::Pending && job.tasks_waiting() > 0)
    };
    let of_rest = known.records.iter().find(waits).or_else(|| known.records.get_min());
    own.or(of_rest).copied().ok_or_else(invalid)
}
