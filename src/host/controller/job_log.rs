//! Logs the changes of jobs. The JSON format has the values of each line as fields.

use super::observers::AppliedEntry;

pub(super) fn write(entry: &AppliedEntry<'_>) {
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
