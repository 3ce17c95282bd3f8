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
    let progress = *accounting.progress.borrow_watched();
    // A store on a full disk can still be read.
    let is_usable = progress.cursor.is_some() || progress.is_failing;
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
    let mut budget = PART_BYTES;
    read_checked(tx, table, None, after, &mut budget)
}

/// Reads rows in the order of `index`, until the table ends or their bytes use up `budget`. Checks
/// their types and order, because SQLite does not notice all damage within a page.
pub(super) fn read_checked(
    tx: &mut dyn Tx,
    table: &'static Table,
    index: Option<&'static str>,
    after: Option<Row>,
    budget: &mut usize,
) -> Result<Vec<Row>, StoreError> {
    let (order, mut rows) = (table.order(index), Vec::<Row>::new());
    let precedes = |one: &Row, other: &Row| {
        order.iter().map(|at| one.get(*at)).lt(order.iter().map(|at| other.get(*at)))
    };
    let size = |value: &Value| {
        8 + value.text().map(str::len).or(value.blob().map(<[u8]>::len)).unwrap_or(0)
    };
    while *budget > 0 {
        let last = rows.last().or(after.as_ref()).map(Vec::as_slice);
        let page =
            tx.scan(table, &Scan { index, after: last, limit: PAGE_ROWS, ..Scan::default() })?;
        if page.is_empty() {
            break;
        }
        for row in page {
            let is_in_order =
                rows.last().or(after.as_ref()).is_none_or(|last| precedes(last, &row));
            if !is_in_order || !table.fits(&row) {
                return Err(StoreError::Unreadable(format!(
                    "table {} has an invalid row",
                    table.name
                )));
            }
            *budget = budget.saturating_sub(row.iter().map(size).sum());
            rows.push(row);
        }
    }
    Ok(rows)
}
