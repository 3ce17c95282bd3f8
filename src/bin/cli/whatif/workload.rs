//! A recorded workload, and the dependencies between its jobs.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use flurm_model::{Dependencies, Dependency, DependencyKind, DependencyTasks};
use flurm_sched::{Milestone, Prerequisites, RecordedJob};

/// Of an array that a job depends on, only this many tasks count: the last to arrive.
const TASKS_MAX: usize = 64;

/// A recorded workload.
#[derive(Default)]
pub(super) struct Workload {
    pub(super) jobs: Vec<RecordedJob>,
    /// CPUs of each job in the recording.
    pub(super) cpus: Vec<u32>,
    /// Parallel to `jobs`, until [`Self::finish`].
    pub(super) origins: Vec<Origin>,
    pub(super) prerequisites: BTreeMap<usize, Prerequisites>,
    /// UIDs by user name.
    pub(super) uids: BTreeMap<String, u32>,
    /// Number of jobs skipped because they never ran.
    pub(super) skipped: usize,
    /// Number of jobs skipped because they were still running.
    pub(super) unfinished: usize,
    /// Whether the record has the cluster of each job.
    pub(super) names_clusters: bool,
    /// How long nodes are `COMPLETING` after a job.
    pub(super) cleanup: Span,
}

/// How a job was submitted.
#[derive(Default)]
pub(super) struct Origin {
    pub(super) submitted: Time,
    pub(super) id: Option<u32>,
    /// The IDs of its array and task.
    pub(super) task: Option<(u32, u32)>,
}

impl Origin {
    pub(super) fn at(submitted: Time) -> Self {
        Self { submitted, ..Self::default() }
    }
}

/// The indexes of the jobs so far, by what a dependency can name.
#[derive(Default)]
struct Earlier {
    ids: BTreeMap<u32, usize>,
    tasks: BTreeMap<(u32, u32), usize>,
    arrays: BTreeMap<u32, Vec<usize>>,
    names: BTreeMap<(u32, String), usize>,
}

impl Earlier {
    fn named(&self, dependency: &Dependency, job: &RecordedJob, origin: &Origin) -> Vec<usize> {
        let (id, own_task) = (dependency.job.0, origin.task.map(|(_, task)| task));
        let task = match (dependency.kind, dependency.tasks) {
            (DependencyKind::Singleton, _) => {
                return Vec::from_iter(
                    self.names.get(&(job.spec.uid, job.spec.name.clone())).copied(),
                );
            }
            (DependencyKind::AfterCorr, _) => own_task,
            (_, DependencyTasks::One(task)) => Some(task),
            (_, DependencyTasks::None | DependencyTasks::All) => None,
        };
        match (task.and_then(|task| self.tasks.get(&(id, task))), self.arrays.get(&id)) {
            (Some(at), _) => vec![*at],
            (None, Some(all)) => all.iter().rev().take(TASKS_MAX).copied().collect(),
            (None, None) => Vec::from_iter(self.ids.get(&id).copied()),
        }
    }

    fn add(&mut self, at: usize, job: &RecordedJob, origin: &Origin) {
        self.ids.extend(origin.id.map(|id| (id, at)));
        if let Some((array, task)) = origin.task {
            self.tasks.insert((array, task), at);
            self.arrays.entry(array).or_default().push(at);
        }
        self.names.insert((job.spec.uid, job.spec.name.clone()), at);
    }
}

impl Workload {
    pub(super) fn add(&mut self, job: RecordedJob, cpus: u32, origin: Origin) {
        self.jobs.push(job);
        self.cpus.push(cpus);
        self.origins.push(origin);
    }

    /// Drops the jobs from before `since`, sorts the others by arrival and resolves their dependencies.
    pub(super) fn finish(&mut self, since: Option<Time>) {
        let all = self.jobs.drain(..).zip(self.cpus.drain(..)).zip(self.origins.drain(..));
        let mut all = Vec::from_iter(all.filter(|(_, origin)| Some(origin.submitted) >= since));
        all.sort_by_key(|((job, _), _)| job.arrived);
        let mut earlier = Earlier::default();
        for (at, ((mut job, cpus), origin)) in all.into_iter().enumerate() {
            if let Some((prerequisites, eligible)) = self.prerequisites_of(&job, &origin, &earlier)
            {
                job.arrived = eligible;
                self.prerequisites.insert(at, prerequisites);
            }
            earlier.add(at, &job, &origin);
            self.jobs.push(job);
            self.cpus.push(cpus);
        }
    }

    /// Also returns when the job became eligible. A dependency that the record contradicts is left out.
    fn prerequisites_of(
        &self,
        job: &RecordedJob,
        origin: &Origin,
        earlier: &Earlier,
    ) -> Option<(Prerequisites, Time)> {
        let text = job.spec.requests.dependency.as_deref()?;
        let dependencies = Dependencies::parse(text, u32::MAX).ok()??;
        let condition = |dependency: &Dependency| {
            let is_start = matches!(dependency.kind, DependencyKind::After { .. });
            let milestone = if is_start { Milestone::Start } else { Milestone::End };
            let others = earlier.named(dependency, job, origin);
            let time = |at: &usize| {
                let other = &self.jobs[*at];
                Some(other.started? + if is_start { Span(0) } else { other.ran })
            };
            let met =
                others.iter().filter_map(time).max().filter(|met| Some(*met) <= job.started)?;
            Some((met, Vec::from_iter(others.into_iter().map(|at| (at, milestone)))))
        };
        let mut conditions = Vec::from_iter(dependencies.list.iter().filter_map(condition));
        conditions.sort();
        conditions.truncate(if dependencies.any { 1 } else { usize::MAX });
        let met = conditions.last()?.0.max(origin.submitted);
        let mut prerequisites = Prerequisites::default();
        prerequisites.submitted = origin.submitted;
        prerequisites.lag = job.arrived.since(met);
        prerequisites.milestones = conditions.into_iter().flat_map(|(_, all)| all).collect();
        Some((prerequisites, job.arrived.max(met)))
    }
}
