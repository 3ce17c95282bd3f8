//! The slots of one lane: makes the requests in a [`FairQueue`] wait, and wakes them.

use std::sync::{Arc, MutexGuard, OnceLock};

use flurm_base::sync::Mutex;
use flurm_ctld::overload::{FairQueue, Flow, QueueLimits};

use crate::notify::Notify;

/// A lane's queue, shared by all sessions.
pub(super) struct Slots(Mutex<FairQueue<Arc<Waiter>>>);

/// A queued request. Compares by identity.
#[derive(Default)]
pub(super) struct Waiter {
    /// Whether it was granted a slot or dropped. Set under the queue's lock as it leaves the queue.
    granted: OnceLock<bool>,
    decided: Notify,
}

impl PartialEq for Waiter {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Waiter {
    fn decide(&self, is_granted: bool) {
        self.granted.get_or_init(|| is_granted);
        self.decided.notify();
    }
}

/// A slot, or a place in the queue for one. Dropping it gives up either.
pub(crate) struct Slot<'a> {
    slots: &'a Slots,
    flow: Flow,
    /// `None` if the slot was free.
    waiter: Option<Arc<Waiter>>,
}

impl Slots {
    pub(super) fn new(limits: QueueLimits) -> Self {
        Self(Mutex::new(FairQueue::new(limits)))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, FairQueue<Arc<Waiter>>> {
        self.0.lock()
    }

    /// Takes a free slot without queueing.
    pub(super) fn try_take(&self, flow: Flow) -> Option<Slot<'_>> {
        let is_free = self.lock().try_start(flow);
        is_free.then(|| Slot { slots: self, flow, waiter: None })
    }

    /// Takes a free slot, or else a place in the queue.
    pub(super) fn request(&self, flow: Flow, weight: usize) -> Slot<'_> {
        let mut queue = self.lock();
        let waiter = (!queue.try_start(flow)).then(Arc::<Waiter>::default);
        if let Some(waiter) = &waiter {
            for dropped in queue.enqueue(flow, Arc::clone(waiter), weight) {
                dropped.decide(false);
            }
        }
        Slot { slots: self, flow, waiter }
    }
}

impl Slot<'_> {
    pub(super) fn was_queued(&self) -> bool {
        self.waiter.is_some()
    }

    /// Waits for the slot; `false` if the request was dropped from a full queue.
    pub(super) async fn granted(&self) -> bool {
        let Some(waiter) = &self.waiter else { return true };
        waiter.decided.notified().await;
        waiter.granted.get() == Some(&true)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut queue = self.slots.lock();
        if let Some(waiter) = &self.waiter {
            match waiter.granted.get() {
                None => return queue.withdraw(self.flow, waiter),
                Some(false) => return,
                Some(true) => {}
            }
        }
        if let Some(next) = queue.finish(self.flow) {
            next.decide(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_request_that_is_cancelled_at_any_stage_leaks_nothing() {
        let slots = Slots::new(QueueLimits { slots: 1, flow_slots: 1, weight: 3, flow_weight: 3 });
        let [running, waiting, unaware, last, dropped] =
            [(); 5].map(|()| slots.request(Flow::User(1), 1));
        assert!(!running.was_queued() && slots.try_take(Flow::User(2)).is_none());
        assert_eq!(dropped.granted().now_or_never(), Some(false));
        drop((dropped, waiting, running));
        assert_eq!(last.granted().now_or_never(), None);
        drop(unaware);
        assert_eq!(last.granted().now_or_never(), Some(true));
        drop(last);
        let queue = slots.lock();
        assert_eq!((queue.active(), queue.waiting()), (0, 0));
    }
}
