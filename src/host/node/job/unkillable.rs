//! Handles processes that survive SIGKILL for `UnkillableStepTimeout` (step_terminate_monitor.c).
//! Their job keeps its allocation until they exit.

use flurm_base::Span;
use flurm_rt::Env;
use flurm_wire::BATCH_STEP;

use crate::node::job::attempts::Attempt;
use crate::node::job::programs;
use crate::node::job::prolog;

/// Slurm's drain reason (`ESLURMD_KILL_TASK_FAILED`).
const REASON: &str = "Kill task failed";
/// Timeout of `UnkillableStepProgram`.
const PROGRAM_TIME_MAX: Span = Span::secs(300);

/// Runs `UnkillableStepProgram` and drains this node. `step` is `None` for the batch script.
pub(crate) async fn drain_node<E: Env>(attempt: Attempt<E>, step: Option<u32>) {
    let (daemon, job) = (&attempt.daemon, attempt.job);
    let program = daemon.setup().conf().paths.unkillable_step_program.clone();
    if !program.is_empty() {
        let step = step.unwrap_or(BATCH_STEP);
        let named = [("SLURM_JOBID", job.0), ("SLURM_JOB_ID", job.0)];
        let named = named.into_iter().chain([("SLURM_STEPID", step), ("SLURM_STEP_ID", step)]);
        let sluid = format!("SLURM_JOB_SLUID={}", flurm_wire::token::sluid_text(attempt.id.0));
        let environment =
            named.map(|(name, value)| format!("{name}={value}")).chain([sluid]).collect();
        let kind = format!("unkillable{step}");
        let (argv, limit) = (vec![program.clone()], Some(PROGRAM_TIME_MAX));
        let status =
            programs::run_in_own_container(&attempt, argv, &kind, environment, limit).await;
        tracing::info!(job = job.0, "{program} ended with status {status}");
    }
    prolog::drain_with_reason(daemon.clone(), REASON).await;
}
