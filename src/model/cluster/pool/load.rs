//! Builds the pool from a snapshot. Its parts are numbered and distinct, so none is searched for.

use std::sync::Arc;

use super::{Digest, Entry, Key, Part, Pool};
use crate::JobSpec;

struct Numbered {
    part: Part,
    /// The number of a batch's environment.
    child: Option<usize>,
    /// The position in [`PoolLoader::entries`], once a spec refers to the part.
    entry: Option<usize>,
}

/// Collects parts in the order of a snapshot, and counts the references to them.
#[derive(Default)]
pub(crate) struct PoolLoader {
    parts: Vec<Numbered>,
    entries: Vec<(Key, Entry)>,
    /// One key for each job that has the spec of an earlier one.
    repeats: Vec<Key>,
    has_part_of_two_users: bool,
}

impl PoolLoader {
    /// Gives `part` the next number. `child` is the number of the part that it refers to.
    pub(crate) fn push(&mut self, part: Part, child: Option<usize>) {
        self.parts.push(Numbered { part, child, entry: None });
    }

    pub(crate) fn part(&self, number: usize) -> Option<&Part> {
        self.parts.get(number).map(|it| &it.part)
    }

    /// Adds a job's new spec, given the numbers of its [children](Part::children) in their order.
    pub(crate) fn add_spec(&mut self, spec: &Arc<JobSpec>, children: impl Iterator<Item = usize>) {
        let digests: Vec<Digest> = children.map(|number| self.refer(spec.uid, number)).collect();
        self.add(spec.uid, Part::Spec(Arc::clone(spec)), &digests);
    }

    /// Counts another job that has a spec from [`Self::add_spec`].
    pub(crate) fn repeat_spec(&mut self, spec: &Arc<JobSpec>) {
        self.repeats.push((spec.uid, Arc::as_ptr(spec).addr()));
    }

    fn refer(&mut self, uid: u32, number: usize) -> Digest {
        if let Some(at) = self.parts[number].entry {
            let ((owner, _), entry) = &mut self.entries[at];
            self.has_part_of_two_users |= *owner != uid;
            entry.references += 1;
            return entry.digest;
        }
        let child = self.parts[number].child.map(|child| self.refer(uid, child));
        self.parts[number].entry = Some(self.entries.len());
        self.add(uid, self.parts[number].part.clone(), child.as_slice())
    }

    fn add(&mut self, uid: u32, part: Part, children: &[Digest]) -> Digest {
        let (digest, bytes) = (part.digest(children), part.bytes());
        self.entries.push((part.key(uid), Entry { part, digest, bytes, references: 1 }));
        digest
    }

    /// Fills a pool that has only texts. Returns `false` and changes nothing if a user has two
    /// equal parts, or shares one with another user.
    pub(crate) fn fill(self, pool: &mut Pool) -> bool {
        let Self { mut entries, repeats, has_part_of_two_users, .. } = self;
        let by_digest = |((uid, address), entry): &(Key, Entry)| ((*uid, entry.digest), *address);
        let mut addresses: Vec<_> = entries.iter().map(by_digest).collect();
        addresses.sort_unstable();
        if has_part_of_two_users || addresses.array_windows().any(|[one, next]| one.0 == next.0) {
            return false;
        }
        for ((uid, _), entry) in &entries {
            pool.totals.count(*uid, entry.bytes, true);
            entry.part.texts(*uid).for_each(|key| pool.texts.acquire(&key));
        }
        // In key order, each insertion follows the path of the one before, which is in the cache.
        entries.sort_unstable_by_key(|(key, _)| *key);
        pool.entries.extend(entries);
        pool.addresses.extend(addresses);
        for key in repeats {
            pool.refer(key);
        }
        true
    }
}
