//! The interface of an engine, and the transaction that work sees.

use flurm_store::{Row, Scan, StoreError, Table, Tx, Value};

use crate::space::Reserve;
use crate::statement::{Dialect, Range};

/// The purpose of a connection or transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Writes to a database that may not exist yet, without time limits.
    Migrate,
    Write,
    Read,
}

/// One connection to a database. After an error it is dropped, which rolls back.
pub(crate) trait Connection {
    fn dialect(&self) -> Dialect;

    /// Begins a transaction and returns the stored schema version, 0 for a new database. Unless it
    /// only reads, it excludes all other writers.
    fn begin(&mut self, access: Access) -> Result<i64, StoreError>;
    fn commit(&mut self) -> Result<(), StoreError>;
    fn rollback(&mut self) -> Result<(), StoreError>;

    /// Runs statements without parameters.
    fn execute(&mut self, sql: &str) -> Result<(), StoreError>;
    /// Returns the names of a table's stored columns; none if it does not exist.
    fn columns(&mut self, table: &Table) -> Result<Vec<String>, StoreError>;

    /// Returns the rows that start with one of the sorted `prefixes`, in key order.
    fn get(&mut self, table: &'static Table, prefixes: &[&Row]) -> Result<Vec<Row>, StoreError>;
    fn scan(&mut self, table: &'static Table, range: &Range<'_>) -> Result<Vec<Row>, StoreError>;
    /// See [`Tx::scan_keys`].
    fn scan_keys(
        &mut self,
        table: &'static Table,
        range: &Range<'_>,
    ) -> Result<Vec<Row>, StoreError> {
        Ok(table.keys_of(range.shape.index, &self.scan(table, range)?))
    }
    fn put(&mut self, table: &'static Table, row: Row) -> Result<(), StoreError>;
    fn delete(&mut self, table: &'static Table, prefix: &[Value]) -> Result<(), StoreError>;

    /// Returns the engine's plan for a scan.
    fn explain(&mut self, table: &'static Table, range: &Range<'_>) -> Result<String, StoreError>;

    /// Checks that there is space for a write transaction, and holds the next one to `reserve`.
    fn admit_write(&mut self, _reserve: &Reserve) -> Result<(), StoreError> {
        Ok(())
    }

    /// Truncates a write-ahead log larger than `bytes_max`. Returns false if snapshots prevent it.
    fn trim_wal(&mut self, _bytes_max: u64) -> bool {
        true
    }
}

/// A transaction that stays failed after its first error. SQLite rolls back on some errors, and
/// would then commit each later statement by itself.
pub(crate) struct Transaction<'a> {
    connection: &'a mut dyn Connection,
    access: Access,
    pub(crate) failure: Option<StoreError>,
}

impl<'a> Transaction<'a> {
    pub(crate) fn new(connection: &'a mut dyn Connection, access: Access) -> Self {
        Self { connection, access, failure: None }
    }

    fn run<T>(
        &mut self,
        operation: impl FnOnce(&mut dyn Connection) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        operation(self.connection).inspect_err(|error| self.failure = Some(error.clone()))
    }

    fn check_writable(&self, table: &Table) -> Result<(), StoreError> {
        if self.access == Access::Read {
            let text = format!("a read-only transaction cannot write table {}", table.name);
            return Err(StoreError::Unavailable(text));
        }
        Ok(())
    }
}

impl Tx for Transaction<'_> {
    fn get_many(
        &mut self,
        table: &'static Table,
        prefixes: &[Row],
    ) -> Result<Vec<Row>, StoreError> {
        let Some(length) = prefixes.first().map(Vec::len) else { return Ok(Vec::new()) };
        let is_valid = (1..=table.key).contains(&length);
        let is_valid = is_valid && prefixes.iter().all(|prefix| prefix.len() == length);
        assert!(is_valid, "key prefixes of {} must have one length", table.name);
        let mut prefixes: Vec<&Row> = prefixes.iter().collect();
        prefixes.sort();
        self.run(|connection| connection.get(table, &prefixes))
    }

    fn scan(&mut self, table: &'static Table, scan: &Scan<'_>) -> Result<Vec<Row>, StoreError> {
        let Some(range) = Range::of(table, scan) else { return Ok(Vec::new()) };
        self.run(|connection| connection.scan(table, &range))
    }

    fn scan_keys(
        &mut self,
        table: &'static Table,
        scan: &Scan<'_>,
    ) -> Result<Vec<Row>, StoreError> {
        let Some(range) = Range::of(table, scan) else { return Ok(Vec::new()) };
        self.run(|connection| connection.scan_keys(table, &range))
    }

    fn put(&mut self, table: &'static Table, row: Row) -> Result<(), StoreError> {
        self.check_writable(table)?;
        table.assert_fits(&row);
        self.run(|connection| connection.put(table, row))
    }

    fn delete(&mut self, table: &'static Table, prefix: &[Value]) -> Result<(), StoreError> {
        self.check_writable(table)?;
        assert!(prefix.len() <= table.key, "the prefix exceeds the key of {}", table.name);
        self.run(|connection| connection.delete(table, prefix))
    }
}
