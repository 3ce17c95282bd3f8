//! Jobs, steps, events, reservations, transactions and usage.

use std::collections::BTreeMap;

use flurm_store::{StoreError, Tx};
use flurm_wire::dbd::{
    AccountingRecord, ClusterAccounting, DbdMessage, JobCond, JobRecord, Transaction,
};

use crate::{Catalog, Context, Refusal};

pub(crate) const TABLES: &[&flurm_store::Table] = &[];

type Stored<T> = Result<T, StoreError>;
type Usage = BTreeMap<u32, Vec<AccountingRecord>>;

/// Returns whether [`record`] takes the message.
pub fn is_record(_: &DbdMessage) -> bool {
    false
}
/// Stores a controller's reports.
pub fn record(
    _: &Context,
    _: &mut Catalog,
    _: &mut dyn Tx,
    _: &[DbdMessage],
) -> Stored<Vec<DbdMessage>> {
    Ok(Vec::new())
}
/// Answers a query.
pub fn query(
    _: &Context,
    _: &Catalog,
    _: &mut dyn Tx,
    _: &DbdMessage,
) -> Option<Result<DbdMessage, Refusal>> {
    None
}
/// A listing of jobs.
#[derive(Clone)]
pub struct JobQuery;
impl JobQuery {
    /// Starts a listing.
    pub fn new(_: &Context, _: &Catalog, _: &JobCond) -> Result<Self, Refusal> {
        Ok(Self)
    }
    /// Returns the next page.
    pub fn next_page(&mut self, _: &Catalog, _: &mut dyn Tx) -> Stored<Option<Vec<JobRecord>>> {
        Ok(None)
    }
}
/// Changes history.
pub fn change(
    _: &Context,
    _: &Catalog,
    _: &mut dyn Tx,
    _: &DbdMessage,
    _: bool,
) -> Option<Result<(DbdMessage, bool), Refusal>> {
    None
}
/// Logs transactions.
pub fn log_transactions(_: &mut dyn Tx, _: Vec<Transaction>) -> Stored<()> {
    Ok(())
}
/// Rolls up usage.
pub fn roll_up(_: &Context, _: &Catalog, _: &mut dyn Tx) -> Stored<bool> {
    Ok(false)
}
/// Returns the usage of associations.
pub fn association_usage(
    _: &Context,
    _: &Catalog,
    _: &mut dyn Tx,
    _: &str,
    _: &[u32],
    _: i64,
    _: i64,
) -> Stored<Usage> {
    Ok(Usage::new())
}
/// Returns the usage of wckeys.
pub fn wckey_usage(
    _: &Context,
    _: &Catalog,
    _: &mut dyn Tx,
    _: &str,
    _: &[u32],
    _: i64,
    _: i64,
) -> Stored<Usage> {
    Ok(Usage::new())
}
/// Returns the usage of a cluster.
pub fn cluster_usage(
    _: &Context,
    _: &Catalog,
    _: &mut dyn Tx,
    _: &str,
    _: i64,
    _: i64,
) -> Stored<Vec<ClusterAccounting>> {
    Ok(Vec::new())
}
/// Returns the nodes and TRES of a cluster.
pub fn cluster_resources(_: &mut dyn Tx, _: &str) -> Stored<Option<(String, String)>> {
    Ok(None)
}
/// Returns the unfinished jobs.
pub fn active_jobs(_: &mut dyn Tx, _: &str) -> Stored<Vec<ActiveJob>> {
    Ok(Vec::new())
}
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

/// Archive and purge.
pub mod archive {
    use super::{Catalog, Context, Refusal, Stored, Tx};
    use flurm_wire::dbd::ArchiveCond;
    /// Rows to delete or insert.
    #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
    pub struct Edit;
    /// Applies an edit.
    pub fn apply(_: &mut dyn Tx, _: &Edit) -> Stored<()> {
        Ok(())
    }
    /// A part of a purge.
    pub struct Batch {
        /// Name and content of the archive file.
        pub file: Option<(String, Vec<u8>)>,
        /// The rows to delete.
        pub edit: Edit,
    }
    /// Returns the next batch.
    pub fn next_batch(
        _: &Context,
        _: &Catalog,
        _: &mut dyn Tx,
        _: &ArchiveCond,
    ) -> Result<Option<Batch>, Refusal> {
        Ok(None)
    }
    /// Parses an archive file.
    pub fn load(_: &[u8]) -> Result<Vec<Edit>, Refusal> {
        Ok(Vec::new())
    }
}
