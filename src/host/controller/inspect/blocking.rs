//! Lets the thread of a query wait. It has no runtime, so a task keeps its timer.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use flurm_base::Span;
use flurm_base::panics::{Panic, contain};
use flurm_rt::{AsyncRuntime, Env, Select2};

use crate::notify::Notify;

/// The timer of one thread.
#[derive(Default)]
pub(super) struct Timer {
    micros: AtomicU64,
    set: Notify,
    expired: Notify,
}

impl Timer {
    pub(super) async fn sleep(&self, span: Span) {
        self.micros.store(span.0, Ordering::Release);
        self.set.notify();
        self.expired.notified().await;
    }

    async fn serve<E: Env>(&self) {
        loop {
            self.set.notified().await;
            E::Rt::sleep(Span(self.micros.load(Ordering::Acquire)).duration()).await;
            self.expired.notify();
        }
    }
}

/// Runs `work` on a thread of its own, to its end even if this future is dropped.
pub(super) async fn run<E: Env, T: Send + 'static>(
    work: impl FnOnce(&Timer) -> T + Send + 'static,
) -> Result<T, Panic> {
    let task = E::Rt::spawn(async move {
        let timer = Arc::new(Timer::default());
        let shared = Arc::clone(&timer);
        let thread = E::Rt::spawn_blocking(move || contain(|| work(&shared)));
        match E::Rt::select2(Box::pin(thread), Box::pin(timer.serve::<E>())).await {
            Select2::First(result) => result.unwrap_or_else(|error| Err(Panic(error.to_string()))),
            Select2::Second(()) => unreachable!("the timer is served until the thread ends"),
        }
    });
    task.await.unwrap_or_else(|error| Err(Panic(error.to_string())))
}

/// Parks the thread until the future is ready.
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (mut future, waker) = (pin!(future), Waker::from(Arc::new(Unpark(thread::current()))));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}
