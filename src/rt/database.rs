//! Transactional databases. The work of a transaction is a synchronous closure, which the runtime
//! runs where it may block.

use std::future::Future;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_store::{StoreError, Tx};

/// The result of a database operation.
pub type Stored<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// The body of a transaction.
pub type Work = Box<dyn FnOnce(&mut dyn Tx) -> Result<(), StoreError> + Send>;

/// Where a database is. Has no `Debug`, because it may hold a password.
#[derive(Clone, PartialEq, Eq)]
pub enum Location {
    /// An SQLite file.
    Sqlite(PathBuf),
    /// A database of a PostgreSQL server.
    Postgres {
        /// Host name, address, or the directory of a Unix socket.
        host: String,
        /// TCP port.
        port: u16,
        /// Role name.
        user: String,
        /// The role's password.
        password: Option<String>,
        /// Database name.
        name: String,
    },
}

/// An open database. It reconnects by itself after a failure.
pub trait Database: Send + Sync + 'static {
    /// Runs `work` in a transaction that excludes all other writers, including other processes.
    /// Commits durably if it succeeds, and rolls back otherwise. After
    /// [`StoreError::Unavailable`] the transaction may or may not have committed.
    fn write_with(&self, work: Work) -> Stored<'_, ()>;

    /// Begins a read-only transaction, which neither blocks writers nor sees their later changes.
    fn snapshot(&self) -> Stored<'_, Box<dyn Snapshot>>;

    /// Makes transactions fail that would leave less than `bytes` available to `directory`. From
    /// then on even an empty one fails if the database's disk is full or its file is gone.
    fn reserve_space(&self, _directory: &Path, _bytes: u64) {}

    /// Ends all connections for good, so that the database's files can be moved.
    fn close(&self) -> Stored<'_, ()> {
        Box::pin(async { Ok(()) })
    }
}

/// A read-only transaction; it ends when dropped.
pub trait Snapshot: Send + Sync + 'static {
    /// Runs `work` on the snapshot.
    fn read_with(&self, work: Work) -> Stored<'_, ()>;
}

impl dyn Database {
    /// Like [`Database::write_with`], for work that has a result.
    pub async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        with_result(work, |work| self.write_with(work)).await
    }
}

impl dyn Snapshot {
    /// Like [`Snapshot::read_with`], for work that has a result.
    pub async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        with_result(work, |work| self.read_with(work)).await
    }
}

async fn with_result<'a, T: Send + 'static>(
    work: impl FnOnce(&mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    run: impl FnOnce(Work) -> Stored<'a, ()>,
) -> Result<T, StoreError> {
    let slot = Arc::new(Mutex::new(None));
    let filled = Arc::clone(&slot);
    run(Box::new(move |tx| {
        let result = work(tx)?;
        *filled.lock() = Some(result);
        Ok(())
    }))
    .await?;
    let result = slot.lock().take();
    Ok(result.expect("a transaction that succeeds has run its work"))
}
