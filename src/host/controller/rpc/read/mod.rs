//! Answers read-only requests on any replica, linearizably.
//!
//! The leader runs a read barrier. A follower obtains the leader's read index and waits until it has
//! applied that entry (Raft dissertation, section 6.4), so the reply does not cross the connection
//! between the controllers.

mod counts;
mod estimates;
mod index;
pub(super) mod listing;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_ctld::requests;
use flurm_ctld::{Action, Identity, topology_names};
use flurm_model::{Cluster, Refusal};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::{Message, Release};

use self::counts::Counts;
use self::index::{FilesKey, Rounds};
pub(super) use self::index::{RELEASE, serve_peer};
use crate::controller::accounting;
use crate::controller::peers::Forwarded;
use crate::controller::rpc::decide::{
    self, Inputs, LeaderView, QueryPermits, internal_error, log_refusal,
};
use crate::controller::rpc::leadership::{Leadership, require_serving};
use crate::controller::rpc::reply::Response;
use crate::controller::rpc::{lookup, remote_client};
use crate::controller::state::Controller;
use crate::metrics::Page;
use crate::task::contain_future;

/// How long a follower waits for the read index to be applied before it forwards a small read.
static CATCH_UP_MAX: Knob<Span> =
    Knob::new("host.read.catch_up_max", Span::millis(250), Span::millis(1), Span::secs(1));

/// A controller's state for serving reads.
pub(crate) struct Reads<E: Env> {
    pub(super) permits: QueryPermits<E>,
    rounds: Rounds<E>,
    published: estimates::Published,
    counts: Counts,
    listings: listing::Listings<E>,
}

impl<E: Env> Default for Reads<E> {
    fn default() -> Self {
        Self {
            permits: QueryPermits::default(),
            rounds: Rounds::default(),
            published: estimates::Published::default(),
            counts: Counts::default(),
            listings: listing::Listings::default(),
        }
    }
}

impl<E: Env> Reads<E> {
    pub(crate) fn add_to(&self, page: &mut Page) {
        self.counts.add_to(page);
    }
}

/// The reason that a follower did not answer a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unserved {
    /// No leader has confirmed its quorum.
    NoLeader,
    /// The leader must answer: it runs an older release or has other files, or this replica lags or
    /// has no name service.
    Forward,
}

/// Returns whether a planted bug serves this message type from possibly stale state.
pub(super) fn planted_stale_read(msg_type: u16) -> bool {
    msg_type == flurm_wire::names::REQUEST_JOB_INFO
        && flurm_base::planted::is("host_reads_without_a_leader")
}

/// Answers a read; `None` unless this replica leads.
pub(super) async fn as_leader<E: Env>(
    controller: &Controller<E>,
    sender: &Forwarded,
    message: &Message,
    release: Release,
) -> Option<Response> {
    if !planted_stale_read(sender.msg_type) {
        Leadership::confirmed(controller).await.ok()?;
    }
    require_serving(controller).ok()?;
    accounting::await_first_associations(controller).await;
    let built = answer(controller, sender, message, release, LeaderView::own(controller)).await;
    Some(built.unwrap_or_else(|lookup| refuse(sender.identity(), message, &lookup, release)))
}

/// Answers a read from this follower's replica. `deadline` is on the monotonic clock.
pub(super) async fn as_follower<E: Env>(
    controller: &Controller<E>,
    sender: &Forwarded,
    message: &Message,
    release: Release,
    deadline: Span,
) -> Result<Response, Unserved> {
    let (clock, counts) = (controller.env().clock(), &controller.reads().counts);
    let begun = clock.monotonic();
    let served = async {
        let view = catch_up(controller, message, deadline).await?;
        answer(controller, sender, message, release, view).await.map_err(|_| Unserved::Forward)
    };
    let served = served.await;
    match &served {
        Ok(_) => {
            flurm_base::sometimes!("a follower answered a read");
            counts::served(controller, (sender.msg_type, sender.uid, clock.monotonic() - begun));
        }
        Err(Unserved::Forward) => counts.forwarded(),
        Err(Unserved::NoLeader) => {}
    }
    served
}

/// Waits until this replica has applied everything that was committed before the call.
async fn catch_up<E: Env>(
    controller: &Controller<E>,
    message: &Message,
    deadline: Span,
) -> Result<LeaderView, Unserved> {
    let left = || deadline - controller.env().clock().monotonic();
    let requested = index::ask(controller, requests::shows_estimates(message));
    let grant =
        E::Rt::timeout(left().duration(), requested).await.or(Err(Unserved::NoLeader))??;
    // Forwarding a large listing is the last resort: it occupies the leader and the connection.
    let is_costly = grant.is_large && requests::is_listing(message);
    let wait = if is_costly { Span(left().0 / 2) } else { CATCH_UP_MAX.get().min(left()) };
    let is_behind = controller.raft().apply_progress().applied < grant.index;
    if is_behind && !flurm_base::planted::is("host_followers_read_early") {
        let mut watch = controller.raft().watch();
        let applied = watch.until(|status| status.applied >= Some(grant.index));
        E::Rt::timeout(wait.duration(), applied).await.ok().flatten().ok_or(Unserved::Forward)?;
    }
    require_serving(controller).or(Err(Unserved::NoLeader))?;
    let files = controller.setup().files();
    if FilesKey::of(&files) != grant.files || !controller.locked().is_final() {
        return Err(Unserved::Forward);
    }
    Ok(LeaderView { now: grant.now, estimates: grant.estimates, files, disk_space: None })
}

/// Builds the reply from this replica, which must be up to date.
///
/// # Errors
/// The refusal for a lookup that failed on this machine.
async fn answer<E: Env>(
    controller: &Controller<E>,
    sender: &Forwarded,
    message: &Message,
    release: Release,
    view: LeaderView,
) -> Result<Response, Message> {
    let work = async {
        let admitted = decide::admit(sender, message, controller.locked().cluster());
        if let Err(refusal) = admitted {
            return Ok(refuse(sender.identity(), message, &refusal, release));
        }
        let resolved = lookup::resolve(controller, sender, message).await;
        let resolved = resolved.map_err(Refusal::from)?;
        Ok(build(controller, Inputs::new(sender, release, resolved, view), message).await)
    };
    match contain_future(work).await {
        Ok(built) => built,
        Err(panic) => Ok(Response::of(&internal_error(panic), release)),
    }
}

async fn build<E: Env>(controller: &Controller<E>, inputs: Inputs, message: &Message) -> Response {
    if flurm_ctld::listing::is_listing(message) {
        return Box::pin(listing::answer(controller, inputs, message)).await;
    }
    let (release, position) = (inputs.release, controller.position());
    let work = move |message: &Message, state: &Cluster| encode(&inputs, position, message, state);
    let built = decide::with_state(controller, message, work).await;
    built.unwrap_or_else(|panic| Response::of(&internal_error(panic), release))
}

fn encode(inputs: &Inputs, position: usize, message: &Message, cluster: &Cluster) -> Response {
    let Action::Reply(mut reply) = inputs.decide(message, cluster) else {
        unreachable!("{} is classified as a read", message.name());
    };
    log_refusal(inputs.identity, message, &reply);
    topology_names::to_shown(&mut reply, &inputs.files.topologies);
    remote_client::name_own_controller(&mut reply, &inputs.files.conf, position);
    Response::of(&reply, inputs.release)
}

fn refuse(caller: Identity, message: &Message, refusal: &Message, release: Release) -> Response {
    log_refusal(caller, message, refusal);
    Response::of(refusal, release)
}
