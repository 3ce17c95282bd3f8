//! flurmdbd's part of a job's [trace](crate::trace): the transaction that stores its final record.

use flurm_base::{AttemptId, JobId, Time};
use flurm_dbd::journal::Batch;
use flurm_dbd::replication::Cursor;
use flurm_dbd::write::Operation;
use flurm_wire::DbdMessage;

use crate::trace::{Phase, Sampler, Span};

/// The `store` spans of a batch, by the position of their record in the outbox.
pub(super) struct StoreSpans(Vec<(Cursor, Span<'static>)>);

impl StoreSpans {
    pub(super) fn begin(sampler: Sampler, cluster: &str, batch: &Batch, now: Time) -> Self {
        let mut spans = Vec::new();
        for (sequence, write) in &batch.writes {
            let Operation::Records(messages) = &write.operation else { continue };
            for message in &messages.list {
                if let DbdMessage::DbdJobComplete(job) = message
                    && let Some(trace) = sampler.sampled(cluster, AttemptId(job.db_index))
                {
                    let span = Span::new(trace, JobId(job.job_id), Phase::Store, now, now);
                    spans.push((Cursor { sequence: *sequence, ..batch.through }, span));
                }
            }
        }
        Self(spans)
    }

    /// Reports the records that were new to a store at cursor `before`.
    pub(super) fn end(self, before: Cursor, now: Time) {
        for (_, span) in self.0.into_iter().filter(|(position, _)| !before.covers(*position)) {
            Span { end: now, ..span }.emit();
        }
    }
}
