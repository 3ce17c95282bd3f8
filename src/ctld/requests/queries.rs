//! Handlers of the queries for jobs, nodes, partitions and licenses.

use flurm_base::Time;
use flurm_model::{Cluster, Refusal};
use flurm_wire::messages::{JobAllocInfo, JobStateRequest, JobStateResponse};
use flurm_wire::records::{JobInfo, JobInfoMsg, NodeInfoMsg, PartitionInfoMsg};
use flurm_wire::{Errno, Message, UnixTime};

use crate::access::visibility::Visibility;
use crate::action::Action;
use crate::job::remote::for_client_of;
use crate::listing::select;
use crate::request::Request;
use crate::view::context::ViewContext;

/// Fails with `SLURM_NO_CHANGE_IN_DATA` if the client's copy is current. Wire times are whole
/// seconds, so only a change in an earlier second counts as seen. Controllers use
/// [`crate::listing::Freshness`] for the listings that it covers.
fn unless_unchanged(seen: UnixTime, updated: Time) -> Result<(), Refusal> {
    if seen.0 != 0 && updated.secs() < seen.0 {
        return Err(Refusal::from(Errno::SLURM_NO_CHANGE_IN_DATA));
    }
    Ok(())
}

pub(super) fn changed_jobs<'a>(
    request: &Request<'a>,
    seen: UnixTime,
    view: ViewContext<'a>,
) -> Result<Action, Refusal> {
    unless_unchanged(seen, view.cluster.updated().jobs)?;
    jobs(request, view)
}

pub(super) fn jobs<'a>(request: &Request<'a>, view: ViewContext<'a>) -> Result<Action, Refusal> {
    let view = view.with_estimates(request.estimates);
    let visibility = Visibility::of(request, view.cluster);
    let (jobs, show_flags) = select::jobs(request.message, view.cluster, visibility)?;
    Ok(listed(&view, jobs.map(|job| view.listed_job(job, show_flags)).collect()))
}

fn listed(view: &ViewContext<'_>, jobs: Vec<JobInfo>) -> Action {
    let last_update = UnixTime(view.now.secs());
    let last_backfill = view.last_backfill();
    Action::Reply(Message::ResponseJobInfo(JobInfoMsg { last_update, last_backfill, jobs }))
}

pub(super) fn job_states(
    request: &Request<'_>,
    query: &JobStateRequest,
    cluster: &Cluster,
) -> Message {
    let visibility = Visibility::of(request, cluster);
    let jobs = select::job_states(request.message, &query.job_ids, cluster, visibility);
    Message::ResponseJobState(JobStateResponse { jobs: jobs.collect() })
}

/// Adapts an allocation to the cluster from which the client asks.
pub(super) fn for_cluster(query: &JobAllocInfo, reply: Message, cluster: &Cluster) -> Message {
    for_client_of(query.req_cluster.as_deref(), reply, cluster)
}

pub(super) fn changed_nodes<'a>(
    request: &Request<'a>,
    seen: UnixTime,
    view: ViewContext<'a>,
) -> Result<Action, Refusal> {
    Visibility::of(request, view.cluster).nodes()?;
    unless_unchanged(seen, view.cluster.updated().nodes)?;
    nodes(request, view)
}

pub(super) fn nodes<'a>(request: &Request<'a>, view: ViewContext<'a>) -> Result<Action, Refusal> {
    let view = view.with_estimates(request.estimates);
    let visibility = Visibility::of(request, view.cluster);
    let nodes = select::nodes(request.message, &view, visibility)?.collect();
    let listed = NodeInfoMsg { last_update: UnixTime(view.now.secs()), hidden_nodes: None, nodes };
    Ok(Action::Reply(Message::ResponseNodeInfo(listed)))
}

pub(super) fn partitions(
    view: &ViewContext<'_>,
    visibility: Visibility<'_>,
    seen: UnixTime,
    show_flags: u16,
) -> Result<Action, Refusal> {
    visibility.partitions()?;
    unless_unchanged(seen, view.cluster.updated().partitions)?;
    let partitions = select::partitions(view.cluster, visibility, show_flags)?;
    let partitions = partitions.map(|partition| view.partition(partition)).collect();
    let listed = PartitionInfoMsg { last_update: UnixTime(view.now.secs()), partitions };
    Ok(Action::Reply(Message::ResponsePartitionInfo(listed)))
}

pub(super) fn licenses(view: &ViewContext<'_>, seen: UnixTime) -> Result<Action, Refusal> {
    let updated = view.cluster.updated();
    unless_unchanged(seen, updated.jobs.max(updated.config))?;
    Ok(Action::Reply(view.licenses()))
}
