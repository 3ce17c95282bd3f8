//! The history as a copy of slurmdbd's, made from the replies to its queries.
//!
//! Every write replaces rows by their key, so any part of a copy can be repeated. Checkpoints are
//! saved with or after the rows that they cover.

mod jobs;
mod records;
mod suspensions;
mod usage;
mod walk;

use flurm_store::{StoreError, Tx};

pub use jobs::{
    CopiedJob, JobKey, modified_jobs, outdated, put_jobs, remove_jobs, unfinished_jobs,
};
pub use records::{is_copied, last_transaction, put_events, put_reservations, put_transactions};
pub use suspensions::SuspensionSearch;
pub use usage::{Resolution, UsageReplies, hand_over_rollups};
pub use walk::{Checkpoint, Subject, Walk};

use super::rows::{Counter, Record};

/// The latest time that a query may name.
pub const TIME_MAX: i64 = super::period::TIME_MAX;
/// The counter of runs.
const RUN: &str = "copy";

fn counter(tx: &mut dyn Tx, name: &str) -> Result<Option<u32>, StoreError> {
    Ok(Counter::get(tx, &[name.into()])?.map(|counter| counter.last_id))
}

/// Begins a run and returns its number. Earlier runs must stop writing.
pub fn begin_run(tx: &mut dyn Tx) -> Result<u32, StoreError> {
    let last_id = current_run(tx)?.wrapping_add(1);
    Counter { name: RUN.into(), last_id }.put(tx).map(|()| last_id)
}

/// Returns the number of the run that began last.
pub fn current_run(tx: &mut dyn Tx) -> Result<u32, StoreError> {
    Ok(counter(tx, RUN)?.unwrap_or(0))
}

fn text(value: Option<String>) -> String {
    value.unwrap_or_default()
}
