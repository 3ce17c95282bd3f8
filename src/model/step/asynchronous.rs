//! Steps that the controllers queue and launch (srun(1), `--async`), and the swait clients of a job.
//!
//! A step is queued while its job's resources are busy. Once placed it is an ordinary [`Step`](crate::Step),
//! whose launch is outstanding until the leader has sent it to all its nodes.

use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Time, codec};
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::create::{check_runs, is_busy};
use crate::cluster::apply::{Context, Outcome};
use crate::cluster::check::Violation;
use crate::cluster::data::step_bytes;
use crate::shape::step::StepOptions;
use crate::{Cluster, Errno, JobBase, Reply, StepSpec, prolog_flags, step_flags};

/// Maximum number of swait clients of a job, as in Slurm.
const SUBSCRIBERS_MAX: usize = 64;
/// Maximum number of queued steps that one command tries to place. The confirmation of their
/// launches tries the next ones.
const TRIES_MAX: usize = 32;

/// How to launch a step: srun's launch parameters in the wire format of 26.05. Opaque to the model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepLaunch(#[serde(with = "codec::bytes")] pub Vec<u8>);

impl From<Vec<u8>> for StepLaunch {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

/// The host and port where an swait listens.
pub type Subscriber = (String, u16);

/// A command about the asynchronous steps of a job. Stored: append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AsyncChange {
    /// These steps of an attempt have reached all their nodes. Also tries the job's queued steps.
    Launched(JobId, AttemptId, Vec<u32>),
    /// An swait waits for the steps of a job.
    Subscribe(JobId, Subscriber),
    /// These clients have been notified, or are unreachable.
    Notified(JobId, Vec<Subscriber>),
}

/// A step that waits for resources of its job. Stored: append fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct QueuedStep {
    spec: Arc<StepSpec>,
    options: StepOptions,
    launch: Arc<StepLaunch>,
}

impl QueuedStep {
    fn bytes(&self) -> u64 {
        step_bytes(&self.spec) + self.launch.0.len() as u64
    }
}

/// The asynchronous steps of all jobs. Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct AsyncTable {
    queued: OrdMap<(JobId, u32), QueuedStep>,
    launches: OrdMap<(JobId, u32), Arc<StepLaunch>>,
    subscribers: OrdSet<(JobId, Subscriber)>,
    /// The subscribers that are to be notified. They outlive their job's record.
    notices: OrdSet<(JobId, Subscriber)>,
}

impl AsyncTable {
    /// The job data of each entry.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (JobId, u64)> {
        let queued = self.queued.iter().map(|((job, _), step)| (*job, step.bytes()));
        queued.chain(self.launches.iter().map(|((job, _), it)| (*job, it.0.len() as u64)))
    }
}

fn steps_in<V: Clone>(
    map: &OrdMap<(JobId, u32), V>,
    job: JobId,
) -> impl Iterator<Item = (u32, &V)> {
    map.range((job, 0)..=(job, u32::MAX)).map(|((_, step), value)| (*step, value))
}

fn clients_in(set: &OrdSet<(JobId, Subscriber)>, job: JobId) -> impl Iterator<Item = &Subscriber> {
    let from_job = set.range((job, Subscriber::default())..);
    from_job.take_while(move |(id, _)| *id == job).map(|(_, client)| client)
}

impl Cluster {
    /// Whether Slurm would give a job a step manager, which `srun --async` and swait need.
    pub fn has_step_manager(&self, job: &crate::Job) -> bool {
        let bit = flurm_base::slurm::job_flags::STEP_MANAGER;
        (job.spec.requests.bitflags & bit != 0 || self.setting_details.enables_step_managers)
            && job.het.is_none()
            && self.settings.programs.has(prolog_flags::CONTAIN)
    }

    /// The queued steps of a job, by ID.
    pub fn queued_steps(&self, job: JobId) -> impl Iterator<Item = (u32, &StepSpec)> {
        steps_in(&self.step_details.asynchronous.queued, job).map(|(id, step)| (id, &*step.spec))
    }

    pub(super) fn is_step_queued(&self, job: JobId, step: u32) -> bool {
        self.step_details.asynchronous.queued.contains_key(&(job, step))
    }

    /// The number of queued steps of all jobs.
    pub fn queued_steps_count(&self) -> usize {
        self.step_details.asynchronous.queued.len()
    }

    /// The jobs with a queued step that need not wait any longer, although none of their steps has
    /// ended: after a suspension, or once another job has freed its ports.
    pub fn jobs_with_startable_steps(&self) -> Vec<(JobId, AttemptId)> {
        let queued = &self.step_details.asynchronous.queued;
        let after = |job: JobId| Some(queued.get_next(&(JobId(job.0.checked_add(1)?), 0))?.0.0);
        let jobs = std::iter::successors(after(JobId(0)), |job| after(*job));
        let is_startable = |job: &&crate::Job| {
            let fits = |(_, step): (u32, &QueuedStep)| {
                !self.is_step_blocked(job.id, &step.spec, &step.options)
            };
            self.takes_queued_steps(job.id) && steps_in(queued, job.id).take(TRIES_MAX).any(fits)
        };
        let jobs = jobs.filter_map(|id| self.job(id)).filter(is_startable);
        jobs.map(|job| (job.id, job.attempt)).collect()
    }

    /// The outstanding launches of a job's steps.
    pub fn step_launches(&self, job: JobId) -> impl Iterator<Item = (u32, &Arc<StepLaunch>)> {
        steps_in(&self.step_details.asynchronous.launches, job)
    }

    /// The first job, from `first` on, that has [`Self::step_launches`].
    pub fn next_job_with_launches(&self, first: JobId) -> Option<JobId> {
        Some(self.step_details.asynchronous.launches.get_next(&(first, 0))?.0.0)
    }

    /// The swait clients that are to learn that a job's steps have ended.
    pub fn drain_notices(&self, job: JobId) -> impl Iterator<Item = &Subscriber> {
        clients_in(&self.step_details.asynchronous.notices, job)
    }

    /// The first job, from `first` on, that has [`Self::drain_notices`].
    pub fn next_job_with_notices(&self, first: JobId) -> Option<JobId> {
        Some(self.step_details.asynchronous.notices.get_next(&(first, Subscriber::default()))?.0)
    }

    /// Whether a job has no queued step, and none that runs but the interactive one.
    pub fn are_steps_drained(&self, job: JobId) -> bool {
        let mut running = self.steps.get(&job).into_iter().flat_map(|it| it.running.values());
        running.all(crate::Step::is_interactive) && self.queued_steps(job).next().is_none()
    }

    /// Whether a job may have one more swait client.
    pub fn has_room_for_subscriber(&self, job: JobId) -> bool {
        let waiting = clients_in(&self.step_details.asynchronous.subscribers, job);
        waiting.chain(self.drain_notices(job)).count() < SUBSCRIBERS_MAX
    }

    pub(crate) fn apply_async_change(
        &mut self,
        cx: &mut Context<'_>,
        change: &AsyncChange,
    ) -> Outcome {
        match change {
            AsyncChange::Launched(job, attempt, steps) => {
                if self.job(*job).is_none_or(|job| job.attempt != *attempt) {
                    return Ok(Reply::Stale);
                }
                steps.iter().for_each(|step| self.remove_launch(*job, *step));
                self.advance_async_steps(cx, *job);
            }
            AsyncChange::Subscribe(job, client) => {
                if !self.has_room_for_subscriber(self.find_job(*job)?.id) {
                    return Err(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE.into());
                }
                self.step_details.asynchronous.subscribers.insert((*job, client.clone()));
                self.notify_if_drained(*job);
            }
            AsyncChange::Notified(job, clients) => {
                for client in clients {
                    self.step_details.asynchronous.notices.remove(&(*job, client.clone()));
                }
            }
        }
        Ok(Reply::Done)
    }

    /// Places a step of `srun --async`, or queues it if it has to wait.
    pub(crate) fn submit_async_step(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        spec: &StepSpec,
        options: &StepOptions,
        launch: &Arc<StepLaunch>,
    ) -> Outcome {
        let (spec, options, launch) = (Arc::new(spec.clone()), options.clone(), Arc::clone(launch));
        let step = QueuedStep { spec, options, launch };
        check_runs(self.find_job(id)?)?;
        let number = self.new_step_id(id, &step.spec)?;
        let outcome = self.start_async_step(cx, id, number, &step);
        if !is_busy(&outcome) {
            return outcome;
        }
        flurm_base::sometimes!("an asynchronous step was queued");
        self.use_step_id(cx.at, id, number, self.step_details.next_node(id), None);
        self.record_queued_step(id, number, &step.spec);
        self.index.data.count(self.owner_of(id), step.bytes(), true);
        self.step_details.asynchronous.queued.insert((id, number), step);
        Ok(Reply::StepCreated { job: id, step: number })
    }

    fn start_async_step(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        number: u32,
        QueuedStep { spec, options, launch }: &QueuedStep,
    ) -> Outcome {
        let reply = self.start_step(cx, (id, number), None, spec, Some(options))?;
        if matches!(reply, Reply::StepCreated { .. }) {
            self.index.data.count(self.owner_of(id), launch.0.len() as u64, true);
            self.step_details.asynchronous.launches.insert((id, number), Arc::clone(launch));
        }
        Ok(reply)
    }

    fn takes_queued_steps(&self, id: JobId) -> bool {
        self.job(id).is_some_and(|job| check_runs(job).is_ok()) && self.has_room_for_steps(id)
    }

    /// Starts the first queued steps that fit, and notifies swait if no step is left.
    pub(super) fn advance_async_steps(&mut self, cx: &mut Context<'_>, id: JobId) {
        let first = steps_in(&self.step_details.asynchronous.queued, id).take(TRIES_MAX);
        for (number, step) in Vec::from_iter(first.map(|(number, step)| (number, step.clone()))) {
            if !self.takes_queued_steps(id) {
                break;
            }
            match self.start_async_step(cx, id, number, &step) {
                Ok(Reply::StepCreated { .. }) => _ = self.remove_queued(id, number),
                outcome
                    if is_busy(&outcome)
                        && !flurm_base::planted::is("model_forgets_queued_steps") => {}
                // The job has lost nodes that the step needs.
                _ => _ = self.cancel_queued_step(cx.at, id, number),
            }
        }
        self.notify_if_drained(id);
    }

    pub(super) fn notify_if_drained(&mut self, id: JobId) {
        let clients = clients_in(&self.step_details.asynchronous.subscribers, id);
        let clients = Vec::from_iter(clients.map(|client| (id, client.clone())));
        if clients.is_empty() || !self.are_steps_drained(id) {
            return;
        }
        for client in clients {
            self.step_details.asynchronous.subscribers.remove(&client);
            self.step_details.asynchronous.notices.insert(client);
        }
    }

    fn remove_queued(&mut self, id: JobId, number: u32) -> bool {
        let removed = self.step_details.asynchronous.queued.remove(&(id, number));
        removed
            .inspect(|step| self.index.data.count(self.owner_of(id), step.bytes(), false))
            .is_some()
    }

    pub(super) fn remove_launch(&mut self, id: JobId, number: u32) {
        if let Some(launch) = self.step_details.asynchronous.launches.remove(&(id, number)) {
            self.index.data.count(self.owner_of(id), launch.0.len() as u64, false);
        }
    }

    /// Returns whether the step was queued.
    pub(super) fn cancel_queued_step(&mut self, at: Time, id: JobId, number: u32) -> bool {
        let was_queued = self.remove_queued(id, number);
        if was_queued {
            self.record_cancelled_step(at, id, number);
            self.updated.jobs = self.updated.jobs.max(at);
        }
        was_queued
    }

    /// At the end of an attempt: cancels its queued steps, and launches no more.
    pub(crate) fn end_async_steps(&mut self, at: Time, id: JobId) {
        for number in Vec::from_iter(self.queued_steps(id).map(|(number, _)| number)) {
            self.cancel_queued_step(at, id, number);
        }
        for number in Vec::from_iter(self.step_launches(id).map(|(number, _)| number)) {
            self.remove_launch(id, number);
        }
        self.notify_if_drained(id);
    }

    /// Checks that queued steps and launches belong to live jobs, and that swait waits for something.
    pub(crate) fn check_async_steps(&self) -> Result<(), Violation> {
        let AsyncTable { queued, launches, subscribers, .. } = &self.step_details.asynchronous;
        let is_live = |id: &JobId| {
            self.job(*id).is_some_and(|it| matches!(it.base, JobBase::Running | JobBase::Suspended))
        };
        let runs = |(id, number): &(JobId, u32)| {
            self.step(*id, *number).is_some_and(|step| step.spec.has(step_flags::ASYNC))
        };
        let is_valid = queued.keys().all(|key| is_live(&key.0) && !runs(key))
            && launches.keys().all(|key| is_live(&key.0) && runs(key))
            && subscribers.iter().all(|(id, _)| !self.are_steps_drained(*id));
        if is_valid { Ok(()) } else { Err(Violation::Broken("invalid asynchronous steps")) }
    }
}
