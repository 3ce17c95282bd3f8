//! Random operations, compared with `Memory`.

use std::collections::BTreeSet;

use flurm_base::Rng;
use flurm_store::{Kind, Memory, Row, Scan, StoreError, Table, Tx, Value};

use crate::fixture::{Fixture, JOB, LINK, all};

const TRANSACTIONS: u64 = 150;
const OPERATIONS: usize = 30;

fn below(rng: &mut Rng, end: usize) -> usize {
    rng.index(0..end)
}

/// Values are few, so that keys collide and bounds fall on rows.
fn value(rng: &mut Rng, kind: Kind) -> Value {
    let text = ["", "\0", "\u{1}", "a"][below(rng, 4)];
    match kind {
        Kind::Int => Value::Int([i64::MIN, -1, 0, 1, 2, i64::MAX][below(rng, 6)]),
        Kind::Text => text.into(),
        Kind::Blob => Value::Blob(text.into()),
    }
}

fn row(rng: &mut Rng, table: &Table) -> Row {
    let mut row: Row = table.columns.iter().map(|column| value(rng, column.kind)).collect();
    row.iter_mut().skip(4).filter(|_| below(rng, 2) == 0).for_each(|value| *value = Value::Null);
    row
}

fn scan(rng: &mut Rng, table: &'static Table, both: [&mut dyn Tx; 2]) {
    let index = table.indexes.get(below(rng, table.indexes.len() + 1)).map(|index| index.name);
    let order = table.order(index);
    let [mut after, other, low, high] = [(); 4].map(|()| row(rng, table));
    let length = below(rng, order.len() + 1);
    let origin = if below(rng, 5) == 0 { &other } else { &after };
    let prefix: Row = order[..length].iter().map(|at| origin[*at].clone()).collect();
    if below(rng, 5) == 0 {
        after[order[below(rng, order.len())]] = Value::Null;
    }
    let next = order.get(length);
    let scan = Scan {
        index,
        prefix: &prefix,
        from: next.map(|at| &low[*at]).filter(|_| below(rng, 3) == 0),
        to: next.map(|at| &high[*at]).filter(|_| below(rng, 3) == 0),
        after: (below(rng, 2) == 0).then_some(&after[..]),
        descending: below(rng, 2) == 0,
        limit: below(rng, 12),
    };
    let [found, expected] =
        both.map(|tx| (tx.scan(table, &scan).unwrap(), tx.scan_keys(table, &scan).unwrap()));
    assert_eq!(found, expected, "{scan:?}");
}

fn operate(rng: &mut Rng, both: [&mut dyn Tx; 2]) {
    let table = [&JOB, &LINK][below(rng, 2)];
    let (sample, length) = (row(rng, table), 1 + below(rng, table.key));
    match below(rng, 100) {
        0 => both.into_iter().for_each(|tx| tx.delete(table, &[]).unwrap()),
        1..8 => both.into_iter().for_each(|tx| tx.delete(table, &sample[..length]).unwrap()),
        8..55 => both.into_iter().for_each(|tx| tx.put(table, sample.clone()).unwrap()),
        55..70 => {
            let count = below(rng, 5);
            let prefixes = (0..count).map(|_| row(rng, table)[..length].to_vec());
            let prefixes = Vec::from_iter(BTreeSet::from_iter(prefixes).into_iter().rev());
            let [found, expected] = both.map(|tx| tx.get_many(table, &prefixes).unwrap());
            assert_eq!(found, expected, "{prefixes:?}");
        }
        _ => scan(rng, table, both),
    }
}

pub(crate) fn random_operations_agree_with_memory(db: &mut Fixture) {
    let mut model = Memory::default();
    for seed in 0..TRANSACTIONS {
        let (mut rng, mut draft) = (Rng::from_seed(seed), model.clone());
        let outcome = if seed % 5 == 0 { Err(StoreError::RolledBack) } else { Ok(()) };
        let result = db.write(|tx| {
            (0..OPERATIONS).for_each(|_| operate(&mut rng, [tx, &mut draft]));
            outcome.clone()
        });
        assert_eq!(result, outcome, "seed {seed}");
        if outcome.is_ok() {
            model = draft;
        }
        for table in [&JOB, &LINK] {
            assert_eq!(db.write(|tx| all(tx, table)), all(&mut model, table), "seed {seed}");
        }
    }
}
