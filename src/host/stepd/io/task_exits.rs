//! Batches task exit messages, so that a large step does not need a connection per task.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use flurm_base::knob::Knob;

/// How long an exit message is delayed while other tasks still run.
pub(crate) static GATHER_MAX: Knob<Duration> = Knob::new(
    "host.step_ends.gather_max",
    Duration::from_millis(5),
    Duration::ZERO,
    Duration::from_millis(50),
);

/// Task IDs by wait status.
pub(crate) type ByStatus = BTreeMap<u32, Vec<u32>>;

#[derive(Debug, Default)]
struct Known {
    ended: usize,
    unreported: ByStatus,
}

/// Shared record of a step's task exits on this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct TaskExits {
    known: Arc<Mutex<Known>>,
}

impl TaskExits {
    fn change<R>(&self, change: impl FnOnce(&mut Known) -> R) -> R {
        change(&mut self.known.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Records an exit and returns the number of exited tasks.
    pub(crate) fn add(&self, task: u32, status: u32) -> usize {
        self.change(|known| {
            known.unreported.entry(status).or_default().push(task);
            known.ended += 1;
            known.ended
        })
    }

    /// Takes the unreported exits. The caller must send them.
    pub(crate) fn take(&self) -> ByStatus {
        let mut unreported = self.change(|known| std::mem::take(&mut known.unreported));
        unreported.values_mut().for_each(|tasks| tasks.sort_unstable());
        unreported
    }
}
