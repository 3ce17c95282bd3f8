//! Operations within a transaction.

use crate::{Row, Table, Value};

/// A failure of the database.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The database cannot be reached, read or written; a later attempt may succeed.
    #[error("the accounting database is unavailable: {0}")]
    Unavailable(String),
    /// A row or the schema is not what this release can read, or the server denies access.
    #[error("the accounting database is unreadable: {0}")]
    Unreadable(String),
    /// The work asked for a rollback.
    #[error("the transaction was rolled back")]
    RolledBack,
}

/// A page of rows in the order of the primary key or an index (see [`Table::order`]).
#[derive(Clone, Copy, Debug, Default)]
pub struct Scan<'a> {
    /// The index; `None` for the primary key.
    pub index: Option<&'static str>,
    /// Required values of the leading columns.
    pub prefix: &'a [Value],
    /// Inclusive lower bound of the column that follows the prefix.
    pub from: Option<&'a Value>,
    /// Exclusive upper bound of that column.
    pub to: Option<&'a Value>,
    /// The last row of the previous page.
    pub after: Option<&'a [Value]>,
    /// Reverses the order.
    pub descending: bool,
    /// Maximum number of rows.
    pub limit: usize,
}

/// A transaction. It sees its own writes; a read-only one fails them. An engine may buffer writes
/// and report their failure later.
pub trait Tx {
    /// Returns the rows whose primary key starts with one of `prefixes`, in key order. The prefixes
    /// are distinct and of equal, non-zero length.
    fn get_many(&mut self, table: &'static Table, prefixes: &[Row])
    -> Result<Vec<Row>, StoreError>;

    /// Returns a page of rows.
    fn scan(&mut self, table: &'static Table, scan: &Scan<'_>) -> Result<Vec<Row>, StoreError>;

    /// Like [`Self::scan`], but returns only the columns of [`Table::order`], in that order. An
    /// engine may read them from the index alone.
    fn scan_keys(
        &mut self,
        table: &'static Table,
        scan: &Scan<'_>,
    ) -> Result<Vec<Row>, StoreError> {
        Ok(table.keys_of(scan.index, &self.scan(table, scan)?))
    }

    /// Inserts a row, or replaces the row with its key.
    fn put(&mut self, table: &'static Table, row: Row) -> Result<(), StoreError>;

    /// Deletes the rows whose primary key starts with `prefix`; all rows if it is empty.
    fn delete(&mut self, table: &'static Table, prefix: &[Value]) -> Result<(), StoreError>;

    /// Returns the row with a primary key.
    fn get(&mut self, table: &'static Table, key: &[Value]) -> Result<Option<Row>, StoreError> {
        Ok(self.get_many(table, &[key.to_vec()])?.pop())
    }
}
