//! RPCs to nodes that run Slurm's slurmd; see [`flurm_ctld::slurmd`].

pub(crate) mod orders;

use flurm_base::Span;
use flurm_base::slurm::CONFIG_REQUEST_SLURMD;
use flurm_ctld::slurmd::{
    CONFIRMATION_MAX, adapt_reply, adapt_request, awaits_confirmation, is_one_way, release_on,
};
use flurm_model::NodeName;
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::messages::ReturnCode;
use flurm_wire::{Errno, Message, Release};

use crate::controller::orders::{OrderError, call_node_in};
use crate::controller::state::Controller;
use crate::net::rpc::{Rpc, RpcError, return_code};

/// Every supported slurmd reads at least one of these.
const PROBES: [Release; 4] = [Release::NEWEST, Release::V24_11, Release::V23_02, Release::V22_05];
/// A request that fails within this time was dropped by the peer, and did not time out.
const DROPPED_WITHIN: Span = Span::secs(2);
/// Interval between checks whether a launch has been confirmed.
const CONFIRMATION_POLL: Span = Span::millis(20);

/// Delays the report of a failed launch for as long as [`awaits_confirmation`] holds.
pub(crate) async fn await_confirmation<E: Env>(controller: &Controller<E>, message: &Message) {
    if !matches!(message, Message::RequestJobRequeue(_)) {
        return;
    }
    let clock = controller.env().clock();
    // The launch may bear the time of an earlier leader whose clock was ahead.
    let deadline = clock.monotonic() + CONFIRMATION_MAX + CONFIRMATION_MAX;
    while awaits_confirmation(message, controller.locked().cluster(), clock.wall())
        && clock.monotonic() < deadline
    {
        E::Rt::sleep(CONFIRMATION_POLL.duration()).await;
    }
}

/// Sends a request that was built for flurmd to a slurmd of `release`.
pub(crate) async fn call<E: Env>(
    release: Release,
    rpc: &Rpc<E>,
    controller: &Controller<E>,
    node: &NodeName,
    message: &Message,
) -> Result<Message, OrderError> {
    let adapted = match message {
        Message::RequestReconfigure => reconfigure_with_files(controller).await,
        _ => adapt_request(message, controller.env().clock().wall()),
    };
    let request = adapted.as_ref().unwrap_or(message);
    match call_node_in(release, rpc, controller, node, request).await {
        Err(OrderError::Rpc(RpcError::NoReply(_))) if is_one_way(request) => {
            Ok(Message::ResponseSlurmRc(ReturnCode { return_code: Errno::SLURM_SUCCESS.0 }))
        }
        other => other.map(|reply| adapt_reply(request, reply)),
    }
}

/// Unlike flurmd, a configless slurmd does not fetch its files again.
async fn reconfigure_with_files<E: Env>(controller: &Controller<E>) -> Option<Message> {
    if !controller.setup().conf().slurmctld_parameters.has("enable_configless") {
        return None;
    }
    match controller.setup().config_files(CONFIG_REQUEST_SLURMD).await {
        Message::ResponseConfig(files) => Some(Message::RequestReconfigureWithConfig(files)),
        _ => None,
    }
}

/// Passes on the result of a ping that began at monotonic time `began`. If the node dropped the
/// ping, it may be a slurmd that does not read that protocol, so this asks it to register in others.
pub(crate) async fn probe_if_dropped<E: Env>(
    controller: &Controller<E>,
    node: &NodeName,
    mut began: Span,
    mut result: Result<Message, OrderError>,
) -> Result<Message, OrderError> {
    let tried = release_on(controller.locked().cluster(), node).unwrap_or(Release::NEWEST);
    for release in PROBES.into_iter().filter(|release| *release != tried) {
        let now = controller.env().clock().monotonic();
        let dropped = match &result {
            Ok(reply) => return_code(reply).ok() == Some(Errno::SLURM_PROTOCOL_VERSION_ERROR),
            Err(OrderError::Rpc(RpcError::NoReply(_))) => now < began + DROPPED_WITHIN,
            Err(_) => false,
        };
        if !dropped {
            break;
        }
        began = now;
        let (rpc, request) = (controller.setup().rpc(), Message::RequestNodeRegistrationStatus);
        result = call_node_in(release, &rpc, controller, node, &request).await;
    }
    result
}
