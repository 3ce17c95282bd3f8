//! A persistent map for large values.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Index;
use std::sync::Arc;

use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::CowMap;

/// An ordered map whose clones share structure. Serialized as a map.
///
/// Each value has its own allocation, so changing one in a shared map does not copy its neighbours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArcMap<K: Ord + Clone, V>(CowMap<K, Arc<V>>);

impl<K: Ord + Clone, V: Clone> ArcMap<K, V> {
    /// The number of entries.
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no entry.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `key` has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.entry(key).is_some()
    }

    /// The value of `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.entry(key).map(|(_, value)| &**value)
    }

    /// The value of `key`, which is copied first if it is shared.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.0.get_mut(key).map(Arc::make_mut)
    }

    /// Inserts an entry, and returns the value that it replaces.
    pub fn insert(&mut self, key: K, value: V) -> Option<Arc<V>> {
        self.0.insert(key, Arc::new(value))
    }

    /// Removes an entry, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<Arc<V>>
    where
        K: Borrow<Q>,
    {
        self.0.remove(key)
    }

    /// The values in their allocations.
    pub const fn shared(&self) -> &CowMap<K, Arc<V>> {
        &self.0
    }

    /// All entries, in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.0.iter().map(|(key, value)| (key, &**value))
    }

    /// All keys, in order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.0.iter().map(|(key, _)| key)
    }

    /// All values, in key order.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.0.iter().map(|(_, value)| &**value)
    }

    /// Changes every value, in key order. No value remains shared.
    pub fn update_all(&mut self, mut update: impl FnMut(&mut V)) {
        for key in Vec::from_iter(self.keys().cloned()) {
            update(self.get_mut(&key).expect("the key was just listed"));
        }
    }

    /// The key, the old value and the new value of each entry that was written since the clone
    /// `older`, in key order. Takes time in proportion to their number.
    pub fn written_since<'a>(
        &'a self,
        older: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
        let all = self.0.unshared(&older.0);
        let written = all.filter(|(_, old, new)| old.map(Arc::as_ptr) != new.map(Arc::as_ptr));
        written.map(|(key, old, new)| (key, old.map(Arc::as_ref), new.map(Arc::as_ref)))
    }

    /// The entries of [`Self::written_since`] whose value differs.
    pub fn changed_since<'a>(
        &'a self,
        older: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)>
    where
        V: PartialEq,
    {
        self.written_since(older).filter(|(_, old, new)| old != new)
    }
}

impl<K: Ord + Clone, V> Default for ArcMap<K, V> {
    fn default() -> Self {
        Self(CowMap::default())
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for ArcMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        Self(entries.into_iter().map(|(key, value)| (key, Arc::new(value))).collect())
    }
}

impl<K: Ord + Clone + Borrow<Q>, Q: Ord + ?Sized, V: Clone> Index<&Q> for ArcMap<K, V> {
    type Output = V;
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has the key")
    }
}

impl<K: Ord + Clone + Serialize, V: Clone + Serialize> Serialize for ArcMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len()))?;
        self.iter().try_for_each(|(key, value)| map.serialize_entry(key, value))?;
        map.end()
    }
}

impl<'de, K: Ord + Clone + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de>
    for ArcMap<K, V>
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<K, Arc<V>>::deserialize(deserializer).map(|all| Self(all.into_iter().collect()))
    }
}
