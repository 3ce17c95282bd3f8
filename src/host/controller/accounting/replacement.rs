//! Replaces the embedded store with a copy of a peer's.
//!
//! The copy comes from one snapshot and goes to a file of its own. The store stays untouched until
//! the peer has sent every row, because the peer may turn out to be damaged too.

use flurm_dbd::SCHEMA;
use flurm_dbd::journal::CURSORS;
use flurm_rt::{Database, Env, Location};
use flurm_store::{Row, StoreError, Table};

use super::files::{DAMAGED, DRAFT, Files};
use super::peer::{self, Answer, Question};
use super::recovery::PART_WAIT;
use super::{STORE_FILE, reserve};
use crate::controller::state::Controller;

/// Space that a copy needs besides the size of the store.
const COPY_MARGIN: u64 = 4 << 20;

/// The reason to replace a store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    Empty,
    /// It lacks entries that no journal has.
    Outdated,
    Failing,
    Damaged,
}

/// The failure of a recovery from one peer.
#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    #[error("the controller with Id {0} did not send its history")]
    Interrupted(u64),
    #[error("the controller with Id {0} has another schema version")]
    OtherSchema(u64),
    #[error("the disk has no space for a copy")]
    NoSpace,
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Replaces the store with that of `donor`, which must have every entry that it has. If the disk
/// cannot hold both, a useless store is only removed, and then recovers like any empty one.
pub(super) async fn run<E: Env>(
    controller: &Controller<E>,
    donor: u64,
    reason: Reason,
) -> Result<(), CopyError> {
    let files = Files::of(controller);
    files.remove(DRAFT).await?;
    let Err(error) = write_draft(controller, donor).await else {
        retire(controller, matches!(reason, Reason::Failing | Reason::Damaged)).await?;
        files.install_draft().await?;
        flurm_base::sometimes!("an accounting store copied the tables of a peer");
        tracing::info!("the accounting history is complete");
        return Ok(());
    };
    files.remove(DRAFT).await?;
    let margin = COPY_MARGIN + reserve::measure(controller).await.unwrap_or(0);
    if !matches!(error, CopyError::NoSpace | CopyError::Store(_))
        || !files.lacks_space(margin).await
    {
        return Err(error);
    }
    files.remove(DAMAGED).await?;
    if matches!(reason, Reason::Empty | Reason::Failing) {
        return Err(error);
    }
    receive(controller, donor, None).await?;
    tracing::warn!(
        peer = donor,
        "removing the accounting store to make space for a peer's, which is complete"
    );
    Ok(retire(controller, false).await?)
}

/// Closes the store, and moves it aside or removes it.
async fn retire<E: Env>(controller: &Controller<E>, is_kept: bool) -> Result<(), StoreError> {
    let (accounting, files) = (controller.accounting(), Files::of(controller));
    accounting.lock().copies.clear();
    let store = accounting.lock().store.take();
    if let Some(store) = store {
        store.database().close().await?;
    }
    match is_kept {
        true => files.set_aside().await?,
        false => files.remove(STORE_FILE).await?,
    }
    accounting.lock().enforced = None;
    accounting.symptoms.reset(is_kept || accounting.symptoms.is_damaged());
    Ok(())
}

async fn write_draft<E: Env>(controller: &Controller<E>, donor: u64) -> Result<(), CopyError> {
    let files = Files::of(controller);
    if files.lacks_space(COPY_MARGIN).await {
        return Err(CopyError::NoSpace);
    }
    let location = Location::Sqlite(files.path(DRAFT, ""));
    let draft = controller.env().open_database(&location, &SCHEMA).await?;
    let written = async {
        reserve::impose(controller, &*draft).await;
        // On a full disk this fails before the peer opens a snapshot.
        draft.write(|_| Ok(())).await?;
        tracing::info!(peer = donor, "copying the accounting history from another controller");
        receive(controller, donor, Some(&*draft)).await
    };
    let written = written.await;
    draft.close().await?;
    written
}

/// Reads all of the donor's tables, and writes them to `target` if there is one.
async fn receive<E: Env>(
    controller: &Controller<E>,
    donor: u64,
    target: Option<&dyn Database>,
) -> Result<(), CopyError> {
    let copy = match peer::ask(controller, donor, Question::Copy, PART_WAIT).await {
        Some(Answer::Copy { id, schema }) if schema == SCHEMA.version() => id,
        Some(_) => return Err(CopyError::OtherSchema(donor)),
        None => return Err(CopyError::Interrupted(donor)),
    };
    // Copies one part, and returns its last row.
    let part = |table: &'static Table, after: Option<Row>| async move {
        let question = Question::Rows { copy, table: table.name.to_owned(), after };
        let rows = match peer::ask(controller, donor, question, PART_WAIT).await {
            Some(Answer::Rows(rows)) if rows.iter().all(|row| table.fits(row)) => rows,
            _ => return Err(CopyError::Interrupted(donor)),
        };
        let last = rows.last().cloned();
        if let (Some(target), Some(_)) = (target, &last) {
            reserve::impose(controller, target).await;
            target.write(move |tx| rows.into_iter().try_for_each(|row| tx.put(table, row))).await?;
        }
        Ok(last)
    };
    for &table in SCHEMA.tables {
        let mut after = None;
        while table.name != CURSORS.name
            && let Some(last) = part(table, after).await?
        {
            after = Some(last);
        }
    }
    // Asking for the cursors ends the donor's snapshot.
    part(&CURSORS, None).await.map(drop)
}
