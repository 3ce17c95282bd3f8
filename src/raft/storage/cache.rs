//! The entries of the log that are in memory.
//!
//! An entry stays until it is applied and no longer among the most recent. Only its ID and size are
//! kept after that; a member that lags so far gets it from the disk.

use std::collections::VecDeque;
use std::ops::Range;

use flurm_base::knob::Knob;

use crate::types::{Entry, LogId, Payload};

/// Applied entries are evicted while the cache is larger than this.
static CACHE_BYTES: Knob<u64> = Knob::new("raft.cache.bytes", 4 << 20, 1 << 10, 4 << 20);

/// Size of an entry's command.
fn size(entry: &Entry) -> u64 {
    match &entry.payload {
        Payload::Normal(command) => command.bytes().len() as u64,
        Payload::Blank | Payload::Membership(_) => 0,
    }
}

/// Memory that a cached entry occupies.
fn weight(entry: &Entry) -> u64 {
    size(entry) + size_of::<Entry>() as u64
}

/// The log after its purged part: evicted entries, then cached ones.
pub(crate) struct Cache {
    purged: Option<LogId>,
    /// IDs and command sizes.
    evicted: VecDeque<(LogId, u64)>,
    entries: VecDeque<Entry>,
    /// Total weight of `entries`.
    bytes: u64,
}

/// The number of items before `index`, in a list of `len` items that starts at index `first`.
fn position(index: u64, first: u64, len: usize) -> usize {
    usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX).min(len)
}

impl Cache {
    /// Holds `entries`, which follow `purged`.
    pub(crate) fn new(purged: Option<LogId>, entries: VecDeque<Entry>) -> Self {
        Self { purged, evicted: VecDeque::new(), bytes: entries.iter().map(weight).sum(), entries }
    }

    pub(crate) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// The indexes of the evicted entries. It starts at the first index of the log.
    pub(crate) fn evicted(&self) -> Range<u64> {
        let first = self.purged.map_or(0, |id| id.index + 1);
        first..first + self.evicted.len() as u64
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        let cached = self.entries.back().map(|entry| entry.log_id);
        cached.or(self.evicted.back().map(|(id, _)| *id)).or(self.purged)
    }

    /// The numbers of evicted and of cached entries before `index`.
    fn before(&self, index: u64) -> (usize, usize) {
        let Range { start, end } = self.evicted();
        (position(index, start, self.evicted.len()), position(index, end, self.entries.len()))
    }

    /// Whether `id` is in the log, or is the last purged entry.
    pub(crate) fn holds(&self, id: LogId) -> bool {
        let (evicted, cached) = self.before(id.index);
        self.purged == Some(id)
            || self.evicted.get(evicted).is_some_and(|(held, _)| *held == id)
            || self.entries.get(cached).is_some_and(|entry| entry.log_id == id)
    }

    /// Returns the cached entries in `range`, until their commands reach `bytes_max`.
    pub(crate) fn get(&self, range: Range<u64>, bytes_max: u64) -> Vec<Entry> {
        let (start, end) = (self.before(range.start).1, self.before(range.end).1);
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let before = bytes;
            bytes += size(entry);
            before < bytes_max
        };
        self.entries.range(start..end.max(start)).take_while(fits).cloned().collect()
    }

    pub(crate) fn push(&mut self, entry: Entry) {
        self.bytes += weight(&entry);
        self.entries.push_back(entry);
    }

    /// Evicts entries up to `applied` until the cache fits its limit.
    pub(crate) fn evict(&mut self, applied: u64) {
        while CACHE_BYTES.get() < self.bytes
            && let Some(entry) = self.entries.pop_front_if(|entry| entry.log_id.index <= applied)
        {
            self.bytes -= weight(&entry);
            self.evicted.push_back((entry.log_id, size(&entry)));
        }
        // After a restart it held the whole log.
        if 8 * self.entries.len().max(1024) < self.entries.capacity() {
            self.entries.shrink_to_fit();
        }
    }

    /// Removes the entries from `index` on, and returns whether there were any.
    pub(crate) fn truncate(&mut self, index: u64) -> bool {
        let (last, (evicted, cached)) = (self.last(), self.before(index));
        self.evicted.truncate(evicted);
        self.bytes -= self.entries.drain(cached..).map(|entry| weight(&entry)).sum::<u64>();
        self.last() != last
    }

    /// Removes the entries up to `upto`.
    pub(crate) fn purge(&mut self, upto: LogId) {
        let (evicted, cached) = self.before(upto.index + 1);
        self.evicted.drain(..evicted);
        self.bytes -= self.entries.drain(..cached).map(|entry| weight(&entry)).sum::<u64>();
        self.purged = Some(upto);
    }

    /// The last entry to purge so that at most `count` entries and `bytes` of commands remain up to
    /// the index `snapshot`; `None` if no more remain already.
    pub(crate) fn purge_point(&self, snapshot: u64, count: u64, bytes: u64) -> Option<u64> {
        let (evicted, cached) = self.before(snapshot + 1);
        let cached = self.entries.range(..cached).map(|entry| (entry.log_id, size(entry)));
        let mut held = 0;
        let is_excess = |(id, size): &(LogId, u64)| {
            held += size;
            bytes < held || count <= snapshot - id.index
        };
        let mut covered = self.evicted.range(..evicted).copied().chain(cached).rev();
        covered.find(is_excess).map(|(id, _)| id.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Blob;
    use crate::storage::stored::StoredLogId;
    use crate::types::Command;

    const MB: usize = 1 << 20;

    fn id(index: u64) -> LogId {
        StoredLogId { term: 1, index }.into()
    }

    /// Ten entries of one megabyte.
    fn filled() -> Cache {
        let payload = Payload::Normal(Command(Blob(vec![0; MB].into())));
        let entry = |index| Entry { log_id: id(index), payload: payload.clone() };
        Cache::new(None, (0..10).map(entry).collect())
    }

    #[test]
    fn only_applied_entries_beyond_the_limit_are_evicted() {
        let mut cache = filled();
        cache.evict(1);
        assert_eq!(cache.evicted(), 0..2);
        cache.evict(9);
        assert_eq!(cache.evicted(), 0..7);
        assert!((0..10).all(|index| cache.holds(id(index))) && !cache.holds(id(10)));
        let indexes: Vec<u64> =
            cache.get(7..20, 2 << 20).iter().map(|it| it.log_id.index).collect();
        assert_eq!(indexes, [7, 8]);
    }

    #[test]
    fn purging_and_truncation_cover_evicted_entries() {
        let mut cache = filled();
        cache.evict(9);
        assert_eq!(cache.purge_point(8, 100, 5 << 20), Some(3));
        assert_eq!(cache.purge_point(8, 1, u64::MAX), Some(7));
        cache.purge(id(3));
        assert_eq!((cache.evicted(), cache.last()), (4..7, Some(id(9))));
        assert!(cache.truncate(6) && !cache.truncate(6));
        assert_eq!((cache.evicted(), cache.last(), cache.bytes), (4..6, Some(id(5)), 0));
    }
}
