//! The PostgreSQL engine.
//!
//! Writers hold one advisory lock, so several daemons can share a database. Writes are buffered and
//! sent as arrays, one statement per table.

mod buffer;
mod connect;
mod error;
mod tls;
mod values;

use std::collections::BTreeMap;

use flurm_base::database_tls::DatabaseTls;
use flurm_store::{Column, Row, StoreError, Table, Value};
use postgres::{Client, SimpleQueryMessage};

use self::buffer::Buffer;
use self::error::fault;
use self::values::Parameter;
use crate::Server;
use crate::connection::{Access, Connection};
use crate::statement::{
    Dialect, Range, Statement, VERSION_TABLE, join, key_order, names, on_conflict,
};

/// Key of the advisory lock that writers hold: "flurmdbd" in ASCII.
const WRITE_LOCK: i64 = i64::from_be_bytes(*b"flurmdbd");
/// Pending writes of a table that are sent without waiting for the commit.
const BUFFER_BYTES_MAX: usize = 8 << 20;

/// Every statement is an index seek, whatever the statistics say. The server notices a lost client
/// host within 30 seconds. The settings in `VALUES` came with versions 11 to 13.
const SETTINGS: &str = "SET enable_seqscan = off; SET enable_bitmapscan = off; \
    SET enable_sort = off; SET max_parallel_workers_per_gather = 0; \
    SELECT set_config(name, wanted, false) FROM pg_settings JOIN (VALUES ('jit', 'off'), \
        ('plan_cache_mode', 'force_generic_plan'), ('enable_incremental_sort', 'off')) \
        AS newer (name, wanted) USING (name); \
    SET client_min_messages = error; SET statement_timeout = '120s'; \
    SET tcp_keepalives_idle = 10; SET tcp_keepalives_interval = 10; SET tcp_keepalives_count = 2; \
    SELECT set_config('synchronous_commit', 'on', false) \
        WHERE current_setting('synchronous_commit') = 'off'; \
    SHOW server_encoding";
/// The timeout takes the lock away from a daemon that has frozen.
const BEGIN_WRITE: &str =
    "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '60s'";

pub(crate) struct Postgresql {
    client: Client,
    /// The server and database, for messages.
    label: String,
    statements: BTreeMap<(&'static str, Statement), postgres::Statement>,
    buffers: BTreeMap<&'static str, Buffer>,
}

impl Postgresql {
    pub(crate) fn connect(
        server: &Server,
        tls: &DatabaseTls,
        access: Access,
    ) -> Result<Self, StoreError> {
        let label = format!("PostgreSQL {}:{}/{}", server.hosts, server.port, server.name);
        let client = connect::connect(server, tls, access, &label)?;
        let (statements, buffers) = (BTreeMap::new(), BTreeMap::new());
        let mut this = Self { client, label, statements, buffers };
        let encoding = this.last_value(SETTINGS)?;
        if encoding != "UTF8" && encoding != "SQL_ASCII" {
            let text = format!("{}: its encoding is {encoding}; create it as UTF8", this.label);
            return Err(StoreError::Unreadable(text));
        }
        Ok(this)
    }

    fn values(&mut self, sql: &str) -> Result<Vec<String>, StoreError> {
        first_column(&mut self.client, sql).map_err(|error| fault(&self.label, &error))
    }

    fn last_value(&mut self, sql: &str) -> Result<String, StoreError> {
        Ok(self.values(sql)?.pop().unwrap_or_default())
    }

    fn query(
        &mut self,
        table: &'static Table,
        statement: Statement,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, StoreError> {
        let failed = |error| fault(&self.label, &error);
        let key = (table.name, statement);
        if !self.statements.contains_key(&key) {
            let prepared = self.client.prepare(&text(table, statement)).map_err(failed)?;
            self.statements.insert(key, prepared);
        }
        let parameters: Vec<_> = parameters.iter().map(AsRef::as_ref).collect();
        let rows = self.client.query(&self.statements[&key], &parameters).map_err(failed)?;
        tracing::trace!(table = table.name, ?statement, rows = rows.len(), "round trip");
        let unreadable = |error| StoreError::Unreadable(format!("table {}: {error}", table.name));
        rows.into_iter().map(|row| values::decode(table, &row).map_err(unreadable)).collect()
    }

    fn flush(&mut self, name: &str) -> Result<(), StoreError> {
        let Some(Buffer { table, deleted, rows, .. }) = self.buffers.remove(name) else {
            return Ok(());
        };
        for (length, prefixes) in deleted {
            let arrays = values::arrays(&table.columns[..length], &Vec::from_iter(&prefixes));
            self.query(table, Statement::Delete(length), &arrays)?;
        }
        if !rows.is_empty() {
            let arrays = values::arrays(table.columns, &Vec::from_iter(rows.values()));
            self.query(table, Statement::Put, &arrays)?;
        }
        Ok(())
    }

    fn buffer(
        &mut self,
        table: &'static Table,
        write: impl FnOnce(&mut Buffer),
    ) -> Result<(), StoreError> {
        let buffer = self.buffers.entry(table.name).or_insert_with(|| Buffer::new(table));
        write(buffer);
        if buffer.bytes > BUFFER_BYTES_MAX { self.flush(table.name) } else { Ok(()) }
    }
}

/// Runs statements in one round trip, and returns the first column of all their rows.
fn first_column(client: &mut Client, sql: &str) -> Result<Vec<String>, postgres::Error> {
    let value = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    };
    Ok(client.simple_query(sql)?.iter().filter_map(value).collect())
}

fn unnest(columns: &[Column]) -> String {
    let array = |(column, number): (&Column, usize)| {
        format!("${number}::{}[]", Dialect::Postgresql.type_name(column.kind))
    };
    format!("unnest({})", join(columns.iter().zip(1..).map(array), ", "))
}

/// Selects `output` of the rows with any of the key prefixes. `OFFSET 0` keeps the planner from
/// turning the seeks into a join over the whole table.
fn lookup(table: &Table, length: usize, output: &str) -> String {
    let key = &table.columns[..length];
    let equal = key.iter().map(|column| format!("t.\"{0}\" = k.\"{0}\"", column.name));
    format!(
        "SELECT r.* FROM {} AS k({}), LATERAL (SELECT {output} FROM \"{}\" AS t WHERE {} OFFSET 0) r",
        unnest(key),
        names(key),
        table.name,
        join(equal, " AND ")
    )
}

fn text(table: &Table, statement: Statement) -> String {
    let name = table.name;
    match statement {
        Statement::Get(length) => lookup(table, length, &names(table.columns)),
        Statement::Scan(shape) => {
            let limit = shape.values_count() + 1;
            format!("{} LIMIT ${limit}", Dialect::Postgresql.select(table, shape))
        }
        Statement::Delete(0) => format!("DELETE FROM \"{name}\""),
        Statement::Delete(length) => {
            let rows = lookup(table, length, "t.ctid");
            format!("DELETE FROM \"{name}\" WHERE ctid = ANY (ARRAY ({rows}))")
        }
        Statement::Put => {
            let (columns, rows) = (names(table.columns), unnest(table.columns));
            format!(
                "INSERT INTO \"{name}\" ({columns}) SELECT * FROM {rows} {}",
                on_conflict(table)
            )
        }
    }
}

impl Connection for Postgresql {
    fn dialect(&self) -> Dialect {
        Dialect::Postgresql
    }

    fn begin(&mut self, access: Access) -> Result<i64, StoreError> {
        let lock = format!("SELECT pg_advisory_xact_lock({WRITE_LOCK})");
        let begin = match access {
            Access::Read => "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY".to_owned(),
            Access::Write => format!("{BEGIN_WRITE}; {lock}"),
            Access::Migrate => format!(
                "{BEGIN_WRITE}; SET LOCAL statement_timeout = 0; {lock}; \
                 CREATE TABLE IF NOT EXISTS {VERSION_TABLE} (version BIGINT)"
            ),
        };
        let version = self.last_value(&format!("{begin}; SELECT version FROM {VERSION_TABLE}"))?;
        Ok(version.parse().unwrap_or(0))
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        while let Some(name) = self.buffers.keys().next().copied() {
            self.flush(name)?;
        }
        self.execute("COMMIT")
    }

    fn rollback(&mut self) -> Result<(), StoreError> {
        self.buffers.clear();
        self.execute("ROLLBACK")
    }

    fn execute(&mut self, sql: &str) -> Result<(), StoreError> {
        self.values(sql).map(drop)
    }

    fn columns(&mut self, table: &Table) -> Result<Vec<String>, StoreError> {
        self.values(&format!(
            "SELECT attname FROM pg_attribute \
             WHERE attrelid = to_regclass('\"{}\"') AND attnum > 0 AND NOT attisdropped",
            table.name
        ))
    }

    fn get(&mut self, table: &'static Table, prefixes: &[&Row]) -> Result<Vec<Row>, StoreError> {
        let length = prefixes[0].len();
        let arrays = values::arrays(&table.columns[..length], prefixes);
        let mut rows = self.query(table, Statement::Get(length), &arrays)?;
        if let Some(buffer) = self.buffers.get(table.name) {
            buffer.overlay(prefixes, &mut rows);
        }
        rows.sort_by(|row, other| key_order(table, row, other));
        Ok(rows)
    }

    fn scan(&mut self, table: &'static Table, range: &Range<'_>) -> Result<Vec<Row>, StoreError> {
        self.flush(table.name)?;
        let mut parameters: Vec<_> = range.values.iter().copied().map(values::scalar).collect();
        parameters.push(Box::new(i64::try_from(range.limit).unwrap_or(i64::MAX)));
        self.query(table, Statement::Scan(range.shape), &parameters)
    }

    fn put(&mut self, table: &'static Table, row: Row) -> Result<(), StoreError> {
        self.buffer(table, |buffer| buffer.put(row))
    }

    fn delete(&mut self, table: &'static Table, prefix: &[Value]) -> Result<(), StoreError> {
        self.buffer(table, |buffer| buffer.delete(prefix))
    }

    fn explain(&mut self, table: &'static Table, range: &Range<'_>) -> Result<String, StoreError> {
        // The plan is generic from version 12. Older servers need values, of any column's type.
        let values = vec!["'1'"; range.values.len() + 1].join(", ");
        let plan = self.values(&format!(
            "PREPARE explained AS {}; EXPLAIN (COSTS OFF) EXECUTE explained({values}); \
             DEALLOCATE explained",
            text(table, Statement::Scan(range.shape))
        ))?;
        Ok(plan.join("\n"))
    }
}
