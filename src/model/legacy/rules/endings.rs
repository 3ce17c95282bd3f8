//! The ends of jobs below cluster version 27.

use crate::cluster::apply::Context;
use crate::job::lifecycle::Ending;
use crate::{BatchEnd, Cluster, EndCause, Event, Job, JobBase, JobFlags, Reply};

/// A script's status counts only in three states, while the job is COMPLETING, and not for other components.
pub(crate) fn late_end(cluster: &mut Cluster, cx: &mut Context<'_>, end: &BatchEnd) -> Reply {
    let job = &cluster.jobs[&end.job];
    let is_new = matches!(job.base, JobBase::Cancelled | JobBase::Timeout | JobBase::Preempted)
        && job.flags.has(JobFlags::COMPLETING)
        && job.exit_status == 0
        && end.status != 0;
    if !is_new {
        return Reply::Stale;
    }
    cluster.change_job(cx.at, end.job, |job, _| job.exit_status = end.status);
    cx.events.push(Event::JobChanged(end.job));
    Reply::Done
}

/// Every component gets the status, and none the description of the reason.
pub(crate) fn ending_like(job: &Job) -> Ending {
    let ending = Ending::new(job.base, job.end_cause.unwrap_or(EndCause::Killed), job.reason);
    Ending { exit_status: job.exit_status, ..ending }
}
