//! Sends requests to many peers through a sliding window.
//!
//! A request that is slow to be answered leaves the window and goes on in the background, so hung
//! peers hardly delay the others.

use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env};
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;

/// Time after which a request leaves the window.
const SLOW_AFTER: Duration = Duration::from_millis(250);
/// Maximum number of slow requests, as a multiple of the window's width. Each holds a socket.
const SLOW_PER_SLOT: usize = 16;

/// Runs `request` for each item, `width` at a time, and returns the results as they arrived.
pub(crate) async fn fan_out<E: Env, T, F>(
    width: usize,
    items: Vec<T>,
    request: impl Fn(T) -> F,
) -> Vec<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let mut results = Vec::with_capacity(items.len());
    let mut items = items.into_iter();
    let (mut window, mut slow) = (FuturesUnordered::new(), FuturesUnordered::new());
    loop {
        while window.len() < width && slow.len() < width * SLOW_PER_SLOT {
            let Some(item) = items.next() else { break };
            let mut task = Box::pin(E::Rt::spawn(request(item)));
            window.push(async move {
                let in_time = E::Rt::timeout(SLOW_AFTER, &mut task).await.ok();
                in_time.ok_or(task)
            });
        }
        let ended = match (window.is_empty(), slow.is_empty()) {
            (true, true) => return results,
            (false, true) => window.next().await,
            (true, false) => slow.next().await.map(Ok),
            (false, false) => match select(window.next(), slow.next()).await {
                Either::Left((ended, _)) => ended,
                Either::Right((ended, _)) => ended.map(Ok),
            },
        };
        match ended {
            Some(Ok(result)) => results.extend(result.ok()),
            Some(Err(task)) => slow.push(task),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flurm_rt_tokio::Tokio;

    use super::*;
    use crate::notify::Notify;

    #[tokio::test]
    async fn hung_requests_do_not_hold_up_later_ones() {
        const HUNG: usize = 4;
        let notifiers: Arc<Vec<Notify>> = Arc::new((0..HUNG).map(|_| Notify::default()).collect());
        // The first requests fill the window twice and end only after the last one has run.
        let request = |at: usize| {
            let notifiers = notifiers.clone();
            async move {
                match notifiers.get(at) {
                    Some(wake) => wake.notified().await,
                    None => notifiers.iter().for_each(Notify::notify),
                }
                at
            }
        };
        let all = fan_out::<Tokio, _, _>(HUNG / 2, (0..=HUNG).collect(), request);
        let mut results = tokio::time::timeout(Duration::from_secs(60), all).await.unwrap();
        results.sort_unstable();
        assert_eq!(results, [0, 1, 2, 3, 4]);
    }
}
