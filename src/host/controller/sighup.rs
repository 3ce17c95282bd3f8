//! SIGHUP to any controller acts like `scontrol reconfigure`.

use flurm_rt::Env;
use flurm_wire::messages::ReturnCode;
use flurm_wire::{Errno, Message, Release};

use super::error::ReconfigureError;
use crate::controller::once::fresh_key;
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::rpc::forward;
use crate::controller::state::Controller;
use crate::notify::Notify;

/// Reconfigures the cluster on every notification. Never returns.
pub(crate) async fn run<E: Env>(controller: Controller<E>, sighup: Notify) {
    loop {
        sighup.notified().await;
        if let Err(text) = call_leader(&controller).await {
            tracing::error!("could not reconfigure: {text}");
        }
        // Reload even without a leader: stale keys here may be the reason there is none.
        controller.setup().reload_or_log().await;
    }
}

async fn call_leader<E: Env>(controller: &Controller<E>) -> Result<(), ReconfigureError> {
    let (release, message) = (Release::NEWEST, Message::RequestReconfigure);
    let (uid, body) = (controller.setup().slurm_uid(), message.to_bytes(release));
    let request = Forwarded {
        key: Some(fresh_key(controller).0),
        msg_type: message.msg_type(),
        ..Forwarded::between_peers(uid, release.version(), body)
    };
    let wait = controller.hold_max();
    let (msg_type, body) = match forward::call_leader(controller, &request, wait).await {
        Some(ForwardedAnswer::Reply { msg_type, body }) => (msg_type, body),
        Some(ForwardedAnswer::NotLeader) | None => return Err(ReconfigureError::NoLeader),
    };
    match Message::decode(msg_type, release, &body) {
        Ok(Message::ResponseSlurmRc(ReturnCode { return_code: 0 })) => Ok(()),
        Ok(Message::ResponseSlurmRc(answer)) => {
            Err(ReconfigureError::Refused(Errno(answer.return_code).to_string()))
        }
        // The leader has logged its warnings.
        Ok(Message::ResponseSlurmRcMsg(answer)) if answer.return_code == 0 => Ok(()),
        Ok(Message::ResponseSlurmRcMsg(answer)) => {
            Err(ReconfigureError::Refused(answer.err_msg.unwrap_or_default()))
        }
        Ok(other) => Err(ReconfigureError::UnexpectedReply(other.name().to_owned())),
        Err(error) => Err(error.into()),
    }
}
