//! Obtains trimmed entries from a peer: from its journal, or by copying all its tables.

use std::sync::Arc;

use flurm_base::Span;
use flurm_dbd::journal::{self, Batch, CURSORS};
use flurm_dbd::replication::{self, Cursor, Recovery, Window};
use flurm_dbd::{SCHEMA, write};
use flurm_rt::{Clock, Env, Snapshot};
use flurm_store::{StoreError, Tx};

use super::copy::{PART_BYTES, part};
use super::peer::{self, Answer, Question};
use super::replacement::{self, CopyError, Reason};
use super::{cluster_name, embedded};
use crate::controller::state::Controller;
use crate::dbd::Store;

/// How long a peer may take for one part.
pub(super) const PART_WAIT: Span = Span::secs(30);
/// How long a snapshot is kept for a peer that has stopped asking.
const COPY_IDLE_MAX: Span = Span::secs(60);
/// The key in the cursors with which release 0.2.0 marks a partial copy. No cluster has this name.
const PARTIAL: &str = "partial copy";

/// A snapshot that a peer is copying.
pub(super) struct Source {
    id: u64,
    snapshot: Arc<dyn Snapshot>,
    /// When it was last used, on the monotonic clock.
    used: Span,
}

async fn clear(store: &Store) -> Result<(), StoreError> {
    let cleared = store
        .database()
        .write(|tx| SCHEMA.tables.iter().try_for_each(|table| tx.delete(table, &[])));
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
        clear(store).await?;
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

/// Advances a store at `own` toward the start of `window`, trying each peer that is ahead of it.
pub(super) async fn run<E: Env>(
    controller: &Controller<E>,
    store: &Store,
    own: Cursor,
    window: Window,
) -> Result<(), StoreError> {
    let status = controller.raft().status();
    let peers: Vec<u64> = status.voters.iter().copied().filter(|id| *id != status.id).collect();
    let mut cursors = peer::cursors(controller, &peers).await;
    let mut cause = "no reachable controller has the missing history".to_owned();
    loop {
        let at = match replication::recovery(own, &cursors) {
            Recovery::From(at) => at,
            Recovery::Lost if !status.voters.is_empty() => break,
            Recovery::Wait | Recovery::Lost => return Err(StoreError::Unavailable(cause)),
        };
        match Box::pin(advance(controller, store, own, peers[at])).await {
            Ok(()) => return Ok(()),
            Err(CopyError::Store(error)) => return Err(error),
            // Like one that did not answer, this peer keeps the entries from being given up.
            Err(error) => (cursors[at], cause) = (None, error.to_string()),
        }
    }
    let missing = window.trimmed - if own.epoch == window.epoch { own.sequence } else { 0 };
    tracing::error!("{missing} accounting records are missing from every controller's store");
    let through = Cursor { epoch: window.epoch, sequence: window.trimmed };
    apply(controller, store, Batch { after: own, through, writes: Vec::new() }).await
}

async fn advance<E: Env>(
    controller: &Controller<E>,
    store: &Store,
    own: Cursor,
    donor: u64,
) -> Result<(), CopyError> {
    let Some(Answer::Journal(batches)) =
        peer::ask(controller, donor, Question::Journal(own), PART_WAIT).await
    else {
        return Err(CopyError::Interrupted(donor));
    };
    if batches.is_empty() {
        let reason = if own == Cursor::default() { Reason::Empty } else { Reason::Outdated };
        return replacement::run(controller, donor, reason).await;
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
