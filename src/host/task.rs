//! Detached tasks.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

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
