//! Stores each distinct part of a user's job specs once.
//!
//! Within one user's jobs, equal parts are the same allocation. An address therefore identifies a
//! value, which lets a snapshot find repeated parts without comparing them. The pool holds a
//! reference to every part, so a part is never modified in place. Addresses and digests affect only
//! speed and memory use, never a result. Sizes and digests use one format at every cluster version.

mod load;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use flurm_base::{Shared, codec, kangaroo_twelve};
use imbl::OrdMap;

pub(crate) use self::load::PoolLoader;
use crate::cluster::data::{LIST_ITEM_BYTES, Totals};
use crate::packing::{PackedBatch, TextKey, Texts};
use crate::{Batch, FORMAT_VERSION, JobSpec, Mail, Requests, Streams};

/// A spec with nothing set, whose parts stand in for parts that are stored elsewhere.
pub(crate) static BLANK: LazyLock<Arc<JobSpec>> = LazyLock::new(Arc::default);

/// The first 128 bits of a KT128 digest.
type Digest = [u8; 16];
/// The owner's UID and the address of a part.
pub(crate) type Key = (u32, usize);

/// A reference-counted part of a job spec.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    Spec(Arc<JobSpec>),
    Batch(Arc<Batch>),
    Environment(Shared<Vec<String>>),
    Requests(Shared<Requests>),
    Streams(Shared<Streams>),
    Mail(Shared<Mail>),
}

/// A copy of `spec` without its shared parts.
pub(crate) fn without_parts(spec: &JobSpec) -> JobSpec {
    JobSpec {
        batch: None,
        requests: BLANK.requests.clone(),
        streams: BLANK.streams.clone(),
        mail: BLANK.mail.clone(),
        ..spec.clone()
    }
}

impl Part {
    pub(crate) fn key(&self, uid: u32) -> Key {
        let address = match self {
            Self::Spec(spec) => Arc::as_ptr(spec).addr(),
            Self::Batch(batch) => Arc::as_ptr(batch).addr(),
            Self::Environment(entries) => std::ptr::from_ref(&**entries).addr(),
            Self::Requests(requests) => std::ptr::from_ref(&**requests).addr(),
            Self::Streams(streams) => std::ptr::from_ref(&**streams).addr(),
            Self::Mail(mail) => std::ptr::from_ref(&**mail).addr(),
        };
        (uid, address)
    }

    /// The parts that this one refers to.
    pub(crate) fn children(&self) -> Vec<Self> {
        match self {
            Self::Spec(spec) => {
                let mut parts = vec![
                    Self::Requests(spec.requests.clone()),
                    Self::Streams(spec.streams.clone()),
                    Self::Mail(spec.mail.clone()),
                ];
                parts.extend(spec.batch.clone().map(Self::Batch));
                parts
            }
            Self::Batch(batch) => vec![Self::Environment(batch.environment.clone())],
            Self::Environment(_) | Self::Requests(_) | Self::Streams(_) | Self::Mail(_) => {
                Vec::new()
            }
        }
    }

    /// The stored texts that this part refers to.
    fn texts(&self, uid: u32) -> impl Iterator<Item = TextKey> {
        let batch = if let Self::Batch(batch) = self { Some(&**batch) } else { None };
        batch.into_iter().flat_map(move |batch| PackedBatch::keys(uid, batch))
    }

    /// Replaces a child with the equal `child`, copying this part if it is shared.
    fn adopt(&mut self, child: Self) {
        match (self, child) {
            (Self::Spec(spec), Self::Requests(it)) => Arc::make_mut(spec).requests = it,
            (Self::Spec(spec), Self::Streams(it)) => Arc::make_mut(spec).streams = it,
            (Self::Spec(spec), Self::Mail(it)) => Arc::make_mut(spec).mail = it,
            (Self::Spec(spec), Self::Batch(it)) => Arc::make_mut(spec).batch = Some(it),
            (Self::Batch(batch), Self::Environment(it)) => Arc::make_mut(batch).environment = it,
            _ => unreachable!("a part adopts only its own kinds of children"),
        }
    }

    /// The size without children: the encoded length, plus the memory that list items occupy.
    pub(crate) fn bytes(&self) -> u64 {
        let (encoded, items) = codec::in_version(FORMAT_VERSION, || match self {
            Self::Spec(spec) => {
                let nodes = spec.nodes_required.len() + spec.nodes_excluded.len();
                (codec::encoded_len(&without_parts(spec)), nodes + spec.partitions.len())
            }
            Self::Batch(batch) => {
                let Batch { script, argv, environment: _, spank_environment } = &**batch;
                let encoded = codec::encoded_len(&(script, argv, spank_environment));
                (encoded, argv.len() + spank_environment.len())
            }
            Self::Environment(entries) => (codec::encoded_len(entries), entries.len()),
            Self::Requests(it) => {
                (codec::encoded_len(it), it.reservations_any.len() + it.spank_environment.len())
            }
            Self::Streams(streams) => (codec::encoded_len(streams), 0),
            Self::Mail(mail) => (codec::encoded_len(mail), 0),
        });
        encoded as u64 + items as u64 * LIST_ITEM_BYTES
    }

    /// Hashes the value, given the digests of its children.
    fn digest(&self, children: &[Digest]) -> Digest {
        let bytes = codec::in_version(FORMAT_VERSION, || match self {
            Self::Spec(spec) => codec::encode(&(0u8, children, without_parts(spec))),
            Self::Batch(batch) => {
                let Batch { script, argv, environment: _, spank_environment } = &**batch;
                codec::encode(&(1u8, children, script, argv, spank_environment))
            }
            Self::Environment(entries) => codec::encode(&(2u8, entries)),
            Self::Requests(requests) => codec::encode(&(3u8, requests)),
            Self::Streams(streams) => codec::encode(&(4u8, streams)),
            Self::Mail(mail) => codec::encode(&(5u8, mail)),
        });
        *kangaroo_twelve(&bytes, b"").first_chunk().expect("a digest has 32 bytes")
    }

    /// Whether the values are equal.
    pub(crate) fn equals(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Spec(one), Self::Spec(other)) => one == other,
            (Self::Batch(one), Self::Batch(other)) => one == other,
            (Self::Environment(one), Self::Environment(other)) => one == other,
            (Self::Requests(one), Self::Requests(other)) => one == other,
            (Self::Streams(one), Self::Streams(other)) => one == other,
            (Self::Mail(one), Self::Mail(other)) => one == other,
            _ => false,
        }
    }

    const fn kind(&self) -> usize {
        match self {
            Self::Spec(_) => 0,
            Self::Batch(_) => 1,
            Self::Environment(_) => 2,
            Self::Requests(_) => 3,
            Self::Streams(_) => 4,
            Self::Mail(_) => 5,
        }
    }
}

#[derive(Clone, Debug)]
struct Entry {
    part: Part,
    digest: Digest,
    bytes: u64,
    /// Number of jobs and other parts that refer to it.
    references: u64,
}

/// The parts of all stored specs, which are derived from the jobs, and the texts that they refer to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pool {
    entries: OrdMap<Key, Entry>,
    addresses: OrdMap<(u32, Digest), usize>,
    /// The last address stored, by kind. Successive values are often equal, and comparing them is
    /// much faster than hashing.
    recent: [usize; 6],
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
        let (kind, key) = (part.kind(), part.key(uid));
        let recent = (uid, self.recent[kind]);
        let is_recent = || self.entries.get(&recent).is_some_and(|it| it.part.equals(&part));
        if self.entries.contains_key(&key) {
            return self.refer(key);
        } else if is_recent() {
            return self.refer(recent);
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
        if let Some(address) = self.addresses.get(&(uid, digest)).copied() {
            part.children().iter().for_each(|child| self.release_part(uid, child));
            return self.refer((uid, address));
        }
        let (key, bytes) = (part.key(uid), part.bytes());
        self.totals.count(uid, bytes, true);
        part.texts(uid).for_each(|key| self.texts.acquire(&key));
        self.addresses.insert((uid, digest), key.1);
        self.entries.insert(key, Entry { part: part.clone(), digest, bytes, references: 1 });
        self.recent[kind] = key.1;
        (part, digest)
    }

    fn refer(&mut self, key: Key) -> (Part, Digest) {
        let entry = self.entries.get_mut(&key).expect("the part is stored");
        entry.references += 1;
        self.recent[entry.part.kind()] = key.1;
        (entry.part.clone(), entry.digest)
    }

    fn release_part(&mut self, uid: u32, part: &Part) {
        let key = part.key(uid);
        let entry = self.entries.get_mut(&key).expect("a job's spec is in the pool");
        entry.references -= 1;
        if entry.references > 0 {
            return;
        }
        self.addresses.remove(&(uid, entry.digest));
        self.totals.count(uid, entry.bytes, false);
        self.entries.remove(&key);
        part.texts(uid).for_each(|key| self.texts.release(&key));
        part.children().iter().for_each(|child| self.release_part(uid, child));
    }

    /// The size of a stored part and its number of references; zeros if it is not stored.
    pub(crate) fn usage(&self, uid: u32, part: &Part) -> (u64, u64) {
        self.entries.get(&part.key(uid)).map_or((0, 0), |entry| (entry.bytes, entry.references))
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
        let is_new = !self.addresses.contains_key(&(uid, digest)) && seen.insert((uid, digest));
        (digest, sizes.iter().sum::<u64>() + if is_new { part.bytes() } else { 0 })
    }

    /// Whether the pool holds exactly the parts of `specs`, with the right counts.
    pub(crate) fn matches<'a>(&self, specs: impl Iterator<Item = &'a Arc<JobSpec>>) -> bool {
        let (mut references, mut totals) = (BTreeMap::<Key, u64>::new(), Totals::default());
        for spec in specs {
            *references.entry((spec.uid, Arc::as_ptr(spec).addr())).or_default() += 1;
        }
        for ((uid, _), entry) in self.entries.iter() {
            totals.count(*uid, entry.bytes, true);
            for child in entry.part.children() {
                *references.entry(child.key(*uid)).or_default() += 1;
            }
        }
        let stored = self.entries.iter().map(|(key, entry)| (*key, entry.references));
        let is_distinct = self.addresses.len() == self.entries.len();
        let texts = self.entries.iter().flat_map(|((uid, _), entry)| entry.part.texts(*uid));
        is_distinct && totals == self.totals && stored.eq(references) && self.texts.matches(texts)
    }
}
