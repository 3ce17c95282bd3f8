//! Bounds the dependency evaluation that one command causes (`MaxDependencyWork`).
//!
//! One job's end can cancel a chain of jobs, and each of those has its own dependents. Evaluating all
//! of them could stall every replica for minutes. Dependents beyond the bound are recorded instead,
//! and the leader has them evaluated by further commands.

use flurm_base::JobId;
use imbl::OrdSet;
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::{Cluster, Dependency, DependencyKind, DependencyTasks, Job, Reply};

/// Jobs per condition that a singleton check is charged, in a federation or below cluster version 22.
const JOBS_PER_CONDITION: usize = 16;

/// Jobs whose dependencies are due to be evaluated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deferred {
    pub(super) jobs: OrdSet<JobId>,
    /// The job ID at which evaluation continues. It wraps around, so that no job starves.
    next: u32,
}

impl Deferred {
    fn pop(&mut self) -> Option<JobId> {
        let id = *self.jobs.range(JobId(self.next)..).next().or(self.jobs.get_min())?;
        self.jobs.remove(&id);
        self.next = id.0.wrapping_add(1);
        Some(id)
    }
}

impl Cluster {
    /// Whether [`crate::Operation::EvaluateDependencies`] is due.
    pub fn has_deferred_dependencies(&self) -> bool {
        !self.deferred.jobs.is_empty()
    }

    /// Evaluates deferred jobs up to the bound, and at least one.
    pub(crate) fn evaluate_deferred(&mut self, cx: &mut Context<'_>) -> Reply {
        let (mut reply, mut spent) = (Reply::Stale, 0);
        while let Some(id) = self.deferred.pop() {
            flurm_base::sometimes!("a dependency was evaluated by a later command");
            reply = Reply::Done;
            spent += self.evaluate_counted(cx, id);
            if self.is_over_dependency_work(spent) {
                break;
            }
        }
        reply
    }

    /// Has the dependencies of a requeued job evaluated: they were not tracked after its end.
    pub(crate) fn defer_dependencies(&mut self, id: JobId) {
        if self.jobs[&id].depends.is_some() {
            self.deferred.jobs.insert(id);
        }
    }

    pub(crate) fn deferred_jobs(&self) -> impl Iterator<Item = JobId> {
        self.deferred.jobs.iter().copied()
    }

    /// Evaluates one job if it is deferred.
    pub(crate) fn evaluate_deferred_job(&mut self, cx: &mut Context<'_>, id: JobId) -> Reply {
        if self.deferred.jobs.remove(&id).is_none() {
            return Reply::Stale;
        }
        self.evaluate_counted(cx, id);
        Reply::Done
    }

    pub(super) fn is_over_dependency_work(&self, spent: u64) -> bool {
        self.settings.dependency_work_max.is_some_and(|most| spent >= most)
    }

    /// Evaluates a job's dependencies, if it exists, and returns the work in conditions.
    pub(super) fn evaluate_counted(&mut self, cx: &mut Context<'_>, id: JobId) -> u64 {
        let Some(job) = self.jobs.get(&id) else { return 1 };
        let conditions = job.depends.iter().flat_map(|depends| &depends.list);
        let work: usize = conditions.map(|one| 1 + self.records_read(one)).sum();
        self.evaluate_dependencies(cx, id);
        work as u64
    }

    /// The most job records that a condition reads beyond its first.
    fn records_read(&self, one: &Dependency) -> usize {
        match (one.kind, one.tasks, self.index.arrays.get(&one.job)) {
            (DependencyKind::Singleton, ..) if self.singletons_are_ordered() => 0,
            (DependencyKind::Singleton, ..) => self.jobs.len() / JOBS_PER_CONDITION,
            (_, DependencyTasks::One(task), Some(array)) if array.tasks.contains_key(&task) => 0,
            (_, DependencyTasks::One(_) | DependencyTasks::All, Some(array)) => array.records.len(),
            _ => 0,
        }
    }

    /// Whether a deferred job depends on `job`. It must then not be purged: a missing job satisfies
    /// every condition.
    pub(crate) fn has_deferred_dependents(&self, job: &Job) -> bool {
        self.has_deferred_dependencies()
            && self.index.dependents.naming(job).any(|id| self.deferred.jobs.contains(&id))
    }
}
