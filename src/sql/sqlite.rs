//! The SQLite engine.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_store::{Row, StoreError, Table, Value};
use rusqlite::types::ValueRef;
use rusqlite::{CachedStatement, ErrorCode, OpenFlags};

use crate::connection::{Access, Connection};
use crate::space::{Reserve, Space};
use crate::statement::{Dialect, Range, Shape, Statement, VERSION_TABLE, join, names, on_conflict};

/// Longest wait for another process's lock.
const LOCK_WAIT: Duration = Duration::from_secs(30);
/// Longest wait for snapshots when the write-ahead log is above its limit.
const TRIM_WAIT: Duration = Duration::from_millis(20);
/// Prepared statements kept per connection.
const STATEMENTS_MAX: usize = 256;
/// A 32 MiB cache, a checkpoint every 32 MiB of log, and a log that shrinks back to 64 MiB.
const WRITER_PRAGMAS: &str = "PRAGMA page_size = 8192; PRAGMA journal_mode = WAL; \
    PRAGMA synchronous = FULL; PRAGMA cache_size = -32768; PRAGMA temp_store = MEMORY; \
    PRAGMA wal_autocheckpoint = 4096; PRAGMA journal_size_limit = 67108864";
const READER_PRAGMAS: &str = "PRAGMA query_only = ON; PRAGMA cache_size = -2048";
/// Spare space below which the writer's cache might not fit, and the log is kept short.
const SPARE_LOW: u64 = 64 << 20;
/// Bytes that a transaction may write between two measurements of the disk space.
const UNMEASURED_MAX: u64 = 1 << 20;
/// The `page_size` of [`WRITER_PRAGMAS`]; each changed row counts as a page besides its values.
const PAGE_BYTES: u64 = 8_192;

pub(crate) struct Sqlite {
    connection: rusqlite::Connection,
    path: PathBuf,
    texts: BTreeMap<(&'static str, Statement), String>,
    /// The inode that `path` had when it was opened.
    inode: Option<u64>,
    reserve: Option<Reserve>,
    /// An estimate of the bytes written since the disk space was measured.
    unmeasured: u64,
}

impl Sqlite {
    pub(crate) fn open(path: &Path, access: Access) -> Result<Self, StoreError> {
        // Only a migration creates the file: an empty one must not replace a lost database.
        if access == Access::Migrate {
            let failed = |error| StoreError::Unavailable(format!("{}: {error}", path.display()));
            create(path).map_err(failed)?;
        }
        let open = || {
            let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
            let connection = rusqlite::Connection::open_with_flags(path, flags)?;
            connection.busy_timeout(LOCK_WAIT)?;
            connection.set_prepared_statement_cache_capacity(STATEMENTS_MAX);
            let pragmas = if access == Access::Read { READER_PRAGMAS } else { WRITER_PRAGMAS };
            connection.execute_batch(pragmas)?;
            Ok(connection)
        };
        let connection = open().map_err(|error| fault(path, &error))?;
        Ok(Self {
            connection,
            path: path.to_owned(),
            texts: BTreeMap::new(),
            inode: inode(path),
            reserve: None,
            unmeasured: 0,
        })
    }

    fn space(&self, reserve: &Reserve) -> Result<Space, StoreError> {
        let number = |sql| Ok(self.column::<u32>(sql, 0)?.pop().map_or(0, u64::from));
        let bytes = number("PRAGMA page_count")? * number("PRAGMA page_size")?;
        Space::measure(&self.path, bytes, reserve)
            .map_err(|error| StoreError::Unavailable(format!("{}: {error}", self.path.display())))
    }

    /// Counts a changed row, and at intervals checks the disk space.
    fn count_write(&mut self, values: &[Value]) -> Result<(), StoreError> {
        let length = |value: &Value| value.text().map(str::len).or(value.blob().map(<[u8]>::len));
        self.unmeasured += PAGE_BYTES + values.iter().filter_map(length).sum::<usize>() as u64;
        if self.unmeasured < UNMEASURED_MAX { Ok(()) } else { self.check_space() }
    }

    /// Fails if committing the open transaction would take reserved space.
    fn check_space(&mut self) -> Result<(), StoreError> {
        let has_written = std::mem::take(&mut self.unmeasured) > 0;
        let Some(reserve) = self.reserve.as_ref().filter(|_| has_written) else { return Ok(()) };
        let mut space = self.space(reserve)?;
        if (1..SPARE_LOW).contains(&space.spare()) {
            self.connection.cache_flush().map_err(|error| fault(&self.path, &error))?;
            space = self.space(reserve)?;
        }
        space.require_spare(&self.path)
    }

    fn with<T>(
        &mut self,
        table: &'static Table,
        statement: Statement,
        run: impl FnOnce(&mut CachedStatement<'_>) -> rusqlite::Result<T>,
    ) -> Result<T, StoreError> {
        let sql =
            self.texts.entry((table.name, statement)).or_insert_with(|| text(table, statement));
        let result = self.connection.prepare_cached(sql).and_then(|mut cached| run(&mut cached));
        result.map_err(|error| fault(&self.path, &error))
    }

    /// Returns one column of a query's rows.
    fn column<T: rusqlite::types::FromSql>(
        &self,
        sql: &str,
        at: usize,
    ) -> Result<Vec<T>, StoreError> {
        let query = || -> rusqlite::Result<Vec<T>> {
            self.connection.prepare_cached(sql)?.raw_query().mapped(|row| row.get(at)).collect()
        };
        query().map_err(|error| fault(&self.path, &error))
    }
}

/// Creates the file with mode 0600, which SQLite copies to its log. An existing file is not opened:
/// closing it would release this process's locks.
fn create(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = directory.unwrap_or(Path::new("."));
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result.and_then(|_| fs::File::open(directory)?.sync_all()),
    }
}

fn inode(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().map(|file| file.ino())
}

fn fault(path: &Path, error: &rusqlite::Error) -> StoreError {
    let text = format!("{}: {error}", path.display());
    match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) | None => {
            StoreError::Unreadable(text)
        }
        Some(_) => StoreError::Unavailable(text),
    }
}

fn text(table: &Table, statement: Statement) -> String {
    match statement {
        Statement::Get(length) => Dialect::Sqlite.select(table, Shape::of_key(length)),
        Statement::Scan(shape) => Dialect::Sqlite.select(table, shape),
        Statement::Delete(0) => format!("DELETE FROM \"{}\"", table.name),
        Statement::Delete(length) => {
            let equal = table.columns[..length].iter().map(|key| format!("\"{}\" = ?", key.name));
            format!("DELETE FROM \"{}\" WHERE {}", table.name, join(equal, " AND "))
        }
        Statement::Put => {
            let (columns, values) =
                (names(table.columns), vec!["?"; table.columns.len()].join(", "));
            let replace = on_conflict(table);
            format!("INSERT INTO \"{}\" ({columns}) VALUES ({values}) {replace}", table.name)
        }
    }
}

fn bind<'a>(
    statement: &mut CachedStatement<'_>,
    values: impl IntoIterator<Item = &'a Value>,
) -> rusqlite::Result<()> {
    for (value, number) in values.into_iter().zip(1_usize..) {
        let value = match value {
            Value::Null => ValueRef::Null,
            Value::Int(number) => ValueRef::Integer(*number),
            Value::Text(text) => ValueRef::Text(text.as_bytes()),
            Value::Blob(bytes) => ValueRef::Blob(bytes),
        };
        statement.raw_bind_parameter(number, value)?;
    }
    Ok(())
}

/// Appends the statement's rows to `found` until it holds `limit`.
fn fetch(
    statement: &mut CachedStatement<'_>,
    found: &mut Vec<Row>,
    limit: usize,
) -> rusqlite::Result<()> {
    let width = statement.column_count();
    let mut rows = statement.raw_query();
    while found.len() < limit {
        let Some(stored) = rows.next()? else { break };
        let mut row = Vec::with_capacity(width);
        for at in 0..width {
            row.push(match stored.get_ref(at)? {
                ValueRef::Null => Value::Null,
                ValueRef::Integer(number) => Value::Int(number),
                ValueRef::Blob(bytes) => Value::Blob(bytes.to_vec()),
                ValueRef::Text(_) | ValueRef::Real(_) => Value::Text(stored.get(at)?),
            });
        }
        found.push(row);
    }
    Ok(())
}

impl Connection for Sqlite {
    fn dialect(&self) -> Dialect {
        Dialect::Sqlite
    }

    fn begin(&mut self, access: Access) -> Result<i64, StoreError> {
        self.execute(if access == Access::Read { "BEGIN" } else { "BEGIN IMMEDIATE" })?;
        if access == Access::Migrate {
            self.execute(&format!("CREATE TABLE IF NOT EXISTS {VERSION_TABLE} (version INTEGER)"))?;
        }
        // The first read fixes the snapshot.
        Ok(self.column(&format!("SELECT version FROM {VERSION_TABLE}"), 0)?.pop().unwrap_or(0))
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        self.check_space()?;
        self.execute("COMMIT")
    }

    fn rollback(&mut self) -> Result<(), StoreError> {
        self.execute("ROLLBACK")
    }

    fn execute(&mut self, sql: &str) -> Result<(), StoreError> {
        self.connection.execute_batch(sql).map_err(|error| fault(&self.path, &error))
    }

    fn columns(&mut self, table: &Table) -> Result<Vec<String>, StoreError> {
        self.column(&format!("SELECT name FROM pragma_table_info('{}')", table.name), 0)
    }

    fn get(&mut self, table: &'static Table, prefixes: &[&Row]) -> Result<Vec<Row>, StoreError> {
        self.with(table, Statement::Get(prefixes[0].len()), |statement| {
            let mut found = Vec::new();
            for prefix in prefixes {
                bind(statement, *prefix)?;
                fetch(statement, &mut found, usize::MAX)?;
            }
            Ok(found)
        })
    }

    fn scan(&mut self, table: &'static Table, range: &Range<'_>) -> Result<Vec<Row>, StoreError> {
        self.with(table, Statement::Scan(range.shape), |statement| {
            let mut found = Vec::new();
            bind(statement, range.values.iter().copied())?;
            fetch(statement, &mut found, range.limit)?;
            Ok(found)
        })
    }

    fn scan_keys(
        &mut self,
        table: &'static Table,
        range: &Range<'_>,
    ) -> Result<Vec<Row>, StoreError> {
        let mut range = range.clone();
        range.shape.keys_only = true;
        self.scan(table, &range)
    }

    fn put(&mut self, table: &'static Table, row: Row) -> Result<(), StoreError> {
        self.with(table, Statement::Put, |statement| {
            bind(statement, &row)?;
            statement.raw_execute().map(drop)
        })?;
        self.count_write(&row)
    }

    fn delete(&mut self, table: &'static Table, prefix: &[Value]) -> Result<(), StoreError> {
        self.with(table, Statement::Delete(prefix.len()), |statement| {
            bind(statement, prefix)?;
            statement.raw_execute().map(drop)
        })?;
        self.count_write(prefix)
    }

    fn explain(&mut self, table: &'static Table, range: &Range<'_>) -> Result<String, StoreError> {
        let sql = format!("EXPLAIN QUERY PLAN {}", text(table, Statement::Scan(range.shape)));
        Ok(self.column::<String>(&sql, 3)?.join("\n"))
    }

    fn admit_write(&mut self, reserve: &Reserve) -> Result<(), StoreError> {
        if inode(&self.path) != self.inode {
            let text = format!("{} was removed or replaced while in use", self.path.display());
            return Err(StoreError::Unavailable(text));
        }
        self.reserve = Some(reserve.clone());
        let mut space = self.space(reserve)?;
        if space.spare() < SPARE_LOW && space.allows_checkpoint() {
            self.trim_wal(space.spare().max(UNMEASURED_MAX));
            space = self.space(reserve)?;
        }
        space.require_spare(&self.path)
    }

    fn trim_wal(&mut self, bytes_max: u64) -> bool {
        let mut wal = self.path.clone().into_os_string();
        wal.push("-wal");
        if !fs::metadata(wal).is_ok_and(|wal| wal.len() > bytes_max) {
            return true;
        }
        let _ = self.connection.busy_timeout(TRIM_WAIT);
        let is_blocked = self.column::<bool>("PRAGMA wal_checkpoint(TRUNCATE)", 0);
        let _ = self.connection.busy_timeout(LOCK_WAIT);
        is_blocked.is_ok_and(|is_blocked| is_blocked == [false])
    }
}
