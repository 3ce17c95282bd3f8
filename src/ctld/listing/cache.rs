//! Records that listings share.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::knob::Knob;
use flurm_model::{Cluster, ConfigSnapshot, Job, Partition, PartitionName, Refusal};
use flurm_wire::Release;
use flurm_wire::records::PartitionInfo;

use super::body::Builder;
use super::page::{Encoder, PAGE_IDS, Page, Wanted};
use crate::view::context::ViewContext;
use crate::view::job::SHOW_DETAIL;

/// Most bytes that the cache keeps.
static BYTES_MAX: Knob<usize> =
    Knob::new("ctld.listing.cache_bytes", 256 << 20, 1 << 10, 256 << 20);
/// Most combinations of client release and show flags that are cached.
const VARIANTS_MAX: usize = 8;

/// Encoded job records. A record is reused while its job, the cluster's [`ConfigSnapshot`] and the job's
/// `Stability` are unchanged. It does not depend on the viewer.
#[derive(Debug, Default)]
pub struct Cache {
    config: Option<ConfigSnapshot>,
    /// The least recently used is first.
    variants: Vec<Variant>,
    /// These depend only on the configuration, but on that of every node.
    partitions: BTreeMap<(Release, PartitionName), PartitionInfo>,
    encoded: u64,
}

/// The pages for one release and set of show flags.
#[derive(Debug)]
struct Variant {
    key: (Release, u16),
    /// Pages by job ID divided by [`PAGE_IDS`].
    pages: BTreeMap<u32, Page>,
    /// Whether a listing has used it since the last [`Cache::expire`].
    is_used: bool,
}

impl Cache {
    /// Number of records encoded so far, because they were not cached or had changed.
    pub fn encoded(&self) -> u64 {
        self.encoded
    }

    /// Bytes of the cached pages.
    pub fn size(&self) -> usize {
        self.variants.iter().flat_map(|variant| variant.pages.values()).map(Page::size).sum()
    }

    /// Drops the records of each release and set of flags that no listing has used since the
    /// previous call.
    pub fn expire(&mut self) {
        self.variants.retain_mut(|variant| std::mem::take(&mut variant.is_used));
        if self.variants.is_empty() {
            (self.config, self.partitions) = Default::default();
        }
    }

    /// Drops all records if the configuration has changed.
    fn validate(&mut self, cluster: &Cluster) {
        let config = Some(cluster.config_snapshot());
        if self.config != config {
            self.variants.clear();
            self.partitions.clear();
        }
        self.config = config;
    }

    /// Returns the records of `partitions`.
    pub(super) fn partitions<'a>(
        &mut self,
        view: &ViewContext<'_>,
        partitions: impl Iterator<Item = &'a Partition>,
    ) -> impl Iterator<Item = PartitionInfo> {
        self.validate(view.cluster);
        partitions.map(move |partition| {
            let record = self.partitions.entry((view.release, partition.conf.name.clone()));
            record.or_insert_with(|| view.partition(partition)).clone()
        })
    }

    /// Appends the records of `jobs` to a listing, and encodes those that are not cached.
    pub(super) fn append<'a>(
        &mut self,
        view: &ViewContext<'_>,
        show_flags: u16,
        jobs: impl Iterator<Item = &'a Arc<Job>>,
        builder: &mut Builder,
    ) -> Result<(), Refusal> {
        self.validate(view.cluster);
        // Records repeat the request's flags until 24.05.
        let flags = show_flags & if view.release <= Release::V24_05 { !0 } else { SHOW_DETAIL };
        let key = (view.release, flags);
        let known = self.variants.iter().position(|variant| variant.key == key);
        let mut pages = known.map(|at| self.variants.remove(at).pages).unwrap_or_default();
        let mut encoder = Encoder::new(view, flags);
        let mut jobs = jobs.map(|job| Wanted { job, stability: view.stability(job, flags) });
        let (mut next, mut wanted) = (jobs.next(), Vec::new());
        while let Some(first) = next.take() {
            let number = first.job.id.0 / PAGE_IDS;
            let mut last = first.job.id;
            wanted.clear();
            wanted.push(first);
            for one in jobs.by_ref() {
                // The components of a hetjob are out of order if job IDs wrapped around.
                if one.job.id.0 / PAGE_IDS != number || one.job.id <= last {
                    next = Some(one);
                    break;
                }
                last = one.job.id;
                wanted.push(one);
            }
            let slots = pages.get(&number).and_then(|page| page.current(&wanted));
            let slots = slots.unwrap_or_else(|| {
                let (page, slots) = encoder.update(pages.get(&number), &wanted);
                pages.insert(number, page);
                slots
            });
            encoder.append((&pages[&number], slots), &wanted, builder)?;
        }
        self.encoded += encoder.encoded;
        self.variants.push(Variant { key, pages, is_used: true });
        self.trim();
        Ok(())
    }

    /// Drops the pages of purged jobs, and the least recently used beyond the limits.
    fn trim(&mut self) {
        let excess = self.variants.len().saturating_sub(VARIANTS_MAX);
        self.variants.drain(..excess);
        let (mut size, most) = (0, BYTES_MAX.get());
        for variant in self.variants.iter_mut().rev() {
            variant.pages.retain(|_, page| {
                let is_alive = page.is_alive();
                size += if is_alive { page.size() } else { 0 };
                is_alive && size <= most
            });
        }
    }
}
