//! Converts saved records by way of the client requests that would recreate them, so that they get
//! the controller's own parsing and validation.

use flurm_ctld::{Decision, Identity, Request, StartEstimates};
use flurm_model::{Command, Import, Refusal};
use flurm_wire::{Errno, Message, Release};

/// Returns the command for a request, without applying it.
///
/// # Errors
/// The text of the controller's refusal.
pub(super) fn command(
    import: &Import,
    identity: Identity,
    message: &Message,
) -> Result<Command, String> {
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
        outlook: &StartEstimates::default(),
    };
    match flurm_ctld::answer(&request, import.cluster(), import.at()) {
        Decision::Propose(command, _) => Ok(*command),
        Decision::Reply(Message::ResponseSlurmRc(reply)) => {
            Err(Errno(reply.return_code).to_string())
        }
        Decision::Reply(Message::ResponseSlurmRcMsg(reply)) => {
            Err(reply.err_msg.unwrap_or_default())
        }
        _ => Err(String::from("the controller does not take this request")),
    }
}

/// The text of a refusal, or the name of its errno.
pub(super) fn text_of(refusal: &Refusal) -> String {
    match refusal.text.is_empty() {
        true => Errno(refusal.errno.number()).to_string(),
        false => refusal.text.clone(),
    }
}
