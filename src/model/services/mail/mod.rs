//! Job mail. Events are queued in the job record until a leader has run `MailProg`.
//!
//! Each event copies the values it reports, because a requeue resets them in the job.

#[cfg(test)]
mod tests;
mod transitions;

use flurm_base::{Span, Time};
use serde::{Deserialize, Serialize};

use crate::{Job, JobBase, Limit};

/// The bits of `--mail-type` (slurm.h, `MAIL_*`).
pub mod mail_types {
    /// The job started.
    pub const BEGIN: u16 = 1 << 0;
    /// The job completed or was cancelled.
    pub const END: u16 = 1 << 1;
    /// The job failed.
    pub const FAIL: u16 = 1 << 2;
    /// The job was requeued.
    pub const REQUEUE: u16 = 1 << 3;
    /// The job reached its time limit.
    pub const TIME_LIMIT: u16 = 1 << 4;
    /// The job reached 90% of its time limit.
    pub const TIME_90: u16 = 1 << 5;
    /// The job reached 80% of its time limit.
    pub const TIME_80: u16 = 1 << 6;
    /// The job reached 50% of its time limit.
    pub const TIME_50: u16 = 1 << 7;
    /// Burst buffer stage-out and teardown finished.
    pub const STAGE_OUT: u16 = 1 << 8;
    /// Send mail per array task instead of per array.
    pub const ARRAY_TASKS: u16 = 1 << 9;
    /// A dependency can never be satisfied.
    pub const INVALID_DEPEND: u16 = 1 << 10;
}

/// Maximum unsent mail events per job; further ones are dropped.
pub(crate) const MAIL_QUEUE_MAX: usize = 16;
/// Time limit thresholds, with the tenths of the limit that remain.
const TIME_MARKS: [(u16, u64); 4] = [
    (mail_types::TIME_LIMIT, 0),
    (mail_types::TIME_90, 1),
    (mail_types::TIME_80, 2),
    (mail_types::TIME_50, 5),
];

/// A job event to report by mail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailEvent {
    /// One of [`mail_types`].
    pub kind: u16,
    /// When it was queued.
    pub at: Time,
    /// Time in the queue for `BEGIN`; otherwise run time.
    pub took: Span,
    /// The job's state.
    pub base: JobBase,
    /// Wait status of the batch script.
    pub exit_status: u32,
    /// For mail about a whole array: the lowest and highest wait status of its tasks.
    pub of_array: Option<(u32, u32)>,
}

impl Job {
    /// The time and mail type of the next requested time limit threshold.
    pub(crate) fn mark_next(&self) -> Option<(Time, u16)> {
        let Limit::Max(minutes) = self.time_limit else { return None };
        let end = self.time_limit_end()?;
        let wanted = self.spec.mail.types & !self.time_limit_mail_sent;
        let tenth = Span::secs(u64::from(minutes) * 6);
        let marks = TIME_MARKS.iter().filter(|(mark, _)| wanted & mark != 0);
        marks.map(|(mark, left)| (end - Span(tenth.0 * left), *mark)).min()
    }
}
