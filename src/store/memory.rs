//! A database in memory, and the reference for the behaviour of the SQL engines.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::{Row, Scan, StoreError, Table, Tx, Value};

type Rows = BTreeMap<Arc<[Value]>, Arc<Row>>;

/// Tables in memory. A clone is a cheap snapshot; a transaction works on a clone and replaces the
/// original to commit.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    tables: BTreeMap<&'static str, Arc<Rows>>,
}

impl Memory {
    /// The size of all values, with 8 bytes for a number or a null.
    pub fn bytes(&self) -> usize {
        let size =
            |value: &Value| value.text().map(str::as_bytes).or(value.blob()).map_or(8, <[u8]>::len);
        self.tables
            .values()
            .flat_map(|rows| rows.values())
            .flat_map(|row| row.iter())
            .map(size)
            .sum()
    }

    fn starting_with<'a>(
        &'a self,
        table: &Table,
        prefix: &'a [Value],
    ) -> impl Iterator<Item = &'a Row> + use<'a> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let rows = self.tables.get(table.name).into_iter();
        let rows = rows.flat_map(move |rows| rows.range::<[Value], _>(from));
        rows.take_while(move |(key, _)| key.starts_with(prefix)).map(|(_, row)| &**row)
    }
}

impl Tx for Memory {
    fn get_many(
        &mut self,
        table: &'static Table,
        prefixes: &[Row],
    ) -> Result<Vec<Row>, StoreError> {
        let mut prefixes: Vec<&Row> = prefixes.iter().collect();
        prefixes.sort();
        Ok(prefixes.iter().flat_map(|prefix| self.starting_with(table, prefix)).cloned().collect())
    }

    fn scan(&mut self, table: &'static Table, scan: &Scan<'_>) -> Result<Vec<Row>, StoreError> {
        let order = table.order(scan.index);
        let compare = |one: &[Value], other: &[Value]| {
            let ascending =
                order.iter().map(|at| &one[*at]).cmp(order.iter().map(|at| &other[*at]));
            if scan.descending { ascending.reverse() } else { ascending }
        };
        let matches = |row: &&Row| {
            let next = || &row[order[scan.prefix.len()]];
            order.iter().zip(scan.prefix).all(|(at, value)| row[*at] == *value)
                && scan.from.is_none_or(|from| next() >= from)
                && scan.to.is_none_or(|to| next() < to)
                && scan.after.is_none_or(|after| compare(row, after).is_gt())
        };
        let prefix = if scan.index.is_none() { scan.prefix } else { &[] };
        let mut rows: Vec<&Row> = self.starting_with(table, prefix).filter(matches).collect();
        rows.sort_by(|one, other| compare(one, other));
        Ok(rows.into_iter().take(scan.limit).cloned().collect())
    }

    fn put(&mut self, table: &'static Table, row: Row) -> Result<(), StoreError> {
        table.assert_fits(&row);
        let rows = Arc::make_mut(self.tables.entry(table.name).or_default());
        rows.insert(row[..table.key].into(), Arc::new(row));
        Ok(())
    }

    fn delete(&mut self, table: &'static Table, prefix: &[Value]) -> Result<(), StoreError> {
        let keys: Vec<Row> =
            self.starting_with(table, prefix).map(|row| row[..table.key].to_vec()).collect();
        for key in keys {
            Arc::make_mut(self.tables.entry(table.name).or_default()).remove(&key[..]);
        }
        Ok(())
    }
}
