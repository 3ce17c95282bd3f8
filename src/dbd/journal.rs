//! Applies outbox entries exactly once, and keeps the recent ones for peers that missed them.

use flurm_base::Span;
use flurm_store::{Column, Index, Row, Scan, StoreError, Table, Tx, Value};
use serde::{Deserialize, Serialize};

use crate::replication::Cursor;
use crate::write::{self, Operation, Outcome, Write};
use crate::{Catalog, Settings};

/// Bytes of entries that the journal keeps. A peer that missed more copies all tables.
const JOURNAL_BYTES_MAX: u64 = 64 << 20;
/// How long the key of a write is remembered; far longer than its proposal is retried.
const KEY_AGE_MAX: Span = Span::secs(24 * 3_600);
/// Rows that one transaction removes from the journal or the keys.
const PRUNE_ROWS: usize = 8;

/// The cursor of each cluster's outbox.
pub static CURSORS: Table = Table {
    name: "outbox_cursors",
    columns: &[Column::text("cluster"), Column::int("epoch"), Column::int("sequence")],
    key: 1,
    indexes: &[],
};

/// Applied batches, by the cursor that they led to. `total_bytes` counts all batches so far.
pub static JOURNAL: Table = Table {
    name: "outbox_journal",
    columns: &[Column::int("epoch"), Column::int("sequence"), Column::int("total_bytes")],
    key: 2,
    indexes: &[],
};

/// The content of the batches, apart so that pruning does not read it.
pub static BATCHES: Table = Table {
    name: "outbox_batches",
    columns: &[Column::int("epoch"), Column::int("sequence"), Column::blob("batch")],
    key: 2,
    indexes: &[],
};

static KEYS: Table = Table {
    name: "write_keys",
    columns: &[Column::blob("write_key"), Column::int("time_written")],
    key: 1,
    indexes: &[Index { name: "age", columns: &["time_written"] }],
};

pub(crate) const TABLES: &[&Table] = &[&CURSORS, &JOURNAL, &BATCHES, &KEYS];

/// Consecutive entries of an outbox.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Batch {
    /// The cursor of the store that it was made for.
    pub after: Cursor,
    /// The cursor of a store that has applied it.
    pub through: Cursor,
    /// The writes, by the number of their entry in the epoch of `through`.
    pub writes: Vec<(u64, Write)>,
}

/// The outcomes of the writes that have a key.
pub type Outcomes = Vec<([u8; 16], Outcome)>;

fn number(value: &Value) -> u64 {
    value.int().unwrap_or(0).cast_unsigned()
}

/// Returns the cursor of a cluster's outbox.
pub fn cursor(tx: &mut dyn Tx, cluster: &str) -> Result<Cursor, StoreError> {
    let row = tx.get(&CURSORS, &[cluster.into()])?;
    Ok(row.map_or_else(Cursor::default, |row| Cursor {
        epoch: number(&row[1]),
        sequence: number(&row[2]),
    }))
}

/// Sets the cursor of a cluster's outbox.
pub fn set_cursor(tx: &mut dyn Tx, cluster: &str, cursor: Cursor) -> Result<(), StoreError> {
    tx.put(&CURSORS, vec![cluster.into(), cursor.epoch.into(), cursor.sequence.into()])
}

/// Applies a write unless its key has been seen. Returns `None` for a repetition.
pub fn apply_once(
    write: &Write,
    settings: &Settings,
    catalog: &mut Catalog,
    tx: &mut dyn Tx,
) -> Result<Option<Outcome>, StoreError> {
    if let Some(key) = write.key.map(|key| Value::Blob(key.to_vec())) {
        if tx.get(&KEYS, std::slice::from_ref(&key))?.is_some()
            && !flurm_base::planted::is("dbd_applies_entries_again")
        {
            return Ok(None);
        }
        let expired = Value::from((write.at - KEY_AGE_MAX).secs());
        let old =
            Scan { index: Some("age"), to: Some(&expired), limit: PRUNE_ROWS, ..Scan::default() };
        for row in tx.scan(&KEYS, &old)? {
            tx.delete(&KEYS, &row[..1])?;
        }
        tx.put(&KEYS, vec![key, write.at.secs().into()])?;
    }
    let outcome = write.apply(settings, catalog, tx)?;
    if let Some(key) = write.key.filter(|_| write.operation.is_metered() && outcome.is_err()) {
        tx.put(&KEYS, vec![refusal_key(key), write.at.secs().into()])?;
    }
    Ok(Some(outcome))
}

/// The key of a second row, which records that a commit was refused.
fn refusal_key(key: [u8; 16]) -> Value {
    Value::Blob([&key[..], b"refused"].concat())
}

/// Whether an [`Operation::MeteredCommit`] took effect; `None` if the store has not applied it. A
/// store that has copied a peer's tables learns the outcome in no other way.
pub fn took_effect(tx: &mut dyn Tx, key: [u8; 16]) -> Result<Option<bool>, StoreError> {
    let is_refused = tx.get(&KEYS, &[refusal_key(key)])?.is_some();
    Ok(tx.get(&KEYS, &[Value::Blob(key.to_vec())])?.map(|_| !is_refused))
}

/// Applies the writes that the store lacks, and advances its cursor. The caller saves `catalog`.
pub fn apply(
    batch: Batch,
    cluster: &str,
    settings: &Settings,
    catalog: &mut Catalog,
    tx: &mut dyn Tx,
) -> Result<Outcomes, StoreError> {
    let (stored, epoch) = (cursor(tx, cluster)?, batch.through.epoch);
    let mut merged: Vec<Write> = Vec::new();
    for (sequence, write) in batch.writes {
        if stored.covers(Cursor { epoch, sequence }) {
            continue;
        }
        // The history reads and writes each row once per call, so reports are passed in bulk.
        match (merged.last_mut(), write) {
            (
                Some(Write { key: None, operation: Operation::Records(all), .. }),
                Write { key: None, operation: Operation::Records(more), .. },
            ) => all.list.extend(more.list),
            (_, write) => merged.push(write),
        }
    }
    let mut outcomes = Outcomes::new();
    for write in &merged {
        outcomes.extend(write.key.zip(apply_once(write, settings, catalog, tx)?));
    }
    set_cursor(tx, cluster, stored.max(batch.through))?;
    Ok(outcomes)
}

/// Adds a batch to the journal, and drops the oldest ones beyond its size limit.
pub fn keep(tx: &mut dyn Tx, batch: &Batch) -> Result<(), StoreError> {
    let bytes = write::encode(batch);
    let newest = tx.scan(&JOURNAL, &Scan { descending: true, limit: 1, ..Scan::default() })?;
    let total = newest.first().map_or(0, |row| number(&row[2])) + bytes.len() as u64;
    for row in tx.scan(&JOURNAL, &Scan { limit: PRUNE_ROWS, ..Scan::default() })? {
        if total - number(&row[2]) > JOURNAL_BYTES_MAX {
            tx.delete(&JOURNAL, &row[..2])?;
            tx.delete(&BATCHES, &row[..2])?;
        }
    }
    let row = |last: Value| -> Row {
        vec![batch.through.epoch.into(), batch.through.sequence.into(), last]
    };
    tx.put(&JOURNAL, row(total.into()))?;
    tx.put(&BATCHES, row(Value::Blob(bytes)))
}

/// Returns the encoded batches that follow `cursor`, up to about `bytes_max`; none if the journal
/// does not reach back to it.
pub fn batches_after(
    tx: &mut dyn Tx,
    mut cursor: Cursor,
    bytes_max: usize,
) -> Result<Vec<Vec<u8>>, StoreError> {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    while bytes < bytes_max {
        let after = [cursor.epoch.into(), cursor.sequence.into(), Value::Null];
        let next = tx.scan(&BATCHES, &Scan { after: Some(&after), limit: 1, ..Scan::default() })?;
        let Some(Value::Blob(encoded)) = next.into_iter().flatten().last() else { break };
        let batch: Batch = write::decode(&encoded)?;
        if batch.after > cursor {
            break;
        }
        (cursor, bytes) = (batch.through, bytes + encoded.len());
        batches.push(encoded);
    }
    Ok(batches)
}
