//! Updating, requeueing, signalling and suspending array tasks.
//!
//! An action on all tasks of the meta record changes that record; a subset is split off first
//! (slurmctld's `update_job_str`). A cancelled subset leaves no records (`job_str_signal`).

use flurm_base::JobId;

use crate::cluster::apply::{Context, Outcome};
use crate::job::dependency::dependents::Settled;
use crate::job::details::Cancelled;
use crate::signals::SIGKILL;
use crate::{
    Actor, CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, Errno, Event, Job, JobBase,
    JobChanges, Refusal, Reply, TaskAct, TaskOutcome, TaskSet, TresChanges,
};

impl Cluster {
    pub(crate) fn act_on_tasks(
        &mut self,
        cx: &mut Context<'_>,
        by: Actor,
        array: JobId,
        tasks: Option<&TaskSet>,
        act: &TaskAct,
    ) -> Outcome {
        let known = self.index.arrays.get(&array);
        let known = known.ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_JOB_ID))?;
        let mut outcomes = Vec::new();
        let Some(tasks) = tasks else {
            for id in Vec::from_iter(known.records.iter().copied()) {
                let names = task_ids_of(&self.jobs[&id]);
                let reduced = self.update_of_started_task(array, id, act);
                let outcome = self.act_on(cx, by, id, reduced.as_ref().unwrap_or(act));
                outcomes.push(TaskOutcome { tasks: names, refusal: outcome.err() });
            }
            return Ok(Reply::Tasks { array, outcomes });
        };
        let is_current = self.version() >= CLUSTER_VERSION_LIMITS;
        let undivided =
            known.undivided.iter().copied().find(|id| is_current || self.is_meta_record(*id));
        let mut left = tasks.clone();
        if let Some(id) = undivided {
            let done = self.act_on_meta_record(cx, by, id, tasks, act);
            for outcome in &done {
                outcome.tasks.common(tasks).iter().for_each(|task| _ = left.remove(task));
            }
            outcomes.extend(done);
        }
        let mut unknown = Vec::new();
        for task in left.iter() {
            let own = self.index.arrays.get(&array).and_then(|known| known.tasks.get(&task));
            let Some(id) = own.copied() else {
                unknown.push(task);
                continue;
            };
            let refusal = self.act_on(cx, by, id, act).err();
            outcomes.push(TaskOutcome { tasks: [task].into_iter().collect(), refusal });
        }
        // One outcome for all: a request can name `MaxArraySize` tasks that do not exist.
        if !unknown.is_empty() {
            let refusal = Some(Refusal::from(Errno::ESLURM_INVALID_JOB_ID));
            outcomes.push(TaskOutcome { tasks: unknown.into_iter().collect(), refusal });
        }
        Ok(Reply::Tasks { array, outcomes })
    }

    /// The part of a whole array's update that reaches a task which has started; `None` if all does.
    /// While the array's own record is pending, a new QOS or GRES count is no error for such a task.
    fn update_of_started_task(&self, array: JobId, id: JobId, act: &TaskAct) -> Option<TaskAct> {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return None;
        }
        let TaskAct::Update(changes) = act else { return None };
        let is_pending = |id| self.job(id).is_some_and(|job| job.base == JobBase::Pending);
        (is_pending(array) && !is_pending(id)).then(|| {
            let (bind, freq) = (changes.tres.bind.clone(), changes.tres.freq.clone());
            let tres = TresChanges { bind, freq, ..TresChanges::default() };
            TaskAct::Update(Box::new(JobChanges { qos: None, tres, ..(**changes).clone() }))
        })
    }

    fn is_meta_record(&self, id: JobId) -> bool {
        let job = &self.jobs[&id];
        job.base == JobBase::Pending && job.tasks_waiting() > 0
    }

    /// Applies `act` to those of `tasks` that are still in the meta record.
    fn act_on_meta_record(
        &mut self,
        cx: &mut Context<'_>,
        by: Actor,
        id: JobId,
        tasks: &TaskSet,
        act: &TaskAct,
    ) -> Vec<TaskOutcome> {
        let all = task_ids_of(&self.jobs[&id]);
        let selected = all.common(tasks);
        if selected.is_empty() {
            return Vec::new();
        }
        // Only pending tasks can be split off, and only an update or a cancellation needs that.
        let divides =
            self.is_meta_record(id) && matches!(act, TaskAct::Update(_) | TaskAct::Kill { .. });
        if selected.count() == all.count() || !divides && self.version() >= CLUSTER_VERSION_LIMITS {
            let refusal = self.act_on(cx, by, id, act).err();
            if refusal.is_none() && matches!(act, TaskAct::Kill { .. }) {
                self.change_details(cx.at, id, |it| it.set_cancelled_tasks(Some(Cancelled::All)));
            }
            return vec![TaskOutcome { tasks: all, refusal }];
        }
        if let TaskAct::Kill { signal, .. } = act {
            let refusal = match *signal == SIGKILL {
                true => self.drop_pending_tasks(cx, id, &selected),
                false => Some(Refusal::from(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE)),
            };
            return vec![TaskOutcome { tasks: selected, refusal }];
        }
        if let TaskAct::Suspend { .. } = act {
            let refusal = Some(Refusal::from(Errno::ESLURM_JOB_PENDING));
            return vec![TaskOutcome { tasks: selected, refusal }];
        }
        let mut outcomes = Vec::new();
        for task in selected.iter() {
            let split = self.split_task(cx, id, task);
            let done = split.and_then(|own| self.act_on(cx, by, own, act));
            let tasks = [task].into_iter().collect();
            outcomes.push(TaskOutcome { tasks, refusal: done.err() });
        }
        outcomes
    }

    /// Cancels a proper subset of the meta record's tasks.
    fn drop_pending_tasks(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        tasks: &TaskSet,
    ) -> Option<Refusal> {
        if !flurm_base::planted::is("model_forgets_cancelled_tasks") {
            self.change_details(cx.at, id, |it| it.set_cancelled_tasks(Some(Cancelled::Some)));
        }
        self.change_job(cx.at, id, |job, _| {
            let array = job.array.as_mut().expect("a meta record belongs to an array");
            for task in tasks.iter() {
                array.undivided.remove(task);
            }
            assert!(!array.undivided.is_empty(), "the meta record must keep a task");
        });
        cx.events.push(Event::JobChanged(id));
        self.evaluate_dependents(cx, id, &mut Settled::default());
        None
    }

    fn act_on(&mut self, cx: &mut Context<'_>, by: Actor, id: JobId, act: &TaskAct) -> Outcome {
        match act {
            TaskAct::Update(changes) => self
                .update_job(cx, id, by, changes)
                .inspect_err(|_| self.recompute_priority(cx.at, id)),
            TaskAct::Requeue(flags) => self.requeue_job(cx, id, *flags),
            TaskAct::Kill { signal, flags } => self.kill(cx, id, by, *signal, *flags),
            TaskAct::Suspend { resume } => self.suspend(cx, id, *resume),
        }
    }
}

impl Job {
    /// Whether scancel has named all tasks of an array's own record. Slurm removes even the last
    /// ones from it.
    pub fn has_lost_all_tasks(&self) -> bool {
        self.base.is_terminal()
            && self.spec.requests.details.cancelled_tasks == Some(Cancelled::All)
    }
}

/// The task IDs that a record represents.
fn task_ids_of(job: &Job) -> TaskSet {
    match &job.array {
        None => TaskSet::default(),
        Some(array) => match array.task {
            Some(task) => [task].into_iter().collect(),
            None if job.has_lost_all_tasks() => TaskSet::default(),
            None => array.undivided.clone(),
        },
    }
}
