//! `scontrol shutdown`. The client contacts every controller, the first-listed one last. Node
//! daemons also stop unless the request is for controllers only. Steps keep running.
//!
//! Source: `slurm_shutdown` in `api/reconfigure.c`, and `_slurm_rpc_shutdown_controller`.

use std::time::Duration;

use flurm_ctld::Identity;
use flurm_model::NodeName;
use flurm_rt::{AsyncRuntime, Env, Select2};
use flurm_wire::messages::Shutdown;
use flurm_wire::{Errno, Message};

use crate::controller::fan_out::fan_out;
use crate::controller::orders;
use crate::controller::rpc::reply::code;
use crate::controller::state::Controller;

/// Controllers and node daemons (`SLURMCTLD_SHUTDOWN_ALL` in slurm.h).
const ALL: u16 = 0;
/// Width of the sliding window.
const FANOUT_MAX: usize = 64;
/// Overall timeout for stopping the nodes, so that an unreachable one cannot block the reply.
const NODES_TIMEOUT: Duration = Duration::from_secs(5);

/// Stops the node daemons if requested, and this controller once the reply is sent.
pub(crate) async fn handle<E: Env>(
    controller: &Controller<E>,
    caller: Identity,
    order: Shutdown,
) -> Message {
    tracing::info!(uid = caller.uid, "shutdown requested");
    // The leader stops the nodes. So does the controller contacted last, because the quorum may be
    // lost before a leader receives the request.
    let stops_nodes = controller.leading().is_some() || controller.position() == 0;
    if order.options == ALL && stops_nodes {
        let requests = Box::pin(stop_nodes(controller));
        match E::Rt::select2(requests, Box::pin(E::Rt::sleep(NODES_TIMEOUT))).await {
            Select2::First(()) => {}
            Select2::Second(()) => tracing::warn!("timed out sending shutdown requests to nodes"),
        }
    }
    controller.shut_down_after_reply();
    code(Errno::SLURM_SUCCESS)
}

async fn stop_nodes<E: Env>(controller: &Controller<E>) {
    let nodes = orders::broadcast_nodes(controller);
    let stop = |node: NodeName| {
        let controller = controller.clone();
        async move {
            let order = Message::RequestShutdown(Shutdown { options: ALL });
            if let Err(text) = orders::call_node(&controller, &node, &order).await {
                tracing::debug!("shutdown request to {node} failed: {text}");
            }
        }
    };
    fan_out::<E, _, _>(FANOUT_MAX, nodes, stop).await;
}
