//! A persistent B+ tree for millions of small entries.
//!
//! The nodes of imbl's tree have a fixed size, and ascending keys leave them half empty. Here a node
//! has as much room as it has entries. Nodes are never merged, but removed when they are empty.

use std::borrow::Borrow;
use std::ops::Bound::Unbounded;
use std::ops::{Range, RangeBounds};
use std::sync::Arc;
use std::{fmt, iter, mem};

/// The most entries or children of a node. The first change of a shared node copies them.
const WIDTH_MAX: usize = 40;

#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

#[derive(Clone)]
struct Child<K, V> {
    /// Separates its keys from those of the child before it. Meaningless in a first child.
    bound: K,
    /// The number of entries below it.
    len: usize,
    node: Arc<Node<K, V>>,
}

fn route<K: Borrow<Q>, Q: Ord + ?Sized, V>(children: &[Child<K, V>], key: &Q) -> usize {
    children[1..].partition_point(|child| child.bound.borrow() <= key)
}

fn search<K: Borrow<Q>, Q: Ord + ?Sized, V>(entries: &[(K, V)], key: &Q) -> Result<usize, usize> {
    entries.binary_search_by(|(own, _)| own.borrow().cmp(key))
}

/// Inserts an item, and returns the upper half if there are too many.
fn grow<T>(items: &mut Vec<T>, at: usize, item: T) -> Option<Vec<T>> {
    items.reserve_exact(1);
    items.insert(at, item);
    let upper = (items.len() > WIDTH_MAX).then(|| items.split_off(WIDTH_MAX / 2))?;
    // An allocator may leave a block in place when it shrinks by half.
    *items = Vec::from_iter(items.drain(..));
    Some(upper)
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    fn len(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.iter().map(|child| child.len).sum(),
        }
    }

    fn into_child(self) -> Child<K, V> {
        let bound = match &self {
            Self::Leaf(entries) => entries[0].0.clone(),
            Self::Branch(children) => children[0].bound.clone(),
        };
        Child { bound, len: self.len(), node: Arc::new(self) }
    }

    /// Returns the replaced value, and the upper half if the node has split.
    fn insert(&mut self, key: K, value: V) -> (Option<V>, Option<Self>) {
        match self {
            Self::Leaf(entries) => match search(entries, &key) {
                Ok(at) => (Some(mem::replace(&mut entries[at].1, value)), None),
                Err(at) => (None, grow(entries, at, (key, value)).map(Self::Leaf)),
            },
            Self::Branch(children) => {
                let at = route(children, &key);
                let (old, upper) = Arc::make_mut(&mut children[at].node).insert(key, value);
                children[at].len += usize::from(old.is_none());
                let Some(upper) = upper.map(Self::into_child) else { return (old, None) };
                children[at].len -= upper.len;
                (old, grow(children, at + 1, upper).map(Self::Branch))
            }
        }
    }

    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Leaf(entries) => {
                let (_, value) = entries.remove(search(entries, key).ok()?);
                entries.shrink_to(4 * entries.len());
                Some(value)
            }
            Self::Branch(children) => {
                let at = route(children, key);
                let value = Arc::make_mut(&mut children[at].node).remove(key)?;
                children[at].len -= 1;
                if children[at].len == 0 {
                    children.remove(at);
                }
                Some(value)
            }
        }
    }

    /// The number of keys that are before some point.
    fn rank(&self, is_before: &dyn Fn(&K) -> bool) -> usize {
        match self {
            Self::Leaf(entries) => entries.partition_point(|(key, _)| is_before(key)),
            Self::Branch(children) => {
                let at = children[1..].partition_point(|child| is_before(&child.bound));
                let earlier: usize = children[..at].iter().map(|child| child.len).sum();
                earlier + children[at].node.rank(is_before)
            }
        }
    }

    /// The leaf with the entry of this rank, and the entry's position in it.
    fn leaf(&self, mut rank: usize) -> (&[(K, V)], usize) {
        match self {
            Self::Leaf(entries) => (entries, rank),
            Self::Branch(children) => {
                let mut at = 0;
                while rank >= children[at].len {
                    (rank, at) = (rank - children[at].len, at + 1);
                }
                children[at].node.leaf(rank)
            }
        }
    }

    /// Collects the leaves that the tree `other` does not have.
    fn unshared<'a>(&'a self, other: &Self, leaves: &mut Vec<&'a [(K, V)]>) {
        let Some((key, _)) = self.leaf(0).0.first() else { return };
        let mut path = iter::successors(Some(other), |node| match node {
            Self::Leaf(_) => None,
            Self::Branch(children) => Some(&children[route(children, key)].node),
        });
        match self {
            _ if path.any(|node| std::ptr::eq(node, self)) => {}
            Self::Leaf(entries) => leaves.push(entries),
            Self::Branch(all) => all.iter().for_each(|child| child.node.unshared(other, leaves)),
        }
    }
}

/// The entries with some ranks, leaf by leaf.
struct Leaves<'a, K, V>(&'a Node<K, V>, Range<usize>);

impl<'a, K: Ord + Clone, V: Clone> Iterator for Leaves<'a, K, V> {
    type Item = &'a [(K, V)];

    fn next(&mut self) -> Option<Self::Item> {
        let (leaf, at) = self.0.leaf(self.1.clone().next()?);
        let part = &leaf[at..leaf.len().min(at + self.1.len())];
        self.1.start += part.len();
        Some(part)
    }
}

impl<K: Ord + Clone, V: Clone> DoubleEndedIterator for Leaves<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let (leaf, at) = self.0.leaf(self.1.clone().next_back()?);
        let part = &leaf[(at + 1).saturating_sub(self.1.len())..=at];
        self.1.end -= part.len();
        Some(part)
    }
}

/// An ordered map whose clones share structure. Cloning takes constant time.
#[derive(Clone)]
pub struct CowMap<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    /// The number of entries.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there is no entry.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entry of `key`.
    pub fn entry<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf(entries) => return Some(&entries[search(entries, key).ok()?]),
                Node::Branch(children) => node = &children[route(children, key)].node,
            }
        }
    }

    /// The value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.entry(key).map(|(_, value)| value)
    }

    /// The value of `key`, in a node that no clone shares.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let mut node = &mut self.root;
        loop {
            match Arc::make_mut(node) {
                Node::Leaf(all) => return search(all, key).ok().map(|at| &mut all[at].1),
                Node::Branch(children) => {
                    let at = route(children, key);
                    node = &mut children[at].node;
                }
            }
        }
    }

    /// Inserts an entry, and returns the value that it replaces.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let root = Arc::make_mut(&mut self.root);
        let (old, upper) = root.insert(key, value);
        if let Some(upper) = upper {
            let lower = mem::replace(root, Node::Leaf(Vec::new()));
            *root = Node::Branch(vec![lower.into_child(), upper.into_child()]);
        }
        self.len += usize::from(old.is_none());
        old
    }

    /// Removes an entry, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let value = Arc::make_mut(&mut self.root).remove(key)?;
        self.len -= 1;
        while let Node::Branch(children) = &*self.root
            && let [only] = &children[..]
        {
            self.root = Arc::clone(&only.node);
        }
        Some(value)
    }

    /// All entries, in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &(K, V)> {
        Leaves(&self.root, 0..self.len).flatten()
    }

    /// The entries with a key in `range`, in key order.
    pub fn range<R: RangeBounds<K>>(
        &self,
        range: R,
    ) -> impl DoubleEndedIterator<Item = &(K, V)> + use<'_, K, V, R> {
        let start = self.root.rank(&|key| !(range.start_bound(), Unbounded).contains(key));
        let end = self.root.rank(&|key| (Unbounded, range.end_bound()).contains(key));
        Leaves(&self.root, start..end).flatten()
    }

    /// Copies of all entries, in key order, from an iterator that holds a clone of the map.
    pub fn frozen(&self) -> impl Iterator<Item = (K, V)> + use<K, V> {
        let (root, mut ranks) = (Arc::clone(&self.root), 0..self.len);
        iter::from_fn(move || {
            let leaf = Leaves(&root, ranks.clone()).next()?;
            ranks.start += leaf.len();
            Some(leaf.to_vec())
        })
        .flatten()
    }

    /// The keys of the leaves that the maps do not share, in order, with their old and new values.
    /// They include every key that was added, changed or removed since the clone `older`.
    pub fn unshared<'a>(
        &'a self,
        older: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
        let [mut old, mut new] = [(older, self), (self, older)].map(|(one, other)| {
            let mut leaves = Vec::new();
            one.root.unshared(&other.root, &mut leaves);
            leaves.into_iter().flatten().peekable()
        });
        iter::from_fn(move || {
            let key = old.peek().into_iter().chain(new.peek()).map(|&(key, _)| key).min()?;
            let [old, new] = [&mut old, &mut new].map(|it| it.next_if(|(own, _)| own == key));
            Some((key, old.map(|(_, value)| value), new.map(|(_, value)| value)))
        })
    }
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for CowMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        entries.into_iter().for_each(|(key, value)| _ = map.insert(key, value));
        map
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for CowMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.unshared(other).all(|(_, old, new)| old == new)
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for CowMap<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for CowMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|(key, value)| (key, value))).finish()
    }
}

/// A [`CowMap`] without values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CowSet<K: Ord + Clone>(CowMap<K, ()>);

impl<K: Ord + Clone> CowSet<K> {
    /// The number of keys.
    pub const fn len(&self) -> usize {
        self.0.len
    }

    /// Whether there is no key.
    pub const fn is_empty(&self) -> bool {
        self.0.len == 0
    }

    /// Whether the set has `key`.
    pub fn contains(&self, key: &K) -> bool {
        self.0.get(key).is_some()
    }

    /// Adds `key`, and returns whether it is new.
    pub fn insert(&mut self, key: K) -> bool {
        self.0.insert(key, ()).is_none()
    }

    /// Removes `key`, and returns whether the set had it.
    pub fn remove(&mut self, key: &K) -> bool {
        self.0.remove(key).is_some()
    }

    /// All keys, in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.0.iter().map(|(key, ())| key)
    }

    /// The lowest key.
    pub fn first(&self) -> Option<&K> {
        self.iter().next()
    }

    /// The keys in `range`, in order.
    pub fn range<R: RangeBounds<K>>(&self, range: R) -> impl DoubleEndedIterator<Item = &K> {
        self.0.range(range).map(|(key, ())| key)
    }
}

impl<K: Ord + Clone> Default for CowSet<K> {
    fn default() -> Self {
        Self(CowMap::default())
    }
}

impl<K: Ord + Clone> FromIterator<K> for CowSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        Self(keys.into_iter().map(|key| (key, ())).collect())
    }
}

#[test]
fn a_map_and_its_clones_agree_with_btreemap() {
    use std::collections::BTreeMap;
    use std::ops::Bound::{Excluded, Included};

    let mut rng = crate::Rng::from_seed(1);
    let (mut map, mut model) = (CowMap::default(), BTreeMap::new());
    for round in 0..120 {
        let (older, before) = (map.clone(), model.clone());
        // The map grows and shrinks in turn, by ascending, descending and random keys.
        let (start, stride) = (rng.below(3000), [1, 2999, 1237][round % 3]);
        for key in (0..rng.below(600)).map(|nth| (start + nth * stride) % 3000) {
            let value = rng.below(3);
            match (rng.below(50) < round as u64 % 60, value) {
                (true, _) => assert_eq!(map.remove(&key), model.remove(&key)),
                (false, 0) => assert_eq!(map.get_mut(&key), model.get_mut(&key)),
                (false, _) => assert_eq!(map.insert(key, value), model.insert(key, value)),
            }
        }
        assert!(map.len() == model.len() && map.frozen().eq(model.clone()));
        assert!(
            older.iter().copied().eq(before.clone()) && map == model.clone().into_iter().collect()
        );
        assert_eq!(map == older, model == before);
        let end = start + 1 + rng.below(200);
        for range in [(Included(start), Excluded(end)), (Excluded(start), Included(end))] {
            let expected = model.range(range).map(|(key, value)| (*key, *value));
            assert!(map.range(range).copied().eq(expected.clone()));
            assert!(map.range(range).rev().copied().eq(expected.rev()));
        }
        let keys = Vec::from_iter(0..3000);
        let all = keys.iter().map(|key| (key, before.get(key), model.get(key)));
        let changed = map.unshared(&older).filter(|(_, old, new)| old != new);
        assert!(changed.eq(all.filter(|(_, old, new)| old != new)));
        assert!(keys.iter().all(|key| map.get(key) == model.get(key)));
    }
}
