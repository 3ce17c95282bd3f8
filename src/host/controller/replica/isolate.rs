//! Limits the damage of a command on which `apply` panics each time: it is delayed, a batch is
//! proposed in parts, and a job that cannot start is held.

use std::time::Duration;

use flurm_base::panics::contain;
use flurm_model::{ClusterAct, Command, Errno, Operation, Refusal, Reply};
use flurm_rt::{AsyncRuntime, Clock, Env};
use futures_util::future::join_all;

use crate::controller::state::{Controller, ProposeFailure, Urgency};

const DISCARDED: &str =
    "internal error in the controller; the request had no effect, and the log has the details";
/// Pause before a failure is returned, so that no caller's loop can spin on it.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);
/// Number of parts that are proposed together. After as many panics, the rest is left to the
/// batch's next round.
const WINDOW: usize = 32;

/// The result of a command on which `apply` panicked.
pub(super) fn discarded() -> Reply {
    Reply::Refused(Refusal::new(Errno::SLURM_ERROR, DISCARDED))
}

/// Whether `reply` is the result of a command on which `apply` panicked.
pub(crate) fn is_discarded(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(refusal) if refusal.text == DISCARDED)
}

enum Attempt {
    Applied(Reply),
    Panicked,
    /// Not proposed, because it has panicked recently.
    Delayed,
}

async fn attempt<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    urgency: Urgency,
) -> Result<Attempt, ProposeFailure> {
    let (backoff, clock) = (&controller.local().panic_backoff, controller.env().clock());
    if backoff.is_delayed(command, clock.monotonic()) {
        return Ok(Attempt::Delayed);
    }
    let reply = controller.append(command, urgency).await?;
    if !is_discarded(&reply) {
        return Ok(Attempt::Applied(reply));
    }
    if !flurm_base::planted::is("host_repeats_a_panic_at_once") {
        backoff.record(command, clock.monotonic());
    }
    Ok(Attempt::Panicked)
}

/// Implements [`Controller::propose`].
pub(crate) async fn propose<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    urgency: Urgency,
) -> Result<Reply, ProposeFailure> {
    let is_new = match attempt(controller, command, urgency).await? {
        Attempt::Applied(reply) => return Ok(reply),
        Attempt::Panicked => true,
        Attempt::Delayed => false,
    };
    Box::pin(propose_parts(controller, command, is_new)).await?;
    E::Rt::sleep(FAILURE_PAUSE).await;
    if must_be_repeated(command) { Err(ProposeFailure::Busy) } else { Ok(discarded()) }
}

async fn propose_parts<E: Env>(
    controller: &Controller<E>,
    command: &Command,
    is_new: bool,
) -> Result<(), ProposeFailure> {
    let term = controller.leading().ok_or(ProposeFailure::NotLeader)?;
    let mut parts = contain(|| controller.cluster().parts_of(command)).unwrap_or_default();
    if parts.is_empty() {
        hold_jobs(controller, command).await?;
    }
    if is_new && command.operation == Operation::Purge {
        parts.insert(0, Operation::OfCluster { act: ClusterAct::PurgeExpired }.at(command.at));
    }
    let mut panics = 0;
    for window in parts.chunks(WINDOW) {
        if controller.leading() != Some(term) || panics >= WINDOW {
            break;
        }
        flurm_base::sometimes!("a batch on which apply panicked was divided");
        let attempts: Vec<_> =
            window.iter().map(|part| attempt(controller, part, Urgency::Prompt)).collect();
        let outcomes = join_all(attempts).await;
        for (part, outcome) in window.iter().zip(outcomes) {
            let outcome = match outcome {
                Err(ProposeFailure::Busy) => attempt(controller, part, Urgency::Prompt).await?,
                other => other?,
            };
            panics += usize::from(matches!(outcome, Attempt::Panicked));
            if !matches!(outcome, Attempt::Applied(_)) {
                hold_jobs(controller, part).await?;
            }
        }
    }
    Ok(())
}

/// Holds the jobs that `failed` was to start or make room for. The scheduler would otherwise keep
/// their resources from other jobs.
async fn hold_jobs<E: Env>(
    controller: &Controller<E>,
    failed: &Command,
) -> Result<(), ProposeFailure> {
    let jobs = match &failed.operation {
        Operation::Schedule { starts, submission: None, .. } => {
            starts.iter().map(|start| (start.job, start.attempt)).collect()
        }
        Operation::Preempt { job, attempt, .. } => vec![(*job, *attempt)],
        _ => Vec::new(),
    };
    for (job, id) in jobs {
        let hold = Operation::Quarantine { job, attempt: id }.at(controller.env().clock().wall());
        match attempt(controller, &hold, Urgency::Prompt).await? {
            Attempt::Applied(Reply::Done) => {
                tracing::error!("holding JobId={job}, because apply panics on its start")
            }
            Attempt::Applied(_) => {}
            Attempt::Panicked | Attempt::Delayed => {
                tracing::error!("skipping JobId={job}, because apply panics on its start and hold");
                controller
                    .local()
                    .panic_backoff
                    .skip_job(job, controller.env().clock().monotonic());
                // The state is unchanged, so only a failure makes the scheduler plan again.
                return Err(ProposeFailure::Busy);
            }
        }
    }
    Ok(())
}

/// Whether the sender would take a refusal for an acknowledgement. A node that forgot the end of a
/// job in this way could have that job run again.
fn must_be_repeated(command: &Command) -> bool {
    command.receipt.is_none()
        && matches!(
            &command.operation,
            Operation::BatchComplete { .. }
                | Operation::EpilogComplete { .. }
                | Operation::StepPartEnded { .. }
                | Operation::LaunchConfirmed { .. }
                | Operation::LaunchFailed { .. }
                | Operation::NodePrepared { .. }
                | Operation::NodeRegistered { .. }
                | Operation::OfCluster { .. }
        )
}
