//! The exceptions to the rule that a request needs a receipt. A new message type is none of them.

use flurm_wire::Message;

use crate::controller::rpc::class::is_read;

/// Whether the leader must keep a receipt to recognize a retry.
pub(crate) fn needs_receipt(message: &Message) -> bool {
    !(is_query(message) || is_report(message) || has_own_key(message))
}

/// Whether the client may send the request again, with a new key, after it may have committed.
pub(crate) fn is_repeatable(message: &Message) -> bool {
    // An allocation ends only once, and would otherwise keep its nodes.
    is_query(message)
        || is_report(message)
        || matches!(message, Message::RequestCompleteJobAllocation(_))
}

fn is_query(message: &Message) -> bool {
    is_read(message)
        || matches!(
            message,
            Message::RequestJobWillRun(_)
                | Message::RequestJobAllocationInfo(_)
                | Message::RequestHetJobAllocInfo(_)
                | Message::RequestJobSbcastCred(_)
                | Message::RequestStatsInfo(_)
                | Message::RequestTopoInfo(_)
                | Message::RequestNodeAliasAddrs(_)
                | Message::RequestBurstBufferStatus(_)
        )
}

/// Nodes repeat these until they are acknowledged, and `apply` recognizes a duplicate by its content.
fn is_report(message: &Message) -> bool {
    matches!(
        message,
        Message::MessageNodeRegistrationStatus(_)
            | Message::MessageEpilogComplete(_)
            | Message::RequestCompleteProlog(_)
            | Message::RequestCompleteBatchScript(_)
            | Message::RequestStepComplete(_)
    )
}

/// The commands of these requests store the key with the job or step that they create.
fn has_own_key(message: &Message) -> bool {
    matches!(
        message,
        Message::RequestSubmitBatchJob(_)
            | Message::RequestSubmitBatchHetJob(_)
            | Message::RequestResourceAllocation(_)
            | Message::RequestHetJobAllocation(_)
            | Message::RequestJobStepCreate(_)
    )
}
