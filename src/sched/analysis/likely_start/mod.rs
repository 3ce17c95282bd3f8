//! A likely start and a bound for it, from schedules with run times drawn from the users' history.
//!
//! The nodes that the job could use form one pool of CPUs, memory and GRES, from which reservations
//! take their part. In each schedule the jobs ahead are booked in queue order: each needs a gap as long
//! as its time limit, and fills it for its drawn time. What a pool cannot show, such as fragmentation,
//! is measured once, as the difference from backfill's own plan.

pub(crate) mod audit;
mod load;
mod loads;
mod pool;
mod quotas;
mod reservations;
mod schedule;
#[cfg(test)]
mod tests;

use flurm_base::{JobId, Rng, Span, Time};
use flurm_model::Cluster;

use self::load::seconds_until;
use self::loads::Loads;
use self::pool::Pool;
use crate::pass::queue::{Entry, queue};
use crate::pass::state::Pass;
use crate::{Policy, Snapshot};

/// The number of schedules.
const SAMPLES: usize = 20;
/// The factor on the typical wait in the bound.
const MARGIN: f64 = 1.35;
/// The bound is at most this multiple of the wait that the time limits give.
const EXCESS_MAX: f64 = 1.25;
/// A longer queue is not copied.
const PENDING_MAX: usize = 4_000;
/// The number of a job's partitions, QOS and reservations that are tried.
const CHOICES_MAX: usize = 4;

/// A forecast of a job's start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LikelyStart {
    /// The median.
    pub likely: Time,
    /// The time by which nine jobs in ten start.
    pub latest: Time,
}

/// Forecasts the start of a pending job. `planned` is its start in backfill's plan. `None` if it waits
/// for something that does not pass by itself, and beyond the limits on the queue's length.
pub fn likely_start(
    cluster: &Cluster,
    now: Time,
    job: JobId,
    planned: Option<Time>,
) -> Option<LikelyStart> {
    (cluster.pending_count() <= PENDING_MAX).then_some(())?;
    let snapshot = Snapshot::of(cluster, now);
    let entries = queue(&snapshot);
    let places = (0..entries.len()).filter(|at| entries[*at].0.id == job).take(CHOICES_MAX);
    let forecasts = places.filter_map(|at| of_entry((cluster, &snapshot), (&entries, at), planned));
    forecasts.min_by_key(|it| it.likely).filter(|it| it.latest > now)
}

fn of_entry(
    (cluster, snapshot): (&Cluster, &Snapshot),
    (entries, place): (&[Entry<'_>], usize),
    planned: Option<Time>,
) -> Option<LikelyStart> {
    let (now, (job, partition)) = (snapshot.now, entries[place]);
    let (from, bounds) = reservations::scope(snapshot, job).filter(|_| job.het.is_none())?;
    let mut pool = Pool::of(snapshot, job, partition, &bounds)?;
    let loads = Loads::of((cluster, snapshot), (entries, place), &mut pool, from)?;
    let holes = reservations::holes(snapshot, &job.spec, &pool, from);
    let (by_limits, limits_left) = loads.start((&holes, now), &mut |load| load.limit, |_| 0)?;
    let unexplained = planned.map_or(0, |at| at.since(now).as_secs().saturating_sub(by_limits));
    let pace = |left: f64| if limits_left > 0.0 { left / limits_left } else { 1.0 };
    let (mut rng, mut waits, mut mean_left) = (Rng::from_seed(job.id.0.into()), [0; SAMPLES], 0.0);
    for wait in &mut waits {
        let delay = |left| (unexplained as f64 * pace(left)).ceil() as u64;
        let (start, left) = loads.start((&holes, now), &mut |load| load.draw(&mut rng), delay)?;
        (*wait, mean_left) = (start, mean_left + left / SAMPLES as f64);
    }
    waits.sort_unstable();
    let policy = Policy::default();
    let pass = Pass::new(snapshot, None, &policy);
    let fits = |at: &Time| pass.fits_when_idle(job, partition, *at);
    let allowed = |wait: u64| {
        let at = now + Span::secs(wait);
        [at].into_iter().chain(reservations::openings(&holes, at)).find(fits)
    };
    let (likely, ninth) = (allowed(waits[SAMPLES / 2])?, allowed(waits[SAMPLES * 9 / 10])?);
    // The wait for a begin time or for the end of a reservation is certain.
    let follows_hole = holes.iter().any(|hole| seconds_until(hole.end, now) == waits[0]);
    let certain = if follows_hole { waits[0] } else { loads.begin() };
    let queued = waits.map(|wait| wait.saturating_sub(certain));
    let by_limits = (by_limits + unexplained).saturating_sub(certain);
    let bound = now + Span::secs(certain + bound(&queued, by_limits, mean_left));
    // A job that misses its gap waits for a whole reservation, which no margin covers.
    let is_safe = |at: &Time| !holes.iter().any(|hole| *at < hole.end && hole.end <= ninth);
    Some(LikelyStart {
        likely,
        latest: Some(bound).filter(is_safe).filter(fits).unwrap_or(ninth).max(likely),
    })
}

/// The bound for sorted waits. It adds a margin for later jobs and unusual run times, which weigh most
/// in a wait that is short beside `mean_left`, the time that a running job has left.
fn bound(waits: &[u64; SAMPLES], by_limits: u64, mean_left: f64) -> u64 {
    let middle = &waits[SAMPLES / 4..SAMPLES * 3 / 4];
    let typical = middle.iter().sum::<u64>() as f64 / middle.len() as f64;
    let most = EXCESS_MAX * waits[SAMPLES - 1].max(by_limits) as f64;
    most.min(MARGIN * typical + (typical * mean_left).sqrt() / 2.0).ceil() as u64
}
