//! The spans that end when a proposal commits: `commit`, `schedule` and `accounting`.

use flurm_base::Time;
use flurm_model::{Cluster, Command, Operation, OutboxAct, Queue, Record, Reply};

use crate::controller::replica::Replica;
use crate::trace::{Phase, Sampler, Span};

/// A command on its way through Raft.
pub(crate) struct Proposal {
    sampler: Sampler,
    proposed: Time,
    /// The spans of the final job records that the command trims from the outbox.
    stored: Vec<Span<'static>>,
}

impl Proposal {
    pub(super) fn new(
        sampler: Sampler,
        replica: &Replica,
        term: u64,
        command: &Command,
        now: Time,
    ) -> Self {
        replica.observers().spans.lead(term);
        let mut stored = Vec::new();
        if let Operation::OfOutbox { act, .. } = &command.operation
            && let OutboxAct::Trim { queue: Queue::Accounting, through, .. } = **act
        {
            stored = accounting_spans(sampler, replica.cluster(), through);
        }
        Self { sampler, proposed: now, stored }
    }

    /// Reports the spans that end with `reply`.
    pub(crate) fn committed(self, cluster: &Cluster, reply: &Reply, now: Time) {
        let sampled = |attempt| self.sampler.sampled(&cluster.settings().cluster_name, attempt);
        match reply {
            Reply::Submitted { job, attempt, repeated: false } => {
                if let Some(trace) = sampled(*attempt) {
                    Span::new(trace, *job, Phase::Commit, self.proposed, now).emit();
                }
            }
            Reply::Scheduled { started, .. } => {
                for job in started.iter().filter_map(|id| cluster.job(*id)) {
                    // A job's start time is that of the scheduler's snapshot.
                    if let Some((trace, start)) = sampled(job.attempt).zip(job.start) {
                        Span::new(trace, job.id, Phase::Schedule, start, now).emit();
                    }
                }
            }
            Reply::Done => self.stored.iter().for_each(|span| Span { end: now, ..*span }.emit()),
            _ => {}
        }
    }
}

/// A record is trimmed once, whichever storage has it and however many leaders have delivered it.
fn accounting_spans(sampler: Sampler, cluster: &Cluster, through: u64) -> Vec<Span<'static>> {
    let outbox = cluster.outbox(Queue::Accounting);
    let records = outbox.after(outbox.trimmed()).take_while(|(number, _)| *number <= through);
    let span = |record: &Record| {
        let job = record.job()?;
        let (ended, attempt) = (job.end.as_ref()?.at, flurm_base::AttemptId(job.key.index));
        let trace = sampler.sampled(&cluster.settings().cluster_name, attempt)?;
        Some(Span::new(trace, job.key.job, Phase::Accounting, ended, ended))
    };
    records.filter_map(|(_, record)| span(record)).collect()
}
