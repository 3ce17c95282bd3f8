//! Classifies requests by who may answer them and by the work that deciding them takes.

use flurm_wire::records::JobDesc;
use flurm_wire::{Message, NO_VAL};

/// Number of nodes up to which admission examines only a small sample of the cluster.
const PLAIN_NODES_MAX: u32 = 16;

/// Whether the reply follows from the replicated state and the start estimates, so that any replica
/// can build it.
///
/// Topologies are read from the leader's files, and `--test-only` runs its job_submit plugins.
pub(crate) fn is_read(message: &Message) -> bool {
    shows_estimates(message)
        || matches!(
            message,
            Message::RequestJobState(_)
                | Message::RequestJobStepInfo(_)
                | Message::RequestStepLayout(_)
                | Message::RequestJobReady(_)
                | Message::RequestJobEndTime(_)
                | Message::RequestBatchScript(_)
                | Message::RequestPartitionInfo(_)
                | Message::RequestReservationInfo(_)
                | Message::RequestLicenseInfo(_)
                | Message::RequestPriorityFactors(_)
                | Message::RequestShareInfo(_)
                | Message::RequestAssocMgrInfo(_)
                | Message::RequestBurstBufferInfo
                | Message::RequestCrontab(_)
                | Message::RequestTriggerGet(_)
                | Message::RequestFedInfo
                | Message::RequestFrontEndInfo(_)
        )
}

/// Whether the reply has expected start times, or nodes in the state `PLANNED`.
pub(super) fn shows_estimates(message: &Message) -> bool {
    matches!(
        message,
        Message::RequestJobInfo(_)
            | Message::RequestJobUserInfo(_)
            | Message::RequestJobInfoSingle(_)
            | Message::RequestNodeInfo(_)
            | Message::RequestNodeInfoSingle(_)
    )
}

/// Whether the reply can list every job or every node.
pub(super) fn is_listing(message: &Message) -> bool {
    matches!(
        message,
        Message::RequestJobInfo(_)
            | Message::RequestJobUserInfo(_)
            | Message::RequestJobState(_)
            | Message::RequestJobStepInfo(_)
            | Message::RequestPriorityFactors(_)
            | Message::RequestNodeInfo(_)
    )
}

/// Whether deciding takes a few index lookups, whatever the size of the cluster.
pub(super) fn is_cheap(message: &Message) -> bool {
    match message {
        Message::RequestSubmitBatchJob(desc) | Message::RequestResourceAllocation(desc) => {
            is_plain(desc)
        }
        // scancel sends one for each job.
        Message::RequestKillJob(kill) => kill.sjob_id.as_deref().is_none_or(|id| !id.contains('_')),
        Message::MessageNodeRegistrationStatus(report) => report.dynamic_conf.is_none(),
        Message::RequestCompleteBatchScript(_)
        | Message::MessageEpilogComplete(_)
        | Message::RequestCompleteProlog(_)
        | Message::RequestCompleteJobAllocation(_)
        | Message::RequestJobStepCreate(_)
        | Message::RequestStepComplete(_)
        | Message::RequestJobReady(_)
        | Message::RequestJobEndTime(_)
        | Message::RequestBatchScript(_)
        | Message::RequestFedInfo => true,
        _ => false,
    }
}

/// Whether a job is likely to fit on the sample of nodes that admission tries first.
fn is_plain(desc: &JobDesc) -> bool {
    let selects_nodes = [&desc.features, &desc.reservation, &desc.tres_per_node];
    selects_nodes.iter().all(|option| option.is_none())
        && desc.contiguous != 1
        && (desc.min_nodes <= PLAIN_NODES_MAX || desc.min_nodes == NO_VAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_submission_is_cheap_unless_it_may_visit_every_node() {
        let cheap = |desc| is_cheap(&Message::RequestSubmitBatchJob(Box::new(desc)));
        assert!(cheap(JobDesc::default()));
        assert!(cheap(JobDesc { min_nodes: 2, ..JobDesc::default() }));
        assert!(!cheap(JobDesc { min_nodes: 500, ..JobDesc::default() }));
        assert!(!cheap(JobDesc { features: Some("gpu".into()), ..JobDesc::default() }));
    }

    #[test]
    fn a_request_that_runs_plugins_is_no_read() {
        let test_only = Message::RequestJobWillRun(Box::default());
        assert!(flurm_ctld::is_judged(&test_only) && !is_read(&test_only));
    }
}
