//! Batches task exit messages, so that a large step does not need a connection per task.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_base::sync::Mutex;
use flurm_rt::{AsyncRuntime, Clock, Env, ExitStatus};

/// How long an exit message is delayed while other tasks still run.
static GATHER_MAX: Knob<Duration> = Knob::new(
    "host.step_ends.gather_max",
    Duration::from_millis(5),
    Duration::ZERO,
    Duration::from_millis(50),
);

/// The exit of a killed task is delayed until no task has exited for this long. A signal usually
/// goes to all tasks, and on a loaded machine they die far apart.
const KILLED_QUIET: Span = Span::millis(500);
/// Maximum delay of the exit of a killed task.
const KILLED_MAX: Span = Span::secs(2);
/// Interval between checks whether more tasks have exited.
const KILLED_PAUSE: Duration = Duration::from_millis(10);

/// Task IDs by wait status.
pub(crate) type ByStatus = BTreeMap<u32, Vec<u32>>;

#[derive(Debug, Default)]
struct Known {
    ended: usize,
    unreported: ByStatus,
    has_failure: bool,
}

/// Shared record of a step's task exits on this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct TaskExits {
    known: Arc<Mutex<Known>>,
}

impl TaskExits {
    fn change<R>(&self, change: impl FnOnce(&mut Known) -> R) -> R {
        change(&mut self.known.lock())
    }

    /// Records that a task has failed, and returns whether it is the first.
    pub(crate) fn is_first_failure(&self) -> bool {
        !self.change(|known| std::mem::replace(&mut known.has_failure, true))
    }

    /// Records an exit, waits for others that belong in the same message, and returns the exits
    /// that the caller must send. The last of the node's `tasks` never waits.
    pub(crate) async fn gather<E: Env>(
        &self,
        env: &E,
        task: u32,
        status: u32,
        tasks: usize,
    ) -> ByStatus {
        let mut ended = self.change(|known| {
            known.unreported.entry(status).or_default().push(task);
            known.ended += 1;
            known.ended
        });
        let is_killed = ExitStatus(status).signal().is_some();
        let pause = if is_killed { KILLED_PAUSE } else { GATHER_MAX.get() };
        let start = env.clock().monotonic();
        let mut last_exit = start;
        while ended < tasks {
            E::Rt::sleep(pause).await;
            let (count, first) = self.change(|known| {
                (known.ended, known.unreported.get(&status).and_then(|all| all.first().copied()))
            });
            // The first task of a group waits for all of it.
            if first != Some(task) {
                return ByStatus::new();
            }
            let now = env.clock().monotonic();
            if count > std::mem::replace(&mut ended, count) {
                last_exit = now;
            }
            if !is_killed || now - last_exit >= KILLED_QUIET || now - start >= KILLED_MAX {
                break;
            }
        }
        let mut taken = self.change(|known| match ended < tasks {
            true => known.unreported.remove_entry(&status).into_iter().collect(),
            false => std::mem::take(&mut known.unreported),
        });
        taken.values_mut().for_each(|tasks| tasks.sort_unstable());
        taken
    }
}
