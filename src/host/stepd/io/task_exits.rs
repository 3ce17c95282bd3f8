//! Ends of tasks that clients are still to hear of. Tasks that end together are told together: a step of
//! hundreds would need a connection for each otherwise.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use flurm_base::knob::Knob;

/// How long the news of a task's end waits for those of others, while others run.
pub(crate) static GATHER_MAX: Knob<Duration> = Knob::new(
    "host.step_ends.gather_max",
    Duration::from_millis(5),
    Duration::ZERO,
    Duration::from_millis(50),
);

/// Tasks by the status that they ended with.
pub(crate) type ByStatus = BTreeMap<u32, Vec<u32>>;

#[derive(Debug, Default)]
struct Known {
    ended: usize,
    untold: ByStatus,
}

/// The ends of a step's tasks on this node. Clones are the same ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ends {
    known: Arc<Mutex<Known>>,
}

impl Ends {
    fn change<R>(&self, change: impl FnOnce(&mut Known) -> R) -> R {
        change(&mut self.known.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// A task has ended. How many have.
    pub(crate) fn add(&self, task: u32, status: u32) -> usize {
        self.change(|known| {
            known.untold.entry(status).or_default().push(task);
            known.ended += 1;
            known.ended
        })
    }

    /// What nobody has told yet; whoever takes it tells it.
    pub(crate) fn take(&self) -> ByStatus {
        let mut untold = self.change(|known| std::mem::take(&mut known.untold));
        untold.values_mut().for_each(|tasks| tasks.sort_unstable());
        untold
    }
}
