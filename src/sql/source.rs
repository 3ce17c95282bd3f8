//! The location and schema of a database.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use flurm_base::database_tls::DatabaseTls;
use flurm_base::sync::Mutex;
use flurm_store::{Schema, StoreError};

use crate::connection::{Access, Connection};
use crate::postgresql::Postgresql;
use crate::space::Reserve;
use crate::sqlite::Sqlite;

/// Size of SQLite's write-ahead log beyond which long snapshots are ended.
const WAL_BYTES_MAX: u64 = 1 << 30;

/// A database engine and its address.
#[derive(Clone)]
pub enum Engine {
    /// An SQLite file.
    Sqlite(PathBuf),
    /// A PostgreSQL database.
    Postgresql(Server),
}

/// A PostgreSQL database. Has no `Debug`, because it holds a password.
#[derive(Clone)]
pub struct Server {
    /// Host names, addresses or socket directories, separated by commas. The first that accepts
    /// writes is used.
    pub hosts: String,
    /// TCP port.
    pub port: u16,
    /// Role name.
    pub user: String,
    /// The role's password.
    pub password: Option<String>,
    /// Database name.
    pub name: String,
}

/// A database, shared by its [`crate::Writer`] and [`crate::Reader`]s.
pub struct Source {
    engine: Engine,
    tls: DatabaseTls,
    pub(crate) schema: &'static Schema,
    pub(crate) wal_bytes_max: u64,
    /// Snapshots keep the write-ahead log above its limit.
    pub(crate) wal_is_full: AtomicBool,
    reserve: Mutex<Option<Reserve>>,
}

impl Source {
    /// Describes a database without opening it.
    pub const fn new(engine: Engine, schema: &'static Schema) -> Self {
        Self {
            engine,
            tls: DatabaseTls::DEFAULT,
            schema,
            wal_bytes_max: WAL_BYTES_MAX,
            wal_is_full: AtomicBool::new(false),
            reserve: Mutex::new(None),
        }
    }

    /// Changes the limit of SQLite's write-ahead log.
    #[must_use]
    pub const fn with_wal_limit(mut self, bytes: u64) -> Self {
        self.wal_bytes_max = bytes;
        self
    }

    /// Changes how connections to PostgreSQL use TLS.
    #[must_use]
    pub fn with_tls(self, tls: DatabaseTls) -> Self {
        Self { tls, ..self }
    }

    /// Makes SQLite transactions fail that would leave less than `bytes` available to `directory`.
    pub fn reserve_space(&self, directory: &Path, bytes: u64) {
        let reserve = Reserve { directory: directory.to_owned(), bytes };
        *self.reserve.lock() = Some(reserve);
    }

    pub(crate) fn reserve(&self) -> Option<Reserve> {
        self.reserve.lock().clone()
    }

    pub(crate) fn connect(&self, access: Access) -> Result<Box<dyn Connection>, StoreError> {
        Ok(match &self.engine {
            Engine::Sqlite(path) => Box::new(Sqlite::open(path, access)?),
            Engine::Postgresql(server) => Box::new(Postgresql::connect(server, &self.tls, access)?),
        })
    }
}
