//! Outboxes: sequences of records on their way out of the replicated state.
//!
//! `apply` appends a record in the same step as the change that it describes, so none is lost or
//! repeated by a failover. A consumer keeps the number of the last entry that it has stored, and the
//! leader trims the entries that are safe. History therefore stays out of Raft snapshots.

mod cluster_records;
mod cost;
mod import;
mod jobs;
pub(crate) mod record;
mod reported;
mod seen;
mod steps;
#[cfg(test)]
mod tests;
pub(crate) mod tracker;
mod triggers;
pub(crate) mod usage;

use std::sync::Arc;

use flurm_base::codec;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::Record;

/// Size limit of an outbox, whatever `MaxDBDMsgs` allows.
pub const OUTBOX_BYTES_MAX: u64 = 1 << 30;

/// Where accounting records go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Storage {
    /// Nowhere.
    #[default]
    None,
    /// To a store on every controller.
    Embedded,
    /// To slurmdbd or flurmdbd.
    External,
}

/// Bits of `AccountingStoreFlags` (slurm.h, `CONF_FLAG_*`).
pub mod store_flags {
    /// `job_comment`.
    pub const COMMENT: u32 = 1 << 1;
    /// `job_extra`.
    pub const EXTRA: u32 = 1 << 8;
    /// `job_script`.
    pub const SCRIPT: u32 = 1 << 9;
    /// `job_env`.
    pub const ENVIRONMENT: u32 = 1 << 10;
    /// `no_stdio`.
    pub const NO_STDIO: u32 = 1 << 16;
}

/// The settings that decide which records are made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    /// `AccountingStorageType`, and flurm.conf's `AccountingStorage`.
    pub storage: Storage,
    /// `MaxDBDMsgs`: the most entries that an outbox holds.
    pub backlog_max: u32,
    /// `AccountingStoreFlags`, as [`store_flags`].
    pub flags: u32,
    /// `JobCompType` is set.
    pub completions: bool,
}

/// One of the outboxes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Queue {
    /// Records for the accounting storage.
    Accounting,
    /// Finished attempts for `JobCompType`.
    Completions,
}

/// A change of an outbox that the leader proposes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxAct {
    /// Drops the entries that are stored safely.
    Trim {
        /// The outbox.
        queue: Queue,
        /// Its [`Outbox::epoch`].
        epoch: u64,
        /// The last entry to drop.
        through: u64,
    },
    /// Appends a [`Record::Write`]. Refused if the backlog is full or the storage is not embedded.
    Write(#[serde(with = "codec::bytes")] Vec<u8>),
    /// Begins a new epoch, because a store is ahead of the outbox. That happens when the replicated
    /// state was restored from an older copy.
    Restart {
        /// The epoch to end.
        epoch: u64,
    },
}

/// A bounded sequence of records, numbered from 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outbox {
    epoch: u64,
    last: u64,
    trimmed: u64,
    entries: OrdMap<u64, Arc<Record>>,
    /// The entries that a full outbox discards, by [`Record::discard_rank`].
    expendable: OrdSet<(u8, u64)>,
    bytes: u64,
    discarded: u64,
    /// The UIDs that killed the steps of [`Record::StepEnd`] entries.
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    killers: OrdMap<u64, u32>,
}

impl Outbox {
    /// Identifies the numbering. It increases, and the numbering restarts, when the storage changes.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The number of the newest entry.
    pub const fn last(&self) -> u64 {
        self.last
    }

    /// The number of the newest entry that was trimmed.
    pub const fn trimmed(&self) -> u64 {
        self.trimmed
    }

    /// The number of entries held.
    pub fn backlog(&self) -> usize {
        self.entries.len()
    }

    /// The number of records that were discarded because the outbox was full.
    pub const fn discarded(&self) -> u64 {
        self.discarded
    }

    /// The entries after number `cursor`. Discarded ones leave gaps.
    pub fn after(&self, cursor: u64) -> impl Iterator<Item = (u64, &Arc<Record>)> {
        self.entries.range(cursor.saturating_add(1)..).map(|(number, record)| (*number, record))
    }

    /// The UID that killed the step whose end is entry `number`.
    pub fn killer(&self, number: u64) -> Option<u32> {
        self.killers.get(&number).copied()
    }

    fn set_last_killer(&mut self, uid: u32) {
        self.killers.insert(self.last, uid);
    }

    /// Appends a record and returns whether it was kept. Like slurmctld, a full outbox first
    /// discards steps, then job records that a later one will supersede, and then what is new.
    pub(crate) fn push(&mut self, record: Arc<Record>, backlog_max: u32) -> bool {
        let (bytes, rank) = (record.bytes(), record.discard_rank());
        while self.entries.len() >= backlog_max as usize || self.bytes + bytes > OUTBOX_BYTES_MAX {
            self.discarded += 1;
            let victim =
                self.expendable.get_min().filter(|(other, _)| rank.is_none_or(|own| *other <= own));
            let Some(&(_, number)) = victim else { return false };
            self.remove(number);
        }
        self.last += 1;
        self.bytes += bytes;
        self.expendable.extend(rank.map(|rank| (rank, self.last)));
        self.entries.insert(self.last, record);
        true
    }

    /// Whether a record of `bytes` fits without discarding another.
    pub(crate) fn has_room(&self, bytes: usize, backlog_max: u32) -> bool {
        self.entries.len() < backlog_max as usize && self.bytes + bytes as u64 <= OUTBOX_BYTES_MAX
    }

    pub(crate) fn trim(&mut self, through: u64) {
        self.trimmed = self.trimmed.max(through.min(self.last));
        while let Some((number, _)) = self.entries.get_min().filter(|(at, _)| *at <= self.trimmed) {
            self.remove(*number);
        }
    }

    /// Begins `epoch` with the entries that are left, apart from writes for the old store.
    pub(crate) fn restart(&mut self, epoch: u64) {
        let old = std::mem::replace(self, Self { epoch, ..Self::default() });
        for (number, record) in old.entries {
            if !matches!(*record, Record::Write(_) | Record::Import(..))
                && self.push(record, u32::MAX)
                && let Some(uid) = old.killers.get(&number)
            {
                self.set_last_killer(*uid);
            }
        }
    }

    fn remove(&mut self, number: u64) {
        let record = self.entries.remove(&number).expect("the entry to remove exists");
        self.bytes -= record.bytes();
        self.killers.remove(&number);
        if let Some(rank) = record.discard_rank() {
            self.expendable.remove(&(rank, number));
        }
    }
}
