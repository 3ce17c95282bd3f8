//! A likely start and a bound for it, from schedules with run times drawn from the users' history.
//!
//! The nodes that the job could use form one pool of CPUs, memory and GRES. In each schedule the jobs
//! ahead are booked in queue order: each needs a gap as long as its time limit, and fills it for its
//! drawn time. What a pool cannot show, such as fragmentation and reservations, is measured once,
//! as the difference from backfill's own plan.

pub(crate) mod audit;
mod pool;
mod schedule;
#[cfg(test)]
mod tests;

use flurm_base::{JobId, Rng, Span, Time};
use flurm_model::{Cluster, Hold, Job, JobBase, JobSpec, Limit, Reason};

use self::pool::{Amount, Pool};
use self::schedule::Schedule;
use crate::pass::queue::queue;
use crate::{JobView, Snapshot};

/// The number of schedules.
const SAMPLES: usize = 20;
/// The factor on the second longest wait that gives the bound. It covers jobs that arrive later.
const MARGIN: f64 = 1.1;
/// A longer queue is not copied.
const PENDING_MAX: usize = 4_000;
/// No forecast is made behind more jobs or array tasks.
const AHEAD_MAX: usize = 500;
/// Beyond this many running jobs, each that is drawn stands for several.
const RUNNING_MAX: usize = 1_000;
/// The length that is assumed of a job without a time limit, beyond the time that it has run.
const UNLIMITED_S: u64 = 24 * 3_600;
/// The weight of a run time that the history has not seen; see [`Cluster::likely_run_times`].
const SURPRISE: f64 = 1.0;

/// A forecast of a job's start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LikelyStart {
    /// The median.
    pub likely: Time,
    /// The time by which nine jobs in ten start.
    pub latest: Time,
}

/// A job's use of the pool. Times are seconds from now, or from its start.
struct Load {
    amount: Amount,
    limit: u64,
    /// Possible remaining times, with their cumulative weights.
    times: Vec<(u64, f64)>,
}

impl Load {
    fn new(cluster: &Cluster, spec: &JobSpec, limit: Limit, ran: Span, amount: Amount) -> Self {
        let longer = cluster.likely_run_times(spec, limit).into_iter().filter(|it| it.0 > ran);
        let times = longer.scan(0.0, |sum, (time, weight)| {
            *sum += weight;
            Some(((time - ran).as_secs().max(1), *sum))
        });
        let limit = match limit {
            Limit::Max(minutes) => (u64::from(minutes) * 60).saturating_sub(ran.as_secs()),
            Limit::Unlimited => UNLIMITED_S + ran.as_secs(),
        };
        Self { amount, limit: limit.max(1), times: times.collect() }
    }

    fn draw(&self, rng: &mut Rng) -> u64 {
        let point = rng.unit() * (self.times.last().map_or(0.0, |(_, sum)| *sum) + SURPRISE);
        let known = self.times.iter().find(|(_, sum)| point < *sum);
        known.map_or_else(|| rng.range(1..=self.limit), |(time, _)| *time)
    }
}

/// Forecasts the start of a job that waits only for resources or for the jobs ahead. `planned` is its
/// start in backfill's plan. `None` for other jobs, and beyond the limits on the queue's length.
pub fn likely_start(
    cluster: &Cluster,
    now: Time,
    job: JobId,
    planned: Option<Time>,
) -> Option<LikelyStart> {
    (cluster.pending_count() <= PENDING_MAX).then_some(())?;
    let snapshot = Snapshot::of(cluster, now);
    let entries = queue(&snapshot);
    let place = entries.iter().position(|(view, _)| view.id == job)?;
    let (view, partition) = Some(entries[place]).filter(|(view, _)| competes(view, now))?;
    let mut pool = Pool::of(&snapshot, view, partition).filter(|_| view.het.is_none())?;
    let (mut waiting, mut seen) = (Vec::new(), std::collections::BTreeSet::new());
    for (other, partition) in entries[..=place].iter().filter(|(it, _)| competes(it, now)) {
        let Some(amount) = pool.share_of(other, partition).filter(|_| seen.insert(other.id)) else {
            continue;
        };
        for _ in 0..if other.id == job { 1 } else { other.tasks_startable } {
            (waiting.len() <= AHEAD_MAX).then_some(())?;
            waiting.push(Load::new(cluster, &other.spec, other.time_limit, Span(0), amount));
        }
    }
    let running = running_loads(cluster, now, &pool);
    let wait = |length: &mut dyn FnMut(&Load) -> u64| {
        let ends = Vec::from_iter(running.iter().map(|load| (length(load), load.amount)));
        let left = ends.iter().map(|(end, _)| *end as f64).sum::<f64>();
        let mut schedule = Schedule::new(pool.capacity, ends, snapshot.planned_max > 0);
        let starts = waiting.iter().map(|it| schedule.book(it.amount, it.limit, length(it)));
        (starts.fold(0, |_, start| start), left)
    };
    let (by_limits, limits_left) = wait(&mut |load| load.limit);
    let unexplained = planned.map_or(0, |at| at.since(now).as_secs().saturating_sub(by_limits));
    let mut rng = Rng::from_seed(job.0.into());
    let mut waits = [0.0; SAMPLES].map(|_| {
        let (start, left) = wait(&mut |load| load.draw(&mut rng));
        let pace = if limits_left > 0.0 { left / limits_left } else { 1.0 };
        start as f64 + unexplained as f64 * pace
    });
    waits.sort_by(f64::total_cmp);
    let after = |seconds: f64| now + Span::secs(seconds.ceil() as u64);
    let (likely, latest) = (waits[SAMPLES / 2], waits[SAMPLES - 2] * MARGIN);
    (latest > 0.0).then(|| LikelyStart { likely: after(likely), latest: after(latest) })
}

/// Whether nothing but other jobs keeps a job from starting.
fn competes(job: &JobView, now: Time) -> bool {
    matches!(job.reason, Reason::None | Reason::Resources | Reason::Priority)
        && job.hold == Hold::None
        && job.depends.is_none()
        && job.spec.begin.is_none_or(|begin| begin <= now)
}

fn running_loads(cluster: &Cluster, now: Time, pool: &Pool<'_>) -> Vec<Load> {
    let holding = cluster.holding().filter(|job| job.base != JobBase::Suspended);
    let held: Vec<(&Job, Amount)> =
        holding.filter_map(|it| Some((it, pool.held_by(it)?))).collect();
    let load = |group: &[(&Job, Amount)]| {
        let (job, amount) = (group[0].0, pool::sum(group.iter().map(|(_, amount)| *amount)));
        match job.base {
            JobBase::Running => {
                Load::new(cluster, &job.spec, job.time_limit, job.time_run(now), amount)
            }
            _ => Load { amount, limit: 1, times: Vec::new() },
        }
    };
    held.chunks(held.len().div_ceil(RUNNING_MAX).max(1)).map(load).collect()
}
