//! Ends a step whose creation srun never learned of.
//!
//! After a timeout, srun closes its port and repeats the request with a new port and credential, so
//! request keys do not match. It would wait for ever for the CPUs of its own first step.

use std::io::ErrorKind;
use std::time::Duration;

use flurm_base::JobId;
use flurm_model::{Cluster, Command, Operation, Step, StepSpec};
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Net};

use super::allocations::SIGKILL;
use crate::controller::state::Controller;
use crate::log_target::ALLOCATION;
use crate::task::detach;

/// Timeout for connecting to the port of the earlier request.
const PROBE_MAX: Duration = Duration::from_secs(2);

/// If `command` repeats a request that created a step, kills that step in the background. Its end
/// wakes the waiting srun.
pub(super) fn end_earlier_try<E: Env>(controller: &Controller<E>, command: &Command) {
    let Operation::PlaceStep { job, ref spec, launch: None, .. } = command.operation else {
        return;
    };
    let earlier = earlier_try(controller.locked().cluster(), job, spec)
        .map(|step| (step.number, step.spec.clone()));
    let Some((step, spec)) = earlier else { return };
    let controller = controller.clone();
    detach::<E>(async move {
        // Two sruns in different PID namespaces can look alike, but then both still listen.
        if !is_port_closed(&controller, &spec).await
            || controller.cluster().step(job, step).is_none_or(|now| now.spec != spec)
        {
            return;
        }
        tracing::info!(target: ALLOCATION, job = job.0, "ending step {step}: srun missed the reply and asked again");
        let at = controller.env().clock().wall();
        let kill =
            Operation::SignalStep { job, step, signal: SIGKILL, flags: 0, killer: None }.at(at);
        if let Err(error) = controller.propose(&kill).await {
            tracing::debug!(target: ALLOCATION, job = job.0, "could not end step {step}: {error}");
        }
    });
}

/// Returns a step that the same process requested in the same way, with another port.
fn earlier_try<'a>(cluster: &'a Cluster, job: JobId, spec: &StepSpec) -> Option<&'a Step> {
    let steps = cluster.steps_of(job).filter(|_| spec.srun_pid != 0 && spec.port != 0)?;
    steps.running.values().find(|step| {
        let first = &step.spec;
        (first.srun_pid, first.component, &first.host, &first.submit_line)
            == (spec.srun_pid, spec.component, &spec.host, &spec.submit_line)
            && ![0, spec.port].contains(&first.port)
            && step.signals.is_empty()
    })
}

async fn is_port_closed<E: Env>(controller: &Controller<E>, spec: &StepSpec) -> bool {
    let Some(host) = &spec.host else { return false };
    let Ok(address) = controller.setup().resolve(host, spec.port).await else { return false };
    let address = Addr::Ip(address);
    let connected = E::Rt::timeout(PROBE_MAX, controller.env().net().connect(&address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
}
