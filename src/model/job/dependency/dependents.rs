//! Evaluation of dependencies: at submission, on update, and whenever a job they name starts or
//! ends.

use std::collections::BTreeSet;

use flurm_base::{JobId, Time, work};
use imbl::{OrdMap, OrdSet};

use crate::cluster::apply::Context;
use crate::job::array::Tally;
use crate::job::dependency::{Progress, evaluate};
use crate::{
    CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, Dependencies, Dependency,
    DependencyKind, DependencyState, DependencyTasks, Errno, Event, Hold, Job, JobBase, JobFlags,
    Reason, Refusal, legacy,
};

/// Maximum search depth for circular dependencies (`max_depend_depth`).
pub(crate) const DEPTH_MAX: u32 = 10;
/// Pending tasks of an `aftercorr` array that get a record in advance, as in Slurm.
const CORRESPONDING_TASKS: u32 = 10;
/// The protocol version of Slurm 23.02, which refuses `afterok` and `afternotok` on an unknown job.
const NEEDS_OUTCOME_SINCE: u16 = 39 << 8;

/// Reverse index from dependency targets to the pending jobs that wait for them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Dependents {
    pub(super) by_job: OrdMap<JobId, OrdSet<JobId>>,
    pub(super) by_name: OrdMap<(u32, String), OrdSet<JobId>>,
    pub(crate) due: flurm_base::CowSet<(Time, JobId)>,
}

impl Dependents {
    /// Adds a job to the index, or removes it.
    pub(crate) fn count(&mut self, job: &Job, add: bool) {
        let Some(depends) = &job.depends else { return };
        if job.base != JobBase::Pending {
            return;
        }
        for one in depends.list.iter().filter(|one| one.state == DependencyState::Waits) {
            if one.kind == DependencyKind::Singleton {
                let name = (job.spec.uid, job.spec.name.clone());
                put(&mut self.by_name, name, job.id, add);
            } else {
                put(&mut self.by_job, one.job, job.id, add);
            }
        }
        if let Some(due) = depends.met_at() {
            if add {
                self.due.insert((due, job.id));
            } else {
                self.due.remove(&(due, job.id));
            }
        }
    }

    /// The jobs that wait for a job or its array by ID, possibly repeated.
    pub(super) fn naming(&self, job: &Job) -> impl Iterator<Item = JobId> {
        let ids = [Some(job.id), job.array.as_ref().map(|array| array.job)];
        ids.into_iter().filter_map(|id| self.by_job.get(&id?)).flatten().copied()
    }
}

fn put<K: Ord + Clone>(map: &mut OrdMap<K, OrdSet<JobId>>, key: K, job: JobId, add: bool) {
    if add {
        map.entry(key).or_default().insert(job);
        return;
    }
    if let Some(jobs) = map.get_mut(&key) {
        jobs.remove(&job);
        if jobs.is_empty() {
            map.remove(&key);
        }
    }
}

impl Job {
    /// The pending reason that its dependencies cause at `now`, if any.
    pub fn dependency_reason(&self, now: Time) -> Option<Reason> {
        self.depends.as_ref().and_then(|depends| depends.reason(now))
    }
}

impl Cluster {
    /// Parses and validates the dependencies of job `id`, which is `None` at submission, and whose
    /// client has protocol version `release`.
    pub(crate) fn read_dependencies(
        &self,
        id: Option<JobId>,
        release: u16,
        text: &str,
    ) -> Result<Option<Dependencies>, Refusal> {
        let Some(depends) = self.parse_dependencies(text)? else { return Ok(None) };
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::read_dependencies(self, id, release, depends);
        }
        if depends.any && super::split(text).len() > text.split('?').count() {
            return Err(Refusal::new(Errno::ESLURM_DEPENDENCY, "`,` and `?` cannot be combined"));
        }
        for one in &depends.list {
            self.check_condition(id, release, one, self.target_of(one), || {
                self.progress(one).is_none()
            })?;
        }
        self.check_cycle(id, &depends)?;
        Ok(Some(depends))
    }

    fn parse_dependencies(&self, text: &str) -> Result<Option<Dependencies>, Refusal> {
        let mut parsed = Dependencies::parse(text, self.settings.array_size_max())?;
        for one in parsed.iter_mut().flat_map(|depends| &mut depends.list) {
            // A bare array ID means the whole array; a task's own job ID means that task.
            if one.tasks == DependencyTasks::None && self.index.arrays.contains_key(&one.job) {
                one.tasks = DependencyTasks::All;
            }
        }
        Ok(parsed)
    }

    /// Refuses a condition on job `id` itself, or on the outcome of a job that `is_unknown`.
    pub(crate) fn check_condition(
        &self,
        id: Option<JobId>,
        release: u16,
        one: &Dependency,
        target: (JobId, bool),
        is_unknown: impl FnOnce() -> bool,
    ) -> Result<(), Refusal> {
        if id.is_some_and(|id| self.is_of(id, target)) {
            return Err(Refusal::new(Errno::ESLURM_DEPENDENCY, "a job cannot depend on itself"));
        }
        let needs_outcome =
            matches!(one.kind, DependencyKind::AfterOk | DependencyKind::AfterNotOk);
        if needs_outcome
            && release >= NEEDS_OUTCOME_SINCE
            && !self.is_remote(one.job)
            && is_unknown()
        {
            let text = format!("job {} is unknown, or ended more than MinJobAge ago", one.job);
            return Err(Refusal::new(Errno::ESLURM_DEPENDENCY, text));
        }
        Ok(())
    }

    /// The record that a condition names, and whether it stands for its whole array.
    fn target_of(&self, one: &Dependency) -> (JobId, bool) {
        match one.tasks {
            DependencyTasks::One(task) => {
                let own = self.index.arrays.get(&one.job).and_then(|array| array.tasks.get(&task));
                (own.copied().unwrap_or(one.job), false)
            }
            DependencyTasks::None | DependencyTasks::All => (one.job, true),
        }
    }

    /// Whether a [target](Self::target_of) includes job `id`.
    fn is_of(&self, id: JobId, (named, is_whole): (JobId, bool)) -> bool {
        let array = self.jobs.get(&id).and_then(|job| job.array.as_ref());
        id == named || is_whole && array.is_some_and(|array| array.job == named)
    }

    /// Refuses `depends` for job `id` if a job that it names depends on `id` within [`DEPTH_MAX`] steps.
    pub(crate) fn check_cycle(
        &self,
        id: Option<JobId>,
        depends: &Dependencies,
    ) -> Result<(), Refusal> {
        let is_reached = |id| self.reached(depends).0.into_iter().any(|it| self.is_of(id, it));
        if id.is_some_and(is_reached) {
            Err(Errno::ESLURM_CIRCULAR_DEPENDENCY.into())
        } else {
            Ok(())
        }
    }

    /// Returns the jobs that those named in `from` depend on within [`DEPTH_MAX`] steps, and the
    /// number of conditions examined.
    ///
    /// Visits each job once: this runs inside [`Cluster::apply`], where slow work stalls every
    /// replica. Breadth-first, so that a job is visited at its smallest depth.
    fn reached(&self, from: &Dependencies) -> (BTreeSet<(JobId, bool)>, u64) {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::reached(self, from);
        }
        let counts = |job: &&Job| !job.base.is_terminal();
        let mut visited: BTreeSet<_> = from.list.iter().map(|one| self.target_of(one)).collect();
        let mut level: Vec<_> = visited.iter().copied().collect();
        let mut examined = 0;
        for _ in 0..DEPTH_MAX {
            let lists = level
                .iter()
                .filter_map(|(id, _)| self.jobs.get(id).filter(counts)?.depends.as_ref());
            let named = lists.flat_map(|depends| &depends.list).map(|one| {
                work::tick();
                examined += 1;
                self.target_of(one)
            });
            level = named.filter(|id| visited.insert(*id)).collect();
        }
        (visited, examined)
    }

    /// The conditions that `apply` parses and visits to set one job's dependency to `text`.
    pub fn dependency_update_cost(&self, text: &str) -> u64 {
        let parsed = Dependencies::parse(text, self.settings.array_size_max()).ok().flatten();
        Dependencies::parse_cost(text) + parsed.map_or(0, |depends| self.reached(&depends).1)
    }

    /// Re-evaluates a job's dependencies. The job may become eligible, be split or be cancelled.
    pub(crate) fn evaluate_dependencies(&mut self, cx: &mut Context<'_>, id: JobId) {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::evaluate_dependencies(self, cx, id);
        }
        let at = cx.at;
        self.split_corresponding(cx, id, self.jobs[&id].base == JobBase::Pending);
        self.split_behind_one_job(cx, id);
        let job = &self.jobs[&id];
        let Some(depends) = job.depends.as_ref().filter(|_| job.base == JobBase::Pending) else {
            return;
        };
        // As in Slurm, the conditions of a dependency that has failed stay.
        let has_failed = job.reason == Reason::DependencyNeverSatisfied
            && job.dependency_reason(at) == Some(job.reason);
        let next = match has_failed {
            true => depends.clone(),
            false => self.current_conditions(job, depends),
        };
        let (accrued, may_accrue) = (job.accrue, !self.awaits_reservation(at, job));
        self.store_conditions(cx, id, next, |eligible| accrued.or(eligible.filter(|_| may_accrue)));
    }

    /// Gives a pending job its evaluated conditions. `accrue` derives its accrue time from its new
    /// eligible time.
    pub(crate) fn store_conditions(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        next: Box<Dependencies>,
        accrue: impl FnOnce(Option<Time>) -> Option<Time>,
    ) {
        let (at, job) = (cx.at, &self.jobs[&id]);
        if job.depends.as_ref() == Some(&next) && job.reason != Reason::None {
            return;
        }
        let reason = next.reason(at);
        let never = reason == Some(Reason::DependencyNeverSatisfied);
        let newly_failed = never && job.reason != Reason::DependencyNeverSatisfied;
        let kept_begin = self.begin_kept_by_evaluation(at, job, never);
        let kills = job.spec.kill_on_invalid_dependency;
        let kills = kills.unwrap_or(self.settings.kill_invalid_dependency);
        self.change_job(at, id, |job, _| {
            job.depends = reason.is_some().then_some(next);
            if job.hold == Hold::None && job.is_startable() {
                let begin = job.spec.begin.map_or(at, |begin| begin.max(at));
                job.eligible = reason.is_none().then_some(begin);
                job.accrue = accrue(job.eligible);
                let waits = job.spec.begin.is_some_and(|begin| begin > at);
                let free = if waits { Reason::BeginTime } else { Reason::None };
                job.reason = reason.unwrap_or(free);
                job.reason_text = Box::default();
            }
        });
        cx.events.push(Event::JobChanged(id));
        self.update_eligibility(at, id);
        if kept_begin.is_some() {
            self.change_job(at, id, |job, _| job.eligible = kept_begin);
        }
        if newly_failed {
            self.queue_mail(at, id, crate::mail_types::INVALID_DEPEND);
        }
        if never && kills {
            flurm_base::sometimes!("a job was cancelled because its dependency cannot be met");
            self.cancel_pending(cx, id, JobBase::Cancelled);
        }
    }

    /// A job's conditions in their current states.
    pub(crate) fn current_conditions(
        &self,
        job: &Job,
        depends: &Dependencies,
    ) -> Box<Dependencies> {
        let mut next = Box::new(depends.clone());
        for one in next.list.iter_mut().filter(|one| one.state == DependencyState::Waits) {
            (one.state, one.saw_failure) = self.state_of(job, one);
        }
        next
    }

    /// The state of a condition, and whether a task of the target array has been seen to fail.
    pub(crate) fn state_of(&self, job: &Job, one: &Dependency) -> (DependencyState, bool) {
        work::tick();
        if one.kind == DependencyKind::Singleton {
            let state = match self.blocked_by_singleton(job) {
                true => DependencyState::Waits,
                false => DependencyState::Met,
            };
            return (state, false);
        }
        if self.is_remote(one.job) {
            return (DependencyState::Waits, one.saw_failure);
        }
        if flurm_base::planted::is("model_takes_any_end_for_success") {
            let ended = self.progress(one).is_none_or(|progress| progress.ended);
            return (if ended { DependencyState::Met } else { DependencyState::Waits }, false);
        }
        let corresponding = match (one.kind, one.tasks, &job.array) {
            (DependencyKind::AfterCorr, DependencyTasks::All, Some(array)) => array.task,
            _ => None,
        };
        let tasks = corresponding.map_or(one.tasks, DependencyTasks::One);
        // A task without a counterpart depends on the whole array.
        let of_array = || self.progress(one);
        let Some(mut progress) =
            self.progress(&Dependency { tasks, ..one.clone() }).or_else(of_array)
        else {
            return (
                if one.saw_failure { DependencyState::Failed } else { DependencyState::Met },
                false,
            );
        };
        // The failures that the meta record has seen do not concern a task's own counterpart.
        let saw_failure = one.saw_failure && corresponding.is_none() || !progress.succeeded;
        progress.succeeded = !saw_failure;
        (evaluate(one.kind, progress), saw_failure && tasks == DependencyTasks::All)
    }

    /// The progress of a condition's target; `None` if it has no records.
    pub(super) fn progress(&self, one: &Dependency) -> Option<Progress> {
        let array = self.index.arrays.get(&one.job);
        let jobs: Vec<&Job> = match one.tasks {
            DependencyTasks::None => self.jobs.get(&one.job).into_iter().collect(),
            DependencyTasks::All => {
                if let Some(progress) = tallied(array?.tally, one.kind) {
                    let succeeded = progress.succeeded && !self.has_lost_task(one.job);
                    return Some(Progress { succeeded, ..progress });
                }
                array?.records.iter().filter_map(|id| self.jobs.get(id)).collect()
            }
            DependencyTasks::One(task) => {
                let own = array?.tasks.get(&task).and_then(|id| self.jobs.get(id));
                let has = |job: &&Job| {
                    job.array.as_ref().is_some_and(|array| array.undivided.contains(task))
                };
                let records = array?.undivided.iter().filter_map(|id| self.jobs.get(id));
                own.or_else(|| records.into_iter().find(has)).into_iter().collect()
            }
        };
        work::count(jobs.len());
        let first = jobs.first()?;
        let staged = |job: &Job| {
            let over = |burst: &crate::Burst| burst.stage == crate::BurstStage::Over;
            one.kind != DependencyKind::AfterBurstBuffer || job.burst.as_deref().is_none_or(over)
        };
        let is_early = flurm_base::planted::is("model_releases_dependencies_early");
        let ended =
            |job: &&Job| (job.is_finished() || is_early && job.base.is_terminal()) && staged(job);
        Some(Progress {
            pending: jobs
                .iter()
                .any(|job| job.base == JobBase::Pending && !job.has_started_elsewhere()),
            start: jobs.iter().map(|job| job.start).max().unwrap_or(first.start),
            ended: jobs.iter().all(ended),
            succeeded: jobs
                .iter()
                .filter(|job| ended(job))
                .all(|job| job.base == JobBase::Completed),
            special: jobs.iter().any(|job| job.flags.has(JobFlags::SPECIAL_EXIT)),
        })
    }

    /// Schedules an evaluation of the `singleton` jobs that a new name may have released: the job
    /// itself, and the first other one with its former name.
    pub(crate) fn defer_singletons(&mut self, id: JobId, before: &crate::JobSpec) {
        let first = self
            .index
            .dependents
            .by_name
            .get(&(before.uid, before.name.clone()))
            .and_then(OrdSet::get_min);
        let own = self.jobs[&id].depends.is_some().then_some(id);
        self.deferred.jobs.extend(first.copied().into_iter().chain(own));
    }

    /// For `aftercorr`: splits off the tasks whose counterparts have finished. With `splits_all`,
    /// also the next few and the last.
    pub(crate) fn split_corresponding(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        splits_all: bool,
    ) {
        let job = &self.jobs[&id];
        let (Some(depends), Some(array)) = (&job.depends, &job.array) else { return };
        let corresponds = |one: &&Dependency| {
            let open = one.state == DependencyState::Waits && one.tasks == DependencyTasks::All;
            one.kind == DependencyKind::AfterCorr && open
        };
        let Some(one) = depends.list.iter().find(corresponds).cloned() else { return };
        let Some(other) = self.index.arrays.get(&one.job) else { return };
        let Some((first, last)) = array.undivided.first().zip(array.undivided.last()) else {
            return;
        };
        // Tasks start in order, so few in this range have their own record.
        let divided = other.tasks.range(first..=last).inspect(|_| work::tick());
        let over = divided.filter(|(task, id)| {
            array.undivided.contains(**task) && self.jobs.get(id).is_some_and(Job::is_finished)
        });
        let mut due: BTreeSet<u32> = over.map(|(task, _)| *task).collect();
        if splits_all {
            due.extend(array.undivided.iter().take(self.tasks_to_split(array.job)));
        }
        let all = array.undivided.count() as usize;
        for (nth, task) in due.into_iter().enumerate() {
            if nth + 1 == all && !splits_all {
                break;
            }
            // Without a free job ID the task falls back to waiting for the whole array.
            let Ok(own) = self.split_task(cx, id, task) else { return };
            self.evaluate_dependencies(cx, own);
        }
    }

    /// Splits off the next few tasks of an array whose `aftercorr` waits for a single job or task.
    fn split_behind_one_job(&mut self, cx: &mut Context<'_>, id: JobId) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        let job = &self.jobs[&id];
        let (Some(depends), Some(array)) = (&job.depends, &job.array) else { return };
        let waits = |one: &Dependency| {
            one.kind == DependencyKind::AfterCorr
                && one.tasks != DependencyTasks::All
                && one.state == DependencyState::Waits
                && self.state_of(job, one).0 == DependencyState::Waits
        };
        if job.base != JobBase::Pending || array.task.is_some() || !depends.list.iter().any(waits) {
            return;
        }
        let due: Vec<u32> = array.undivided.iter().take(self.tasks_to_split(array.job)).collect();
        for task in due {
            let Ok(own) = self.split_task(cx, id, task) else { return };
            self.evaluate_dependencies(cx, own);
        }
    }

    /// How many more pending tasks of an array get their own records because of `aftercorr`.
    fn tasks_to_split(&self, array: JobId) -> usize {
        let split = self.index.arrays[&array].tally.pending.saturating_sub(1);
        CORRESPONDING_TASKS.saturating_sub(split) as usize
    }

    /// Re-evaluates the jobs that depend on job `id`, except those in `settled`. Defers those
    /// beyond `MaxDependencyWork`.
    pub(crate) fn evaluate_dependents(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        settled: &mut Settled,
    ) {
        let Some(job) = self.jobs.get(&id) else { return };
        let mut dependents: BTreeSet<JobId> = self.index.dependents.naming(job).collect();
        dependents.extend(self.singletons_behind(job));
        for dependent in dependents {
            if !settled.insert(dependent, self.touched().len()) {
                continue;
            }
            if self.is_over_dependency_work(settled.work) {
                self.deferred.jobs.insert(dependent);
            } else {
                settled.work += self.evaluate_counted(cx, dependent);
            }
        }
    }
}

/// The progress of a whole array; `None` if a condition of this kind must read its records.
fn tallied(tally: Tally, kind: DependencyKind) -> Option<Progress> {
    let reads_records = match kind {
        DependencyKind::After { .. } => tally.pending == 0,
        DependencyKind::AfterBurstBuffer => true,
        _ => false,
    };
    (!reads_records).then_some(Progress {
        pending: tally.pending > 0,
        start: None,
        ended: tally.unfinished == 0,
        succeeded: tally.failed == 0,
        special: tally.special_exit > 0,
    })
}

/// The jobs whose dependencies were evaluated since any job last changed, within one command.
///
/// Evaluating them again would change nothing. Without this, a command that ends many tasks of an
/// array would evaluate every dependent against every task once for each ended task.
#[derive(Default)]
pub(crate) struct Settled {
    /// Conditions evaluated by the command so far.
    work: u64,
    changes: usize,
    jobs: BTreeSet<JobId>,
}

impl Settled {
    /// Returns whether `job` is new, given the number of job changes so far.
    fn insert(&mut self, job: JobId, changes: usize) -> bool {
        if std::mem::replace(&mut self.changes, changes) != changes {
            self.jobs.clear();
        }
        self.jobs.insert(job)
    }
}
