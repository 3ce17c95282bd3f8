//! The cached records of a range of job IDs.

use std::sync::{Arc, Weak};

use flurm_base::JobId;
use flurm_model::{Job, Refusal};
use flurm_wire::{Wire, Writer};

use super::block::{Block, Entry, Part, digest, mix, offset};
use super::body::Builder;
use crate::view::context::ViewContext;
use crate::view::job::Stability;

/// Job IDs per page: the bits of [`Part::slots`].
pub(super) const PAGE_IDS: u32 = u64::BITS;

/// The jobs of a page that listings have asked for, ordered by ID.
#[derive(Debug)]
pub(super) struct Page {
    block: Arc<Block>,
    sources: Box<[Source]>,
}

/// The inputs and the digest of one encoded record.
#[derive(Clone, Debug)]
struct Source {
    /// A job that changes moves to another allocation. The reference keeps this address from being
    /// reused, without keeping the job's script or environment alive.
    job: Weak<Job>,
    id: JobId,
    stability: Stability,
    /// Digest of the record with priority 0.
    digest: u64,
    /// The priority in the record, unless priorities are computed.
    priority: u32,
}

impl Source {
    fn is_current(&self, wanted: &Wanted<'_>) -> bool {
        std::ptr::eq(self.job.as_ptr(), Arc::as_ptr(wanted.job))
            && self.stability == wanted.stability
            && self.stability != Stability::Volatile
    }

    fn is_alive(&self) -> bool {
        self.job.strong_count() > 0
    }
}

/// A job that a listing includes.
pub(super) struct Wanted<'a> {
    pub(super) job: &'a Arc<Job>,
    pub(super) stability: Stability,
}

impl Page {
    /// Returns the slot of each job if all are current. `wanted` is ordered by ID.
    pub(super) fn current(&self, wanted: &[Wanted<'_>]) -> Option<u64> {
        let mut sources = self.sources.iter().enumerate();
        wanted.iter().try_fold(0, |slots, wanted| {
            let (slot, source) = sources.find(|(_, source)| source.id == wanted.job.id)?;
            source.is_current(wanted).then_some(slots | 1 << slot)
        })
    }

    /// Whether any of its records is still in some version of the state.
    pub(super) fn is_alive(&self) -> bool {
        self.sources.iter().any(Source::is_alive)
    }

    /// Bytes of heap memory.
    pub(super) fn size(&self) -> usize {
        size_of::<Self>() + self.block.size() + size_of_val(&*self.sources)
    }
}

/// Builds the pages of one listing.
pub(super) struct Encoder<'v, 'a> {
    view: &'v ViewContext<'a>,
    show_flags: u16,
    /// Whether priorities are computed (`priority/multifactor`). They change with time, so each
    /// listing fills them in.
    patches: bool,
    /// The records of the page before and after its update.
    old: Vec<u8>,
    new: Writer,
    scratch: Writer,
    /// Number of records that were not reused.
    pub(super) encoded: u64,
}

impl<'v, 'a> Encoder<'v, 'a> {
    pub(super) fn new(view: &'v ViewContext<'a>, show_flags: u16) -> Self {
        let patches = view.cluster.settings().priority.is_some();
        let (new, scratch) = (Writer::new(view.release), Writer::new(view.release));
        Self { view, show_flags, patches, old: Vec::new(), new, scratch, encoded: 0 }
    }

    /// Returns a page with the current records of `wanted`, and their slots. It keeps the records
    /// that other listings use.
    pub(super) fn update(&mut self, old: Option<&Page>, wanted: &[Wanted<'_>]) -> (Page, u64) {
        self.old.clear();
        self.new.clear();
        if let Some(old) = old {
            old.block.decompress(&mut self.old);
        }
        let mut cached = old.into_iter().flat_map(|page| {
            page.sources.iter().enumerate().map(|(slot, source)| (source, &*page.block, slot))
        });
        let (mut next, mut slots) = (cached.next(), 0);
        let mut records = Vec::with_capacity(wanted.len());
        for wanted in wanted {
            let mut reused = None;
            while let Some(found @ (source, ..)) = next.filter(|one| one.0.id <= wanted.job.id) {
                if source.is_current(wanted) {
                    reused = Some(self.copy(found));
                } else if source.id < wanted.job.id && source.is_alive() {
                    records.push(self.copy(found));
                }
                next = cached.next();
            }
            slots |= 1 << records.len();
            records.push(reused.unwrap_or_else(|| self.encode(wanted)));
        }
        let rest = next.into_iter().chain(cached).filter(|(source, ..)| source.is_alive());
        records.extend(rest.map(|found| self.copy(found)));
        let (sources, entries): (Vec<_>, _) = records.into_iter().unzip();
        let block = Arc::new(Block::new(self.new.bytes(), entries));
        (Page { block, sources: sources.into() }, slots)
    }

    fn copy(&mut self, (source, block, slot): (&Source, &Block, usize)) -> (Source, Entry) {
        self.new.raw(&self.old[block.range(slot)]);
        (source.clone(), Entry { end: offset(self.new.bytes().len()), ..block.entry(slot) })
    }

    fn encode(&mut self, &Wanted { job, stability }: &Wanted<'_>) -> (Source, Entry) {
        self.encoded += 1;
        let mut info = self.view.listed_job(job, self.show_flags);
        let (start, priority) = (self.new.bytes().len(), info.priority);
        // Two encodings differ only in the priority, which reveals its offset in any release.
        info.priority = u32::MAX;
        self.scratch.clear();
        info.encode(&mut self.scratch);
        info.priority = 0;
        info.encode(&mut self.new);
        let record = &self.new.bytes()[start..];
        let (at, digest) = (common_prefix(record, self.scratch.bytes()), digest(record));
        if !self.patches {
            self.new.patch_u32(start + at, priority);
        }
        let source = Source { job: Arc::downgrade(job), id: job.id, stability, digest, priority };
        (source, Entry { end: offset(self.new.bytes().len()), priority_at: offset(at) })
    }

    /// Appends the records of `wanted`, which are in `slots`, to a listing.
    pub(super) fn append(
        &self,
        (page, slots): (&Page, u64),
        wanted: &[Wanted<'_>],
        builder: &mut Builder,
    ) -> Result<(), Refusal> {
        let computed = wanted.iter().map(|wanted| self.view.priority(wanted.job));
        let priorities: Vec<u32> = if self.patches { computed.collect() } else { Vec::new() };
        let sources = page.sources.iter().enumerate().filter(|(slot, _)| slots >> slot & 1 == 1);
        for (at, (_, source)) in sources.enumerate() {
            let priority = priorities.get(at).copied().unwrap_or(source.priority);
            builder.note(mix(source.digest, priority.into()));
        }
        builder.append(Part { block: Arc::clone(&page.block), slots, priorities })
    }
}

/// Returns the number of leading bytes that are equal.
fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    const STRIDE: usize = 16;
    let strides = one.as_chunks::<STRIDE>().0.iter().zip(other.as_chunks::<STRIDE>().0);
    let at = STRIDE * strides.take_while(|(one, other)| one == other).count();
    at + one[at..].iter().zip(&other[at..]).take_while(|(one, other)| one == other).count()
}
