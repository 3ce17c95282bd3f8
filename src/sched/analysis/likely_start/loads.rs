//! The jobs that bear on one job's start, and a schedule of them.

use std::collections::BTreeSet;

use flurm_base::Time;
use flurm_model::{Amounts, Cluster, Hold, JobBase, Limit, Reason};

use super::load::{Load, seconds_until};
use super::pool::{Pool, sum};
use super::quotas::{QUOTAS_MAX, Quotas, is_quota};
use super::reservations::Hole;
use super::schedule::{Resources, Schedule};
use crate::pass::queue::Entry;
use crate::{JobView, Snapshot};

/// No forecast is made behind more jobs or array tasks.
const AHEAD_MAX: usize = 500;
/// The number of dependencies of other jobs and tasks that are followed.
const CONDITIONS_MAX: usize = 1_000;
/// Beyond this many running jobs, each that is drawn stands for several.
const RUNNING_MAX: usize = 1_000;

pub(super) struct Loads<'c> {
    /// The running jobs, then the pending ones in queue order.
    all: Vec<Load<'c>>,
    running: usize,
    /// The index of the job that is forecast.
    own: usize,
    capacity: Resources,
    backfills: bool,
}

impl<'c> Loads<'c> {
    /// For the entry of the queue at `place`, which starts no earlier than `from`.
    pub(super) fn of<'s>(
        (cluster, snapshot): (&'c Cluster, &Snapshot),
        (entries, place): (&[Entry<'s>], usize),
        pool: &mut Pool<'s>,
        from: Time,
    ) -> Option<Self> {
        let (now, (own, own_partition)) = (snapshot.now, entries[place]);
        let mut quotas =
            Quotas::of(cluster, now, (&own.spec, &own_partition.conf.name), own.time_limit)?;
        let mut all = running(cluster, now, pool, &mut quotas);
        let (running, mut seen, mut index) = (all.len(), BTreeSet::from([own.id]), None);
        let mut conditions = CONDITIONS_MAX;
        for (nth, &(view, partition)) in entries.iter().enumerate() {
            let is_full = all.len() - running > AHEAD_MAX;
            // The jobs behind it matter only until it is eligible.
            if is_full || index.is_some_and(|at: usize| all[at].is_eligible()) {
                break;
            }
            let job = cluster.job(view.id).filter(|_| is_queued(view));
            let Some(job) = job.filter(|_| nth == place || !seen.contains(&view.id)) else {
                continue;
            };
            let count =
                job.depends.as_ref().map_or(0, |it| it.list.len()) * view.tasks_startable as usize;
            match conditions.checked_sub(count) {
                Some(left) => conditions = left,
                None if nth != place => continue,
                None => {}
            }
            let load = Load::new(cluster, job, view.time_limit, now);
            let Some(mut load) = load.after(cluster, &all, now) else { continue };
            let request = (&*view.spec, &partition.conf.name);
            load.quotas = quotas.measure(request, || Amounts::asked(&view.spec), view.time_limit);
            let (amount, has_quota) = (pool.share_of(view, partition), load.has_quota());
            load.amount = amount.unwrap_or_default();
            if nth == place {
                load.begin = load.begin.max(seconds_until(from, now));
                index = Some(all.len());
                all.push(load);
            } else if (amount.is_some() || has_quota) && competes(view, has_quota, snapshot) {
                seen.insert(view.id);
                let tasks = (view.tasks_startable as usize).min(AHEAD_MAX + 1);
                all.extend(std::iter::repeat_n(load, tasks));
            }
        }
        let capacity = follow_quotas(&mut all, pool.capacity, &quotas.capacities());
        Some(Self { all, running, own: index?, capacity, backfills: snapshot.planned_max > 0 })
    }

    /// The time before which the job cannot start, whatever the others do.
    pub(super) fn begin(&self) -> u64 {
        self.all[self.own].begin
    }

    /// Schedules the jobs with these lengths. Returns the job's start, at least `delay` after the first
    /// that the pool allows, and the mean time that the running jobs have left.
    pub(super) fn start(
        &self,
        (holes, now): (&[Hole], Time),
        length: &mut dyn FnMut(&Load<'_>) -> u64,
        delay: impl Fn(f64) -> u64,
    ) -> Option<(u64, f64)> {
        let ends =
            Vec::from_iter(self.all[..self.running].iter().map(|it| (length(it), it.resources)));
        let left = ends.iter().map(|(end, _)| *end as f64).sum::<f64>() / ends.len().max(1) as f64;
        let mut times = Vec::from_iter(ends.iter().map(|(end, _)| Some((0, *end))));
        let (mut schedule, own, mut last) =
            (Schedule::new(self.capacity, ends), &self.all[self.own], 0);
        for hole in holes {
            let amount = std::array::from_fn(|nth| hole.amount.get(nth).copied().unwrap_or(0.0));
            let start = hole.start.since(now).as_secs();
            schedule.fill(&amount, start, seconds_until(hole.end, now) - start);
        }
        let mut own_from = None;
        for (at, load) in self.all.iter().enumerate().skip(self.running) {
            let from = load.eligible(&times).map(|from| from.max(last));
            let find = |load: &Load<'_>, from| schedule.find(&load.resources, load.limit, from);
            // A job that is not eligible has no booking, so another may start in its way.
            let is_first =
                |from: &u64| load.is_eligible() || !own.is_eligible() || *from <= find(own, last);
            let start =
                from.filter(|from| at != self.own && is_first(from)).map(|from| find(load, from));
            let start = start.filter(|start| at < self.own || Some(*start) < own_from);
            own_from = if at == self.own { from } else { own_from };
            times.push(start.map(|start| (start, start + length(load))));
            if let Some((start, end)) = times[at] {
                schedule.fill(&load.resources, start, end - start);
                last = if self.backfills || !load.is_eligible() { last } else { start };
            }
        }
        let first = schedule.find(&own.resources, own.limit, own_from?);
        Some((first + delay(left), left))
    }
}

/// Whether a job will be eligible without anyone's doing.
fn is_queued(job: &JobView) -> bool {
    job.hold == Hold::None
        && matches!(job.depends, None | Some(Reason::Dependency))
        && job.tasks_startable > 0
}

/// Whether a job's pending reason is one that the forecast sees pass.
fn competes(job: &JobView, has_quota: bool, snapshot: &Snapshot) -> bool {
    use Reason::{
        BeginTime, Dependency, Priority, RequiredNodeNotAvailable, Reservation, Resources,
    };
    matches!(job.reason, Reason::None | Resources | Priority | BeginTime | Dependency | Reservation)
        || job.reason == RequiredNodeNotAvailable && !snapshot.reservations.is_empty()
        || is_quota(job.reason) && has_quota
}

/// The running jobs that use the pool or a quota, or that a pending job may depend on.
fn running<'c>(
    cluster: &'c Cluster,
    now: Time,
    pool: &Pool<'_>,
    quotas: &mut Quotas<'_>,
) -> Vec<Load<'c>> {
    let depending = cluster.pending().filter(|job| job.depends.is_some());
    let users = BTreeSet::from_iter(depending.map(|job| job.spec.uid));
    let (mut loads, mut others) = (Vec::new(), Vec::new());
    for job in cluster.holding().filter(|job| job.base != JobBase::Suspended) {
        let ran = u32::try_from(job.time_run(now).as_secs() / 60).unwrap_or(u32::MAX);
        let left = Limit::Max(job.time_limit.or(u32::MAX).saturating_sub(ran));
        let used = quotas.measure((&job.spec, &job.partition), || Amounts::held(job), left);
        let is_single = users.contains(&job.spec.uid) || used.iter().any(|it| *it > 0.0);
        match pool.held_by(job) {
            amount if is_single && loads.len() < RUNNING_MAX => {
                let mut load = Load::new(cluster, job, job.time_limit, now);
                (load.amount, load.quotas) = (amount.unwrap_or_default(), used);
                loads.push(load);
            }
            amount => others.extend(amount.map(|amount| (job, amount))),
        }
    }
    for group in others.chunks(others.len().div_ceil(RUNNING_MAX).max(1)) {
        let mut load = Load::new(cluster, group[0].0, group[0].0.time_limit, now);
        load.amount = sum(group.iter().map(|(_, amount)| *amount));
        loads.push(load);
    }
    loads
}

/// Sets the resources of each load, with the quotas in the greatest demand. Returns their capacity.
fn follow_quotas(loads: &mut [Load<'_>], pool: [f64; 3], capacities: &[f64]) -> Resources {
    let demand = |nth: usize| {
        loads.iter().filter_map(|it| it.quotas.get(nth)).sum::<f64>() / capacities[nth].max(1.0)
    };
    let mut order = Vec::from_iter((0..capacities.len()).map(|nth| (demand(nth), nth)));
    order.sort_by(|one, other| other.0.total_cmp(&one.0));
    order.truncate(QUOTAS_MAX);
    let join = |amount: [f64; 3], quotas: &[f64]| {
        let followed = order
            .iter()
            .map(|(_, nth)| quotas.get(*nth).map_or(0.0, |it| it.min(capacities[*nth])));
        let mut all = amount.into_iter().chain(followed);
        std::array::from_fn(|_| all.next().unwrap_or(0.0))
    };
    loads.iter_mut().for_each(|load| load.resources = join(load.amount, &load.quotas));
    join(pool, capacities)
}
