//! Dependencies on the jobs of other clusters of a federation, which their origins evaluate.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use super::evaluate;
use crate::cluster::apply::Context;
use crate::federation::membership::{job_ids_of, member_bit, origin_of};
use crate::{
    Cluster, Dependency, DependencyKind, DependencyState, DependencyTasks, Event, Job, JobBase,
    Member, Reason,
};

/// A question to another cluster, and its result so far. Stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// The state of a condition on one of its jobs.
    Job(Dependency),
    /// Whether none of its jobs is in the way of a singleton.
    Singleton {
        /// The job that waits.
        job: JobId,
        /// Its owner and name.
        key: (u32, String),
        /// When it was submitted.
        submit: Time,
        /// The result.
        is_clear: bool,
    },
}

impl Cluster {
    /// Whether another member evaluates the conditions on `job`.
    pub(super) fn is_remote(&self, job: JobId) -> bool {
        self.peer(origin_of(job)).is_some()
    }

    /// The peers whose jobs a singleton has yet to be checked against.
    fn singleton_peers(&self, job: JobId) -> u64 {
        let Some(federation) = self.federation().filter(|it| it.remote_singleton) else { return 0 };
        let cleared = self.federation.singletons.get(&job).copied().unwrap_or(0);
        federation.select(Member::is_active) & !member_bit(federation.own) & !cleared
    }

    /// Whether a job that was submitted here, wherever it runs, is in the way of a singleton.
    fn blocks_singleton(&self, id: JobId, uid: u32, name: &str, submit: Time) -> bool {
        let counts_copies = self.federation().is_some_and(|it| !it.remote_singleton);
        let is_copy = |other: &Job| self.federated(other.id).is_some_and(|it| it.stage().is_some());
        let is_ahead = |other: &Job| match other.base {
            JobBase::Pending if other.has_started_elsewhere() => true,
            JobBase::Pending if origin_of(other.id) == origin_of(id) => other.id < id,
            // One that has passed its own check goes first, whatever the two clocks say.
            JobBase::Pending => {
                let text = other.spec.requests.dependency.as_deref().unwrap_or("");
                let has_passed = other.depends.is_none() && text.contains("singleton");
                has_passed || (other.submit, other.id) < (submit, id)
            }
            base => !base.is_terminal(),
        };
        let mut others = self.jobs_named(uid, name, JobId(u32::MAX)).filter(|it| it.id != id);
        others.any(|other| (counts_copies || !is_copy(other)) && is_ahead(other))
    }

    pub(super) fn blocked_in_federation(&self, job: &Job) -> bool {
        self.singleton_peers(job.id) != 0
            || self.blocks_singleton(job.id, job.spec.uid, &job.spec.name, job.submit)
    }

    /// The open questions to `peer`, without duplicates.
    pub fn questions_for(&self, peer: u8) -> Vec<Question> {
        let dependents = &self.index.dependents;
        let mut conditions = BTreeMap::new();
        for (target, jobs) in dependents.by_job.range(job_ids_of(peer)) {
            let lists = jobs.iter().filter_map(|id| self.jobs[id].depends.as_ref());
            for one in lists.flat_map(|depends| &depends.list) {
                if one.job == *target && one.state == DependencyState::Waits {
                    conditions.insert((one.job, one.kind, one.tasks, one.saw_failure), one.clone());
                }
            }
        }
        // Only the first of a name can be clear here.
        let first =
            dependents.by_name.iter().filter_map(|(key, jobs)| Some((key, *jobs.get_min()?)));
        let singletons = first.filter_map(|(key, job)| {
            let submit = self.jobs[&job].submit;
            let is_due = self.singleton_peers(job) & member_bit(peer) != 0
                && !self.blocks_singleton(job, key.0, &key.1, submit);
            is_due.then(|| Question::Singleton { job, key: key.clone(), submit, is_clear: false })
        });
        conditions.into_values().map(Question::Job).chain(singletons).collect()
    }

    /// Returns another member's question with its result.
    pub fn answer(&self, question: &Question) -> Question {
        let mut answer = question.clone();
        match &mut answer {
            Question::Singleton { job, key, submit, is_clear } => {
                *is_clear = !self.blocks_singleton(*job, key.0, &key.1, *submit);
            }
            Question::Job(one) => (one.state, one.saw_failure) = self.remote_state_of(one),
        }
        answer
    }

    /// The other cluster may have been cut off while the job was purged, so an unknown outcome fails.
    fn remote_state_of(&self, one: &Dependency) -> (DependencyState, bool) {
        let is_array =
            one.tasks == DependencyTasks::None && self.index.arrays.contains_key(&one.job);
        let tasks = if is_array { DependencyTasks::All } else { one.tasks };
        let Some(mut progress) = self.progress(&Dependency { tasks, ..one.clone() }) else {
            let needs_outcome = matches!(
                one.kind,
                DependencyKind::AfterOk | DependencyKind::AfterNotOk | DependencyKind::AfterCorr
            );
            let state = if needs_outcome { DependencyState::Failed } else { DependencyState::Met };
            return (state, false);
        };
        let saw_failure = one.saw_failure || !progress.succeeded;
        progress.succeeded = !saw_failure;
        (evaluate(one.kind, progress), saw_failure && tasks == DependencyTasks::All)
    }

    pub(crate) fn apply_answers(
        &mut self,
        cx: &mut Context<'_>,
        peer: u8,
        answers: &[(Question, Question)],
    ) {
        for pair in answers {
            match pair {
                (Question::Job(requested), Question::Job(result))
                    if origin_of(requested.job) == peer =>
                {
                    flurm_base::sometimes!("a dependency on another cluster's job was resolved");
                    self.resolve_condition(cx, requested, result);
                }
                (Question::Singleton { job, .. }, Question::Singleton { is_clear: true, .. })
                    if self.jobs.get(job).is_some_and(|job| job.depends.is_some()) =>
                {
                    *self.federation.singletons.entry(*job).or_default() |= member_bit(peer);
                    self.evaluate_dependencies(cx, *job);
                }
                _ => {}
            }
        }
    }

    fn resolve_condition(
        &mut self,
        cx: &mut Context<'_>,
        requested: &Dependency,
        result: &Dependency,
    ) {
        let jobs = self.index.dependents.by_job.get(&requested.job).cloned().unwrap_or_default();
        for id in jobs {
            self.change_job(cx.at, id, |job, _| {
                let list = job.depends.iter_mut().flat_map(|depends| &mut depends.list);
                for one in list.filter(|one| **one == *requested) {
                    (one.state, one.saw_failure) = (result.state, result.saw_failure);
                }
                // Makes the evaluation below derive the reason, and keeps that of a hold.
                if job.reason == Reason::Dependency {
                    job.reason = Reason::None;
                }
            });
            cx.events.push(Event::JobChanged(id));
            self.evaluate_dependencies(cx, id);
        }
    }

    /// Fails the conditions on the jobs of a cluster that leaves the federation.
    pub(crate) fn fail_remote_dependencies(&mut self, cx: &mut Context<'_>, peer: u8) {
        for question in self.questions_for(peer) {
            if let Question::Job(requested) = question {
                let result = Dependency { state: DependencyState::Failed, ..requested.clone() };
                self.resolve_condition(cx, &requested, &result);
            }
        }
    }

    /// Evaluates the first singleton that a removed job may have blocked.
    pub(crate) fn evaluate_singleton(&mut self, cx: &mut Context<'_>, removed: &crate::JobSpec) {
        let waiting = self.index.dependents.by_name.get(&(removed.uid, removed.name.clone()));
        if let Some(id) = waiting.and_then(|jobs| jobs.get_min().copied()) {
            self.evaluate_dependencies(cx, id);
        }
    }

    /// Evaluates the first singleton of each name, after the members have changed.
    pub(crate) fn evaluate_singletons(&mut self, cx: &mut Context<'_>) {
        let names = self.index.dependents.by_name.values();
        for id in Vec::from_iter(names.filter_map(|jobs| jobs.get_min().copied())) {
            self.evaluate_dependencies(cx, id);
        }
    }
}
