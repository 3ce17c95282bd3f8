//! The creation of steps.

use std::sync::Arc;

use flurm_base::steps::{COMPONENTS_MAX, WITH_COMPONENTS, of_component, split};
use flurm_base::{JobId, RequestKey, Span, Time};

use crate::cluster::apply::{Context, Outcome};
use crate::shape::step::{JobResources, NotPlaced, StepOptions, place};
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, Errno, Event, INTERACTIVE_STEP, Job, JobBase, Refusal, Reply,
    Step, StepDetails, StepSpec, legacy, step_flags,
};

/// Default `MaxStepCount`: steps over a job's lifetime.
pub(crate) const STEPS_MAX: u32 = 40_000;
/// Default `MaxTasksPerNode`.
pub(crate) const TASKS_PER_NODE_MAX: u32 = 512;
/// Maximum concurrent steps per job.
pub(crate) const STEPS_RUNNING_MAX: usize = 10_000;
/// The largest regular step ID; Slurm's special IDs are higher.
const STEP_NUMBER_MAX: u32 = 0x7fff_ffff;

impl Cluster {
    /// Creates a step. Without `options`, it is placed by the rules of cluster version 19.
    pub(crate) fn create_step(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        key: Option<RequestKey>,
        spec: &StepSpec,
        options: Option<&StepOptions>,
    ) -> Outcome {
        let outcome = self.try_create_step(cx, id, key, spec, options);
        if self.version() < CLUSTER_VERSION_DETAILS || spec.port == 0 {
            return outcome;
        }
        // Unlike a refusal, `StepFailed` may change the state.
        let waits = is_busy(&outcome);
        let reply =
            outcome.or_else(|it| if waits { Ok(Reply::StepFailed(it)) } else { Err(it) })?;
        self.step_details.set_pending(id, spec, waits);
        Ok(reply)
    }

    fn try_create_step(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        key: Option<RequestKey>,
        spec: &StepSpec,
        options: Option<&StepOptions>,
    ) -> Outcome {
        check_runs(self.find_job(id)?)?;
        let same = |step: &&Step| key.is_some() && step.key == key;
        if let Some(step) = self.steps.get(&id).and_then(|it| it.running.values().find(same)) {
            flurm_base::sometimes!("a request for a step was repeated and answered with the same");
            return Ok(Reply::StepCreated { job: id, step: step.number });
        }
        let number = self.new_step_id(id, spec)?;
        self.start_step(cx, (id, number), key, spec, options)
    }

    /// Places a step of a running job under an ID that is free.
    pub(super) fn start_step(
        &mut self,
        cx: &mut Context<'_>,
        (id, number): (JobId, u32),
        key: Option<RequestKey>,
        spec: &StepSpec,
        options: Option<&StepOptions>,
    ) -> Outcome {
        let job = &self.jobs[&id];
        let (mut details, mut next_node) =
            (StepDetails::default(), self.step_details.next_node(id));
        let (spec, parts, cpus_per_task) = match options {
            None => legacy::rules::place_step(self, job, spec)?,
            Some(options) => match place(&JobResources::of(self, job), spec, options) {
                Err(NotPlaced::Refused(errno)) => return Err(errno.into()),
                Err(NotPlaced::Failed { errno, next_node }) => {
                    self.use_step_id(cx.at, id, number, next_node, None);
                    return Ok(Reply::StepFailed(errno.into()));
                }
                Ok(placed) => {
                    (details.cpus_per_task, details.cpu_freq) =
                        (placed.cpus_per_task, options.cpu_freq);
                    next_node = placed.next_node;
                    let tasks = placed.parts.iter().map(|part| part.tasks.len() as u32).sum();
                    (StepSpec { tasks, ..spec.clone() }, placed.parts, options.cpus_per_task)
                }
            },
        };
        let ports = self.ports_for(id, &spec, &parts)?;
        let step = Step {
            number,
            spec: Arc::new(spec),
            key,
            start: cx.at,
            cpus_per_task,
            parts,
            status: 0,
            timed_out: false,
            signals: Vec::new(),
            signal_next: 0,
            paused: Span(0),
            ports,
        };
        self.use_step_id(cx.at, id, number, next_node, Some(step));
        self.step_details.insert(id, number, details);
        cx.events.push(Event::StepChanged(id, number));
        Ok(Reply::StepCreated { job: id, step: number })
    }

    /// Whether a job runs fewer steps than it may at once.
    pub(super) fn has_room_for_steps(&self, id: JobId) -> bool {
        self.steps.get(&id).is_none_or(|steps| steps.running.len() < STEPS_RUNNING_MAX)
    }

    /// Chooses and validates the ID of a new step.
    pub(super) fn new_step_id(&self, id: JobId, spec: &StepSpec) -> Result<u32, Refusal> {
        let next = self.step_number_next(&self.jobs[&id]);
        if !self.has_room_for_steps(id) || next >= self.settings.steps_max.unwrap_or(STEPS_MAX) {
            return Err(Refusal::from(Errno::ESLURM_STEP_LIMIT));
        }
        let interactive = spec.has(step_flags::INTERACTIVE).then_some(INTERACTIVE_STEP);
        let number = interactive.or(spec.number).unwrap_or(next);
        let special = number > STEP_NUMBER_MAX && interactive.is_none();
        let number = match spec.component {
            Some(component) if component < COMPONENTS_MAX && number < WITH_COMPONENTS => {
                of_component(number, component)
            }
            Some(_) => return Err(Refusal::from(Errno::ESLURM_DUPLICATE_STEP_ID)),
            None => number,
        };
        if special || self.step(id, number).is_some() || self.is_step_queued(id, number) {
            return Err(Refusal::from(Errno::ESLURM_DUPLICATE_STEP_ID));
        }
        Ok(number)
    }

    /// Advances the job's next step ID and next node, and stores the step unless it has failed.
    pub(super) fn use_step_id(
        &mut self,
        at: Time,
        id: JobId,
        number: u32,
        next_node: u32,
        step: Option<Step>,
    ) {
        let attempt = self.jobs[&id].attempt;
        self.step_details.set_next_node(id, next_node);
        self.change_steps(at, id, |steps| {
            steps.attempt = attempt;
            let (plain, _) = split(number);
            if plain < STEP_NUMBER_MAX {
                steps.next = steps.next.max(plain + 1);
            }
            steps.running.extend(step.map(|step| (number, step)));
        });
    }

    /// Whether a [`Operation::PlaceStep`](crate::Command) would find nodes or ports busy.
    pub fn is_step_blocked(&self, id: JobId, spec: &StepSpec, options: &StepOptions) -> bool {
        let Some(job) = self.jobs.get(&id).filter(|job| job.base == JobBase::Running) else {
            return false;
        };
        match place(&JobResources::of(self, job), spec, options) {
            Ok(placed) => self
                .ports_for(id, spec, &placed.parts)
                .is_err_and(|it| it.errno == Errno::ESLURM_PORTS_BUSY),
            Err(NotPlaced::Refused(errno) | NotPlaced::Failed { errno, .. }) => {
                errno == Errno::ESLURM_NODES_BUSY
            }
        }
    }
}

/// Whether a step has found its job's nodes or ports busy.
pub(super) fn is_busy(outcome: &Outcome) -> bool {
    matches!(outcome, Ok(Reply::StepFailed(it)) | Err(it)
        if [Errno::ESLURM_NODES_BUSY, Errno::ESLURM_PORTS_BUSY].contains(&it.errno))
}

pub(super) fn check_runs(job: &Job) -> Result<(), Errno> {
    match job.base {
        JobBase::Running if job.flags.has(crate::JobFlags::CONFIGURING) || job.awaits_leases() => {
            Err(Errno::ESLURM_PROLOG_RUNNING)
        }
        JobBase::Running if job.spec.is_external() => Err(Errno::ESLURM_NOT_SUPPORTED),
        JobBase::Running => Ok(()),
        JobBase::Pending => Err(Errno::ESLURM_DUPLICATE_JOB_ID),
        JobBase::Suspended => Err(Errno::ESLURM_DISABLED),
        _ => Err(Errno::ESLURM_ALREADY_DONE),
    }
}
