//! Keeps users and groups that vanish from the name service, for the sake of running jobs.
//!
//! With sssd or nslcd stopped, NSS answers "no such entry", exactly as for a deleted one. So an
//! entry stays in use until it has been missing for [`MISSING_MAX`], or its name or ID is reassigned.

use std::fmt::Debug;
use std::io;

use flurm_base::Span;
use flurm_rt::{Clock, Env};

use crate::lookup::cache::Cache;

/// Age from which an entry is looked up again on use.
pub(super) const TTL: Span = Span::secs(60);
/// The longest outage that is bridged, and so how long a deleted entry lingers.
const MISSING_MAX: Span = Span::secs(24 * 3600);

/// The result of one lookup.
pub(super) struct Reading<V> {
    /// The answer of the name service.
    pub(super) found: Option<V>,
    /// The value to use instead, if the answer lacks something that an outage would explain.
    pub(super) in_outage: Option<V>,
}

/// An entry that has been found at least once.
#[derive(Clone)]
struct Known<V> {
    /// `None` once it counts as deleted.
    value: Option<V>,
    /// Monotonic time of the first of the latest run of lookups that suggested an outage.
    missing_since: Option<Span>,
}

impl<V> Known<V> {
    fn after(reading: Reading<V>, missing_since: Option<Span>, now: Span) -> Self {
        let since = missing_since.unwrap_or(now);
        match reading.in_outage.filter(|_| now < since + MISSING_MAX) {
            Some(kept) => Self { value: Some(kept), missing_since: Some(since) },
            None => Self { value: reading.found, missing_since: None },
        }
    }
}

/// A [`Cache`] of one NSS map. Clones share it.
#[derive(Clone)]
pub(super) struct Retained<K, V> {
    /// Names the kind of key in the log.
    kind: &'static str,
    cache: Cache<K, Known<V>>,
}

impl<K: Ord + Clone + Debug + Send + Sync + 'static, V: Clone + Send + 'static> Retained<K, V> {
    pub(super) fn new(kind: &'static str) -> Self {
        Self { kind, cache: Cache::new(TTL) }
    }

    /// Like [`Cache::get`]. `read` also receives the value in use.
    pub(super) async fn get<E: Env, F>(
        &self,
        env: &E,
        key: K,
        read: fn(E, K, Option<V>) -> F,
    ) -> io::Result<Option<V>>
    where
        F: Future<Output = io::Result<Reading<V>>> + Send + 'static,
    {
        let look_up = |env: E, key: K| {
            let Self { kind, cache } = self.clone();
            async move {
                let last = cache.last(&key);
                let (was_known, since) =
                    (last.is_some(), last.as_ref().and_then(|last| last.missing_since));
                let reading = read(env.clone(), key.clone(), last.and_then(|it| it.value)).await?;
                let known = Known::after(reading, since, env.clock().monotonic());
                if since.is_none() && known.missing_since.is_some() {
                    tracing::warn!(
                        "the name service has lost entries for {kind} {key:?} and may be down; \
                         keeping the last answer for up to {} hours",
                        MISSING_MAX.as_secs() / 3600
                    );
                }
                Ok(Some(known).filter(|known| was_known || known.value.is_some()))
            }
        };
        Ok(self.cache.get(env, key, look_up).await?.and_then(|known| known.value))
    }

    /// Makes the next use of every key look it up again.
    pub(super) fn expire_all(&self) {
        self.cache.expire_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_entry_is_kept_for_a_limited_time_from_its_first_miss() {
        let missing = || Reading { found: None, in_outage: Some(7) };
        let first = Known::after(missing(), None, Span(5));
        let last = Known::after(missing(), first.missing_since, MISSING_MAX + Span(4));
        assert_eq!((last.value, last.missing_since), (Some(7), Some(Span(5))));
        assert_eq!(Known::after(missing(), last.missing_since, MISSING_MAX + Span(5)).value, None);
        let back = Reading { found: Some(8), in_outage: None };
        let back = Known::after(back, first.missing_since, Span(6));
        assert_eq!((back.value, back.missing_since), (Some(8), None));
    }
}
