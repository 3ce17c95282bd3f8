//! Start time estimates, assuming that jobs run to their limits and no new jobs arrive.
//!
//! Runs a pass at each job end and begin time, applying the starts to a copy of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Span, Time};
use flurm_model::{
    Cluster, Job, JobBase, JobSpec, Limit, NodeAllocation, NodeName, PartitionName, Placement,
    PriorityCalculator, Start,
};

use crate::pass::budget::Effort;
use crate::preempt::suspended::cpus_blocked;
use crate::snapshot::build::job_view;
use crate::{ExpectedRelease, JobView, NodeView, Policy, Snapshot, plan_under};

/// Assumed run time of an unlimited job, as Slurm displays it.
const UNLIMITED_RUN: Span = Span::secs(365 * 24 * 3600);
/// Budget of pending job visits per forecast; beyond it, other pending jobs are ignored.
const VISITS_MAX: usize = 200_000;
/// Allowances of work after which a forecast ignores other pending jobs. At twice as many it fails.
const ALLOWANCES: u64 = 16;
/// Minimum number of passes that the budget must allow for the whole queue to be simulated.
const TIMES_MIN: usize = 50;
/// Placeholder ID for a hypothetical job.
const NOT_YET: JobId = JobId(u32::MAX);

/// When and where a job would start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// Estimated start time.
    pub start: Time,
    /// Selected partition.
    pub partition: PartitionName,
    /// Selected resources.
    pub placements: Vec<Placement>,
}

/// Resources held by a running job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Occupant {
    job: JobId,
    parts: Vec<(usize, Placement)>,
    licenses: Vec<(String, u32)>,
}

/// Allocations by end time; the second key breaks ties.
pub(crate) type Occupants = BTreeMap<(Time, u64), Occupant>;

/// The job to estimate.
#[derive(Clone, Copy, Debug)]
pub enum ForecastTarget<'a> {
    /// A pending job.
    Waiting(JobId),
    /// A hypothetical submission to these partitions, with the lowest priority.
    New(&'a JobSpec, &'a [PartitionName]),
}

/// Estimates when and where a job starts. Returns `None` if that is unpredictable because of
/// unavailable nodes, a hold or a dependency.
pub fn forecast(cluster: &Cluster, now: Time, requested: ForecastTarget<'_>) -> Option<Forecast> {
    let (snapshot, job) = snapshot_for(cluster, now, requested)?;
    let until = occupants(cluster, &snapshot);
    forecast_in(snapshot, until, job)
}

/// Like [`forecast`], but a job that has to wait may preempt others. Also returns the jobs on its
/// nodes that it could preempt.
pub fn forecast_preempting(
    cluster: &Cluster,
    now: Time,
    requested: ForecastTarget<'_>,
) -> Option<(Forecast, Vec<JobId>)> {
    let (mut snapshot, job) = snapshot_for(cluster, now, requested)?;
    let mut until = occupants(cluster, &snapshot);
    let mut victims = std::mem::take(&mut snapshot.room.victims);
    let (view, ranks) =
        (snapshot.pending.iter().find(|view| view.id == job)?, &snapshot.room.ranks);
    let partitions = view.partitions.iter().filter_map(|name| snapshot.partition(name));
    let rank =
        partitions.map(|one| ranks.rank(&view.spec, view.priority, &one.conf, false)).max()?;
    victims.retain(|one| ranks.yields(&one.rank, &rank));
    if victims.is_empty() {
        return Some((forecast_in(snapshot, until, job)?, Vec::new()));
    }
    let present = Projection { snapshot: snapshot.clone(), until: until.clone() };
    if let Some(found) = present.start_of(job, 1) {
        return Some((found, Vec::new()));
    }
    let ids: BTreeSet<JobId> = victims.iter().map(|one| one.job).collect();
    for occupant in until.values_mut().filter(|occupant| ids.contains(&occupant.job)) {
        occupant.parts.drain(..).for_each(|(at, part)| leave(&mut snapshot.nodes[at], &part));
    }
    let found = forecast_in(snapshot, until, job)?;
    let there = found.placements.iter().flat_map(|part| cluster.jobs_on(&part.node));
    let there: BTreeSet<JobId> = there.map(|running| running.id).collect();
    Some((found, victims.iter().map(|one| one.job).filter(|id| there.contains(id)).collect()))
}

/// Estimates a new job that the limits or the state of its partitions would keep pending. Slurm's
/// estimate ignores them. Only running jobs are counted.
pub fn forecast_without_limits(cluster: &Cluster, now: Time, spec: &JobSpec) -> Option<Forecast> {
    let mut snapshot = Snapshot::without_pending(cluster, now);
    for partition in
        snapshot.partitions.iter_mut().filter(|one| spec.partitions.contains(&one.conf.name))
    {
        let conf = std::sync::Arc::make_mut(&mut partition.conf);
        conf.state = flurm_model::PartitionState::Up;
        conf.time_max = flurm_model::Limit::Unlimited;
        (conf.nodes_min, conf.nodes_max) = (0, flurm_model::Limit::Unlimited);
        conf.memory_max = None;
    }
    snapshot.pending.push(view_of(cluster, spec, &spec.partitions, now));
    let until = occupants(cluster, &snapshot);
    forecast_in(snapshot, until, NOT_YET)
}

/// The snapshot in which to estimate a job, and its ID there.
fn snapshot_for(
    cluster: &Cluster,
    now: Time,
    requested: ForecastTarget<'_>,
) -> Option<(Snapshot, JobId)> {
    // A queue that is too long to simulate is not copied.
    let is_short = cluster.pending_count() <= VISITS_MAX / TIMES_MIN;
    let mut snapshot =
        if is_short { Snapshot::of(cluster, now) } else { Snapshot::without_pending(cluster, now) };
    let job = match requested {
        ForecastTarget::Waiting(job) if is_short => job,
        ForecastTarget::Waiting(job) => {
            let own = cluster.job(job).filter(|job| job.is_startable() && !job.is_quarantined())?;
            let calculator = PriorityCalculator::new(cluster, now);
            snapshot.pending.push(job_view(cluster, &calculator, own, now));
            job
        }
        ForecastTarget::New(spec, partitions) => {
            snapshot
                .pending
                .push(view_of(cluster, spec, partitions, now).in_each_partition(cluster));
            NOT_YET
        }
    };
    Some((snapshot, job))
}

/// Estimates the start of a pending job of `snapshot`.
pub(crate) fn forecast_in(
    mut snapshot: Snapshot,
    until: Occupants,
    job: JobId,
) -> Option<Forecast> {
    let visits = VISITS_MAX / snapshot.pending.len().max(1);
    if visits >= TIMES_MIN {
        return Projection { snapshot, until }.start_of(job, visits);
    }
    // The queue is too long to simulate: find the earliest fit, ignoring other pending jobs.
    snapshot.pending.retain(|waiting| waiting.id == job);
    Projection { snapshot, until }.start_of(job, VISITS_MAX)
}

/// View of a hypothetical job with the lowest priority.
fn view_of(cluster: &Cluster, spec: &JobSpec, partitions: &[PartitionName], now: Time) -> JobView {
    JobView {
        id: NOT_YET,
        attempt: flurm_base::AttemptId(0),
        spec: std::sync::Arc::new(spec.clone()),
        priority: 0,
        priorities: Vec::new(),
        submit: now,
        hold: flurm_model::Hold::None,
        partitions: partitions.to_vec(),
        time_limit: cluster.pending_time_limit(spec),
        time_limit_fixed: false,
        reason: flurm_model::Reason::None,
        depends: None,
        tasks: 1,
        tasks_startable: 1,
        het: None,
        elsewhere: Vec::new(),
        exemptions: flurm_model::Exemptions::default(),
        may_reserve: true,
    }
    .in_each_reservation(cluster)
}

fn end_of(start: Time, limit: Limit) -> Time {
    match limit {
        Limit::Max(minutes) => start + Span::secs(u64::from(minutes) * 60),
        Limit::Unlimited => start + UNLIMITED_RUN,
    }
}

/// Current allocations, keyed by expected end.
pub(crate) fn occupants(cluster: &Cluster, snapshot: &Snapshot) -> Occupants {
    let named = snapshot.nodes.iter().enumerate().map(|(at, node)| (&node.name, at));
    let places: BTreeMap<&NodeName, usize> = named.collect();
    let taken = |held: &flurm_model::GresHeld| flurm_model::GresGrant {
        name: held.name.clone(),
        kind: held.kind.clone(),
        count: held.count,
    };
    let part = |share: &NodeAllocation| {
        let placement = Placement {
            node: share.node.clone(),
            cpus: cpus_blocked(cluster, share),
            memory_mb: share.memory_mb,
            tasks: share.tasks,
            whole_node: crate::snapshot::build::closes_node(cluster, share),
            shared: share.is_shared(),
            gres: share.gres.iter().map(taken).collect(),
        };
        places.get(&share.node).map(|at| (*at, placement))
    };
    let occupant = |(nth, job): (u64, &Job)| {
        let shares = job.allocation.iter().flat_map(|all| all.all());
        let parts = shares.filter(|share| share.is_open()).filter_map(part).collect();
        // Jobs that are past their limit or completing are about to end.
        let soon = snapshot.now + Span::secs(1);
        let until = match job.base {
            JobBase::Running => {
                let unlimited = || end_of(job.start.unwrap_or(snapshot.now), Limit::Unlimited);
                job.time_limit_end().unwrap_or_else(unlimited)
            }
            _ => soon,
        };
        ((until.max(soon), nth), Occupant { job: job.id, parts, licenses: job.licenses.clone() })
    };
    let holding = cluster.holding().filter(|job| job.base != JobBase::Suspended);
    (0..).zip(holding).map(occupant).collect()
}

/// Simulated future state of the cluster.
struct Projection {
    snapshot: Snapshot,
    until: Occupants,
}

impl Projection {
    fn start_of(mut self, job: JobId, times_max: usize) -> Option<Forecast> {
        let (effort, policy, mut places) =
            (Effort::begin(), Policy::for_queries(), BTreeMap::new());
        for _ in (0..times_max).take_while(|_| !effort.exceeds(2 * ALLOWANCES)) {
            let is_over_budget = effort.exceeds(ALLOWANCES);
            if is_over_budget {
                self.snapshot.pending.retain(|waiting| waiting.id == job);
            }
            self.update_releases();
            flurm_base::work::count(self.snapshot.nodes.len() + self.snapshot.leaves.len());
            let plan = plan_under(&self.snapshot, None, &policy);
            if let Some(start) = plan.starts.iter().find(|start| start.job == job) {
                let Start { partition, placements, .. } = start.clone();
                return Some(Forecast { start: self.snapshot.now, partition, placements });
            }
            for start in plan.starts {
                if places.is_empty() {
                    places.extend(self.snapshot.nodes.iter().map(|it| it.name.clone()).zip(0..));
                }
                self.start(start, &places);
            }
            self.advance()?;
            let planned = plan.planned.get(&job).filter(|_| is_over_budget);
            while planned.is_some_and(|it| self.snapshot.now < it.start) {
                self.advance()?;
            }
        }
        None
    }

    /// Rebuilds the snapshot's expected releases.
    fn update_releases(&mut self) {
        let nodes = &self.snapshot.nodes;
        let leave = |job: JobId, at: Time, node: usize, part: &Placement| ExpectedRelease {
            job,
            at,
            node,
            cpus: part.cpus,
            memory_mb: part.memory_mb,
            whole_node: part.whole_node,
            shared: part.shared,
            gres: nodes[node].gres_counts(&part.gres),
        };
        let mut leaves = Vec::new();
        for ((at, _), occupant) in &self.until {
            let parts =
                occupant.parts.iter().map(|(node, part)| leave(occupant.job, *at, *node, part));
            leaves.extend(parts);
        }
        self.snapshot.leaves = leaves;
    }

    fn start(&mut self, start: Start, places: &BTreeMap<NodeName, usize>) {
        let Some(at) = self.snapshot.pending.iter().position(|job| job.id == start.job) else {
            return;
        };
        let job = &self.snapshot.pending[at];
        let limit = start.time_limit.map_or(job.time_limit, Limit::Max);
        let end = end_of(self.snapshot.now, limit);
        let who = job.spec.tenant();
        let closed = job.spec.is_tenant_exclusive()
            || self
                .snapshot
                .partition(job.spec.split_target(&start.partition).0)
                .is_some_and(|one| one.conf.exclusive_user);
        let job = &mut self.snapshot.pending[at];
        let licenses = self.snapshot.licenses.choose(&job.spec).unwrap_or_default();
        self.snapshot.licenses.take(&licenses);
        job.tasks -= 1;
        job.tasks_startable = job.tasks_startable.saturating_sub(1);
        if job.tasks == 0 {
            self.snapshot.pending.remove(at);
        }
        let mut parts = Vec::with_capacity(start.placements.len());
        for mut part in start.placements {
            let place = places[&part.node];
            let node = &mut self.snapshot.nodes[place];
            part.cpus = node
                .cpus_blocked(part.cpus, part.cpus.div_ceil(node.cpus_per_core.max(1)) as usize);
            node.take_counts(&part, part.cpus);
            node.tenants = node.tenants.with(who, closed);
            parts.push((place, part));
        }
        let nth = u64::MAX - self.until.len() as u64;
        self.until.insert((end, nth), Occupant { job: start.job, parts, licenses });
    }

    /// Advances to the next job end, begin time or reservation boundary; `None` if there is none.
    fn advance(&mut self) -> Option<()> {
        let now = self.snapshot.now;
        let begins = self.snapshot.pending.iter().filter_map(|job| job.spec.begin);
        let boundaries = self.snapshot.reservations.iter().flat_map(|one| [one.start, one.end]);
        let begin = begins.chain(boundaries).filter(|begin| *begin > now).min();
        let end = self.until.first_key_value().map(|((at, _), _)| *at);
        let next = begin.into_iter().chain(end).min()?;
        self.snapshot.now = next;
        while let Some(entry) = self.until.first_entry() {
            if entry.key().0 > next {
                break;
            }
            let gone = entry.remove();
            for (place, part) in &gone.parts {
                leave(&mut self.snapshot.nodes[*place], part);
            }
            self.snapshot.licenses.give_back(&gone.licenses);
            let array = self.snapshot.pending.iter_mut().find(|job| job.id == gone.job);
            if let Some(array) = array {
                array.tasks_startable = (array.tasks_startable + 1).min(array.tasks);
            }
        }
        Some(())
    }
}

fn leave(node: &mut NodeView, part: &Placement) {
    node.give_back_cpus(part.cpus, part.shared);
    node.memory_used_mb = node.memory_used_mb.saturating_sub(part.memory_mb);
    node.jobs = node.jobs.saturating_sub(1);
    node.whole_node_taken &= !part.whole_node;
    if node.jobs == 0 {
        node.tenants = flurm_model::Tenants::Nobody;
    }
    node.give_back_gres(&part.gres);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{NOW, add_job, cluster};

    fn future(snapshot: Snapshot) -> Projection {
        Projection { snapshot, until: BTreeMap::new() }
    }

    fn after(forecast: Option<Forecast>) -> Option<u64> {
        forecast.map(|forecast| forecast.start.since(NOW).as_secs() / 60)
    }

    #[test]
    fn jobs_start_one_after_the_other() {
        let mut s = cluster(&[4]);
        for time in [10, 20, 30] {
            add_job(&mut s, 4, |job, _| job.time_limit = Limit::Max(time));
        }
        let start = |id| after(future(s.clone()).start_of(JobId(id), 100));
        assert_eq!([1, 2, 3, 4].map(start), [Some(0), Some(10), Some(30), None]);
    }

    #[test]
    fn a_begin_time_is_waited_for_and_a_hold_has_no_end() {
        let mut s = cluster(&[4]);
        add_job(&mut s, 1, |_, spec| spec.begin = Some(NOW + Span::secs(300)));
        add_job(&mut s, 1, |job, _| job.hold = flurm_model::Hold::User);
        let start = |id| after(future(s.clone()).start_of(JobId(id), 100));
        assert_eq!([1, 2].map(start), [Some(5), None]);
    }

    #[test]
    fn resources_are_released_at_the_time_limit() {
        let mut s = cluster(&[4, 4]);
        add_job(&mut s, 8, |_, _| {});
        s.nodes[1].cpus_used = 4;
        s.nodes[1].jobs = 1;
        let node = s.nodes[1].name.clone();
        let part = Placement {
            node,
            cpus: 4,
            memory_mb: 0,
            tasks: 1,
            whole_node: false,
            shared: false,
            gres: vec![],
        };
        let mut future = future(s);
        let occupant = Occupant { job: JobId(9), parts: vec![(1, part)], licenses: Vec::new() };
        future.until.insert((NOW + Span::secs(420), 0), occupant);
        assert_eq!(after(future.start_of(JobId(1), 100)), Some(7));
    }

    #[test]
    fn a_job_that_does_not_exist_yet_comes_last() {
        let mut s = cluster(&[4]);
        add_job(&mut s, 4, |_, _| {});
        let spec = flurm_model::JobSpec::default();
        let state = crate::test_support::new_state();
        s.pending.push(view_of(&state, &spec, &[PartitionName::from("main")], NOW));
        assert_eq!(after(future(s).start_of(NOT_YET, 100)), Some(10));
    }
}
