//! Archive and purge.
//!
//! [`next_batch`] only reads. The host writes the batch's file, and then has every replica
//! [`apply`] its [`Edit`].

mod file;
mod purge;

use std::collections::BTreeSet;

use flurm_base::Zone;
use flurm_store::{Row, StoreError, Table, Tx};
use serde::{Deserialize, Serialize};

pub use file::load;
pub use purge::next_batch;

use super::{TABLES, rollup};

/// Rows to delete or to insert; at most about 4 MB.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// A cluster, and the time before which the deleted rows count in its usage.
    horizon: Option<(String, i64)>,
    zone: Zone,
    /// Keys by table.
    deletions: Vec<(String, Vec<Row>)>,
    /// Rows by table.
    insertions: Vec<(String, Vec<Row>)>,
}

/// A part of a purge.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The name and the content of the archive file, which must be durable before the edit.
    pub file: Option<(String, Vec<u8>)>,
    /// The deletion.
    pub edit: Edit,
}

/// Deletes and inserts the rows of an edit. A row that exists is not replaced.
///
/// A replica may be behind with its rollups, so it first completes those that need the rows.
pub fn apply(tx: &mut dyn Tx, edit: &Edit) -> Result<(), StoreError> {
    if let Some((cluster, time)) = &edit.horizon {
        rollup::finalize(&edit.zone, tx, cluster, *time)?;
    }
    for (name, keys) in &edit.deletions {
        let table = table(name)?;
        keys.iter().try_for_each(|key| tx.delete(table, key))?;
    }
    for (name, rows) in edit.insertions.iter().filter(|(_, rows)| !rows.is_empty()) {
        let table = table(name)?;
        let key = |row: &Row| row.iter().take(table.key).cloned().collect::<Row>();
        let keys = Vec::from_iter(rows.iter().map(key).collect::<BTreeSet<_>>());
        let present: BTreeSet<Row> = tx.get_many(table, &keys)?.iter().map(key).collect();
        for row in rows.iter().filter(|row| !present.contains(&key(row))) {
            let mut row = row.clone();
            row.resize(table.columns.len(), flurm_store::Value::Null);
            tx.put(table, row)?;
        }
    }
    Ok(())
}

fn table(name: &str) -> Result<&'static Table, StoreError> {
    let found = TABLES.iter().find(|table| table.name == name).copied();
    found.ok_or_else(|| StoreError::Unreadable(format!("there is no table {name}")))
}
