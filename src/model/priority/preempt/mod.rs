//! Preemption of running jobs by a pending job of higher rank.
//!
//! The scheduler selects victims and `apply` revalidates them: each must still be running, rank
//! lower and be past its exempt time. Either all are preempted or none. A victim with a grace time
//! is signalled first and ends when that expires. As always, resources are freed only once the
//! nodes confirm. See docs/guide/preemption.md.

#[cfg(test)]
mod tests;
mod transitions;

use flurm_base::{JobId, Span, Time};
use serde::{Deserialize, Serialize};

/// `PreemptType`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreemptType {
    /// Preemption is disabled.
    #[default]
    None,
    /// `preempt/partition_prio`: jobs of lower `PriorityTier`.
    Partition,
    /// `preempt/qos`: jobs whose QOS is in the preemptor's `Preempt` list.
    Qos,
}

/// How a job is preempted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreemptMode {
    /// It is cancelled.
    Cancel,
    /// It is requeued, or cancelled if it cannot be requeued.
    Requeue,
    /// It is suspended and keeps its memory.
    Suspend,
}

impl PreemptMode {
    /// Converts from Slurm's bits (slurm.h, `PREEMPT_MODE_*`); `None` for `OFF`.
    pub const fn of_bits(bits: u16) -> Option<Self> {
        const SUSPEND: u16 = 1;
        const REQUEUE: u16 = 2;
        const CANCEL: u16 = 8;
        match bits & (SUSPEND | REQUEUE | CANCEL) {
            SUSPEND => Some(Self::Suspend),
            REQUEUE => Some(Self::Requeue),
            CANCEL => Some(Self::Cancel),
            _ => None,
        }
    }
}

/// Slurm's bit for `PreemptMode=PRIORITY`.
pub(crate) const MODE_PRIORITY: u16 = 0x2000;
/// Slurm's bit for `PreemptMode=WITHIN`.
pub(crate) const MODE_WITHIN: u16 = 0x4000;

/// Parses the comma-separated `PreemptMode` of a QOS into Slurm's bits.
pub fn mode_bits(words: &str) -> u16 {
    let known = flurm_conf::words::PREEMPT_MODES.iter();
    let chosen =
        known.filter(|(name, _)| words.split(',').any(|word| name.eq_ignore_ascii_case(word)));
    chosen.fold(0, |bits, (_, bit)| bits | u16::try_from(*bit).unwrap_or(0))
}

/// Cluster-wide preemption settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preemption {
    /// `PreemptType`.
    pub kind: PreemptType,
    /// `PreemptMode`; `None` for `OFF`.
    pub mode: Option<PreemptMode>,
    /// `PreemptExemptTime`: minimum run time before a job can be preempted.
    pub exempt: Span,
    /// `youngest_first`: preempt the most recently started jobs first.
    pub youngest_first: bool,
    /// `send_user_signal`: send the job's `--signal` instead of SIGTERM.
    pub user_signal: bool,
    /// `PreemptMode=WITHIN`: jobs of one QOS preempt each other by priority.
    pub within: bool,
    /// `PreemptMode=PRIORITY`: a job cannot preempt one of higher priority.
    pub by_priority: bool,
    /// `PreemptMode=GANG`: jobs that share CPUs are time-sliced.
    pub gang: bool,
    /// `SchedulerTimeSlice`: the length of a gang time slice.
    pub slice: Span,
}

/// The grace time of an attempt selected for preemption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreemptGrace {
    /// The preemptor.
    pub job: JobId,
    /// How the attempt will be preempted.
    pub mode: PreemptMode,
    /// When the grace time expires.
    pub until: Time,
}
