//! Writes that have not been sent to the server.

use std::collections::{BTreeMap, BTreeSet};

use flurm_store::{Row, Table, Value};

/// The pending writes of a table. Deletions are sent first.
pub(super) struct Buffer {
    pub(super) table: &'static Table,
    /// Deleted key prefixes, by length.
    pub(super) deleted: BTreeMap<usize, BTreeSet<Row>>,
    pub(super) rows: BTreeMap<Row, Row>,
    /// Approximate memory in use.
    pub(super) bytes: usize,
}

impl Buffer {
    pub(super) const fn new(table: &'static Table) -> Self {
        Self { table, deleted: BTreeMap::new(), rows: BTreeMap::new(), bytes: 0 }
    }

    pub(super) fn put(&mut self, row: Row) {
        self.bytes += size(&row);
        self.rows.insert(row[..self.table.key].to_vec(), row);
    }

    pub(super) fn delete(&mut self, prefix: &[Value]) {
        let keys: Vec<Row> = self.starting_with(prefix).map(|(key, _)| key.clone()).collect();
        for key in keys {
            self.rows.remove(&key);
        }
        self.bytes += size(prefix);
        self.deleted.entry(prefix.len()).or_default().insert(prefix.to_vec());
    }

    /// Applies the pending writes to the `stored` rows with one of `prefixes`, in any order.
    pub(super) fn overlay(&self, prefixes: &[&Row], stored: &mut Vec<Row>) {
        stored.retain(|row| {
            let is_deleted = self.deleted.iter().any(|(length, all)| all.contains(&row[..*length]));
            !is_deleted && !self.rows.contains_key(&row[..self.table.key])
        });
        let pending = prefixes.iter().flat_map(|prefix| self.starting_with(prefix));
        stored.extend(pending.map(|(_, row)| row.clone()));
    }

    fn starting_with<'a>(
        &'a self,
        prefix: &'a [Value],
    ) -> impl Iterator<Item = (&'a Row, &'a Row)> {
        self.rows.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix))
    }
}

fn size(values: &[Value]) -> usize {
    let heap =
        |value: &Value| value.text().map(str::as_bytes).or(value.blob()).map_or(0, <[_]>::len);
    size_of_val(values) + values.iter().map(heap).sum::<usize>()
}
