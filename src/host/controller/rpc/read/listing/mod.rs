//! Builds listings ([`flurm_ctld::listing`]), large ones on a blocking thread.
//!
//! Large listings are built one at a time in each of three lanes: job records, partitions, and the
//! rest. A version of the state is held only while a listing is built.

mod permits;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_base::panics::{Panic, contain};
use flurm_ctld::listing::{self, Cache, Effort, Freshness, Listing, Poll};
use flurm_model::{Cluster, Refusal};
use flurm_rt::{AsyncRuntime, Clock, Env, Mutex};
use flurm_wire::{Errno, Message};

pub(in crate::controller::rpc) use self::permits::Permit;
use self::permits::Permits;
use super::refuse;
use crate::controller::rpc::decide::{self, Inputs, internal_error};
use crate::controller::rpc::reply::{Response, code};
use crate::controller::state::Controller;
use crate::task::detach;

/// Interval at which unused records expire; they are kept for one to two intervals.
static EXPIRY: Knob<Span> =
    Knob::new("host.listing.expiry", Span::secs(150), Span::secs(2), Span::secs(150));
/// Interval between tries to get a [`Permit`].
const PERMIT_RETRY: Span = Span::millis(10);

type Lock<E, T> = <<E as Env>::Rt as AsyncRuntime>::Mutex<T>;
type Built = Result<Listing, Refusal>;

/// A controller's state for serving listings.
pub(super) struct Listings<E: Env> {
    permits: Permits,
    jobs: Lock<E, Cache>,
    /// Apart from the jobs, because squeue requests partitions even for one job.
    partitions: Lock<E, Cache>,
    /// Held while a large listing is built without the cache.
    uncached: Lock<E, ()>,
    /// Whether the task that expires cached records has started.
    expires: AtomicBool,
    freshness: flurm_base::sync::Mutex<Freshness>,
}

impl<E: Env> Default for Listings<E> {
    fn default() -> Self {
        Self {
            permits: Permits::default(),
            jobs: Mutex::new(Cache::default()),
            partitions: Mutex::new(Cache::default()),
            uncached: Mutex::new(()),
            expires: AtomicBool::new(false),
            freshness: flurm_base::sync::Mutex::default(),
        }
    }
}

/// Answers a request for which [`listing::is_listing`] holds.
pub(super) async fn answer<E: Env>(
    controller: &Controller<E>,
    inputs: Inputs,
    message: &Message,
) -> Response {
    let listings = &controller.reads().listings;
    let effort = {
        let cluster = controller.cluster();
        match listing::effort(&inputs.request(message), &cluster) {
            Effort::Inline => {
                let built = build(&inputs, message, &cluster, None);
                return respond(&listings.freshness, &inputs, message, built, None);
            }
            effort => effort,
        }
    };
    let Some(permit) = acquire_permit(controller, inputs.identity.uid).await else {
        let refusal = code(Errno::SLURMCTLD_COMMUNICATIONS_BACKOFF);
        return refuse(inputs.identity, message, &refusal, inputs.release);
    };
    let query = Arc::new((inputs, message.clone()));
    // The version is taken last, so that waiting requests hold none.
    let work = || {
        let (query, cluster) = (Arc::clone(&query), controller.cluster());
        move |cache: Option<&mut Cache>| build(&query.0, &query.1, &cluster, cache)
    };
    let built = if matches!(effort, Effort::Jobs | Effort::Partitions) {
        start_expiry(controller);
        let lane = if effort == Effort::Jobs { &listings.jobs } else { &listings.partitions };
        let mut cache = lane.lock().await;
        let work = work();
        with_cache::<E, _>(&mut cache, move |cache| work(Some(cache))).await
    } else {
        let is_heavy = effort == Effort::Heavy;
        let _lane = if is_heavy { Some(listings.uncached.lock().await) } else { None };
        let work = work();
        decide::run::<E, _>(true, move || work(None)).await
    };
    match built {
        Ok(built) => respond(&listings.freshness, &query.0, message, built, Some(permit)),
        Err(panic) => Response::of(&internal_error(panic), query.0.release),
    }
}

fn build(inputs: &Inputs, query: &Message, cluster: &Cluster, cache: Option<&mut Cache>) -> Built {
    let topologies = Some(&*inputs.files.topologies);
    listing::build(&inputs.request(query), cluster, inputs.now, topologies, cache)
}

/// Returns the listing, unless it was refused or the client already has it.
fn respond(
    freshness: &flurm_base::sync::Mutex<Freshness>,
    inputs: &Inputs,
    query: &Message,
    built: Built,
    permit: Option<Permit>,
) -> Response {
    let listing = match built {
        Ok(listing) => listing,
        Err(refused) => return refuse(inputs.identity, query, &refused.into(), inputs.release),
    };
    let is_current = Poll::of(&inputs.request(query)).is_some_and(|poll| {
        let mut freshness = freshness.lock();
        freshness.is_current(poll, &listing, inputs.now)
    });
    match is_current {
        true => Response::of(&code(Errno::SLURM_NO_CHANGE_IN_DATA), inputs.release),
        false => Response::listing(listing, permit),
    }
}

/// Waits for a turn, at most as long as a request may wait for a leader.
async fn acquire_permit<E: Env>(controller: &Controller<E>, uid: u32) -> Option<Permit> {
    let clock = controller.env().clock();
    let deadline = clock.monotonic() + controller.hold_max();
    loop {
        let permit = controller.reads().listings.permits.try_take(uid);
        if permit.is_some() || clock.monotonic() >= deadline {
            return permit;
        }
        E::Rt::sleep(PERMIT_RETRY.duration()).await;
    }
}

/// Runs `work` on a blocking thread. The cache is left empty if it panics or is cancelled.
async fn with_cache<E: Env, T: Send + 'static>(
    slot: &mut Cache,
    work: impl FnOnce(&mut Cache) -> T + Send + 'static,
) -> Result<T, Panic> {
    let mut cache = std::mem::take(slot);
    let done = E::Rt::spawn_blocking(move || contain(|| (work(&mut cache), cache))).await;
    let (result, cache) = done.unwrap_or_else(|error| Err(Panic(error.to_string())))?;
    *slot = cache;
    Ok(result)
}

/// Starts the task that frees the records that nobody lists, unless it runs.
fn start_expiry<E: Env>(controller: &Controller<E>) {
    if controller.reads().listings.expires.swap(true, Ordering::Relaxed) {
        return;
    }
    let controller = controller.downgrade();
    detach::<E>(async move {
        loop {
            E::Rt::sleep(EXPIRY.get().duration()).await;
            let Some(controller) = controller.upgrade() else { return };
            let listings = &controller.reads().listings;
            for lane in [&listings.jobs, &listings.partitions] {
                let mut cache = lane.lock().await;
                if let Err(panic) = with_cache::<E, _>(&mut cache, Cache::expire).await {
                    tracing::error!("could not expire cached records: {panic}");
                }
            }
        }
    });
}
