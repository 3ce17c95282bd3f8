//! Detached tasks, and the containment of their panics.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use flurm_base::panics::{Panic, contain};
use flurm_rt::{AsyncRuntime, Env, Listener, Net, Peer};

/// Spawns a task that runs until it finishes or the process exits.
pub(crate) fn detach<E: Env>(task: impl Future<Output = ()> + Send + 'static) {
    drop(E::Rt::spawn(task));
}

/// Serves each connection in its own task until the listener fails. Connections beyond `most`
/// concurrent ones are dropped.
pub(crate) async fn serve_each<E: Env, S: Future<Output = ()> + Send + 'static>(
    most: usize,
    mut listener: <E::Net as Net>::Listener,
    serve: impl Fn(<E::Net as Net>::Stream, Peer) -> S,
) {
    let served = Arc::new(AtomicUsize::new(0));
    while let Ok((stream, peer)) = listener.accept().await {
        if served.load(Ordering::Relaxed) >= most {
            continue;
        }
        served.fetch_add(1, Ordering::Relaxed);
        let (session, served) = (serve(stream, peer), served.clone());
        detach::<E>(async move {
            session.await;
            served.fetch_sub(1, Ordering::Relaxed);
        });
    }
}

/// Like [`contain`] for a future. Other tasks that run between its polls are not contained.
pub(crate) async fn contain_future<T>(work: impl Future<Output = T>) -> Result<T, Panic> {
    let mut work = pin!(work);
    let poll = |context: &mut Context<'_>| match contain(|| work.as_mut().poll(context)) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    };
    poll_fn(poll).await
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use flurm_base::panics::is_contained;

    use super::*;

    #[test]
    fn a_future_is_contained_only_while_it_is_polled() {
        let mut polls = 0;
        let work = poll_fn(|_| {
            polls += 1;
            assert!(polls < 2, "second poll");
            Poll::<()>::Pending
        });
        let mut work = pin!(contain_future(work));
        let mut context = Context::from_waker(Waker::noop());
        assert_eq!(work.as_mut().poll(&mut context), Poll::Pending);
        assert!(!is_contained());
        assert_eq!(work.poll(&mut context), Poll::Ready(Err(Panic("second poll".into()))));
    }
}
