//! Ends, charges and requeues below cluster version 22.

use flurm_base::{JobId, Span, Time};

use crate::assoc::usage::{Rates, Real};
use crate::cluster::apply::Context;
use crate::job::control::SPECIAL_EXIT_TEXT;
use crate::job::launch_failure::ESLURM_AUTH_EXPIRED;
use crate::job::lifecycle::{Ending, open_nodes};
use crate::{
    Amounts, BatchEnd, CLUSTER_VERSION_LIMITS, Cluster, Event, Job, JobBase, JobFlags,
    LOGIN_FAILURE, NodeName, Reply, mail_types,
};

/// Also for versions 22 and 23, in which a `CONFIGURING` job leaves orphans too.
pub(crate) fn end_attempt(cluster: &mut Cluster, cx: &mut Context<'_>, id: JobId, ending: Ending) {
    let until = (cluster.version() >= CLUSTER_VERSION_LIMITS).then_some(cx.at);
    if let Some(at) = until {
        cluster.store_final_priority(at, id);
        cluster.drop_suspended_priority(at, id, &ending);
    }
    cluster.stop_attempt(cx, id, ending, &open_nodes(&cluster.jobs[&id]));
    cluster.charge_usage(id, until);
    cluster.begin_cleanup(cx, id);
}

/// A failed `--get-user-env` is like any other fault of the request, and `RequeueExitHold` describes its hold.
pub(super) fn batch_complete(cluster: &mut Cluster, cx: &mut Context<'_>, end: &BatchEnd) -> Reply {
    let errno =
        if (end.errno, end.status) == LOGIN_FAILURE { ESLURM_AUTH_EXPIRED } else { end.errno };
    let is_special = |job: &Job| job.flags.has(JobFlags::SPECIAL_EXIT);
    let was_special = cluster.job(end.job).is_some_and(is_special);
    let reply = cluster.batch_complete(cx, &BatchEnd { errno, ..end.clone() });
    if !was_special && cluster.job(end.job).is_some_and(is_special) {
        cluster.change_job(cx.at, end.job, |job, _| job.reason_text = SPECIAL_EXIT_TEXT.into());
    }
    reply
}

/// Every start and end of a job sets `LastBusyTime`.
pub(crate) fn stamp_node(cluster: &mut Cluster, cx: &mut Context<'_>, name: &NodeName) {
    let at = cx.at;
    cluster.change_node(cx, name, |node| node.last_busy = Some(at));
}

pub(crate) fn queue_end_mail(cluster: &mut Cluster, at: Time, id: JobId) {
    let kind = match cluster.jobs[&id].base {
        JobBase::Pending => mail_types::REQUEUE,
        JobBase::Completed | JobBase::Cancelled => mail_types::END,
        _ => mail_types::FAIL,
    };
    cluster.queue_mail(at, id, kind);
}

pub(crate) fn queue_new_attempt(cluster: &mut Cluster, cx: &mut Context<'_>, id: JobId) {
    cluster.record_last(cx.at, id, false);
    cluster.restore_request(cx.at, id);
    let resized = cluster.jobs[&id].resized;
    let attempt = cluster.renew_attempt(cx.at, id, Span(0));
    cluster.change_job(cx.at, id, |job, _| {
        (job.exit_status, job.resized, job.partition) = (0, resized, job.partitions[0].clone());
    });
    cx.events.push(Event::JobRequeued(id, attempt));
}

pub(crate) fn rates(cluster: &Cluster, job: &Job) -> Rates {
    let mut amounts = Amounts::held(job);
    amounts.billing = cluster.job_billing(&job.spec, &job.partition, &amounts);
    Rates { amounts, factor: cluster.usage_factor(&job.spec), fraction: Real::default() }
}

pub(crate) fn charged_run(cluster: &Cluster, job: &Job, now: Time) -> Option<(Time, Time)> {
    let start = job.start?.max(Time::EPOCH);
    if !cluster.settings.accounting.is_current() {
        return Some((start, now));
    }
    let stopped = job.suspend.filter(|_| job.base == JobBase::Suspended);
    Some((job.counts_from(start), stopped.unwrap_or(now)))
}
