//! Replay detection for requests to a node daemon.
//!
//! Daemons on one machine share a munged, which reports a forwarded message as replayed when the
//! second daemon decodes it. Each daemon therefore keeps its own cache, for as long as munge would
//! accept the credential.

use std::collections::BTreeMap;

use flurm_base::{RequestKey, Span, Time};

/// munge's credential lifetime plus the clock skew that it tolerates.
const RETENTION: Span = Span::secs(2 * 300);
/// Cache capacity; the oldest entry is evicted.
const KEYS_MAX: usize = 65_536;

/// Recently accepted requests.
#[derive(Clone, Debug, Default)]
pub struct ReplayCache {
    at: BTreeMap<RequestKey, Time>,
    order: std::collections::VecDeque<(Time, RequestKey)>,
}

impl ReplayCache {
    /// Records a request; returns `false` if it is a replay.
    pub fn note(&mut self, now: Time, key: RequestKey) -> bool {
        while let Some((at, oldest)) = self.order.front().copied() {
            if now.since(at) <= RETENTION && self.order.len() < KEYS_MAX {
                break;
            }
            self.order.pop_front();
            self.at.remove(&oldest);
        }
        if self.at.contains_key(&key) {
            return false;
        }
        self.at.insert(key, now);
        self.order.push_back((now, key));
        assert!(self.order.len() <= KEYS_MAX, "replay cache exceeds its capacity");
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u32) -> RequestKey {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&number.to_be_bytes());
        RequestKey(bytes)
    }

    #[test]
    fn a_request_is_taken_once_until_munge_itself_would_refuse_it() {
        let mut seen = ReplayCache::default();
        let at = Time::from_secs;
        assert!(seen.note(at(1_000), key(1)));
        assert!(!seen.note(at(1_001), key(1)));
        assert!(seen.note(at(1_002), key(2)));
        assert!(!seen.note(at(1_600), key(1)));
        assert!(seen.note(at(1_601), key(1)));
    }

    #[test]
    fn the_cache_is_bounded() {
        let mut seen = ReplayCache::default();
        let now = Time::from_secs(5);
        for number in 0..70_000 {
            assert!(seen.note(now, key(number)));
        }
        assert!(seen.note(now, key(0)), "the oldest was evicted");
        assert!(!seen.note(now, key(69_999)));
    }
}
