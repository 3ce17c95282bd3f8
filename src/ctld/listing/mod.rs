//! Encodes the replies that list jobs, steps, nodes, partitions or reservations.
//!
//! A [`Listing`] has the bytes of the message that [`crate::answer`] builds, but holds them in
//! compressed blocks and refers to no version of the state, so a slow client costs little memory. A
//! [`Cache`] shares the blocks of job records between listings, and [`Freshness`] decides on
//! `SLURM_NO_CHANGE_IN_DATA`.

mod block;
mod body;
mod cache;
mod freshness;
mod page;
pub(crate) mod select;
#[cfg(test)]
mod tests;

use flurm_base::Time;
use flurm_base::knob::Knob;
use flurm_conf::Topologies;
use flurm_model::{Cluster, Refusal};
use flurm_wire::messages::{JobStateResponse, PriorityFactorsResponse};
use flurm_wire::records::{JobInfoMsg, NodeInfoMsg, PartitionInfoMsg, StepInfoMsg};
use flurm_wire::{Message, Release, UnixTime};

use self::body::Builder;
pub use self::body::Listing;
pub use self::cache::Cache;
pub use self::freshness::{Freshness, Poll};
use self::select::Scope;
use crate::access::rpc::authorize;
use crate::access::visibility::Visibility;
use crate::job::sluid;
use crate::request::Request;
use crate::view::context::ViewContext;

/// Most records of a listing that is built on an async worker: about half a millisecond.
static INLINE_RECORDS_MAX: Knob<usize> = Knob::new("ctld.listing.inline_records_max", 128, 1, 128);
/// Most nodes and associations for which the inputs of priorities are computed there too.
const INLINE_INPUTS_MAX: usize = 512;

/// The work that a listing takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// Less than a hand-over to another thread is worth.
    Inline,
    /// Few records, but they can depend on all nodes or associations of a large cluster.
    Light,
    /// Many records that are not cached.
    Heavy,
    /// Many job records, which a [`Cache`] can provide.
    Jobs,
    /// The partitions of a large cluster, which a [`Cache`] can provide.
    Partitions,
}

/// Whether [`build`] answers the request.
pub fn is_listing(message: &Message) -> bool {
    matches!(
        message,
        Message::RequestJobInfo(_)
            | Message::RequestJobInfoSingle(_)
            | Message::RequestJobUserInfo(_)
            | Message::RequestJobState(_)
            | Message::RequestJobStepInfo(_)
            | Message::RequestPriorityFactors(_)
            | Message::RequestNodeInfo(_)
            | Message::RequestNodeInfoSingle(_)
            | Message::RequestPartitionInfo(_)
            | Message::RequestReservationInfo(_)
    )
}

/// Estimates the work of [`build`], in time independent of the number of jobs.
pub fn effort(request: &Request<'_>, cluster: &Cluster) -> Effort {
    let most = INLINE_RECORDS_MAX.get();
    let scope = Scope::of(request.message, Visibility::of(request, cluster));
    let has_many_jobs = || scope.exceeds(cluster, most);
    let is_wide = cluster.nodes_listed() + cluster.associations().len() > INLINE_INPUTS_MAX;
    match request.message {
        Message::RequestJobInfo(_)
        | Message::RequestJobUserInfo(_)
        | Message::RequestJobInfoSingle(_)
            if has_many_jobs() =>
        {
            Effort::Jobs
        }
        Message::RequestJobState(_) | Message::RequestPriorityFactors(_) if has_many_jobs() => {
            Effort::Heavy
        }
        Message::RequestJobState(_) => Effort::Inline,
        Message::RequestJobStepInfo(query) if select::has_many_steps(query, cluster, most) => {
            Effort::Heavy
        }
        Message::RequestNodeInfo(_) if cluster.nodes_listed() > most => Effort::Heavy,
        Message::RequestPartitionInfo(_) if cluster.nodes_listed() > most => Effort::Partitions,
        _ if is_wide => Effort::Light,
        _ => Effort::Inline,
    }
}

/// Builds the reply to a request for which [`is_listing`] holds. Ignores `last_update`; see
/// [`Freshness`]. With a cache, the bytes are the same as without.
///
/// # Errors
/// The caller may not see the listing, the job does not exist, or the reply would exceed the
/// clients' maximum message size.
pub fn build(
    request: &Request<'_>,
    cluster: &Cluster,
    now: Time,
    topologies: Option<&Topologies>,
    cache: Option<&mut Cache>,
) -> Result<Listing, Refusal> {
    let resolved = sluid::with_job_id(request.message, cluster)?;
    let message = resolved.as_ref().unwrap_or(request.message);
    authorize(request.identity, message, cluster)?;
    let view = ViewContext::new(cluster, now).read_by(request.release);
    let view = view.with_estimates(request.estimates);
    let visibility = Visibility::of(request, cluster);
    let last_update = UnixTime(now.secs());
    let begin = |empty: Message| Builder::new(&empty, view.release);
    match message {
        Message::RequestJobState(query) => {
            begin(Message::ResponseJobState(JobStateResponse { jobs: Vec::new() }))
                .list(select::job_states(message, &query.job_ids, cluster, visibility))
        }
        Message::RequestJobStepInfo(query) => {
            let empty = StepInfoMsg { last_update, ..StepInfoMsg::default() };
            let steps = crate::job::steps::listed(query.step_id, &view, visibility)?;
            begin(Message::ResponseJobStepInfo(empty)).list(steps)
        }
        Message::RequestPriorityFactors(query) => {
            let empty = PriorityFactorsResponse { jobs: Some(Vec::new()) };
            let factors = view.priority_records(query, visibility);
            begin(Message::ResponsePriorityFactors(empty)).list(factors)
        }
        Message::RequestNodeInfo(_) | Message::RequestNodeInfoSingle(_) => {
            let empty = NodeInfoMsg { last_update, ..NodeInfoMsg::default() };
            let nodes = select::nodes(message, &view, visibility)?.map(|mut node| {
                topologies.inspect(|all| crate::node::topology_names::show_in(&mut node, all));
                node
            });
            begin(Message::ResponseNodeInfo(empty)).list(nodes)
        }
        Message::RequestPartitionInfo(query) => {
            let empty = PartitionInfoMsg { last_update, partitions: Vec::new() };
            let builder = begin(Message::ResponsePartitionInfo(empty));
            let partitions = select::partitions(cluster, visibility, query.show_flags)?;
            match cache {
                Some(cache) => builder.list(cache.partitions(&view, partitions)),
                None => builder.list(partitions.map(|partition| view.partition(partition))),
            }
        }
        Message::RequestReservationInfo(_) => begin(view.reservations(|_| false))
            .list(view.reservation_records(|one| visibility.reservation(one))),
        _ => jobs(message, &view, visibility, cache),
    }
}

fn jobs(
    message: &Message,
    view: &ViewContext<'_>,
    visibility: Visibility<'_>,
    cache: Option<&mut Cache>,
) -> Result<Listing, Refusal> {
    let (records, show_flags) = select::jobs(message, view.cluster, visibility)?;
    let (last_update, last_backfill) = (UnixTime(view.now.secs()), view.last_backfill());
    let empty = JobInfoMsg { last_update, last_backfill, jobs: Vec::new() };
    let mut builder = Builder::new(&Message::ResponseJobInfo(empty), view.release);
    let Some(cache) = cache else {
        return builder.list_jobs(records.map(|job| view.listed_job(job, show_flags)));
    };
    cache.append(view, show_flags, records, &mut builder)?;
    let listing = builder.finish();
    if IS_CROSS_CHECKED && view.cluster.jobs_count() <= CROSS_CHECK_JOBS_MAX {
        let uncached = jobs(message, view, visibility, None)?;
        assert!(listing.to_bytes() == uncached.to_bytes(), "a cached job record is outdated");
    }
    Ok(listing)
}

/// Whether each cached listing is compared with an uncached one: in debug builds and simulations.
const IS_CROSS_CHECKED: bool = cfg!(debug_assertions) || flurm_base::planted::possible();
/// Largest queue for which that is done.
const CROSS_CHECK_JOBS_MAX: usize = 256;

/// The release in which a listing for a peer's protocol version is encoded.
fn release_of(request: &Request<'_>) -> Release {
    Release::from_version(request.release).unwrap_or(Release::NEWEST)
}
