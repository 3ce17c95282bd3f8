//! Stores each distinct part of a user's job specs once.
//!
//! Within one user's jobs, equal parts are the same allocation. An address therefore identifies a
//! value, which lets a snapshot find repeated parts without comparing them. The pool holds a
//! reference to every part, so a part is never modified in place. Addresses and digests affect only
//! speed and memory use, never a result.

mod load;
mod part;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::CowMap;

pub(crate) use self::load::PoolLoader;
use self::part::Digest;
pub(crate) use self::part::{BLANK, Key, Part, without_parts};
use crate::JobSpec;
use crate::cluster::data::Totals;
use crate::packing::Texts;

/// A part of up to this size is hashed again when its only reference is used.
const REHASHED_BYTES_MAX: u32 = 2 << 10;

#[derive(Clone, Debug)]
struct Entry {
    part: Part,
    bytes: u32,
    /// Number of jobs and other parts that refer to it.
    references: u32,
}

impl Entry {
    fn new(part: Part) -> Self {
        // A request has less than 4 GiB.
        Self { bytes: part.bytes().try_into().unwrap_or(u32::MAX), part, references: 1 }
    }

    /// Whether [`Pool::digests`] has the part. Most parts are one job's own, and do without.
    fn is_indexed(&self) -> bool {
        self.references > 1 || self.bytes > REHASHED_BYTES_MAX
    }
}

/// The parts of all stored specs, which are derived from the jobs, and the texts that they refer to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pool {
    /// By owner and digest.
    entries: CowMap<(u32, Digest), Entry>,
    /// The digests of the shared and the large parts.
    digests: CowMap<Key, Digest>,
    /// The last digest stored, by kind. Successive values are often equal, and comparing them is
    /// much faster than hashing.
    recent: [Digest; 7],
    totals: Totals,
    pub(crate) texts: Texts,
}

impl Pool {
    /// The size of the distinct parts.
    pub(crate) fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Adds a reference to the stored spec that equals `spec`, storing it if it is new.
    pub(crate) fn acquire(&mut self, spec: Arc<JobSpec>) -> Arc<JobSpec> {
        match self.acquire_part(spec.uid, Part::Spec(spec)).0 {
            Part::Spec(stored) => stored,
            _ => unreachable!("a digest covers the kind of its part"),
        }
    }

    /// Removes a reference that [`Self::acquire`] added.
    pub(crate) fn release(&mut self, spec: &Arc<JobSpec>) {
        self.release_part(spec.uid, &Part::Spec(Arc::clone(spec)));
    }

    fn acquire_part(&mut self, uid: u32, mut part: Part) -> (Part, Digest) {
        let recent = self.recent[part.kind()];
        let is_recent = || self.entries.get(&(uid, recent)).is_some_and(|it| it.part == part);
        let known = self.digests.get(&part.key(uid)).copied();
        if let Some(digest) = known.or_else(|| is_recent().then_some(recent)) {
            return self.refer(uid, digest);
        }
        let mut digests = Vec::new();
        for child in part.children() {
            let before = child.key(uid);
            let (stored, digest) = self.acquire_part(uid, child);
            digests.push(digest);
            if stored.key(uid) != before {
                part.adopt(stored);
            }
        }
        let digest = part.digest(&digests);
        if self.entries.get(&(uid, digest)).is_some() {
            part.children().iter().for_each(|child| self.release_part(uid, child));
            return self.refer(uid, digest);
        }
        part.texts(uid).for_each(|key| self.texts.acquire(&key));
        self.insert((uid, digest), Entry::new(part.clone()));
        self.recent[part.kind()] = digest;
        (part, digest)
    }

    fn insert(&mut self, (uid, digest): (u32, Digest), entry: Entry) {
        self.totals.count(uid, entry.bytes.into(), true);
        if entry.is_indexed() {
            self.digests.insert(entry.part.key(uid), digest);
        }
        self.entries.insert((uid, digest), entry);
    }

    fn refer(&mut self, uid: u32, digest: Digest) -> (Part, Digest) {
        let entry = self.entries.get_mut(&(uid, digest)).expect("the part is stored");
        if !entry.is_indexed() {
            self.digests.insert(entry.part.key(uid), digest);
        }
        entry.references += 1;
        self.recent[entry.part.kind()] = digest;
        (entry.part.clone(), digest)
    }

    /// The digest of a stored part.
    fn digest_of(&self, uid: u32, part: &Part) -> Digest {
        self.digests.get(&part.key(uid)).copied().unwrap_or_else(|| {
            let children = part.children().into_iter().map(|child| self.digest_of(uid, &child));
            part.digest(&children.collect::<Vec<_>>())
        })
    }

    fn release_part(&mut self, uid: u32, part: &Part) {
        let key = (uid, self.digest_of(uid, part));
        let entry = self.entries.get_mut(&key).expect("a job's spec is in the pool");
        entry.references -= 1;
        if entry.references == 0 || !entry.is_indexed() {
            self.digests.remove(&entry.part.key(uid));
        }
        if entry.references > 0 {
            return;
        }
        self.totals.count(uid, entry.bytes.into(), false);
        self.entries.remove(&key);
        part.texts(uid).for_each(|key| self.texts.release(&key));
        part.children().iter().for_each(|child| self.release_part(uid, child));
    }

    /// The size of a stored part and its number of references.
    pub(crate) fn usage(&self, uid: u32, part: &Part) -> (u64, u64) {
        let entry = self.digests.get(&part.key(uid)).and_then(|it| self.entries.get(&(uid, *it)));
        entry.map_or_else(|| (part.bytes(), 1), |it| (it.bytes.into(), it.references.into()))
    }

    /// The digest of `part`, and the size of what is neither stored nor in `seen`. Adds that to
    /// `seen`.
    pub(crate) fn missing(
        &self,
        uid: u32,
        part: &Part,
        seen: &mut BTreeSet<(u32, Digest)>,
    ) -> (Digest, u64) {
        let children = part.children();
        let (digests, sizes): (Vec<Digest>, Vec<u64>) =
            children.iter().map(|child| self.missing(uid, child, seen)).unzip();
        let digest = part.digest(&digests);
        let is_new = self.entries.get(&(uid, digest)).is_none() && seen.insert((uid, digest));
        (digest, sizes.iter().sum::<u64>() + if is_new { part.bytes() } else { 0 })
    }

    /// Whether the pool holds exactly the parts of `specs`, with the right counts.
    pub(crate) fn matches<'a>(&self, specs: impl Iterator<Item = &'a Arc<JobSpec>>) -> bool {
        let (mut references, mut totals) = (BTreeMap::<Key, u32>::new(), Totals::default());
        let (mut stored, mut digests) = (BTreeMap::new(), Vec::new());
        for spec in specs {
            *references.entry((spec.uid, Arc::as_ptr(spec).addr())).or_default() += 1;
        }
        for ((uid, digest), entry) in self.entries.iter() {
            totals.count(*uid, entry.bytes.into(), true);
            stored.insert(entry.part.key(*uid), entry.references);
            digests.extend(entry.is_indexed().then_some((entry.part.key(*uid), *digest)));
            for child in entry.part.children() {
                *references.entry(child.key(*uid)).or_default() += 1;
            }
        }
        let texts = self.entries.iter().flat_map(|((uid, _), entry)| entry.part.texts(*uid));
        let is_indexed =
            stored.len() == self.entries.len() && self.digests == CowMap::from_iter(digests);
        is_indexed && totals == self.totals && stored == references && self.texts.matches(texts)
    }
}
