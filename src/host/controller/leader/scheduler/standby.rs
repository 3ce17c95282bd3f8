//! Keeps a follower's index of a long queue current, so that it can start jobs as soon as it leads.

use std::sync::Arc;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_base::panics::contain;
use flurm_base::sync::Mutex;
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_sched::Backlog;

use crate::controller::state::Controller;
use crate::task::detach;

/// A new leader indexes a shorter queue in a fraction of the election timeout.
static PENDING_MIN: Knob<usize> = Knob::new("host.leader.standby_pending_min", 20_000, 1, 20_000);
/// Shortest pause between two updates.
const PAUSE_MIN: Span = Span::secs(2);
/// The pause after an update, in multiples of its duration, unless that exceeds [`PAUSE_MAX`].
const PAUSE_RATIO: u64 = 20;
/// The index pins a version of the state for this long at most.
const PAUSE_MAX: Span = Span::secs(30);

/// The index of a follower, and its task. Dropping this ends the task.
#[derive(Default)]
pub(crate) struct Standby(Option<Arc<Mutex<Option<Backlog>>>>);

impl Standby {
    /// Starts or ends the task as the queue requires.
    pub(crate) fn poll<E: Env>(&mut self, controller: &Controller<E>) {
        let pending = controller.locked().cluster().pending_count();
        if self.0.is_some() && 2 * pending < PENDING_MIN.get() {
            self.0 = None;
        } else if self.0.is_none() && pending >= PENDING_MIN.get() {
            let index = self.0.insert(Arc::default());
            detach::<E>(follow(controller.clone(), Arc::clone(index)));
        }
    }

    /// Ends the task, and returns the index of a recent version.
    pub(crate) fn take(&mut self) -> Option<Backlog> {
        self.0.take()?.lock().take()
    }
}

/// Updates `index` until nothing else refers to it.
async fn follow<E: Env>(controller: Controller<E>, index: Arc<Mutex<Option<Backlog>>>) {
    let (clock, mut pause) = (controller.env().clock(), PAUSE_MIN);
    loop {
        E::Rt::sleep(pause.duration()).await;
        let is_wanted = Arc::strong_count(&index) > 1;
        let (index, cluster, began) = (Arc::clone(&index), controller.cluster(), clock.monotonic());
        // Freeing an index takes time too.
        super::blocking::<E, _>(move || {
            // An election during the update finds the older index.
            let older = index.lock().clone();
            let update = || match older {
                Some(backlog) => backlog.advance(cluster),
                None => Backlog::of(cluster),
            };
            let newer = is_wanted.then(|| contain(update).ok()).flatten();
            let _older = std::mem::replace(&mut *index.lock(), newer);
        })
        .await;
        if !is_wanted {
            return;
        }
        pause = Span((clock.monotonic() - began).0 * PAUSE_RATIO).clamp(PAUSE_MIN, PAUSE_MAX);
    }
}
