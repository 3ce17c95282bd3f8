//! Obtains trimmed entries from a peer: from its journal, or by copying all its tables.
//!
//! A copy comes from one snapshot of the peer. The cursors are deleted first and copied last, so an
//! interrupted copy leaves a store that looks empty to its peers, and starts over.

use std::sync::Arc;

use flurm_base::Span;
use flurm_dbd::journal::{self, Batch, CURSORS};
use flurm_dbd::replication::{self, Cursor, Recovery, Window};
use flurm_dbd::{SCHEMA, write};
use flurm_rt::{Clock, Env, Snapshot};
use flurm_store::{Row, StoreError, Table, Tx};

use super::copy::{PART_BYTES, part};
use super::peer::{self, Answer, Question};
use super::{cluster_name, embedded};
use crate::controller::state::Controller;
use crate::dbd::Store;

/// How long a peer may take for one part.
const PART_WAIT: Span = Span::secs(30);
/// How long a snapshot is kept for a peer that has stopped asking.
const COPY_IDLE_MAX: Span = Span::secs(60);
/// The key in the cursors that marks tables as a partial copy. No cluster has this name.
const PARTIAL: &str = "partial copy";

/// A snapshot that a peer is copying.
pub(super) struct Source {
    id: u64,
    snapshot: Arc<dyn Snapshot>,
    /// When it was last used, on the monotonic clock.
    used: Span,
}

fn unavailable(text: &str) -> StoreError {
    StoreError::Unavailable(text.to_owned())
}

/// Empties the store; with `partial`, marks it as the start of a copy.
async fn clear(store: &Store, partial: bool) -> Result<(), StoreError> {
    let cleared = store.database().write(move |tx| {
        SCHEMA.tables.iter().try_for_each(|table| tx.delete(table, &[]))?;
        if partial {
            journal::set_cursor(tx, PARTIAL, Cursor { epoch: 1, sequence: 0 })
        } else {
            Ok(())
        }
    });
    let cleared = cleared.await;
    store.forget_catalog();
    cleared
}

/// Reads this controller's cursor, after discarding an interrupted copy.
pub(super) async fn own_cursor(store: &Store, cluster: String) -> Result<Cursor, StoreError> {
    let read =
        move |tx: &mut dyn Tx| Ok((journal::cursor(tx, &cluster)?, journal::cursor(tx, PARTIAL)?));
    let (cursor, partial) = store.database().write(read).await?;
    if partial != Cursor::default() {
        clear(store, false).await?;
    }
    Ok(cursor)
}

/// The cursor in this controller's store, for a peer; `None` if it cannot be read.
pub(super) async fn stored_cursor<E: Env>(controller: &Controller<E>) -> Option<Cursor> {
    let (store, cluster) =
        (controller.accounting().lock().store.clone()?, cluster_name(controller));
    let snapshot = store.database().snapshot().await.ok()?;
    snapshot.read(move |tx| journal::cursor(tx, &cluster)).await.ok()
}

/// Advances a store at `own` toward the start of `window`.
pub(super) async fn run<E: Env>(
    controller: &Controller<E>,
    store: &Store,
    own: Cursor,
    window: Window,
) -> Result<(), StoreError> {
    let status = controller.raft().status();
    let peers: Vec<u64> = status.voters.iter().copied().filter(|id| *id != status.id).collect();
    let donor = match replication::recovery(own, &peer::cursors(controller, &peers).await) {
        Recovery::From(at) => peers[at],
        Recovery::Lost if !status.voters.is_empty() => {
            let missing = window.trimmed - if own.epoch == window.epoch { own.sequence } else { 0 };
            tracing::error!(
                "{missing} accounting records are missing from every controller's store"
            );
            let through = Cursor { epoch: window.epoch, sequence: window.trimmed };
            return apply(controller, store, Batch { after: own, through, writes: Vec::new() })
                .await;
        }
        Recovery::Wait | Recovery::Lost => {
            return Err(unavailable("no reachable controller has the missing history"));
        }
    };
    let Some(Answer::Journal(batches)) =
        peer::ask(controller, donor, Question::Journal(own), PART_WAIT).await
    else {
        return Err(unavailable("a controller did not send its journal"));
    };
    if batches.is_empty() {
        flurm_base::sometimes!("an accounting store copied the tables of a peer");
        tracing::info!(peer = donor, "copying the accounting history from another controller");
        copy(controller, store, donor).await?;
        tracing::info!("the accounting history is complete");
    }
    for bytes in batches {
        flurm_base::sometimes!("an accounting store caught up from a peer's journal");
        apply(controller, store, write::decode(&bytes)?).await?;
    }
    Ok(())
}

async fn apply<E: Env>(
    controller: &Controller<E>,
    store: &Store,
    batch: Batch,
) -> Result<(), StoreError> {
    let (cluster, settings) =
        (cluster_name(controller), embedded::server_conf(controller).settings);
    let written = store.write(move |catalog, tx| {
        journal::keep(tx, &batch)?;
        journal::apply(batch, &cluster, &settings, catalog, tx)
    });
    embedded::hand_over(controller, written.await?.result);
    Ok(())
}

async fn copy<E: Env>(
    controller: &Controller<E>,
    store: &Store,
    donor: u64,
) -> Result<(), StoreError> {
    let copy = match peer::ask(controller, donor, Question::Copy, PART_WAIT).await {
        Some(Answer::Copy { id, schema }) if schema == SCHEMA.version() => id,
        Some(_) => {
            return Err(unavailable("the controller with the history has another schema version"));
        }
        None => return Err(unavailable("a controller did not begin a copy")),
    };
    let rows = async |table: &Table, after: Option<Row>| {
        let question = Question::Rows { copy, table: table.name.to_owned(), after };
        match peer::ask(controller, donor, question, PART_WAIT).await {
            Some(Answer::Rows(rows)) => Ok(rows),
            _ => Err(unavailable("the copy from another controller was interrupted")),
        }
    };
    clear(store, true).await?;
    for &table in SCHEMA.tables.iter().filter(|table| table.name != CURSORS.name) {
        let mut part = rows(table, None).await?;
        while let Some(last) = part.last().cloned() {
            store
                .database()
                .write(move |tx| part.into_iter().try_for_each(|row| tx.put(table, row)))
                .await?;
            part = rows(table, Some(last)).await?;
        }
    }
    let cursors = rows(&CURSORS, None).await?;
    let finished = store.database().write(move |tx| {
        tx.delete(&CURSORS, &[])?;
        cursors.into_iter().try_for_each(|row| tx.put(&CURSORS, row))
    });
    let finished = finished.await;
    store.forget_catalog();
    finished
}

/// Answers a peer that recovers from this controller's store.
pub(super) async fn serve<E: Env>(
    controller: &Controller<E>,
    peer: u64,
    question: Question,
) -> Option<Answer> {
    let (store, now) =
        (controller.accounting().lock().store.clone()?, controller.env().clock().monotonic());
    match question {
        Question::Journal(after) => {
            let snapshot = store.database().snapshot().await.ok()?;
            let batches = snapshot.read(move |tx| {
                let is_partial = journal::cursor(tx, PARTIAL)? != Cursor::default();
                if is_partial {
                    Err(StoreError::RolledBack)
                } else {
                    journal::batches_after(tx, after, PART_BYTES)
                }
            });
            batches.await.ok().map(Answer::Journal)
        }
        Question::Copy => {
            let snapshot: Arc<dyn Snapshot> = store.database().snapshot().await.ok()?.into();
            if snapshot.read(|tx| journal::cursor(tx, PARTIAL)).await.ok()? != Cursor::default() {
                return None;
            }
            let mut id = [0; 8];
            controller.env().random(&mut id);
            let id = u64::from_le_bytes(id);
            controller.accounting().lock().copies.insert(peer, Source { id, snapshot, used: now });
            Some(Answer::Copy { id, schema: SCHEMA.version() })
        }
        Question::Rows { copy, table, after } => {
            let table = *SCHEMA.tables.iter().find(|known| known.name == table)?;
            let snapshot = {
                let copies = &mut controller.accounting().lock().copies;
                let source = copies.get_mut(&peer).filter(|source| source.id == copy)?;
                source.used = now;
                let snapshot = source.snapshot.clone();
                copies.retain(|other, _| *other != peer || table.name != CURSORS.name);
                snapshot
            };
            snapshot.read(move |tx| part(tx, table, after)).await.ok().map(Answer::Rows)
        }
        _ => None,
    }
}

/// Releases the snapshots of abandoned copies, which keep the write-ahead log from shrinking.
pub(super) fn expire_copies<E: Env>(controller: &Controller<E>) {
    let now = controller.env().clock().monotonic();
    controller.accounting().lock().copies.retain(|_, source| now < source.used + COPY_IDLE_MAX);
}
