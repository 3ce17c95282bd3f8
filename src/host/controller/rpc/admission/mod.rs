//! Admits requests as [`flurm_ctld::overload`] decides. One that finds a free slot sets no timer.

mod rate_limit;
mod slots;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flurm_access::Level;
use flurm_base::Span;
use flurm_ctld::Identity;
use flurm_ctld::overload::{Class, Flow, Lane, back_off, is_backoff_supported};
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Peer};
use flurm_wire::{Errno, Frame, Message, Release};
use prometheus_client::metrics::counter::Counter;

use self::rate_limit::Buckets;
pub(crate) use self::slots::Slot;
use self::slots::Slots;
use crate::admin::error::RequestError;
use crate::auth::Verified;
use crate::controller::peers::Forwarded;
use crate::controller::rpc::reply::code;
use crate::controller::rpc::respond::unavailable;
use crate::controller::state::Controller;
use crate::log_target::CONTROLLER_RPC;
use crate::metrics::Page;
use crate::net::sessions::Connections;

/// How long a forwarded request waits for a slot. It is below the follower's timeout, so the leader
/// does not queue requests that have been sent again.
const FORWARDED_WAIT_MAX: Span = Span::secs(1);
/// Minimum interval between warnings about refused requests.
const WARNING_INTERVAL: Span = Span::secs(10);

/// Why a request was not admitted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Throttle {
    RateLimit,
    QueueFull,
    QueueTimeout,
}

impl Throttle {
    /// The labels in metrics, by discriminant.
    const NAMES: [&str; 3] = ["rate_limit", "queue_full", "queue_timeout"];
}

/// A controller's connections, lanes and token buckets.
pub(crate) struct Admission {
    connections: Arc<Connections>,
    lanes: [Slots; Lane::ALL.len()],
    buckets: Buckets,
    throttled: [Counter; Throttle::NAMES.len()],
    /// Monotonic time before which no further warning is logged.
    quiet_until: AtomicU64,
}

impl Admission {
    /// `descriptors` is the share of the open files that all client ports have together.
    pub(crate) fn new(descriptors: usize) -> Self {
        // The lanes bound the sessions. A bound in `accept` could not tell whose request it delays.
        let connections = Connections::new(usize::MAX, descriptors);
        let lanes = Lane::ALL.map(|lane| Slots::new(lane.limits(connections.capacity())));
        let (buckets, throttled, quiet_until) = Default::default();
        Self { connections, lanes, buckets, throttled, quiet_until }
    }

    pub(super) fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    fn lane(&self, lane: Lane) -> &Slots {
        &self.lanes[lane as usize]
    }

    fn count(&self, throttle: Throttle) {
        self.throttled[throttle as usize].inc();
    }

    /// Counts a request that got no slot, and names its sender in the log.
    fn report(&self, class: &Class, throttle: Throttle, now: Span) {
        self.count(throttle);
        if now.0 < self.quiet_until.load(Ordering::Relaxed) {
            return;
        }
        self.quiet_until.store((now + WARNING_INTERVAL).0, Ordering::Relaxed);
        let sender = match class.flow {
            Flow::User(uid) => format!("uid {uid}"),
            Flow::Address(ip) | Flow::DaemonAddress(ip) => {
                ip.map_or_else(|| "a local socket".to_owned(), |ip| ip.to_string())
            }
            Flow::Message(_) => "nodes".to_owned(),
        };
        let (lane, reason) = (class.lane.name(), Throttle::NAMES[throttle as usize]);
        tracing::warn!(target: CONTROLLER_RPC, lane, reason, "too many requests from {sender}, telling to back off");
    }

    pub(crate) fn add_to(&self, page: &mut Page) {
        let counts = Lane::ALL.map(|lane| {
            let queue = self.lane(lane).lock();
            (lane.name(), queue.active() as u64, queue.waiting() as u64)
        });
        let active = counts.map(|(lane, active, _)| (lane, active));
        page.gauges("flurm_rpc_active", "Requests that hold a slot", "lane", active);
        let queued = counts.map(|(lane, _, queued)| (lane, queued));
        page.gauges("flurm_rpc_queued", "Requests that wait for a slot", "lane", queued);
        let throttled = Throttle::NAMES.into_iter().zip(self.throttled.iter().map(Counter::get));
        let help = "Requests that exceeded a rate limit or got no slot";
        page.counters("flurm_rpc_throttled", help, "reason", throttled);
    }
}

/// Takes a slot for the verification of a request's credential. The error is the reply.
pub(super) async fn before_verification<'a, E: Env>(
    controller: &'a Controller<E>,
    frame: &Frame<'_>,
    peer: &Peer,
) -> Result<Slot<'a>, Message> {
    let address = match &peer.addr {
        Addr::Ip(addr) => Some(addr.ip()),
        Addr::Local(_) => None,
    };
    let release = frame.header.release;
    let class = Class::unverified(address, frame.header.msg_type, release);
    let slot = take(controller, &class, frame.body.len(), |timeout| class.wait_max(timeout)).await;
    slot.map_err(|throttle| match throttle {
        Throttle::QueueTimeout => {
            let text = "the controller could not verify the credential in time";
            unavailable(controller, text.to_owned()).into()
        }
        Throttle::QueueFull | Throttle::RateLimit => back_off(release),
    })
}

/// Takes a token and a slot for a Slurm RPC. The error is the reply.
pub(super) async fn admit<'a, E: Env>(
    controller: &'a Controller<E>,
    frame: &Frame<'_>,
    verified: &Verified,
    (peer, arrived): (&Peer, Span),
) -> Result<Slot<'a>, Message> {
    let (msg_type, release) = (frame.header.msg_type, frame.header.release);
    let (uid, level) = (verified.identity.uid, level(controller, verified.identity));
    let class = Class::verified(uid, level, msg_type, release);
    let clock = controller.env().clock();
    let time_left = |timeout| Some(arrived + class.wait_max(timeout)? - clock.monotonic());
    // Whoever replays a credential must not spend its owner's tokens.
    if level < Level::SlurmUser && !verified.replayed {
        let (admission, files) = (controller.admission(), controller.setup().files());
        let timeout = files.conf.times.message_timeout;
        let request = Some((msg_type, &peer.addr));
        if let Err(refill_in) = admission.buckets.take(files, (uid, clock.monotonic()), request) {
            admission.count(Throttle::RateLimit);
            let deadline = arrived + class.wait_max(timeout).unwrap_or(timeout);
            if is_backoff_supported(release)
                || !Box::pin(wait_for_token(controller, uid, refill_in, deadline)).await
            {
                return Err(back_off(release));
            }
        }
    }
    let slot = take(controller, &class, frame.body.len(), time_left).await;
    let has_waited = !matches!(&slot, Ok(slot) if !slot.was_queued());
    if has_waited && class.weight(0) > 0 && is_too_late_to_hold(controller, arrived) {
        return Err(code(Errno::ESLURM_IN_STANDBY_MODE));
    }
    slot.map_err(|_| back_off(release))
}

/// Takes a slot for a request of `flurm`, which `rl_enable` does not cover.
pub(super) async fn admit_tool<'a, E: Env>(
    controller: &'a Controller<E>,
    frame: &Frame<'_>,
    sender: Identity,
) -> Result<Slot<'a>, RequestError> {
    let (uid, level) = (sender.uid, level(controller, sender));
    let class = Class::verified(uid, level, frame.header.msg_type, frame.header.release);
    let slot = take(controller, &class, frame.body.len(), |timeout| class.wait_max(timeout)).await;
    slot.map_err(|_| RequestError::TooManyRequests(uid))
}

/// Takes a slot for a client's request that another controller has forwarded, so that a user's
/// share of the leader does not grow with the followers' retries. Without one, the follower retries.
pub(super) async fn admit_forwarded<'a, E: Env>(
    controller: &'a Controller<E>,
    request: &Forwarded,
) -> Option<Slot<'a>> {
    let level = level(controller, request.identity());
    let release = Release::from_version(request.release)?;
    let class = Class::verified(request.uid, level, request.msg_type, release);
    take(controller, &class, request.body.len(), |_| Some(FORWARDED_WAIT_MAX)).await.ok()
}

/// Root and SlurmUser are recognized without the replicated state, which may still be empty.
fn level<E: Env>(controller: &Controller<E>, sender: Identity) -> Level {
    if sender.uid == 0 || sender.uid == controller.setup().slurm_uid() {
        return Level::SlurmUser;
    }
    sender.level(controller.locked().cluster().settings())
}

/// Takes a slot. `wait_max` is called with `MessageTimeout`, and only if the request is queued.
async fn take<'a, E: Env>(
    controller: &'a Controller<E>,
    class: &Class,
    bytes: usize,
    wait_max: impl FnOnce(Span) -> Option<Span>,
) -> Result<Slot<'a>, Throttle> {
    let admission = controller.admission();
    let slot = admission.lane(class.lane).request(class.flow, class.weight(bytes));
    if !slot.was_queued() {
        return Ok(slot);
    }
    flurm_base::sometimes!("a request waited for a slot");
    let wait_max = wait_max(controller.setup().conf().times.message_timeout);
    let granted = match wait_max {
        Some(wait) => Box::pin(E::Rt::timeout(wait.duration(), slot.granted())).await.ok(),
        None => Some(slot.granted().await),
    };
    let throttle = match granted {
        Some(true) => return Ok(slot),
        Some(false) => Throttle::QueueFull,
        None => Throttle::QueueTimeout,
    };
    admission.report(class, throttle, controller.env().clock().monotonic());
    Err(throttle)
}

/// Sleeps on behalf of a client that cannot back off. Returns whether it got a token in time.
async fn wait_for_token<E: Env>(
    controller: &Controller<E>,
    uid: u32,
    mut refill_in: Span,
    deadline: Span,
) -> bool {
    let (admission, clock) = (controller.admission(), controller.env().clock());
    let Some(_slot) = admission.lane(Lane::RateLimited).try_take(Flow::User(uid)) else {
        return false;
    };
    while clock.monotonic() + refill_in <= deadline {
        E::Rt::sleep(refill_in.duration()).await;
        match admission.buckets.take(controller.setup().files(), (uid, clock.monotonic()), None) {
            Ok(()) => return true,
            Err(next) => refill_in = next,
        }
    }
    false
}

/// Whether there is no leader, and the client would time out before `HoldTime` has passed.
fn is_too_late_to_hold<E: Env>(controller: &Controller<E>, arrived: Span) -> bool {
    let held_until = controller.env().clock().monotonic() + controller.hold_max();
    controller.raft().leader().is_none()
        && arrived + controller.setup().conf().times.message_timeout <= held_until
}
