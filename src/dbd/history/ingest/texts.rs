//! Batch scripts and environments, which are stored once per hash.

use std::collections::{BTreeMap, BTreeSet};

use flurm_store::{Row, StoreError, Tx};
use flurm_wire::dbd::{JobHeavy, JobStart};

use super::batch::{Batch, Tracked};
use crate::history::rows::{Job, Record, Text, TextKind, TextUse};

/// The bits of `IdRc::flags` that ask for the script and the environment (slurm.h, `JOB_SEND_*`).
const REQUESTS: [u64; 2] = [1 << 35, 1 << 6];
/// The longest hash that is stored; keys are limited in PostgreSQL. Slurm's have 66 bytes.
const HASH_BYTES_MAX: usize = 255;

/// The uses of texts that a batch has read.
#[derive(Default)]
pub(super) struct Texts {
    uses: BTreeMap<Row, Tracked<TextUse>>,
    requested: BTreeSet<Row>,
}

impl Texts {
    pub(super) fn load<'h>(
        &mut self,
        tx: &mut dyn Tx,
        cluster: &str,
        hashes: impl IntoIterator<Item = (TextKind, &'h str)>,
    ) -> Result<(), StoreError> {
        let mut keys = Vec::new();
        for (kind, hash) in hashes.into_iter().filter(|(_, hash)| hash.len() <= HASH_BYTES_MAX) {
            self.uses.entry(kind.key(cluster, hash)).or_insert_with_key(|key| {
                keys.push(key.clone());
                let (cluster, kind, hash) = (cluster.into(), kind.name().into(), hash.into());
                Tracked::stored(TextUse { cluster, kind, hash, ..TextUse::default() })
            });
        }
        for found in TextUse::get_many(tx, &keys)? {
            let key = found.to_row()[..TextUse::TABLE.key].to_vec();
            self.uses.insert(key, Tracked::stored(found));
        }
        Ok(())
    }

    /// Notes the use by `jobs`, and writes the changed rows.
    pub(super) fn save(
        mut self,
        tx: &mut dyn Tx,
        cluster: &str,
        jobs: &[Job],
    ) -> Result<(), StoreError> {
        let uses = jobs.iter().flat_map(|job| {
            TextKind::ALL.into_iter().filter_map(move |kind| Some((kind, job.hash(kind)?, job)))
        });
        self.load(tx, cluster, uses.clone().map(|(kind, hash, _)| (kind, hash)))?;
        for (kind, hash, job) in uses {
            if let Some(Tracked { row, .. }) = self.uses.get_mut(&kind.key(cluster, hash)) {
                row.time_used = row.time_used.max(job.time_submit).max(job.time_end);
            }
        }
        self.uses.values().filter(|one| one.is_changed()).try_for_each(|one| one.row.put(tx))
    }
}

impl Batch<'_> {
    /// Returns the flags that ask the controller for the texts that are missing.
    pub(super) fn request_texts(&mut self, start: &JobStart) -> Result<u64, StoreError> {
        let mut flags = 0;
        let hashes = [&start.script_hash, &start.env_hash];
        for ((kind, hash), flag) in TextKind::ALL.into_iter().zip(hashes).zip(REQUESTS) {
            let Some(hash) = hash else { continue };
            self.texts.load(self.tx, &self.cluster, [(kind, hash.as_str())])?;
            let key = kind.key(&self.cluster, hash);
            let is_missing = self.texts.uses.get(&key).is_some_and(|one| one.row.is_stored == 0);
            if is_missing && self.texts.requested.insert(key) {
                flags |= flag;
            }
        }
        Ok(flags)
    }

    pub(super) fn store_texts(&mut self, heavy: &JobHeavy) -> Result<(), StoreError> {
        let texts = [(&heavy.script_hash, &heavy.script), (&heavy.env_hash, &heavy.env)];
        for (kind, text) in TextKind::ALL.into_iter().zip(texts) {
            let (Some(hash), Some(content)) = text else { continue };
            self.texts.load(self.tx, &self.cluster, [(kind, hash.as_str())])?;
            let found = self.texts.uses.get_mut(&kind.key(&self.cluster, hash));
            if let Some(Tracked { row, .. }) = found.filter(|one| one.row.is_stored == 0) {
                row.is_stored = 1;
                let TextUse { cluster, kind, hash, .. } = row.clone();
                Text { cluster, kind, hash, content: content.clone() }.put(self.tx)?;
            }
        }
        Ok(())
    }
}
