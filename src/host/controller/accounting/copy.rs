//! Reads the embedded store whole, for a peer or a backup.

use flurm_dbd::journal;
use flurm_dbd::replication::{self, Cursor, Next};
use flurm_model::Cluster;
use flurm_rt::{Env, Snapshot, WatchReceiver};
use flurm_store::{Row, Scan, StoreError, Table, Tx, Value};

use super::{cluster_name, window};
use crate::controller::state::Controller;

/// Size at which a part is closed, and the rows read at a time until then.
pub(super) const PART_BYTES: usize = 4 << 20;
const PAGE_ROWS: usize = 16;

/// Begins a snapshot of the store, and reads its cursor; `None` unless the store is usable.
pub(crate) async fn freeze<E: Env>(
    controller: &Controller<E>,
) -> Result<Option<(Box<dyn Snapshot>, Cursor)>, StoreError> {
    let accounting = controller.accounting();
    let is_usable = accounting.progress.borrow_watched().cursor.is_some();
    let store = accounting.lock().store.clone().filter(|_| is_usable);
    let Some(store) = store else { return Ok(None) };
    let (snapshot, cluster) = (store.database().snapshot().await?, cluster_name(controller));
    let cursor = snapshot.read(move |tx| journal::cursor(tx, &cluster)).await?;
    Ok(Some((snapshot, cursor)))
}

/// Whether the outbox holds exactly what a store at `cursor` lacks.
pub(crate) fn continues(cluster: &Cluster, cursor: Cursor) -> bool {
    let window = window(cluster);
    !replication::is_ahead(cursor, window) && replication::next(cursor, window) != Next::Recover
}

/// Reads about [`PART_BYTES`] of a table.
pub(crate) fn part(
    tx: &mut dyn Tx,
    table: &'static Table,
    after: Option<Row>,
) -> Result<Vec<Row>, StoreError> {
    let (mut rows, mut bytes): (Vec<Row>, _) = (Vec::new(), 0);
    while bytes < PART_BYTES {
        let after = rows.last().or(after.as_ref()).map(Vec::as_slice);
        let page = tx.scan(table, &Scan { after, limit: PAGE_ROWS, ..Scan::default() })?;
        if page.is_empty() {
            break;
        }
        let size = |value: &Value| {
            8 + value.text().map(str::len).or(value.blob().map(<[u8]>::len)).unwrap_or(0)
        };
        bytes += page.iter().flatten().map(size).sum::<usize>();
        rows.extend(page);
    }
    Ok(rows)
}
