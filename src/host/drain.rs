//! Counts work in progress, and keeps new work out while a daemon stops or hands over.

use std::future::poll_fn;
use std::io;
use std::sync::{Arc, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_rt::{AsyncRuntime, Env, Listener, Net, Peer, Select2};

/// A gate with a count of those who have passed it. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Drain(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    is_closed: bool,
    active: usize,
    waiting: Vec<Waker>,
}

/// Work in progress, until it is dropped.
pub(crate) struct Active(Drain);

impl Drain {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    fn wake(mut state: MutexGuard<'_, State>) {
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        waiting.into_iter().for_each(Waker::wake);
    }

    async fn until(&self, condition: impl Fn(&State) -> bool) {
        poll_fn(|context| {
            let mut state = self.lock();
            if condition(&state) {
                return Poll::Ready(());
            }
            if !state.waiting.iter().any(|known| known.will_wake(context.waker())) {
                state.waiting.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }

    /// Counts work, even if the gate is closed.
    pub(crate) fn enter(&self) -> Active {
        self.lock().active += 1;
        Active(self.clone())
    }

    /// Counts work unless the gate is closed.
    pub(crate) fn try_enter(&self) -> Option<Active> {
        let active = self.enter();
        (!self.is_closed()).then_some(active)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    pub(crate) fn set_closed(&self, is_closed: bool) {
        let mut state = self.lock();
        state.is_closed = is_closed;
        Self::wake(state);
    }

    pub(crate) async fn opened(&self) {
        self.until(|state| !state.is_closed).await;
    }

    /// Waits until no work is in progress; `false` if some still is after `limit`.
    pub(crate) async fn idle_within<E: Env>(&self, limit: Duration) -> bool {
        E::Rt::timeout(limit, self.until(|state| state.active == 0)).await.is_ok()
    }

    /// Waits for a connection; `None` once the gate is closed.
    pub(crate) async fn accept<E: Env>(
        &self,
        listener: &mut <E::Net as Net>::Listener,
    ) -> Option<io::Result<(<E::Net as Net>::Stream, Peer)>> {
        if self.is_closed() {
            return None;
        }
        match E::Rt::select2(self.until(|state| state.is_closed), listener.accept()).await {
            Select2::First(()) => None,
            Select2::Second(accepted) => Some(accepted),
        }
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.active -= 1;
        if state.active == 0 {
            Drain::wake(state);
        }
    }
}

#[cfg(test)]
mod tests {
    use flurm_rt_tokio::Tokio;

    use super::*;

    #[tokio::test]
    async fn a_closed_gate_admits_nothing_and_waits_for_what_is_inside() {
        let drain = Drain::default();
        let inside = drain.try_enter().unwrap();
        drain.set_closed(true);
        assert!(drain.try_enter().is_none());
        assert!(!drain.idle_within::<Tokio>(Duration::from_millis(1)).await);
        let waiting = drain.idle_within::<Tokio>(Duration::from_secs(60));
        assert!(tokio::join!(waiting, async { drop(inside) }).0);
    }
}
