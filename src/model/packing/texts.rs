//! The stored texts of packed batches.

use std::borrow::Cow;
use std::sync::Arc;

use flurm_base::kangaroo_twelve;
use flurm_base::spill::{SpillStore, SpilledText};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::cluster::data::Totals;

/// Texts stay in memory while all of them together are smaller, so small queues cause no I/O.
pub(super) const RESIDENT_BYTES_MAX: u64 = 16 << 20;

/// The first 128 bits of a text's KT128 digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TextId(pub(super) [u8; 16]);

/// Identifies a stored text. Each user has separate texts, so neither a reply, a size nor a hash
/// collision tells anything about another user's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TextKey {
    pub(crate) uid: u32,
    pub(super) id: TextId,
}

impl TextKey {
    pub(super) fn of(uid: u32, text: &str) -> Self {
        let digest = kangaroo_twelve(text.as_bytes(), b"");
        Self { uid, id: TextId(*digest.first_chunk().expect("a digest has 32 bytes")) }
    }
}

#[derive(Clone, Debug)]
enum Location {
    Memory(Arc<str>),
    Spilled(Arc<dyn SpilledText>),
}

/// A stored script, environment or delta.
#[derive(Clone, Debug)]
pub(crate) struct Text {
    location: Location,
    length: usize,
    /// Number of references from distinct batches.
    references: u64,
}

impl Text {
    pub(crate) fn read(&self) -> Cow<'_, str> {
        match &self.location {
            Location::Memory(text) => Cow::Borrowed(text),
            Location::Spilled(text) => Cow::Owned(text.read()),
        }
    }

    pub(super) fn length(&self) -> usize {
        self.length
    }
}

/// Reference-counted texts. The reference counts are derived from the jobs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Texts {
    entries: OrdMap<TextKey, Text>,
    totals: Totals,
    store: Option<Arc<dyn SpillStore>>,
}

impl Texts {
    pub(crate) fn spill_to(&mut self, store: Arc<dyn SpillStore>) {
        self.store = Some(store);
    }

    pub(crate) fn store(&self) -> Option<Arc<dyn SpillStore>> {
        self.store.clone()
    }

    pub(crate) fn totals(&self) -> &Totals {
        &self.totals
    }

    pub(crate) fn entries(&self) -> &OrdMap<TextKey, Text> {
        &self.entries
    }

    pub(super) fn contains(&self, key: &TextKey) -> bool {
        self.entries.contains_key(key)
    }

    pub(super) fn get(&self, key: &TextKey) -> Option<&Text> {
        self.entries.get(key)
    }

    /// Stores a text if it is new, without a reference.
    pub(super) fn insert(&mut self, uid: u32, text: &str) -> TextKey {
        let key = TextKey::of(uid, text);
        self.insert_as(key, text);
        key
    }

    /// Like [`Self::insert`], for a text whose key is known.
    pub(crate) fn insert_as(&mut self, key: TextKey, text: &str) {
        if self.contains(&key) {
            return;
        }
        self.totals.count(key.uid, text.len() as u64, true);
        let store = self.store.as_ref().filter(|_| self.totals.all() > RESIDENT_BYTES_MAX);
        let spilled = store.and_then(|store| store.spill(text));
        let location = spilled.map_or_else(|| Location::Memory(text.into()), Location::Spilled);
        self.entries.insert(key, Text { location, length: text.len(), references: 0 });
    }

    /// Adds a reference. A key from another cluster's batch is ignored.
    pub(crate) fn acquire(&mut self, key: &TextKey) {
        if let Some(text) = self.entries.get_mut(key) {
            text.references += 1;
        }
    }

    /// Removes a reference, and the text with its last one.
    pub(crate) fn release(&mut self, key: &TextKey) {
        let Some(text) = self.entries.get_mut(key) else { return };
        text.references = text.references.saturating_sub(1);
        if text.references == 0 || flurm_base::planted::is("model_frees_a_shared_text") {
            self.totals.count(key.uid, text.length as u64, false);
            self.entries.remove(key);
        }
    }

    /// Whether exactly the texts of `references` are stored, with the right counts.
    pub(crate) fn matches(&self, references: impl Iterator<Item = TextKey>) -> bool {
        let (mut counts, mut totals) = (OrdMap::<TextKey, u64>::new(), Totals::default());
        references.for_each(|key| *counts.entry(key).or_default() += 1);
        self.entries.iter().for_each(|(key, text)| totals.count(key.uid, text.length as u64, true));
        let stored = self.entries.iter().map(|(key, text)| (*key, text.references));
        totals == self.totals && stored.eq(counts)
    }
}
