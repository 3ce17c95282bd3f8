//! The members of each class that one pass reads.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Time};
use flurm_model::PriorityCalculator;

use super::{Backlog, Class};
use crate::JobView;
use crate::snapshot::build::job_view;

/// Minimum members read per class: one that may have an effect, and one to show that no other has.
const QUOTA_MIN: usize = 2;
/// Factor by which a quota grows when it was too small.
pub(super) const GROWTH: usize = 4;

/// A class, and how many of its members are read.
struct Pick<'b> {
    class: &'b Class,
    quota: usize,
}

/// A selection of pending jobs that grows until it decides the pass.
pub(super) struct Sample<'b> {
    backlog: &'b Backlog,
    pub(super) calculator: PriorityCalculator<'b>,
    now: Time,
    /// Number of jobs to aim at.
    size: usize,
    picks: Vec<Pick<'b>>,
    /// The last job read of each class that has more, with the index in `picks`.
    last: BTreeMap<JobId, usize>,
    /// Jobs on which the pass panics.
    pub(super) excluded: BTreeSet<JobId>,
}

impl<'b> Sample<'b> {
    pub(super) fn new(backlog: &'b Backlog, now: Time, size: usize) -> Self {
        let calculator = PriorityCalculator::new(&backlog.cluster, now);
        let (picks, last, excluded) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
        Self { backlog, calculator, now, size, picks, last, excluded }
    }

    /// Adds `classes`, which are part of `among` that share the sample. A queue that is no longer
    /// than the sample could be is read whole, so that the pass need not be repeated.
    pub(super) fn add(&mut self, classes: impl Iterator<Item = &'b Class>, among: usize) {
        let share = (self.size / among.max(1)).max(QUOTA_MIN);
        let most = self.size.max(among * QUOTA_MIN);
        let quota = if self.backlog.members.len() <= most { most } else { share };
        self.picks.extend(classes.map(|class| Pick { class, quota }));
    }

    /// Reads more members of the classes whose last jobs are `open`, given in queue order.
    pub(super) fn read_more(&mut self, open: &[JobId]) {
        for (nth, job) in open.iter().enumerate() {
            let Some(at) = self.last.remove(job) else { continue };
            // The first of them may fill the whole head of the queue.
            let least = if nth == 0 { self.size } else { self.size / open.len() };
            let quota = &mut self.picks[at].quota;
            *quota = quota.saturating_mul(GROWTH).max(least);
        }
    }

    /// Returns the selected jobs and `others`, in the order of [`crate::Snapshot::pending`].
    pub(super) fn views(&mut self, others: impl Iterator<Item = JobId>) -> Vec<JobView> {
        self.last.clear();
        let mut ids: Vec<JobId> = others.collect();
        for (at, Pick { class, quota }) in self.picks.iter().enumerate() {
            let before = ids.len();
            let members = self.backlog.members(class).filter(|id| !self.excluded.contains(id));
            ids.extend(members.take(*quota));
            if let Some(last) = ids[before..].last().filter(|_| class.len > *quota) {
                self.last.insert(*last, at);
            }
        }
        flurm_base::work::count(ids.len());
        let cluster = &*self.backlog.cluster;
        let jobs = ids.iter().map(|id| cluster.job(*id).expect("indexed jobs exist"));
        let mut views = Vec::with_capacity(ids.len());
        views.extend(jobs.map(|job| job_view(cluster, &self.calculator, job, self.now)));
        views.sort_unstable_by_key(|job| (Reverse(job.priority), job.submit, job.id));
        views
    }

    /// Whether `job` is the last one read of a class that has more members.
    pub(super) fn is_last(&self, job: JobId) -> bool {
        self.last.contains_key(&job)
    }

    /// The unread jobs for which `job` stands.
    pub(super) fn behind(&self, job: JobId) -> impl Iterator<Item = JobId> {
        let class = self.last.get(&job).map(|at| self.picks[*at].class);
        let members = class.into_iter().flat_map(|class| self.backlog.members(class));
        members.skip_while(move |member| *member != job).skip(1)
    }
}
