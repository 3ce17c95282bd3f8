//! An ordered map whose clones share their storage.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

/// Maximum number of entries in a chunk.
const CHUNK_MAX: usize = 256;

type Chunk<K, V> = Arc<Vec<Arc<(K, V)>>>;

/// A sorted list of non-empty chunks. A clone copies one pointer, and the first change after it
/// copies the list and one chunk: some hundred pointers for 100,000 entries.
#[derive(Clone, Debug)]
pub(super) struct Map<K, V>(Arc<Vec<Chunk<K, V>>>);

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    /// Returns the chunk and the position at which `key` is or belongs.
    fn locate<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let chunk = self.0.partition_point(|chunk| chunk[0].0.borrow() <= key).saturating_sub(1);
        let search = |chunk: &Chunk<K, V>| chunk.binary_search_by(|it| it.0.borrow().cmp(key));
        (chunk, self.0.get(chunk).map_or(Err(0), search))
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    pub(super) fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.locate(key);
        let entry = &self.0.get(chunk)?[at.ok()?];
        Some((&entry.0, &entry.1))
    }

    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.locate(key);
        let at = at.ok()?;
        let chunk = Arc::make_mut(&mut Arc::make_mut(&mut self.0)[chunk]);
        Some(&mut Arc::make_mut(&mut chunk[at]).1)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        let (nth, at) = self.locate(&key);
        let chunks = Arc::make_mut(&mut self.0);
        if chunks.is_empty() {
            chunks.push(Arc::default());
        }
        let chunk = Arc::make_mut(&mut chunks[nth]);
        match at {
            Ok(at) => chunk[at] = Arc::new((key, value)),
            Err(at) => chunk.insert(at, Arc::new((key, value))),
        }
        if chunk.len() > CHUNK_MAX {
            let upper = chunk.split_off(CHUNK_MAX / 2);
            chunks.insert(nth + 1, Arc::new(upper));
        }
    }

    pub(super) fn remove(&mut self, key: &K) {
        let (nth, Ok(at)) = self.locate(key) else { return };
        let chunks = Arc::make_mut(&mut self.0);
        Arc::make_mut(&mut chunks[nth]).remove(at);
        if chunks[nth].is_empty() {
            chunks.remove(nth);
        }
    }

    pub(super) fn last_key(&self) -> Option<&K> {
        Some(&self.0.last()?.last()?.0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.iter().flat_map(|chunk| chunk.iter()).map(|entry| (&entry.0, &entry.1))
    }

    /// Returns the keys from `start` on.
    pub(super) fn keys_from<'a>(
        &'a self,
        start: &K,
    ) -> impl Iterator<Item = &'a K> + use<'a, K, V> {
        let (nth, Ok(at) | Err(at)) = self.locate(start);
        let first = self.0.get(nth).map_or(&[][..], |chunk| &chunk[at..]);
        let rest = self.0.iter().skip(nth + 1).flat_map(|chunk| chunk.iter());
        first.iter().chain(rest).map(|entry| &entry.0)
    }

    /// Returns the key, the old value and the new value of each entry written since `before`.
    /// Skips the chunks that both maps share.
    pub(super) fn written_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> Vec<(&'a K, Option<&'a V>, Option<&'a V>)> {
        if Arc::ptr_eq(&self.0, &before.0) {
            return Vec::new();
        }
        let mut old = before.unshared(self).peekable();
        let mut new = self.unshared(before).peekable();
        let mut written = Vec::new();
        loop {
            let order = match (old.peek(), new.peek()) {
                (Some(old), Some(new)) => old.0.cmp(&new.0),
                (Some(_), None) => Ordering::Less,
                (None, _) => Ordering::Greater,
            };
            match (old.next_if(|_| order.is_le()), new.next_if(|_| order.is_ge())) {
                (Some(old), Some(new)) if Arc::ptr_eq(old, new) => {}
                (old, Some(new)) => written.push((&new.0, old.map(|old| &old.1), Some(&new.1))),
                (Some(old), None) => written.push((&old.0, Some(&old.1), None)),
                (None, None) => return written,
            }
        }
    }

    /// Returns the entries of the chunks that `other` lacks.
    fn unshared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Arc<(K, V)>> {
        let is_own = |chunk: &&Chunk<K, V>| {
            let theirs = other.0.get(other.locate(&chunk[0].0).0);
            !theirs.is_some_and(|theirs| Arc::ptr_eq(theirs, chunk))
        };
        self.0.iter().filter(is_own).flat_map(|chunk| chunk.iter())
    }

    /// Returns the entries of [`Self::written_since`] whose value differs.
    pub(super) fn changed_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)>
    where
        V: PartialEq,
    {
        self.written_since(before).into_iter().filter(|(_, old, new)| old != new)
    }
}

impl<V: Clone> Map<u32, V> {
    /// Returns the next ID. Entities are never removed from a map, so no ID is used twice.
    pub(super) fn next_id(&self) -> u32 {
        self.last_key().map_or(1, |id| id.saturating_add(1))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::Map;

    #[test]
    fn map_and_its_differences_agree_with_btreemap() {
        let mut state = 1_u32;
        let mut below = |end: u32| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 8) % end
        };
        let (mut map, mut model) = (Map::default(), BTreeMap::new());
        for round in 0..60 {
            let (map_before, before) = (map.clone(), model.clone());
            for _ in 0..below(400) {
                let (key, value) = (below(2000), below(3));
                if below(60) < round {
                    map.remove(&key);
                    model.remove(&key);
                } else {
                    map.insert(key, value);
                    model.insert(key, value);
                }
            }
            assert!(map.iter().eq(model.iter()));
            assert!(map_before.iter().eq(before.iter()));
            let start = below(2000);
            assert!(map.keys_from(&start).eq(model.range(start..).map(|(key, _)| key)));
            let keys: BTreeSet<&u32> = before.keys().chain(model.keys()).collect();
            let all = keys.into_iter().map(|key| (key, before.get(key), model.get(key)));
            assert!(map.changed_since(&map_before).eq(all.filter(|(_, old, new)| old != new)));
        }
    }
}
