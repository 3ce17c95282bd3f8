//! Requests a run of `HealthCheckProgram` on the nodes every `HealthCheckInterval`.
//!
//! The program reports problems itself, with `scontrol update node`. Its exit status is only
//! logged.

use std::time::Duration;

use flurm_ctld::{is_cycled, nodes_to_check};
use flurm_model::{Cluster, NodeName};
use flurm_rt::{AsyncRuntime, Env};
use flurm_wire::Message;

use crate::controller::fan_out::fan_out;
use crate::controller::orders::call_node;
use crate::controller::scan::scan;
use crate::controller::state::Controller;
use crate::log_target::HEALTH_CHECK;
use crate::task::detach;

/// Width of the sliding window.
const FANOUT_MAX: usize = 64;
/// Interval between configuration checks while health checks are disabled.
const IDLE_PAUSE: Duration = Duration::from_secs(30);

/// Runs health checks in the background until `term` ends.
pub(crate) async fn run<E: Env>(controller: Controller<E>, term: u64) {
    while controller.leading() == Some(term) {
        round(&controller, term).await;
    }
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
    let select = move |cluster: &Cluster| nodes_to_check(cluster, states);
    let nodes = scan(controller, Cluster::nodes_count, select).await.unwrap_or_default();
    let turns = u32::try_from(nodes.len()).ok().filter(|count| is_cycled(states) && *count > 0);
    let Some(turns) = turns else {
        let controller = controller.clone();
        detach::<E>(async move {
            fan_out::<E, _, _>(FANOUT_MAX, nodes, |node| request(controller.clone(), node)).await;
        });
        return E::Rt::sleep(interval.max(Duration::from_millis(1))).await;
    };
    for node in nodes {
        detach::<E>(request(controller.clone(), node));
        E::Rt::sleep(interval / turns).await;
        if controller.leading() != Some(term) {
            return;
        }
    }
}

async fn request<E: Env>(controller: Controller<E>, node: NodeName) {
    if let Err(text) = call_node(&controller, &node, &Message::RequestHealthCheck).await {
        tracing::debug!(target: HEALTH_CHECK, "health check request to {node} failed: {text}");
    }
}
