//! A job in a forecast: what it uses, from when it may, and for how long.

use flurm_base::{JobId, Rng, Span, Time};
use flurm_model::{
    Cluster, Dependency, DependencyKind, DependencyState, DependencyTasks, Job, JobBase, Limit,
};

use super::pool::Amount;
use super::schedule::Resources;

/// The length that is assumed of a job without a time limit, beyond the time that it has run.
const UNLIMITED_S: u64 = 24 * 3_600;
/// The weight of a run time that the history has not seen; see [`Cluster::likely_run_times`].
const UNSEEN_WEIGHT: f64 = 1.0;

/// Times are seconds from now, or from the job's start.
#[derive(Clone)]
pub(super) struct Load<'c> {
    pub(super) job: &'c Job,
    pub(super) amount: Amount,
    /// Its use of each of the forecast job's quotas.
    pub(super) quotas: Vec<f64>,
    /// `amount`, and those of `quotas` that the forecast follows.
    pub(super) resources: Resources,
    pub(super) limit: u64,
    /// Possible remaining times, with their cumulative weights.
    times: Vec<(u64, f64)>,
    /// It starts no earlier.
    pub(super) begin: u64,
    /// Its open dependencies.
    conditions: Vec<Condition>,
}

#[derive(Clone)]
struct Condition {
    /// The indexes of earlier loads.
    loads: Vec<usize>,
    /// For `after`, the delay from their starts. Otherwise their ends count.
    delay: Option<u64>,
}

impl<'c> Load<'c> {
    pub(super) fn new(cluster: &Cluster, job: &'c Job, limit: Limit, now: Time) -> Self {
        let ran = if job.base == JobBase::Running { job.time_run(now) } else { Span(0) };
        let longer = cluster.likely_run_times(&job.spec, limit).into_iter().filter(|it| it.0 > ran);
        let times = longer.scan(0.0, |sum, (time, weight)| {
            *sum += weight;
            Some(((time - ran).as_secs().max(1), *sum))
        });
        let limit = match limit {
            _ if !matches!(job.base, JobBase::Running | JobBase::Pending) => 1,
            Limit::Max(minutes) => (u64::from(minutes) * 60).saturating_sub(ran.as_secs()).max(1),
            Limit::Unlimited => UNLIMITED_S + ran.as_secs(),
        };
        Self {
            job,
            amount: Amount::default(),
            quotas: Vec::new(),
            resources: Resources::default(),
            limit,
            times: if limit > 1 { times.collect() } else { Vec::new() },
            begin: job.spec.begin.map_or(0, |begin| seconds_until(begin, now)),
            conditions: Vec::new(),
        }
    }

    pub(super) fn draw(&self, rng: &mut Rng) -> u64 {
        let point = rng.unit() * (self.times.last().map_or(0.0, |(_, sum)| *sum) + UNSEEN_WEIGHT);
        let known = self.times.iter().find(|(_, sum)| point < *sum);
        known.map_or_else(|| rng.range(1..=self.limit), |(time, _)| *time)
    }

    /// Finds the jobs that it depends on among `earlier`. `None` if its start then stays unknown.
    pub(super) fn after(mut self, cluster: &Cluster, earlier: &[Self], now: Time) -> Option<Self> {
        let Some(all) = self.job.depends.as_ref().filter(|it| it.reason(now).is_some()) else {
            return Some(self);
        };
        for one in &all.list {
            match one.state {
                DependencyState::Due(at) if !all.any => {
                    self.begin = self.begin.max(seconds_until(at, now))
                }
                DependencyState::Waits => match self.condition(cluster, one, earlier) {
                    Some(condition) => self.conditions.push(condition),
                    None => all.any.then_some(())?,
                },
                DependencyState::Due(_) | DependencyState::Met | DependencyState::Failed => {}
            }
        }
        (!all.any || !self.conditions.is_empty()).then_some(self)
    }

    /// `None` unless all jobs and tasks that `one` names are among `earlier`.
    fn condition(
        &self,
        cluster: &Cluster,
        one: &Dependency,
        earlier: &[Self],
    ) -> Option<Condition> {
        let (own, task_of) = (self.job, |job: &Job| job.array.as_ref().and_then(|it| it.task));
        let is_named = |job: &Job| match (one.kind, one.tasks) {
            (DependencyKind::Singleton, _) => {
                job.id < own.id && job.spec.uid == own.spec.uid && job.spec.name == own.spec.name
            }
            (_, DependencyTasks::One(task)) => {
                array_of(job) == Some(one.job) && task_of(job).is_none_or(|own| own == task)
            }
            (_, DependencyTasks::None | DependencyTasks::All) => {
                job.id == one.job || array_of(job) == Some(one.job)
            }
        };
        let loads = Vec::from_iter((0..earlier.len()).filter(|at| is_named(earlier[*at].job)));
        let pending = loads.iter().filter(|at| earlier[**at].job.base == JobBase::Pending).count();
        let tasks = cluster.pending().filter(|it| is_named(it)).map(|it| it.tasks_waiting().max(1));
        let delay = match one.kind {
            DependencyKind::After { delay_min } => Some(u64::from(delay_min) * 60),
            // Most jobs succeed.
            DependencyKind::AfterNotOk => return None,
            DependencyKind::AfterAny
            | DependencyKind::AfterOk
            | DependencyKind::AfterCorr
            | DependencyKind::AfterBurstBuffer
            | DependencyKind::Singleton => None,
        };
        let is_whole = !loads.is_empty() && tasks.map(u64::from).sum::<u64>() == pending as u64;
        is_whole.then_some(Condition { loads, delay })
    }

    /// When it becomes eligible, given the start and end of the earlier loads that are scheduled.
    pub(super) fn eligible(&self, times: &[Option<(u64, u64)>]) -> Option<u64> {
        let met = self.conditions.iter().map(|Condition { loads, delay }| {
            let time =
                |at: &usize| times[*at].map(|(start, end)| delay.map_or(end, |it| start + it));
            loads.iter().map(time).try_fold(0, |last, time| Some(time?.max(last)))
        });
        let met = match self.job.depends.as_ref().is_some_and(|it| it.any) {
            true if !self.conditions.is_empty() => met.flatten().min()?,
            _ => met.into_iter().try_fold(0, |last, time| Some(time?.max(last)))?,
        };
        Some(met.max(self.begin))
    }

    pub(super) fn has_quota(&self) -> bool {
        self.quotas.iter().any(|used| *used > 0.0)
    }

    pub(super) fn is_eligible(&self) -> bool {
        self.begin == 0 && self.conditions.is_empty()
    }
}

fn array_of(job: &Job) -> Option<JobId> {
    job.array.as_ref().map(|array| array.job)
}

/// Rounded up.
pub(super) fn seconds_until(time: Time, now: Time) -> u64 {
    time.since(now).0.div_ceil(Span::secs(1).0)
}
