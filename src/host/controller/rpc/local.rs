//! Requests that every controller answers without a leader's state, such as pings.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_ctld::Identity;
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::messages::ControlStatus;
use flurm_wire::{Errno, Message, Release};

use crate::controller::rpc::decide::log_refusal;
use crate::controller::rpc::reply::code;
use crate::controller::rpc::token_request;
use crate::controller::state::Controller;
use crate::controller::{handover, quorum, shutdown};

/// How long a follower delays `scontrol show config` for a reconfiguration that it lacks.
const RELOAD_WAIT_MAX: Duration = Duration::from_secs(2);
const RELOAD_POLL: Duration = Duration::from_millis(10);

/// Handles requests that need no leader, such as pings and configuration queries; `None` for
/// others.
pub(super) async fn answer<E: Env>(
    controller: &Controller<E>,
    message: &Message,
    release: Release,
    caller: Identity,
) -> Option<Message> {
    let setup = controller.setup();
    // Nothing here runs until it is awaited, after authorization.
    let handler: Pin<Box<dyn Future<Output = Message> + Send + '_>> = match message {
        Message::RequestAuthToken(query) => Box::pin(token_request::answer(setup, caller, query)),
        Message::RequestPing => Box::pin(ping(controller)),
        Message::RequestConfig(query) => Box::pin(setup.config_files(query.flags)),
        Message::RequestBuildInfo(query) => Box::pin(async move {
            // A daemon that only identifies the controller names a time in the future.
            if query.last_update.0 <= controller.env().clock().wall().secs() {
                let _ = E::Rt::timeout(RELOAD_WAIT_MAX, await_reload(controller)).await;
            }
            build_info(controller, release)
        }),
        Message::RequestControlStatus => Box::pin(async move { control_status(controller) }),
        Message::RequestShutdown(order) => Box::pin(shutdown::handle(controller, caller, *order)),
        Message::RequestTakeover => Box::pin(take_over(controller)),
        _ => return None,
    };
    let authorized = flurm_ctld::authorize_local(
        caller,
        message,
        controller.locked().cluster().settings(),
        setup.slurm_uid(),
        &setup.conf().slurmctld_parameters,
    );
    Some(match authorized {
        Ok(()) => handler.await,
        Err(refused) => {
            let reply = Message::from(refused);
            log_refusal(caller, message, &reply);
            reply
        }
    })
}

/// A controller that cannot get a request served is DOWN for `scontrol ping`.
async fn ping<E: Env>(controller: &Controller<E>) -> Message {
    match quorum::confirm(controller).await {
        Some(_) => code(Errno::SLURM_SUCCESS),
        None => code(Errno::ESLURM_IN_STANDBY_MODE),
    }
}

async fn take_over<E: Env>(controller: &Controller<E>) -> Message {
    match handover::take_over(controller).await {
        Ok(()) => code(Errno::SLURM_SUCCESS),
        Err(text) => {
            tracing::error!("{text}");
            code(Errno::ESLURM_IN_STANDBY_MODE)
        }
    }
}

/// Waits until a follower has reloaded its files for every committed configuration. Without a
/// leader it returns, because the configuration is also needed to diagnose an outage.
async fn await_reload<E: Env>(controller: &Controller<E>) {
    if controller.leading().is_some() {
        return;
    }
    let Some(index) = quorum::read_index(controller).await else { return };
    let mut watch = controller.raft().watch();
    watch.until(|status| status.applied >= Some(index)).await;
    let configured = controller.locked().configured();
    while controller.local().reloaded.load(Ordering::Acquire) < configured {
        E::Rt::sleep(RELOAD_POLL).await;
    }
}

/// Builds the `scontrol show config` reply.
fn build_info<E: Env>(controller: &Controller<E>, release: Release) -> Message {
    let (job_id_next, tuning, exceptions, is_basic) = {
        let replica = controller.locked();
        let cluster = replica.cluster();
        let changed = flurm_model::PowerRules::EXCEPTIONS.map(|kind| cluster.overridden(kind));
        let is_basic = cluster.is_configured() && cluster.settings().priority.is_none();
        (cluster.job_id_next(), *cluster.tuning(), changed, is_basic)
    };
    let mut reply = controller.setup().build_info(job_id_next, tuning, release);
    if let Message::ResponseBuildInfo(info) = &mut reply {
        let info = &mut **info;
        // An upgraded cluster keeps it without a line in slurm.conf.
        if is_basic {
            info.priority_type = Some("priority/basic".to_owned());
        }
        let shown = [
            &mut info.suspend_exc_nodes,
            &mut info.suspend_exc_parts,
            &mut info.suspend_exc_states,
        ];
        for (shown, changed) in shown.into_iter().zip(exceptions) {
            *shown = changed.unwrap_or_else(|| shown.take());
        }
    }
    reply
}

/// Reports the leader's index in the `SlurmctldHost` list.
fn control_status<E: Env>(controller: &Controller<E>) -> Message {
    let leader = controller.raft().leader();
    let position = leader.and_then(|leader| controller.setup().position_of(leader.id));
    let position = position.unwrap_or(controller.position());
    Message::ResponseControlStatus(ControlStatus {
        backup_inx: u16::try_from(position).unwrap_or(u16::MAX),
        control_time: controller.setup().started().into(),
    })
}
