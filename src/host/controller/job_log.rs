//! Logs the changes of jobs.

use super::observers::AppliedEntry;

pub(super) fn write(entry: &AppliedEntry<'_>) {
    for event in entry.events {
        if let Some(text) = flurm_ctld::job_log_line(event, entry.cluster) {
            tracing::info!("{text}");
        }
    }
}
