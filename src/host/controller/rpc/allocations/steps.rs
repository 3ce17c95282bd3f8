//! Replies about steps, and the wake-up of the sruns that wait for one.

use flurm_base::knob::Knob;
pub(crate) use flurm_base::slurm::signal::SIGKILL;
use flurm_base::{JobId, Span};
use flurm_model::{Cluster, Command, Operation};
use flurm_rt::{Clock, Env};
use flurm_wire::messages::JobStepKill;
use flurm_wire::{Errno, Message, Release, StepId};

use super::{holds_within, notify_srun, send, step_over};
use crate::controller::leader::agent::sign_credential;
use crate::controller::state::{Controller, ProposeFailure};
use crate::log_target::ALLOCATION;
use crate::task::detach;

/// Maximum time that a step request waits for busy CPUs before the client must retry.
static STEP_WAIT_MAX: Knob<Span> =
    Knob::new("host.allocations.step_room_max", Span::millis(300), Span(0), Span::secs(1));

/// Returns whether a step was refused because other steps hold its nodes or ports.
fn is_busy(reply: &flurm_model::Reply) -> bool {
    use flurm_model::Reply::{Refused, StepFailed};
    let busy = [Errno::ESLURM_NODES_BUSY, Errno::ESLURM_PORTS_BUSY];
    matches!(reply, Refused(it) | StepFailed(it) if busy.contains(&it.errno))
}

/// Returns whether the step that `command` requests has no reason to wait any longer.
fn has_room(cluster: &Cluster, command: &Command) -> bool {
    let Operation::PlaceStep { job, spec, options: Some(options), .. } = &command.operation else {
        return false;
    };
    !cluster.is_step_blocked(*job, spec, options)
}

/// Retries a step once if its resources become free shortly. srun exits when its tasks do, so the
/// next srun often arrives before the node has reported the previous step complete.
pub(crate) async fn retry_busy_step<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    reply: flurm_model::Reply,
) -> Result<flurm_model::Reply, ProposeFailure> {
    if !is_busy(&reply) {
        return Ok(reply);
    }
    let Operation::PlaceStep { launch: None, .. } = command.operation else {
        return Ok(reply);
    };
    let fits = |cluster: &Cluster| has_room(cluster, command);
    if !holds_within(controller, STEP_WAIT_MAX.get(), fits).await {
        return Ok(reply);
    }
    flurm_base::sometimes!("a step got the CPUs of one that was just ending");
    controller.propose(&command.operation.clone().at(controller.env().clock().wall())).await
}

/// Builds the reply for a created step, with a signed credential.
pub(crate) async fn step_created<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    step: u32,
    release: u16,
) -> Message {
    let release = Release::from_version(release).unwrap_or(Release::NEWEST);
    let body = controller.with_tables(|view| {
        let made = view.cluster.step(job, step)?;
        Some(view.step_credential(view.cluster.job(job)?, made, release))
    });
    let gone = || Errno::ESLURM_ALREADY_DONE.into();
    let Some(body) = body else { return gone() };
    tracing::debug!(target: ALLOCATION, job = job.0, "created step {step}");
    let credential = match sign_credential(controller, body, release).await {
        Ok(credential) => credential,
        Err(error) => {
            tracing::error!(target: ALLOCATION, job = job.0, "could not sign a step's credential: {error}");
            return Errno::ESLURM_INVALID_JOB_CREDENTIAL.into();
        }
    };
    let created = controller.with_tables(|view| {
        let made = view.cluster.step(job, step)?;
        Some(view.step_created(view.cluster.job(job)?, made, credential))
    });
    created.map_or_else(gone, |created| Message::ResponseJobStepCreate(Box::new(created)))
}

/// Updates sruns after a step command: registers a blocked one, wakes those that wait when a step
/// ends, and notifies the srun of a killed step.
pub(crate) fn on_answer<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    reply: &flurm_model::Reply,
) {
    match (&command.operation, reply) {
        (Operation::PlaceStep { job, spec, .. }, _) if is_busy(reply) => {
            controller.local().waiters.add(*job, spec);
            // The blocking step may have ended since the refusal; avoid a lost wakeup.
            if has_room(controller.locked().cluster(), command) {
                flurm_base::sometimes!("a step found room just after it was refused");
                wake(controller, *job);
            }
        }
        (Operation::StepPartEnded { job, .. }, flurm_model::Reply::Done) => wake(controller, *job),
        // Lets srun report why its tasks end (`job_step_signal`).
        (Operation::SignalStep { job, step, signal: SIGKILL, .. }, flurm_model::Reply::Done) => {
            let ended = controller.with_tables(|view| {
                let attempt = view.cluster.job(*job)?.attempt;
                let steps = view.cluster.steps_of(*job)?;
                Some((attempt, steps.running.get(step)?.spec.clone()))
            });
            if let Some((attempt, spec)) = ended {
                notify_srun(controller, *job, &spec, vec![step_over(*job, attempt, *step)]);
            }
        }
        _ => {}
    }
}

/// Prompts the waiting sruns of a job to retry.
pub(super) fn wake<E: Env>(controller: &Controller<E>, job: JobId) {
    for waiter in controller.local().waiters.take(job) {
        let controller = controller.clone();
        detach::<E>(async move {
            let message = Message::SrunStepSignal(JobStepKill {
                step_id: StepId::job(job.0),
                sjob_id: None,
                sibling: None,
                signal: 0,
                flags: 0,
            });
            let sent = send(&controller, &waiter.host, waiter.port, waiter.release, &message).await;
            if let Err(text) = sent {
                tracing::debug!(target: ALLOCATION, job = job.0, "could not wake a waiting srun: {text}");
            }
        });
    }
}
