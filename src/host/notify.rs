//! A wake-up notification for a single waiting task.
//!
//! Pending notifications coalesce. It is runtime-independent, so signal handling, other tasks and
//! the simulator can all use it.

use std::sync::{Arc, MutexGuard};
use std::task::{Poll, Waker};

use flurm_base::sync::Mutex;

/// Wakes a task, for example to reload its configuration. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Notify {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    pending: bool,
    listener: Option<Waker>,
}

impl Notify {
    /// Sends a notification without waiting.
    pub fn notify(&self) {
        let listener = {
            let mut state = self.lock();
            state.pending = true;
            state.listener.take()
        };
        if let Some(listener) = listener {
            listener.wake();
        }
    }

    /// Waits for a notification and consumes it. Only the most recent waiter is woken.
    pub async fn notified(&self) {
        std::future::poll_fn(|context| {
            let mut state = self.lock();
            if std::mem::take(&mut state.pending) {
                return Poll::Ready(());
            }
            state.listener = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// Compares by identity.
impl PartialEq for Notify {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.state, &other.state)
    }
}

impl Eq for Notify {}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake};

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn notifications_coalesce_and_are_never_lost() {
        let notify = Notify::default();
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(woken.clone());
        let mut context = Context::from_waker(&waker);
        notify.notify();
        notify.clone().notify();
        assert!(pin!(notify.notified()).poll(&mut context).is_ready());
        let mut listening = pin!(notify.notified());
        assert!(listening.as_mut().poll(&mut context).is_pending());
        notify.notify();
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        assert!(listening.poll(&mut context).is_ready());
    }
}
