//! Logs the changes of jobs, and the node failures that affect them. The JSON format has the values
//! of each line as fields.

use flurm_model::{DownCause, Operation};

use super::observers::AppliedEntry;

pub(super) fn write(entry: &AppliedEntry<'_>) {
    let failure = match &entry.command.operation {
        Operation::NodeNotResponding { node, .. } => Some((node, "is not responding")),
        Operation::NodeDown { node, cause: DownCause::Silence, .. } => {
            Some((node, "is DOWN: it did not respond within SlurmdTimeout"))
        }
        Operation::NodeDown { node, cause: DownCause::Reboot, .. } => {
            Some((node, "is DOWN: it rebooted unexpectedly"))
        }
        _ => None,
    };
    if let Some((node, failure)) = failure.filter(|_| !entry.events.is_empty()) {
        tracing::warn!(json.node = %node, "node {node} {failure}");
    }
    for event in entry.events {
        let Some(text) = flurm_ctld::job_log_line(event, entry.cluster) else { continue };
        let fields = flurm_ctld::JobLogFields::of(event, entry.cluster);
        tracing::info!(
            json.job_id = fields.job_id,
            json.state = fields.state,
            json.exit_code = fields.exit_code,
            json.signal = fields.signal,
            "{text}"
        );
    }
}
