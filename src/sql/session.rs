//! Transactions over a connection that is reopened after a failure.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use flurm_base::panics;
use flurm_store::{Scan, StoreError, Table, Tx};

use crate::Source;
use crate::connection::{Access, Connection, Transaction};
use crate::migrate::{migrate, mismatch};
use crate::statement::Range;

type Slot = Option<Box<dyn Connection>>;

/// The writing connection of a process.
pub struct Writer {
    source: Arc<Source>,
    connection: Slot,
}

impl Writer {
    /// A writer that connects on first use.
    pub const fn new(source: Arc<Source>) -> Self {
        Self { source, connection: None }
    }

    /// Creates the database's file and tables, or upgrades them.
    pub fn migrate(&mut self) -> Result<(), StoreError> {
        self.connection = None;
        let mut connection = self.source.connect(Access::Migrate)?;
        migrate(connection.as_mut(), self.source.schema)?;
        self.connection = Some(connection);
        Ok(())
    }

    /// Runs `work` with all other writers excluded. Commits durably unless it fails or panics.
    pub fn write(
        &mut self,
        work: impl FnOnce(&mut dyn Tx) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut connection = self.begin()?;
        let result = run(connection.as_mut(), Access::Write, work)?;
        match result {
            Ok(()) => connection.commit()?,
            Err(_) => connection.rollback()?,
        }
        let is_full = !connection.trim_wal(self.source.wal_bytes_max);
        self.source.wal_is_full.store(is_full, Relaxed);
        self.connection = Some(connection);
        result
    }

    fn begin(&mut self) -> Result<Box<dyn Connection>, StoreError> {
        let Some(reserve) = self.source.reserve() else {
            return begin(&self.source, self.connection.take(), Access::Write);
        };
        let idle = self.connection.take();
        let mut connection = idle.map_or_else(|| self.source.connect(Access::Write), Ok)?;
        if let Err(error) = connection.admit_write(&reserve) {
            // Closing it would checkpoint into the reserve, or free a file that was removed.
            self.connection = Some(connection);
            return Err(error);
        }
        check_version(&self.source, connection.begin(Access::Write)?)?;
        Ok(connection)
    }
}

/// A connection that holds one snapshot at a time.
pub struct Reader {
    source: Arc<Source>,
    connection: Slot,
    /// The reason why there is no snapshot.
    ended: Option<StoreError>,
}

impl Reader {
    /// A reader that connects on first use.
    pub const fn new(source: Arc<Source>) -> Self {
        Self { source, connection: None, ended: Some(StoreError::RolledBack) }
    }

    /// Takes a new snapshot.
    pub fn begin(&mut self) -> Result<(), StoreError> {
        self.end();
        self.connection = Some(begin(&self.source, self.connection.take(), Access::Read)?);
        self.ended = None;
        Ok(())
    }

    /// Runs `work` on the snapshot. A failure of the engine ends the snapshot.
    pub fn read(
        &mut self,
        work: impl FnOnce(&mut dyn Tx) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        run(self.snapshot()?, Access::Read, work).unwrap_or_else(|failure| {
            (self.connection, self.ended) = (None, Some(failure.clone()));
            Err(failure)
        })
    }

    /// Returns the engine's plan for a scan of the snapshot; empty if no query is needed.
    pub fn explain(&mut self, table: &'static Table, scan: &Scan) -> Result<String, StoreError> {
        let connection = self.snapshot()?;
        Range::of(table, scan).map_or(Ok(String::new()), |range| connection.explain(table, &range))
    }

    /// Ends the snapshot.
    pub fn end(&mut self) {
        self.end_because(StoreError::RolledBack);
    }

    /// Ends the snapshot if the write-ahead log has reached its limit.
    pub fn yield_to_writer(&mut self) {
        if self.source.wal_is_full.load(Relaxed) {
            let text = "the query was cancelled because the write-ahead log reached its limit";
            self.end_because(StoreError::Unavailable(text.into()));
        }
    }

    /// Whether it holds a snapshot.
    pub const fn is_open(&self) -> bool {
        self.ended.is_none()
    }

    fn end_because(&mut self, reason: StoreError) {
        if self.is_open() {
            self.ended = Some(reason);
            self.connection.take_if(|connection| connection.rollback().is_err());
        }
    }

    fn snapshot(&mut self) -> Result<&mut dyn Connection, StoreError> {
        match (&self.ended, &mut self.connection) {
            (None, Some(connection)) => Ok(connection.as_mut()),
            (reason, _) => Err(reason.clone().unwrap_or(StoreError::RolledBack)),
        }
    }
}

/// Begins a transaction, on a new connection if the `idle` one has broken.
fn begin(source: &Source, idle: Slot, access: Access) -> Result<Box<dyn Connection>, StoreError> {
    let start = |mut connection: Box<dyn Connection>| {
        connection.begin(access).map(|version| (connection, version))
    };
    let (connection, stored) = match idle.map(start) {
        Some(Ok(begun)) => begun,
        Some(Err(_)) | None => start(source.connect(access)?)?,
    };
    check_version(source, stored).map(|()| connection)
}

fn check_version(source: &Source, stored: i64) -> Result<(), StoreError> {
    if usize::try_from(stored) != Ok(source.schema.version()) {
        return Err(mismatch(stored, source.schema));
    }
    Ok(())
}

/// Returns the result of `work`, inside an `Err` only if the connection failed.
fn run(
    connection: &mut dyn Connection,
    access: Access,
    work: impl FnOnce(&mut dyn Tx) -> Result<(), StoreError>,
) -> Result<Result<(), StoreError>, StoreError> {
    let mut tx = Transaction::new(connection, access);
    let result = panics::contain(|| work(&mut tx))
        .unwrap_or_else(|panic| Err(StoreError::Unavailable(format!("internal error: {panic}"))));
    tx.failure.map_or(Ok(result), Err)
}
