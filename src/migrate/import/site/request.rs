//! Converts saved records by way of the client requests that would recreate them, so that they get
//! the controller's own parsing and validation.

use flurm_ctld::{Action, Identity, Request, StartEstimates};
use flurm_model::{Command, Import};
use flurm_wire::{Errno, Message, Release};

use crate::import::findings::Loss;

/// Returns the command for a request, without applying it.
pub(super) fn command(
    import: &Import,
    identity: Identity,
    message: &Message,
) -> Result<Command, Loss> {
    let request = Request {
        identity,
        message,
        key: None,
        release: Release::NEWEST.version(),
        user: None,
        group_names: Vec::new(),
        named_groups: Vec::new(),
        peer: String::new(),
        private_data: 0,
        gather_s: 0,
        has_scheduler_log: false,
        command_inputs: Default::default(),
        restrictions: Default::default(),
        estimates: &StartEstimates::default(),
    };
    match flurm_ctld::answer(&request, import.cluster(), import.at()) {
        Action::Propose(command, _) => Ok(*command),
        Action::Reply(Message::ResponseSlurmRc(reply)) => {
            Err(Loss::Refused(Errno(reply.return_code).to_string()))
        }
        Action::Reply(Message::ResponseSlurmRcMsg(reply)) => {
            Err(Loss::Refused(reply.err_msg.unwrap_or_default()))
        }
        _ => Err(Loss::Unsupported("the controller does not take this request")),
    }
}
