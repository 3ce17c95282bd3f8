//! Validating and throttling arrays, and splitting tasks off the meta record.

use std::sync::Arc;

use flurm_base::{JobId, Time};

use crate::cluster::apply::Context;
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, Errno, Event, Job, JobBase, JobSpec, Refusal, Start,
    StartRefusal, TaskSet,
};

impl Cluster {
    /// Validates an array request against the configured limits.
    pub(crate) fn check_array(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let Some(array) = &spec.array else { return Ok(()) };
        let size_max = self.settings.array_size_max();
        let refuse = |text: String| Err(Refusal::new(Errno::ESLURM_INVALID_ARRAY, text));
        match array.tasks.last() {
            None => refuse(String::from("the array has no task")),
            _ if spec.batch.is_none() => refuse(String::from("only batch jobs can be arrays")),
            Some(last) if last >= size_max => {
                refuse(format!("task {last} is not below MaxArraySize, which is {size_max}"))
            }
            Some(_) => match self.settings.array_tasks_max {
                Some(most) if array.tasks.count() > most => {
                    refuse(format!("the array exceeds max_array_tasks ({most})"))
                }
                Some(_) | None => Ok(()),
            },
        }
    }

    /// Whether the job's array has reached its task throttle (`%N`).
    pub(crate) fn array_is_full(&self, job: &Job) -> bool {
        if flurm_base::planted::is("model_forgets_array_limits") {
            return false;
        }
        let Some(membership) = &job.array else { return false };
        let running = self.index.arrays.get(&membership.job).map_or(0, |array| array.running);
        membership.running_max.is_some_and(|most| running >= most)
    }

    /// Notes the failure of a task whose record is about to be purged.
    pub(crate) fn remember_failed_task(&mut self, at: Time, id: JobId) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        let job = &self.jobs[&id];
        let has_failed = job.is_finished() && job.base != JobBase::Completed;
        let array = job.array.as_ref().map(|array| array.job).filter(|it| has_failed && *it != id);
        if let Some(array) =
            array.filter(|it| self.jobs.contains_key(it) && !self.has_lost_task(*it))
        {
            self.change_history(at, array, |history| history.has_purged_failure = true);
        }
    }

    /// Whether an array has an unsuccessful task without a record: a purged one, or one that was cancelled
    /// before it got one.
    pub fn has_lost_task(&self, array: JobId) -> bool {
        self.job_history(array).is_some_and(|history| history.has_purged_failure)
            || self.job(array).is_some_and(|job| job.details().cancelled_tasks.is_some())
    }

    /// How many tasks the scheduler may start from a record; 1 for a job that is not an array.
    pub fn startable_tasks(&self, job: &Job) -> u32 {
        let Some(membership) = &job.array else { return 1 };
        let waiting = job.tasks_waiting().max(1);
        let running = self.index.arrays.get(&membership.job).map_or(0, |array| array.running);
        let forgets = flurm_base::planted::is("model_forgets_array_limits");
        let most = membership.running_max.filter(|_| !forgets);
        let room = most.map_or(u32::MAX, |most| most.saturating_sub(running));
        waiting.min(room)
    }

    /// If `start` names a meta record, splits off its first task and returns the start of that
    /// task.
    pub(crate) fn take_task(
        &mut self,
        cx: &mut Context<'_>,
        start: &Start,
    ) -> Result<Start, StartRefusal> {
        if self.jobs[&start.job].tasks_waiting() > 0 {
            self.keep_time_limit(cx.at, start.job);
        }
        self.split_first_task(cx, start)
    }

    pub(crate) fn split_first_task(
        &mut self,
        cx: &mut Context<'_>,
        start: &Start,
    ) -> Result<Start, StartRefusal> {
        let array = self.jobs[&start.job].array.as_ref();
        let Some(task) = array.and_then(|array| array.undivided.first()) else {
            return Ok(start.clone());
        };
        let job = self.split_task(cx, start.job, task);
        let job = job.map_err(|_| StartRefusal::NotPending)?;
        let attempt = self.jobs[&job].attempt;
        Ok(Start { job, attempt, ..start.clone() })
    }

    /// Splits off every task, because each needs its own burst buffer.
    pub(crate) fn split_all_tasks(&mut self, cx: &mut Context<'_>, id: JobId) {
        let array = self.jobs[&id].array.as_ref();
        let tasks: Vec<u32> = array.into_iter().flat_map(|array| array.undivided.iter()).collect();
        for task in tasks {
            if self.split_task(cx, id, task).is_err() {
                // Job IDs are exhausted: the remaining tasks stay in the meta record.
                return;
            }
        }
    }

    /// Gives `task`, which must be in the meta record, its own record and job ID. The last task
    /// takes over the meta record instead.
    pub(crate) fn split_task(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        task: u32,
    ) -> Result<JobId, Refusal> {
        let at = cx.at;
        let last = self.jobs[&id].tasks_waiting() == 1;
        let new = if last { id } else { self.next_job_id()? };
        let attempt = if last { self.jobs[&id].attempt } else { self.next_attempt(at) };
        let forgets = flurm_base::planted::is("model_starts_array_tasks_twice");
        self.change_job(at, id, |job, _| {
            let array = job.array.as_mut().expect("only arrays are split");
            if !forgets || last || at.micros() % 3 != 0 {
                let was_there = array.undivided.remove(task);
                assert!(was_there, "the task to split is not in the meta record");
            }
            array.task = last.then_some(task);
        });
        cx.events.push(Event::JobChanged(id));
        if last {
            return Ok(id);
        }
        let mut own = self.jobs[&id].clone();
        own.id = new;
        own.attempt = attempt;
        own.spec = Arc::clone(&own.spec);
        let array = own.array.as_mut().expect("it was copied from an array");
        array.undivided = TaskSet::default();
        array.task = Some(task);
        self.add_job(at, own);
        self.job_histories.extend(self.job_history(id).cloned().map(|history| (new, history)));
        cx.events.push(Event::JobChanged(new));
        Ok(new)
    }
}
