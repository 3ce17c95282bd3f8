//! Selects the user, group and file lookups that a request needs. The host performs them.

use flurm_model::Cluster;
use flurm_wire::Message;

use crate::access;
use crate::job::update;

/// The groups whose names decide about a request: those of a job's owner, where a partition asks for
/// them.
pub fn groups_to_name(
    message: &Message,
    user: Option<&(String, Vec<u32>)>,
    cluster: &Cluster,
) -> Vec<u32> {
    if !access::asks_for_groups(cluster) {
        return Vec::new();
    }
    match message {
        Message::RequestSubmitBatchJob(_)
        | Message::RequestSubmitBatchHetJob(_)
        | Message::RequestHetJobAllocation(_)
        | Message::RequestResourceAllocation(_)
        | Message::RequestUpdateCrontab(_)
        | Message::RequestJobWillRun(_) => user.map(|(_, groups)| groups.clone()),
        Message::RequestUpdateJob(desc) => {
            let found = update::target_of(desc, cluster).and_then(|target| target.find(cluster));
            found.ok().map(|(_, job)| job.spec.groups.clone())
        }
        message if lists_partitions(message) => user.map(|(_, groups)| groups.clone()),
        _ => None,
    }
    .unwrap_or_default()
}

/// Whether partitions that are not open to its sender's groups are left out of the answer.
pub fn is_for_groups(message: &Message, cluster: &Cluster) -> bool {
    lists_partitions(message) && access::asks_for_groups(cluster)
}

fn lists_partitions(message: &Message) -> bool {
    matches!(message, Message::RequestPartitionInfo(_) | Message::RequestJobInfo(_))
}
