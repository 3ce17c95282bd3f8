//! Job suspension: a suspended job keeps its memory and releases its CPUs.
//!
//! As in Slurm, a resumed job reclaims its CPUs even if another job has them (scontrol(1),
//! "suspend"). Suspended time does not count against the time limit. Orders carry a sequence number
//! because nodes apply only the latest. For suspension by the scheduler, see `priority::gang`.

#[cfg(test)]
mod tests;
mod transitions;

use flurm_base::{JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::{Job, NodeAllocationState, NodeName};

/// The suspension state of an attempt; kept after it resumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    /// Number of suspends and resumes so far.
    pub sequence: u32,
    /// How long it had run when it was last suspended.
    pub ran: Span,
    /// Nodes that have not confirmed the latest order.
    pub untold: Vec<NodeName>,
    /// Why it was suspended.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cause: StopCause,
}

/// Why an attempt was suspended. Determines who may use its CPUs and when it resumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopCause {
    /// `scontrol suspend`: any job may use its CPUs until `scontrol resume`.
    #[default]
    Asked,
    /// Preempted by this job. It resumes once its CPUs are free.
    Room(JobId),
    /// Waiting for its next gang time slice.
    Turn,
}

impl Job {
    /// The start time, shifted by the time spent suspended.
    pub(crate) fn counts_from(&self, start: Time) -> Time {
        match (&self.suspension, self.suspend) {
            (Some(suspension), Some(last)) => last - suspension.ran,
            (Some(_) | None, _) => start,
        }
    }

    /// How long the current attempt had run before it was last suspended.
    pub fn ran_before(&self) -> Span {
        self.suspension.as_ref().map_or(Span(0), |suspension| suspension.ran)
    }

    /// Queues a suspend or resume order for every node of the attempt.
    fn queue_suspend_orders(&mut self, at: Time, ran: Span, cause: StopCause) {
        let shares = self.allocation.iter().flat_map(|all| &all.shares);
        let held = shares.filter(|share| share.state == NodeAllocationState::Held);
        let untold = held.map(|share| share.node.clone()).collect();
        let sequence = self.suspension.as_ref().map_or(0, |last| last.sequence);
        let sequence = sequence.saturating_add(1);
        self.suspension = Some(Box::new(Suspension { sequence, ran, untold, cause }));
        self.suspend = Some(at);
    }
}
