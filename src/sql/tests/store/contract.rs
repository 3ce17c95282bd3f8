//! The behaviour that `Tx` promises.

use std::sync::Arc;

use flurm_sql::Writer;
use flurm_store::{Row, Scan, StoreError, Value};

use crate::fixture::{Fixture, JOB, Kind, SCHEMA, all, job};

pub(crate) fn values_round_trip_and_order_bytewise(db: &mut Fixture) {
    let ordered = [
        "",
        "\0",
        "\0\0",
        "\0\u{2}",
        "\u{1}",
        "\u{1}\u{1}",
        "\u{2}",
        " ",
        "'); DROP TABLE job; --",
        "10",
        "9",
        "B",
        "\\",
        "a",
        "a\0b",
        "a ",
        "{\"NULL\"}",
        "é",
        "\u{ffff}",
        "🙂",
    ];
    let row = |(text, number): (&str, i64)| -> Row {
        let blob = Value::Blob([text.as_bytes(), &[0xff]].concat());
        vec![text.into(), number.into(), text.into(), number.into(), text.into(), blob]
    };
    let mut rows: Vec<Row> =
        ordered.into_iter().zip([i64::MIN, 0, i64::MAX].into_iter().cycle()).map(row).collect();
    rows[0][5] = Value::Blob(Vec::new());
    rows[1][5] = Value::Blob(vec![0; 9 << 20]);
    db.write(|tx| rows.iter().rev().try_for_each(|row| tx.put(&JOB, row.clone()))).unwrap();
    assert!(db.jobs() == rows);
    let by_user = Scan { index: Some("user"), limit: 99, ..Scan::default() };
    assert!(db.write(|tx| tx.scan(&JOB, &by_user)).unwrap() == rows);
    let found = db.write(|tx| tx.get_many(&JOB, &[vec!["a\0b".into()], vec!["".into()]]));
    assert_eq!(found.unwrap(), [rows[0].clone(), rows[14].clone()]);
}

pub(crate) fn pages_cover_an_index_range_once(db: &mut Fixture) {
    let user = |id: i64| if id % 2 == 0 { "ann" } else { "bob" };
    db.write(|tx| (0..40).try_for_each(|id| tx.put(&JOB, job(id, user(id), 9 - id / 4)))).unwrap();
    let (prefix, from, to) = (["c".into(), "ann".into()], Value::Int(2), Value::Int(6));
    for descending in [false, true] {
        let mut rows: Vec<Row> = Vec::new();
        for _ in 0..4 {
            let (after, from, to) = (rows.last().map(Vec::as_slice), Some(&from), Some(&to));
            let scan = Scan {
                index: Some("user"),
                prefix: &prefix,
                from,
                to,
                after,
                descending,
                limit: 3,
            };
            let page = db.write(|tx| tx.scan(&JOB, &scan)).unwrap();
            rows.extend(page);
        }
        if descending {
            rows.reverse();
        }
        let ids: Vec<i64> = rows.iter().filter_map(|row| row[1].int()).collect();
        assert_eq!(ids, [28, 30, 24, 26, 20, 22, 16, 18]);
    }
}

pub(crate) fn failed_work_is_rolled_back(db: &mut Fixture) {
    db.write(|tx| tx.put(&JOB, job(1, "ann", 0))).unwrap();
    let failed = db.write::<()>(|tx| {
        tx.delete(&JOB, &[])?;
        tx.put(&JOB, job(2, "bob", 0))?;
        assert_eq!(all(tx, &JOB)?, [job(2, "bob", 0)]);
        tx.put(&JOB, job(3, "bob", 0))?;
        Err(StoreError::RolledBack)
    });
    assert_eq!(failed, Err(StoreError::RolledBack));
    assert_eq!(db.jobs(), [job(1, "ann", 0)]);
}

/// The table is empty, as it is when a new daemon prepares its statements.
pub(crate) fn scans_seek_their_index(db: &mut Fixture) {
    let mut reader = db.snapshot();
    let (row, high) = (job(5, "ann", 5), Value::Int(9));
    for (index, prefix) in [
        (None, vec!["c".into()]),
        (Some("end"), vec!["c".into()]),
        (Some("end"), vec!["c".into(), Value::Int(5)]),
        (Some("user"), vec!["c".into(), "ann".into()]),
    ] {
        for descending in [false, true] {
            let (from, to, after) = (Some(&Value::Int(1)), Some(&high), Some(&row[..]));
            let scan = Scan { index, prefix: &prefix, from, to, after, descending, limit: 10 };
            let plan = reader.explain(&JOB, &scan).unwrap();
            let key = if db.kind == Kind::Sqlite { "autoindex_job" } else { "job_pkey" };
            let name = index.map_or(key.to_owned(), |index| format!("job__by_{index}"));
            assert!(plan.contains(&name), "{plan}");
            // The seek covers the previous page's last row, and both ends of the range.
            let seek =
                plan.lines().find(|line| line.contains("SEARCH") || line.contains("Index Cond"));
            let seek = seek.unwrap_or_else(|| panic!("{plan}"));
            assert!(["id", "<", ">"].iter().all(|part| seek.contains(part)), "{plan}");
            assert!(
                !["TEMP B-TREE", "Sort", "Filter"].iter().any(|bad| plan.contains(bad)),
                "{plan}"
            );
        }
    }
}

pub(crate) fn a_snapshot_ignores_later_commits(db: &mut Fixture) {
    db.write(|tx| tx.put(&JOB, job(1, "ann", 0))).unwrap();
    let mut reader = db.snapshot();
    db.write(|tx| tx.put(&JOB, job(1, "ann", 7))).unwrap();
    assert!(reader.read(|tx| tx.put(&JOB, job(2, "bob", 0))).is_err());
    for end in [0, 7] {
        reader.read(|tx| all(tx, &JOB).map(|rows| assert_eq!(rows, [job(1, "ann", end)]))).unwrap();
        reader.begin().unwrap();
    }
}

pub(crate) fn two_writers_exclude_each_other(db: &mut Fixture) {
    let count = |source| {
        let mut writer = Writer::new(Arc::new(source));
        writer.migrate().unwrap();
        for _ in 0..25 {
            let increment = writer.write(|tx| {
                let row = tx.get(&JOB, &["c".into(), Value::Int(1)])?;
                tx.put(&JOB, job(1, "ann", row.and_then(|row| row[3].int()).unwrap_or(0) + 1))
            });
            increment.unwrap();
        }
    };
    std::thread::scope(|scope| {
        for source in [db.source(&SCHEMA), db.source(&SCHEMA)] {
            scope.spawn(move || count(source));
        }
    });
    assert_eq!(db.jobs(), [job(1, "ann", 50)]);
}
