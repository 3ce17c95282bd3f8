//! Reads every table and index in the background, to find damage before a query or a copy does.
//!
//! Each part has a snapshot of its own. `PRAGMA integrity_check` would hold one for the whole
//! history, and keep the write-ahead log growing meanwhile.

use std::time::Duration;

use flurm_dbd::SCHEMA;
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_store::{Row, StoreError, Table, Tx};

use crate::controller::accounting::copy;
use crate::controller::state::Controller;

/// Bytes read from one snapshot.
const PART_BYTES: usize = 1 << 20;
/// The pause after a part, and after a pass, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 9;
/// Limits of the pause between passes, unless a read fails.
const INTERVAL_MIN: Duration = Duration::from_secs(15);
const INTERVAL_MAX: Duration = Duration::from_secs(24 * 3_600);
/// The pause after a failure, and the longest after a part.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Consecutive I/O errors in one part that count as damage.
const ATTEMPTS_MAX: u32 = 3;

/// The progress of a pass.
#[derive(Clone, Default)]
struct Position {
    /// The number of finished [`scans`].
    finished: usize,
    after: Option<Row>,
}

/// Each table by its primary key, and by each index.
fn scans() -> impl Iterator<Item = (&'static Table, Option<&'static str>)> {
    SCHEMA.tables.iter().flat_map(|&table| {
        let indexes = table.indexes.iter().map(|index| Some(index.name));
        [None].into_iter().chain(indexes).map(move |index| (table, index))
    })
}

/// Reads one part. Returns `None` at the end of the pass.
fn read_part(tx: &mut dyn Tx, mut from: Position) -> Result<Option<Position>, StoreError> {
    let mut budget = PART_BYTES;
    for (finished, (table, index)) in scans().enumerate().skip(from.finished) {
        let mut rows = copy::read_checked(tx, table, index, from.after.take(), &mut budget)?;
        if budget == 0 {
            return Ok(Some(Position { finished, after: rows.pop() }));
        }
    }
    Ok(None)
}

/// Never returns.
pub(super) async fn run<E: Env>(controller: &Controller<E>) {
    let (symptoms, clock) = (&controller.accounting().symptoms, controller.env().clock());
    loop {
        let began = clock.monotonic();
        symptoms.note_scrub(pass(controller).await.err());
        let ended = clock.monotonic();
        let pause = ((ended - began).duration() * PAUSE_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX);
        E::Rt::sleep(RETRY_DELAY).await;
        // Reads keep failing on known damage, and must not keep the scrub running.
        while symptoms.is_damaged() && (clock.monotonic() - ended).duration() < pause {
            E::Rt::sleep(RETRY_DELAY).await;
        }
        let _ = E::Rt::timeout(pause, symptoms.suspicion.notified()).await;
    }
}

async fn pass<E: Env>(controller: &Controller<E>) -> Result<(), StoreError> {
    let (clock, mut next, mut attempts) = (controller.env().clock(), Some(Position::default()), 1);
    while let Some(position) = next.clone() {
        let store = controller.accounting().lock().store.clone();
        let snapshot = match store {
            Some(store) => Some(store.database().snapshot().await),
            None => None,
        };
        let began = clock.monotonic();
        let read = match snapshot {
            Some(Ok(snapshot)) => Some(snapshot.read(move |tx| read_part(tx, position)).await),
            Some(Err(error @ StoreError::Unreadable(_))) => return Err(error),
            // The store is not open, or all its readers are busy.
            Some(Err(_)) | None => None,
        };
        let mut pause = RETRY_DELAY;
        match read {
            Some(Ok(rest)) => {
                (next, attempts) = (rest, 1);
                pause = pause.min((clock.monotonic() - began).duration() * PAUSE_FACTOR);
            }
            Some(Err(StoreError::Unavailable(_))) if attempts < ATTEMPTS_MAX => attempts += 1,
            Some(Err(error)) => return Err(error),
            None => {}
        }
        E::Rt::sleep(pause).await;
    }
    Ok(())
}
