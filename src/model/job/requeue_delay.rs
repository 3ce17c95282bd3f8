//! The wait of a requeued job before its next attempt.

use flurm_base::{Span, Time};
use serde::{Deserialize, Serialize};

use crate::Job;

/// Least interval between the starts of a job's second and third attempts. It doubles from there.
const BACK_OFF_FIRST: Span = Span::secs(5);
/// Longest such interval: slurmctld's default delay of every requeue.
const BACK_OFF_MAX: Span = Span::secs(120);

/// When a requeued job becomes eligible.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequeueDelay {
    /// At once, so that logs of formats before 15 replay unchanged.
    #[default]
    None,
    /// At once, unless short attempts are requeued on request again and again.
    BackOff,
    /// After `SchedulerParameters=requeue_delay`, whatever the cause.
    Fixed(Span),
}

impl RequeueDelay {
    /// Returns the earliest next start of a job that `scontrol requeue` or `RequeueExit` is about to
    /// requeue.
    pub(crate) fn after_request(self, job: &Job) -> Option<Time> {
        if flurm_base::planted::is("model_requeues_without_back_off") {
            return None;
        }
        let doublings = job.restarts.checked_sub(1).filter(|_| self == Self::BackOff)?;
        let interval = Span(BACK_OFF_FIRST.0 << doublings.min(8)).min(BACK_OFF_MAX);
        Some(job.start? + interval)
    }

    /// Returns the earliest next start after `scontrol requeue` at `at`. Scripts go on to hold or
    /// update the job, and rely on it being pending.
    pub(crate) fn after_command(self, at: Time) -> Option<Time> {
        if flurm_base::planted::is("model_requeues_without_back_off") {
            return None;
        }
        (self == Self::BackOff).then_some(at + BACK_OFF_FIRST)
    }

    /// Returns the earliest next start of a job whose previous attempt is cleaned up at `at`.
    pub(crate) fn after_cleanup(self, at: Time, extra: Span) -> Option<Time> {
        match self {
            Self::Fixed(delay) => Some(at + delay + extra).filter(|begin| *begin > at),
            Self::None | Self::BackOff => None,
        }
    }
}
