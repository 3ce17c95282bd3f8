//! Panics, upgrades, crashes and limits.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use flurm_sql::{Reader, Writer};
use flurm_store::{Column, Index, Scan, Schema, StoreError, Table, Tx, Value};

use crate::fixture::{Fixture, JOB, LINK, SCHEMA, all, job};

pub(crate) fn a_panic_rolls_back(db: &mut Fixture) {
    let failed = db.write(|tx| {
        tx.put(&JOB, job(1, "ann", 0))?;
        all(tx, &JOB)?;
        tx.put(&JOB, vec![Value::Null; 6])
    });
    assert!(failed.unwrap_err().to_string().contains("internal error: job.cluster cannot hold"));
    db.write(|tx| tx.put(&JOB, job(2, "bob", 0))).unwrap();
    assert_eq!(db.jobs(), [job(2, "bob", 0)]);
}

static WIDER: Table = Table {
    columns: &[Column::int("a"), Column::blob("b"), Column::int("c"), Column::int("sum")],
    indexes: &[Index { name: "sum", columns: &["sum"] }],
    ..LINK
};
static ADDED: Table = Table { name: "added", columns: &[Column::int("id")], key: 1, indexes: &[] };
static SECOND: Schema = Schema { tables: &[&JOB, &WIDER, &ADDED], migrations: &[fill_sums] };
static FAILING: Schema =
    Schema { migrations: &[fill_sums, |_| Err(StoreError::RolledBack)], ..SECOND };

fn fill_sums(tx: &mut dyn Tx) -> Result<(), StoreError> {
    for mut row in all(tx, &WIDER)? {
        assert_eq!(row[3], Value::Null, "a migration runs once");
        row[3] = Value::Int(row.iter().filter_map(Value::int).sum());
        tx.put(&WIDER, row)?;
    }
    tx.put(&ADDED, vec![Value::Int(1)])
}

pub(crate) fn migrations_are_atomic_and_a_newer_schema_is_refused(db: &mut Fixture) {
    let link = vec![Value::Int(2), Value::Blob(vec![]), Value::Int(3)];
    db.write(|tx| tx.put(&LINK, link.clone())).unwrap();
    assert_eq!(db.open(&FAILING).err(), Some(StoreError::RolledBack));
    assert_eq!(db.write(|tx| all(tx, &LINK)).unwrap(), std::slice::from_ref(&link));
    db.open(&SECOND).unwrap();
    let upgraded = db.open(&SECOND).unwrap().write(|tx| {
        let scan =
            Scan { index: Some("sum"), prefix: &[Value::Int(5)], limit: 9, ..Scan::default() };
        assert_eq!(tx.scan(&WIDER, &scan)?, [[link, vec![Value::Int(5)]].concat()]);
        all(tx, &ADDED).map(|rows| assert_eq!(rows.len(), 1))
    });
    upgraded.unwrap();
    // Both a daemon that starts and one that is already running.
    for error in [db.open(&SCHEMA).err(), db.write(|_| Ok(())).err()] {
        let error = error.unwrap().to_string();
        assert!(error.contains("has version 2, and this release uses version 1"), "{error}");
    }
}

pub(crate) fn snapshots_yield_to_a_full_wal(db: &mut Fixture) {
    const LIMIT: u64 = 1 << 20;
    let source = Arc::new(db.source(&SCHEMA).with_wal_limit(LIMIT));
    let (mut writer, mut reader) = (Writer::new(Arc::clone(&source)), Reader::new(source));
    let wal_bytes = || fs::metadata(db.file("-wal")).unwrap().len();
    let mut write = |id, bytes| {
        let mut row = job(id, "ann", 0);
        row[5] = Value::Blob(vec![1; bytes]);
        writer.write(|tx| tx.put(&JOB, row)).unwrap();
    };
    reader.begin().unwrap();
    write(1, 100);
    reader.yield_to_writer();
    assert!(reader.is_open());
    write(2, 2 << 20);
    assert!(wal_bytes() > LIMIT);
    reader.yield_to_writer();
    assert!(reader.read(|_| Ok(())).unwrap_err().to_string().contains("write-ahead log"));
    write(3, 100);
    assert!(wal_bytes() < LIMIT);
}

pub(crate) fn the_file_is_private_and_never_recreated(db: &mut Fixture) {
    db.write(|tx| tx.put(&JOB, job(1, "ann", 0))).unwrap();
    for suffix in ["", "-wal", "-shm"] {
        assert_eq!(fs::metadata(db.file(suffix)).unwrap().permissions().mode() & 0o777, 0o600);
    }
    let mut writer = Writer::new(Arc::new(db.source(&SCHEMA)));
    fs::rename(db.file(""), db.file(".moved")).unwrap();
    assert!(matches!(writer.write(|_| Ok(())), Err(StoreError::Unavailable(_))));
    fs::rename(db.file(".moved"), db.file("")).unwrap();
    writer.write(|tx| tx.put(&JOB, job(2, "bob", 0))).unwrap();
    assert_eq!(db.jobs().len(), 2);
}

pub(crate) fn connections_survive_a_server_crash(db: &mut Fixture) {
    db.write(|tx| tx.put(&JOB, job(1, "ann", 0))).unwrap();
    let (mut idle, mut reader) = (db.open(&SCHEMA).unwrap(), db.snapshot());
    db.kill_server();
    let failed = db.write(|tx| tx.put(&JOB, job(2, "bob", 0)));
    assert!(matches!(failed, Err(StoreError::Unavailable(_))), "{failed:?}");
    db.start_server();
    // Work that ignores the error still fails.
    assert!(reader.read(|tx| all(tx, &JOB).map(drop).or(Ok(()))).is_err());
    reader.begin().unwrap();
    idle.write(|tx| tx.put(&JOB, job(3, "ann", 0))).unwrap();
    assert_eq!(db.jobs(), [job(1, "ann", 0), job(3, "ann", 0)]);
}
