//! Requests a run of `HealthCheckProgram` on the nodes every `HealthCheckInterval`.
//!
//! The program reports problems itself, with `scontrol update node`. Its exit status is only
//! logged.

use std::time::Duration;

use flurm_ctld::{nodes_to_check, takes_turns};
use flurm_rt::{AsyncRuntime, Env};
use flurm_wire::Message;

use crate::controller::orders::call_node;
use crate::controller::state::Controller;
use crate::log_target::HEALTH_CHECK;
use crate::task::detach;

/// Number of RPCs started per batch.
const FANOUT_MAX: usize = 64;
/// Interval between configuration checks while health checks are disabled.
const IDLE_PAUSE: Duration = Duration::from_secs(30);

/// Runs health checks in the background until `term` ends.
pub(crate) fn begin<E: Env>(controller: &Controller<E>, term: u64) {
    let controller = controller.clone();
    detach::<E>(async move {
        while controller.leading() == Some(term) {
            round(&controller, term).await;
        }
    });
}

/// Sends one request to each selected node. Takes one interval.
async fn round<E: Env>(controller: &Controller<E>, term: u64) {
    let conf = controller.setup().conf();
    let interval = conf.times.health_check_interval;
    let Some(interval) = interval.filter(|_| !conf.paths.health_check_program.is_empty()) else {
        return E::Rt::sleep(IDLE_PAUSE).await;
    };
    let interval = interval.duration();
    let states = conf.number("HealthCheckNodeState").unwrap_or(0);
    let nodes = nodes_to_check(controller.replica().cluster(), states);
    let (at_once, pause) = match (takes_turns(states), u32::try_from(nodes.len())) {
        (true, Ok(count)) if count > 0 => (1, interval / count),
        _ => (FANOUT_MAX, Duration::ZERO),
    };
    let mut waited = Duration::ZERO;
    for group in nodes.chunks(at_once) {
        for node in group {
            let (controller, node) = (controller.clone(), node.clone());
            detach::<E>(async move {
                if let Err(text) = call_node(&controller, &node, &Message::RequestHealthCheck).await
                {
                    tracing::debug!(target: HEALTH_CHECK, "health check request to {node} failed: {text}");
                }
            });
        }
        if pause > Duration::ZERO {
            E::Rt::sleep(pause).await;
            waited += pause;
        }
        if controller.leading() != Some(term) {
            return;
        }
    }
    E::Rt::sleep(interval.saturating_sub(waited).max(Duration::from_millis(1))).await;
}
