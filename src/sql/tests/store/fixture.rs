//! A fresh database of any engine, and the tables under test.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use flurm_sql::{Engine, Reader, Server, Source, Writer};
use flurm_store::{Column, Index, Memory, Row, Scan, Schema, StoreError, Table, Tx, Value};
use flurm_tests::process::Daemon;
use flurm_tests::{database, ports};

/// Its names include keywords of SQL.
pub(crate) static JOB: Table = Table {
    name: "job",
    columns: &[
        Column::text("cluster"),
        Column::int("id"),
        Column::text("user"),
        Column::int("end"),
        Column::text("name"),
        Column::blob("script"),
    ],
    key: 2,
    indexes: &[
        Index { name: "user", columns: &["cluster", "user", "end"] },
        Index { name: "end", columns: &["cluster", "end"] },
    ],
};
/// All of its columns are in the key.
pub(crate) static LINK: Table = Table {
    name: "link",
    columns: &[Column::int("a"), Column::blob("b"), Column::int("c")],
    key: 3,
    indexes: &[Index { name: "b", columns: &["b"] }],
};
pub(crate) static SCHEMA: Schema = Schema { tables: &[&JOB, &LINK], migrations: &[] };

pub(crate) fn job(id: i64, user: &str, end: i64) -> Row {
    vec!["c".into(), id.into(), user.into(), end.into(), Value::Null, Value::Null]
}

pub(crate) fn all(tx: &mut dyn Tx, table: &'static Table) -> Result<Vec<Row>, StoreError> {
    tx.scan(table, &Scan { limit: usize::MAX, ..Scan::default() })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Memory,
    Sqlite,
    Postgresql,
}

pub(crate) struct Fixture {
    pub(crate) kind: Kind,
    pub(crate) directory: PathBuf,
    port: ports::Held,
    pub(crate) server: Option<Daemon>,
    memory: Memory,
    writer: Option<Writer>,
}

impl Fixture {
    pub(crate) fn new(kind: Kind) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let directory =
            std::env::temp_dir().join(format!("flurm-sql-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let (port, memory) = (ports::hold(ports::STORAGE, 1), Memory::default());
        let mut fixture = Self { kind, directory, port, server: None, memory, writer: None };
        if kind == Kind::Postgresql {
            fixture.start_server();
        }
        if kind != Kind::Memory {
            fixture.writer = Some(fixture.open(&SCHEMA).unwrap());
        }
        fixture
    }

    pub(crate) fn start_server(&mut self) {
        let (data, log) = (self.directory.join("db"), self.directory.join("log"));
        self.server = Some(database::Server::Postgres.start(&data, self.port.first, &log));
    }

    pub(crate) fn kill_server(&mut self) {
        if let Some(server) = self.server.take() {
            server.signal(database::Server::Postgres.kill_signal());
            server.wait_gone();
        }
    }

    /// Path of the SQLite file, with a suffix.
    pub(crate) fn file(&self, suffix: &str) -> PathBuf {
        self.directory.join(format!("store/accounting.db{suffix}"))
    }

    pub(crate) fn address(&self) -> Server {
        Server {
            hosts: "127.0.0.1".into(),
            port: self.port.first,
            user: database::USER.into(),
            password: Some(database::PASSWORD.into()),
            name: database::NAME.into(),
        }
    }

    pub(crate) fn source(&self, schema: &'static Schema) -> Source {
        let engine = match self.kind {
            Kind::Postgresql => Engine::Postgresql(self.address()),
            Kind::Memory | Kind::Sqlite => Engine::Sqlite(self.file("")),
        };
        Source::new(engine, schema)
    }

    /// Opens the database as another process would.
    pub(crate) fn open(&self, schema: &'static Schema) -> Result<Writer, StoreError> {
        let mut writer = Writer::new(Arc::new(self.source(schema)));
        writer.migrate().map(|()| writer)
    }

    pub(crate) fn snapshot(&self) -> Reader {
        let mut reader = Reader::new(Arc::new(self.source(&SCHEMA)));
        reader.begin().unwrap();
        reader
    }

    pub(crate) fn write<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Tx) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let Some(writer) = &mut self.writer else {
            let mut draft = self.memory.clone();
            return work(&mut draft).inspect(|_| self.memory = draft);
        };
        let mut result = None;
        writer.write(|tx| work(tx).map(|value| result = Some(value)))?;
        Ok(result.unwrap())
    }

    pub(crate) fn jobs(&mut self) -> Vec<Row> {
        self.write(|tx| all(tx, &JOB)).unwrap()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.writer = None;
        self.kill_server();
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
