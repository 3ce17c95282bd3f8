//! Locates entries in the segments, so that they can be read back.

use std::collections::VecDeque;
use std::ops::Range;

use crate::storage::segment::{self, Bad, Record};
use crate::storage::stored::StoredEntry;

/// The place of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// Sequence number of its segment.
    pub(super) sequence: u64,
    pub(super) bytes: Range<u64>,
}

/// The groups that hold the current entries, in order. Each has the index of its first such entry,
/// and is valid up to that of the next.
#[derive(Default)]
pub(super) struct Index(VecDeque<(u64, Place)>);

/// Groups of one segment that hold consecutive entries.
pub(super) struct Span {
    /// From the start of the first group to the end of the last.
    pub(super) place: Place,
    offsets: Vec<u64>,
    entries: Range<u64>,
}

impl Index {
    /// Notes a record of the group at `place`. An entry replaces those from its index on.
    pub(super) fn note(&mut self, record: &Record, place: &Place) {
        let Record::Entry(entry) = record else { return };
        while self.0.back().is_some_and(|(first, _)| entry.id.index <= *first) {
            self.0.pop_back();
        }
        if self.0.back().is_none_or(|(_, last)| last != place) {
            self.0.push_back((entry.id.index, place.clone()));
        }
    }

    /// Forgets the groups of the oldest segment.
    pub(super) fn remove_segment(&mut self, sequence: u64) {
        self.0.drain(..self.0.partition_point(|(_, place)| place.sequence <= sequence));
    }

    /// Finds a prefix of `entries` within `bytes_max`, or else in one group. Returns `None` if the
    /// segment of the first has been removed.
    pub(super) fn find(&self, entries: Range<u64>, bytes_max: u64) -> Option<Span> {
        let at = self.0.partition_point(|(first, _)| *first <= entries.start).checked_sub(1)?;
        let place = self.0[at].1.clone();
        let mut span = Span { offsets: vec![place.bytes.start], place, entries };
        for (first, place) in self.0.range(at + 1..) {
            let fits = place.sequence == span.place.sequence
                && place.bytes.end - span.place.bytes.start <= bytes_max;
            if span.entries.end <= *first || !fits {
                span.entries.end = span.entries.end.min(*first);
                break;
            }
            span.offsets.push(place.bytes.start);
            span.place.bytes.end = place.bytes.end;
        }
        Some(span)
    }
}

impl Span {
    /// Verifies and decodes the bytes at [`Span::place`].
    pub(super) fn decode(&self, bytes: &[u8], salt: u64) -> Result<Vec<StoredEntry>, Bad> {
        let mut entries: Vec<StoredEntry> = Vec::new();
        for offset in &self.offsets {
            let start = usize::try_from(offset - self.place.bytes.start).unwrap_or(usize::MAX);
            let group = segment::group_at(bytes.get(start..).unwrap_or(&[]), salt, *offset)?;
            for record in group.records()? {
                let Record::Entry(entry) = record else { continue };
                entries.truncate(entries.partition_point(|kept| kept.id.index < entry.id.index));
                if self.entries.contains(&entry.id.index) {
                    entries.push(entry);
                }
            }
        }
        Ok(entries)
    }
}
