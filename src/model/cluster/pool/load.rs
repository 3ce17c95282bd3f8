//! Builds the pool from a snapshot. Its parts are numbered and distinct, so only templates are
//! searched for, and the rest is inserted in order.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Digest, Entry, Part, Pool};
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
    entries: Vec<((u32, Digest), Entry)>,
    /// The position of each template in `entries`.
    templates: BTreeMap<(u32, Digest), usize>,
    /// The spec of each job that has that of an earlier one.
    repeats: Vec<Arc<JobSpec>>,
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

    /// Adds a job's new spec, given the numbers of its other [children](Part::children) in their
    /// order, and shares its template.
    pub(crate) fn add_spec(
        &mut self,
        spec: &mut Arc<JobSpec>,
        children: impl Iterator<Item = usize>,
    ) {
        let (uid, template) = (spec.uid, Part::Template(spec.template.clone()));
        let mut digests = vec![template.digest(&[])];
        let at = *self.templates.entry((uid, digests[0])).or_insert(self.entries.len());
        match self.entries.get_mut(at) {
            Some((_, Entry { part: Part::Template(stored), references, .. })) => {
                Arc::make_mut(spec).template = stored.clone();
                *references += 1;
            }
            _ => _ = self.add(uid, template, &[]),
        }
        digests.extend(children.map(|number| self.refer(uid, number)));
        self.add(uid, Part::Spec(Arc::clone(spec)), &digests);
    }

    /// Counts another job that has a spec from [`Self::add_spec`].
    pub(crate) fn repeat_spec(&mut self, spec: &Arc<JobSpec>) {
        self.repeats.push(Arc::clone(spec));
    }

    fn refer(&mut self, uid: u32, number: usize) -> Digest {
        if let Some(at) = self.parts[number].entry {
            let ((owner, digest), entry) = &mut self.entries[at];
            self.has_part_of_two_users |= *owner != uid;
            entry.references += 1;
            return *digest;
        }
        let child = self.parts[number].child.map(|child| self.refer(uid, child));
        self.parts[number].entry = Some(self.entries.len());
        self.add(uid, self.parts[number].part.clone(), child.as_slice())
    }

    fn add(&mut self, uid: u32, part: Part, children: &[Digest]) -> Digest {
        let digest = part.digest(children);
        self.entries.push(((uid, digest), Entry::new(part)));
        digest
    }

    /// Fills a pool that has only texts. Returns `false` and changes nothing if a user has two
    /// equal parts, or shares one with another user.
    pub(crate) fn fill(self, pool: &mut Pool) -> bool {
        let Self { mut entries, repeats, has_part_of_two_users, .. } = self;
        // The parts are read in the order in which they lie in memory.
        let texts = Vec::from_iter(entries.iter().flat_map(|((uid, _), it)| it.part.texts(*uid)));
        // In key order, each insertion follows the path of the one before, which is in the cache.
        entries.sort_unstable_by_key(|(key, _)| *key);
        if has_part_of_two_users || entries.array_windows().any(|[one, next]| one.0 == next.0) {
            return false;
        }
        texts.iter().for_each(|key| pool.texts.acquire(key));
        entries.into_iter().for_each(|(key, entry)| pool.insert(key, entry));
        repeats.into_iter().for_each(|spec| drop(pool.acquire(spec)));
        true
    }
}
