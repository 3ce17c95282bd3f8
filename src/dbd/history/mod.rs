//! Jobs, steps, events, reservations, transactions and usage.
//!
//! [`record`] stores the reports of controllers, [`roll_up`] sums them by hour, day and month,
//! [`JobQuery`] and [`query`] read them, and [`archive`] removes old ones.

pub mod archive;
mod change;
mod codes;
pub mod copy;
mod export;
mod ingest;
mod listing;
mod period;
pub(crate) mod references;
mod reports;
mod rollup;
mod rows;
mod terms;
#[cfg(test)]
mod tests;
mod tres;

use flurm_store::{StoreError, Tx};
use flurm_wire::persist::PersistRc;
use flurm_wire::{DbdMessage, Errno, Registry as _};

pub use change::change;
pub(crate) use change::change_metered;
pub use export::{ALLOCATION_COLUMNS, EXPORT_COLUMNS, export_allocations};
pub use ingest::{is_record, record};
pub use listing::JobQuery;
pub use reports::{
    association_usage, cluster_usage, log_transactions, qos_usage, query, wckey_usage,
};
pub use rollup::{DeferredHour, HourUsage, RollupPiece, roll_up, roll_up_or_defer};
pub(crate) use rows::TABLES;

use self::rows::Record as _;
use crate::context::denied;
use crate::{Catalog, Context};

/// A pending, running or suspended job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveJob {
    /// Job ID.
    pub job_id: u32,
    /// Association ID.
    pub assoc_id: u32,
    /// QOS ID.
    pub qos_id: u32,
}

/// Returns the pending, running and suspended jobs of `cluster`.
pub fn active_jobs(tx: &mut dyn Tx, cluster: &str) -> Result<Vec<ActiveJob>, StoreError> {
    let active = references::of_active_jobs(tx, cluster)?.into_iter();
    Ok(active
        .map(|it| ActiveJob { job_id: it.job, assoc_id: it.association, qos_id: it.qos })
        .collect())
}

/// Returns the nodes and the TRES that `cluster` last reported.
pub fn cluster_resources(
    tx: &mut dyn Tx,
    cluster: &str,
) -> Result<Option<(String, String)>, StoreError> {
    let event = rows::Event::of_node(cluster, "").last::<rows::Event>(tx)?;
    Ok(event.map(|event| (event.cluster_nodes, event.tres)))
}

/// Returns a named number; 0 if it was never set.
pub(crate) fn counter(tx: &mut dyn Tx, name: &str) -> Result<u32, StoreError> {
    Ok(rows::Counter::get(tx, &[name.into()])?.map_or(0, |counter| counter.last_id))
}

pub(crate) fn set_counter(tx: &mut dyn Tx, name: &str, value: u32) -> Result<(), StoreError> {
    rows::Counter { name: name.into(), last_id: value }.put(tx)
}

/// Returns the reply that carries only a return code.
fn reply(request: &DbdMessage, errno: Errno, comment: Option<String>) -> DbdMessage {
    let ret_info = request.msg_type();
    DbdMessage::PersistRc(PersistRc { comment, flags: 0, rc: errno.0, ret_info })
}

/// The caller and the state with which a request is handled.
struct Scope<'a> {
    cx: &'a Context<'a>,
    catalog: &'a Catalog,
    tx: &'a mut dyn Tx,
}
