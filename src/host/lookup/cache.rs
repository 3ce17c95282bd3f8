//! A cache in front of a name service that may be slow, failing or hung.
//!
//! A lookup runs in its own task, at most once per key at a time, so it can outlast its callers.
//! Callers wait for a bounded time, measured from the start of the lookup. If it fails or takes
//! longer, they get the last answer, however old.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_rt::{AsyncRuntime, Clock, Env};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};

/// How long callers wait for the first answer for a key.
const FIRST_WAIT: Span = Span::secs(3);
/// How long callers wait for a key that has an expired answer, or whose last lookup failed.
const REFRESH_WAIT: Span = Span::millis(250);
/// How long a failure, or the answer that there is no such entry, is reused.
const NEGATIVE_TTL: Span = Span::secs(1);
/// Maximum number of concurrent lookups. Each occupies a thread until the service answers.
const RUNNING_MAX: usize = 32;
/// Interval between tries to start a lookup while [`RUNNING_MAX`] are running.
const SLOT_PAUSE: Duration = Duration::from_millis(5);
/// Maximum number of keys. Beyond it, those without an answer are dropped first.
const ENTRIES_MAX: usize = 1 << 17;

struct Entry<V> {
    /// The last answer; `Some(None)` if the service knows no such entry.
    answer: Option<Option<V>>,
    /// The error of the last lookup, if it failed.
    error: Option<(io::ErrorKind, String)>,
    /// Monotonic time from which a new lookup is due.
    expires: Span,
}

struct Running {
    started: Span,
    done: Shared<BoxFuture<'static, ()>>,
}

struct State<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    running: BTreeMap<K, Running>,
}

/// Answers by key. Clones share them.
#[derive(Clone)]
pub(super) struct Cache<K, V> {
    ttl: Span,
    state: Arc<Mutex<State<K, V>>>,
}

/// The caller's next action after checking the cache.
enum Next {
    /// Returns what is cached.
    Return,
    /// Waits at most this long for the running lookup.
    Wait(Shared<BoxFuture<'static, ()>>, Span),
    /// Waits until a lookup can be started.
    Queue,
}

/// Removes a key from [`State::running`] when its task ends, or is dropped with its runtime.
struct Slot<K: Ord, V>(Arc<Mutex<State<K, V>>>, K);

impl<K: Ord, V> Drop for Slot<K, V> {
    fn drop(&mut self) {
        let _ended = self.0.lock().running.remove(&self.1);
    }
}

impl<K: Ord + Clone + Send + Sync + 'static, V: Clone + Send + 'static> Cache<K, V> {
    /// Creates a cache whose answers are refreshed on use after `ttl`.
    pub(super) fn new(ttl: Span) -> Self {
        let state = State { entries: BTreeMap::new(), running: BTreeMap::new() };
        Self { ttl, state: Arc::new(Mutex::new(state)) }
    }

    /// Returns the answer for `key`, calling `look_up` unless a fresh one is cached.
    ///
    /// # Errors
    /// The lookup failed or timed out, and there is no earlier answer.
    pub(super) async fn get<E: Env, F>(
        &self,
        env: &E,
        key: K,
        look_up: impl Fn(E, K) -> F + Send + Sync,
    ) -> io::Result<Option<V>>
    where
        F: Future<Output = io::Result<Option<V>>> + Send + 'static,
    {
        let called = env.clock().monotonic();
        loop {
            match self.next(env, &key, called, &look_up) {
                Next::Return => break,
                Next::Queue => E::Rt::sleep(SLOT_PAUSE).await,
                Next::Wait(done, wait) => {
                    let _in_time = E::Rt::timeout(wait.duration(), done).await;
                    break;
                }
            }
        }
        match self.state.lock().entries.get(&key) {
            Some(Entry { answer: Some(answer), .. }) => Ok(answer.clone()),
            Some(Entry { error: Some((kind, text)), .. }) => {
                Err(io::Error::new(*kind, text.clone()))
            }
            _ => Err(io::Error::new(io::ErrorKind::TimedOut, "the name service does not answer")),
        }
    }

    /// Decides how a caller proceeds, and starts a lookup if one is due.
    fn next<E: Env, F>(&self, env: &E, key: &K, called: Span, look_up: impl Fn(E, K) -> F) -> Next
    where
        F: Future<Output = io::Result<Option<V>>> + Send + 'static,
    {
        let now = env.clock().monotonic();
        let mut state = self.state.lock();
        let wait = match state.entries.get(key) {
            Some(entry) if now < entry.expires => return Next::Return,
            Some(_) => REFRESH_WAIT,
            None => FIRST_WAIT,
        };
        if !state.running.contains_key(key) && state.running.len() < RUNNING_MAX {
            let slot = Slot(self.state.clone(), key.clone());
            let (lookup, env, ttl) = (look_up(env.clone(), key.clone()), env.clone(), self.ttl);
            // A runtime that is shutting down drops a task inside `spawn`, which would take the
            // lock again, so the task is spawned by the first waiter.
            let done = async move {
                let task = E::Rt::spawn(async move {
                    let result = lookup.await;
                    slot.0.lock().store(&slot.1, result, env.clock().monotonic(), ttl);
                    drop(slot);
                });
                let _ended = task.await;
            };
            state
                .running
                .insert(key.clone(), Running { started: now, done: done.boxed().shared() });
        }
        if let Some(running) = state.running.get(key) {
            let left = running.started + wait - now;
            return if left == Span(0) {
                Next::Return
            } else {
                Next::Wait(running.done.clone(), left)
            };
        }
        let is_hung = state.running.values().all(|running| running.started + FIRST_WAIT <= now);
        if is_hung || called + wait <= now { Next::Return } else { Next::Queue }
    }

    /// Returns the last answer for `key`, however old, without a lookup.
    pub(super) fn last(&self, key: &K) -> Option<V> {
        self.state.lock().entries.get(key)?.answer.clone()?
    }

    /// Makes the next use of `key` look it up again.
    pub(super) fn expire(&self, key: &K) {
        if let Some(entry) = self.state.lock().entries.get_mut(key) {
            entry.expires = Span(0);
        }
    }

    /// Makes the next use of every key look it up again.
    pub(super) fn expire_all(&self) {
        self.state.lock().entries.values_mut().for_each(|entry| entry.expires = Span(0));
    }
}

impl<K: Ord + Clone, V> State<K, V> {
    fn store(&mut self, key: &K, result: io::Result<Option<V>>, now: Span, ttl: Span) {
        let earlier = self.entries.remove(key).and_then(|entry| entry.answer);
        if ENTRIES_MAX <= self.entries.len() {
            self.entries.retain(|_, entry| matches!(entry.answer, Some(Some(_))));
            while ENTRIES_MAX / 2 < self.entries.len() {
                self.entries.pop_first();
            }
        }
        let expires = now + if matches!(result, Ok(Some(_))) { ttl } else { NEGATIVE_TTL };
        let entry = match result {
            Ok(answer) => Entry { answer: Some(answer), error: None, expires },
            Err(error) => {
                Entry { answer: earlier, error: Some((error.kind(), error.to_string())), expires }
            }
        };
        self.entries.insert(key.clone(), entry);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use flurm_rt_tokio::Tokio;
    use futures_util::future::join_all;

    use super::*;

    fn cache() -> Cache<usize, u32> {
        Cache::new(Span::secs(3600))
    }

    #[tokio::test]
    async fn concurrent_and_later_callers_share_one_lookup() {
        let (env, cache, calls) = (Tokio::new(), cache(), AtomicUsize::new(0));
        let look_up = |_, _| {
            calls.fetch_add(1, Ordering::Relaxed);
            async { Ok(Some(7)) }
        };
        let answers = join_all((0..100).map(|_| cache.get(&env, 1, look_up))).await;
        assert!(answers.into_iter().all(|answer| answer.unwrap() == Some(7)));
        assert_eq!(cache.get(&env, 1, look_up).await.unwrap(), Some(7));
        assert_eq!(calls.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn the_last_answer_outlasts_failures_and_hangs_but_not_a_change() {
        let (env, cache) = (Tokio::new(), cache());
        let fail = |_, _| async { Err(io::Error::other("down")) };
        assert_eq!(cache.get(&env, 1, fail).await.unwrap_err().to_string(), "down");
        for value in [None, Some(7), Some(8)] {
            cache.expire(&1);
            assert_eq!(cache.get(&env, 1, |_, _| async move { Ok(value) }).await.unwrap(), value);
        }
        cache.expire_all();
        assert_eq!(cache.get(&env, 1, fail).await.unwrap(), Some(8));
        cache.expire_all();
        assert_eq!(cache.get(&env, 1, |_, _| std::future::pending()).await.unwrap(), Some(8));
    }

    #[tokio::test]
    async fn a_hung_service_gets_a_bounded_number_of_lookups() {
        let (env, cache, calls) = (Tokio::new(), cache(), AtomicUsize::new(0));
        let hang = |_, _| {
            calls.fetch_add(1, Ordering::Relaxed);
            std::future::pending()
        };
        for answer in join_all((0..4 * RUNNING_MAX).map(|key| cache.get(&env, key, hang))).await {
            assert_eq!(answer.unwrap_err().kind(), io::ErrorKind::TimedOut);
        }
        assert_eq!(calls.load(Ordering::Relaxed), RUNNING_MAX);
        let at_once = cache.get(&env, 0, hang).now_or_never();
        assert!(at_once.expect("nobody waits for a hung lookup").is_err());
    }
}
