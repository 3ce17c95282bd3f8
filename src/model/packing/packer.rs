//! Chooses how the scripts and environments of one command are stored.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;

use flurm_base::{JobId, fnv1a};

use super::format::{Body, Packed, PackedBatch};
use super::texts::{TextId, TextKey};
use super::{CommandTexts, ENTRY_END, Packing, delta};
use crate::federation::membership::job_ids_of;
use crate::{Cluster, JobSpec};

/// A script and an environment that are smaller together stay as they are.
const BATCH_BYTES_MIN: usize = 1 << 10;
/// A longer text or delta is stored apart from its job, where it can be spilled.
const INLINE_BYTES_MAX: usize = 384;
/// A delta of this size ends the search for a better base.
const SMALL_DELTA_BYTES: usize = 256;
/// Number of a user's latest jobs whose texts are considered as bases.
const RECENT_JOBS: usize = 64;
/// Limit on the bases that are tried for one text.
const BASES_MAX: usize = 8;
/// Limit on the size of a text times the bases that are tried for it, after the first.
const SEARCH_BYTES_MAX: usize = 1 << 20;
/// The search stops once this much has been compared for one command: it holds the replica's lock.
const COMMAND_SEARCH_BYTES_MAX: usize = 8 << 20;
/// A base may be this many times as long as the text.
const BASE_RATIO_MAX: usize = 4;
/// A base is replaced once its deltas add up to about this multiple of its size.
const REBASE_RATIO: usize = 8;

/// Selects the script or the environment.
type Field = for<'a> fn(PackedBatch<'a>) -> Packed<'a>;

/// Packs the specs of one command.
pub(crate) struct Packer<'a> {
    cluster: &'a Cluster,
    packing: Packing,
    /// The texts that the packed specs refer to, with their content unless they are stored.
    texts: BTreeMap<TextKey, Option<String>>,
    /// The unpacked size of the scripts and environments that are not known to repeat stored ones.
    /// Only a trial counts it.
    distinct_bytes: Option<u64>,
    /// The size of the texts and bases that were compared.
    searched_bytes: usize,
}

impl<'a> Packer<'a> {
    pub(super) fn new(cluster: &'a Cluster, packing: Packing) -> Self {
        Self { cluster, packing, texts: BTreeMap::new(), distinct_bytes: None, searched_bytes: 0 }
    }

    /// A packer that predicts sizes.
    pub(crate) fn trial(cluster: &'a Cluster) -> Self {
        Self { distinct_bytes: Some(0), ..Self::new(cluster, Packing::Incremental) }
    }

    /// Packs the batch of `spec`, and returns whether it did.
    pub(crate) fn pack(&mut self, spec: &mut JobSpec) -> bool {
        let Some(batch) = spec.batch.as_deref() else { return false };
        let entries = &batch.environment;
        let environment_bytes: usize = entries.iter().map(|entry| entry.len() + 1).sum();
        let bytes = batch.script.len() + environment_bytes;
        // A batch that could be taken for a packed one must be packed.
        let is_small = bytes < BATCH_BYTES_MIN && PackedBatch::of(batch).is_none();
        if is_small || entries.iter().any(|entry| entry.contains(ENTRY_END)) {
            self.distinct_bytes = self.distinct_bytes.map(|sum| sum + bytes as u64);
            return false;
        }
        let mut environment = String::with_capacity(environment_bytes);
        for entry in entries.iter() {
            environment.push_str(entry);
            environment.push(ENTRY_END);
        }
        let script = self.pack_text(spec.uid, &batch.script, |it| it.script);
        let environment = self.pack_text(spec.uid, &environment, |it| it.environment);
        spec.batch = Some(Arc::new(PackedBatch::build(batch, &script, &environment)));
        true
    }

    /// The size of the texts that are not stored yet.
    pub(crate) fn new_bytes(&self) -> u64 {
        self.texts.values().flatten().map(|text| text.len() as u64).sum()
    }

    /// The unpacked size of the scripts and environments that may be new, if this is a trial.
    pub(crate) fn distinct_bytes(&self) -> Option<u64> {
        self.distinct_bytes
    }

    pub(super) fn into_texts(self) -> CommandTexts {
        let mut texts = CommandTexts::default();
        for (key, content) in self.texts {
            match content {
                Some(text) => texts.new.push((key.uid, text)),
                None => texts.required.push(key),
            }
        }
        texts
    }

    /// Returns the formatted [`Packed`] of a text.
    fn pack_text(&mut self, uid: u32, text: &str, field: Field) -> String {
        let (base, content) = match self.best_base(uid, text, field) {
            Some((id, None)) => {
                self.texts.entry(TextKey { uid, id }).or_default();
                return Packed { base: None, body: Body::Stored(id) }.to_string();
            }
            Some((id, Some(delta))) if !should_rebase(&delta, text) => {
                self.texts.entry(TextKey { uid, id }).or_default();
                (Some(id), Some(delta))
            }
            Some(_) | None => (None, None),
        };
        let content = content.as_deref().unwrap_or(text);
        let body = match content.len() <= INLINE_BYTES_MAX {
            true => Body::Inline(content),
            false => Body::Stored(self.refer(uid, content)),
        };
        let packed = Packed { base, body };
        let added = || if self.is_repeated(uid, packed, field) { 0 } else { text.len() as u64 };
        self.distinct_bytes = self.distinct_bytes.map(|sum| sum + added());
        packed.to_string()
    }

    /// Whether a job is known to have this script or environment.
    fn is_repeated(&self, uid: u32, packed: Packed<'_>, field: Field) -> bool {
        match (packed.base, packed.body) {
            (None, Body::Stored(id)) => self.cluster.jobs.texts().contains(&TextKey { uid, id }),
            _ => self.recent(uid, field).any(|earlier| earlier == packed),
        }
    }

    /// Adds a text to the command, unless it is stored.
    fn refer(&mut self, uid: u32, text: &str) -> TextId {
        let key = TextKey::of(uid, text);
        if let Entry::Vacant(entry) = self.texts.entry(key) {
            let is_stored = self.cluster.jobs.texts().contains(&key);
            entry.insert(
                (self.packing == Packing::SelfContained || !is_stored).then(|| text.into()),
            );
        }
        key.id
    }

    /// The packed scripts or environments of a user's latest jobs, newest first.
    fn recent(&self, uid: u32, field: Field) -> impl Iterator<Item = Packed<'a>> + use<'a> {
        let cluster = self.cluster;
        let origin = cluster.federation().map_or(0, |it| job_ids_of(it.own).start().0);
        // Job IDs wrap around.
        let next = (uid, JobId(origin | cluster.job_id_next));
        let below = cluster.index.owners.range((uid, JobId(0))..next).rev();
        let above = cluster.index.owners.range(next..=(uid, JobId(u32::MAX))).rev();
        let count = if self.packing == Packing::Incremental { RECENT_JOBS } else { 0 };
        let batches = below.chain(above).take(count).map(|(_, id)| &cluster.jobs[id].spec.batch);
        batches.flatten().filter_map(|batch| PackedBatch::of(batch)).map(field)
    }

    /// The stored text with the shortest delta to `text`. There is no delta if they are equal.
    fn best_base(
        &mut self,
        uid: u32,
        text: &str,
        field: Field,
    ) -> Option<(TextId, Option<String>)> {
        if text.len() <= INLINE_BYTES_MAX || self.searched_bytes > COMMAND_SEARCH_BYTES_MAX {
            return None;
        }
        let tries = (SEARCH_BYTES_MAX / text.len()).clamp(1, BASES_MAX);
        let (mut tried, mut best) = (Vec::new(), None::<(TextId, String)>);
        for id in self.recent(uid, field).filter_map(Packed::origin) {
            let base = self.cluster.jobs.texts().get(&TextKey { uid, id });
            let base = base.filter(|base| base.length() <= BASE_RATIO_MAX * text.len());
            let Some(base) = base.filter(|_| !tried.contains(&id)).map(|it| it.read()) else {
                continue;
            };
            self.searched_bytes += base.len() + text.len();
            if base == text {
                return Some((id, None));
            }
            tried.push(id);
            let delta = delta::encode(&base, text);
            let is_last = delta.len() <= SMALL_DELTA_BYTES || tried.len() == tries;
            if best.as_ref().is_none_or(|(_, shortest)| delta.len() < shortest.len()) {
                best = Some((id, delta));
            }
            if is_last {
                break;
            }
        }
        best.map(|(id, delta)| (id, Some(delta)))
    }
}

/// Whether to store `text` whole, as a base for later jobs.
///
/// A user's texts drift away from their base. Replacing it with a probability in proportion to the
/// delta bounds that waste without any state. The delta's hash stands in for a random number.
fn should_rebase(delta: &str, text: &str) -> bool {
    let waste = delta.len().saturating_sub(SMALL_DELTA_BYTES);
    2 * delta.len() > text.len()
        || fnv1a(delta.bytes()) as usize % (REBASE_RATIO * text.len()) < waste
}
