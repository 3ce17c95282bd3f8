//! Admits a job that another cluster of the federation offers, as a submission of its owner.

use std::pin::pin;

use flurm_ctld::{Action, Identity};
use flurm_model::{AllocClient, Cluster, JobSpec, Operation};
use flurm_rt::Env;
use flurm_wire::{Errno, Message, Release};

use super::error::HandlerError;
use crate::controller::leader::burst_buffer;
use crate::controller::peers::Forwarded;
use crate::controller::rpc::decide::{self, Inputs, LeaderView, internal_error};
use crate::controller::rpc::dispatch::prepare;
use crate::controller::rpc::job_submit::Filtered;
use crate::controller::state::Controller;
use crate::task::contain_future;

fn text_of(refusal: &Message) -> String {
    match refusal {
        Message::ResponseSlurmRcMsg(it) => it.err_msg.clone().unwrap_or_default(),
        Message::ResponseSlurmRc(it) => Errno(it.return_code).to_string(),
        other => other.name().to_owned(),
    }
}

/// Returns the job as this cluster's plugins have left it.
///
/// # Errors
/// The reason why its owner could not submit it here.
pub(crate) async fn admit<E: Env>(
    controller: &Controller<E>,
    spec: &JobSpec,
    client: Option<&AllocClient>,
    origin: &str,
) -> Result<Box<JobSpec>, HandlerError> {
    let uid = spec.uid;
    let user = controller.setup().users().current_user(uid).await;
    let user = user.map_err(|source| HandlerError::UserLookup { uid, source })?;
    let user = user.filter(|user| spec.user_name.as_ref().is_none_or(|name| *name == user.name));
    let user = user.ok_or(HandlerError::UserMismatch(uid))?;
    let release = Release::from_version(spec.client_release).unwrap_or(Release::NEWEST);
    let message = flurm_ctld::federation::submission(spec, client, origin);
    // The origin may not have verified the submit host, so it satisfies no `AllocNodes`.
    let sender = Forwarded {
        user: Some((user.name, user.groups)),
        ..Forwarded::of_client(Identity { uid, gid: spec.gid }, release, message.msg_type())
    };
    let prepared = contain_future(pin!(prepare(controller, &sender, &message))).await;
    let prepared =
        prepared.map_err(|panic| text_of(&internal_error(panic))).map_err(HandlerError::Refused)?;
    let (resolved, Filtered { message, privileged, .. }) =
        prepared.map_err(|it| text_of(&it)).map_err(HandlerError::Refused)?;
    let mut inputs = Inputs::new(&sender, release, resolved, LeaderView::own(controller));
    inputs.command.privileged = privileged;
    let work = move |message: &Message, cluster: &Cluster| inputs.decide(message, cluster);
    let command = match decide::with_state(controller, &message, work).await {
        Ok(Action::Propose(command, _)) => command,
        Ok(Action::Reply(refusal)) => return Err(HandlerError::Refused(text_of(&refusal))),
        Ok(_) => return Err(HandlerError::NotAccepted),
        Err(panic) => return Err(HandlerError::Refused(text_of(&internal_error(panic)))),
    };
    if let Some(refusal) = burst_buffer::validate(controller, &command).await {
        return Err(HandlerError::Refused(text_of(&refusal)));
    }
    let (Operation::Submit { spec: mut admitted, .. }
    | Operation::Allocate { spec: mut admitted, .. }) = command.operation
    else {
        return Err(HandlerError::NotAccepted);
    };
    admitted.submit_host.clone_from(&spec.submit_host);
    Ok(admitted)
}
