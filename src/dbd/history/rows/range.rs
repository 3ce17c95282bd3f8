//! Resumable scans, and the search for intervals that overlap a window.
//!
//! An index on the end time alone finds the intervals that end after a window's start, which for an
//! old window is most of the table. Intervals are therefore classed by length: within a class,
//! those that overlap the window end at most the class's length after it.

use flurm_store::{Row, Scan, StoreError, Table, Tx, Value};

use super::Record;
use super::record::{Field, read};
use crate::history::period::TIME_MAX;

/// Rows per read.
pub(crate) const PAGE_ROWS: usize = 1024;
/// The length class of an interval that has not ended.
pub(crate) const UNFINISHED: u8 = 0;
/// The lengths in seconds that the classes from 1 on stay below.
const CLASS_LIMITS_S: [i64; 5] = [1 << 12, 1 << 16, 1 << 20, 1 << 24, TIME_MAX + 1];

/// Returns the value of the `length_class` column.
pub(crate) fn length_class(start: i64, end: i64) -> u8 {
    let class = (1..).zip(CLASS_LIMITS_S).find(|(_, limit)| end - start < *limit);
    class.filter(|_| end != 0).map_or(UNFINISHED, |(class, _)| class)
}

/// The unread part of a scan.
#[derive(Clone, Debug)]
pub(crate) struct Range {
    table: &'static Table,
    index: Option<&'static str>,
    prefix: Row,
    bounds: Option<(Value, Value)>,
    after: Option<Row>,
    is_done: bool,
}

impl Range {
    /// The rows whose key starts with `prefix`.
    pub(crate) const fn of(table: &'static Table, prefix: Row) -> Self {
        Self { table, index: None, prefix, bounds: None, after: None, is_done: false }
    }

    /// The rows whose columns in `index` start with `prefix`.
    pub(crate) fn indexed(table: &'static Table, index: &'static str, prefix: Row) -> Self {
        Self { index: Some(index), ..Self::of(table, prefix) }
    }

    /// Restricts the column after the prefix to `from..to`.
    pub(crate) fn between(self, from: i64, to: i64) -> Self {
        Self { bounds: Some((from.into(), to.into())), is_done: from >= to, ..self }
    }

    /// Restricts an index that continues with `length_class` to one class.
    pub(crate) fn class(mut self, class: u8) -> Self {
        self.prefix.push(u32::from(class).into());
        self
    }

    /// Splits an index that continues with `length_class, time_end` into ranges that contain every
    /// interval that touches `from..=to`, and few others.
    pub(crate) fn overlapping(&self, from: i64, to: i64) -> Vec<Self> {
        let ended = (1..).zip(CLASS_LIMITS_S);
        let ended = ended.map(|(class, limit)| self.clone().class(class).between(from, to + limit));
        ended.chain([self.clone().class(UNFINISHED)]).collect()
    }

    /// Splits such an index into the ranges of the intervals that ended before `time`.
    pub(crate) fn ended_before(&self, time: i64) -> Vec<Self> {
        let classes = (1..).zip(CLASS_LIMITS_S);
        classes.map(|(class, _)| self.clone().class(class).between(1, time)).collect()
    }

    pub(crate) const fn is_done(&self) -> bool {
        self.is_done
    }

    fn scan(&self, limit: usize) -> Scan<'_> {
        Scan {
            index: self.index,
            prefix: &self.prefix,
            from: self.bounds.as_ref().map(|(from, _)| from),
            to: self.bounds.as_ref().map(|(_, to)| to),
            after: self.after.as_deref(),
            descending: false,
            limit,
        }
    }

    /// Returns the next rows.
    pub(crate) fn rows(&mut self, tx: &mut dyn Tx, limit: usize) -> Result<Vec<Row>, StoreError> {
        if self.is_done || limit == 0 {
            return Ok(Vec::new());
        }
        let rows = tx.scan(self.table, &self.scan(limit))?;
        self.is_done = rows.len() < limit;
        self.after = rows.last().filter(|_| !self.is_done).cloned();
        Ok(rows)
    }

    /// Returns one column of the primary key of the next rows, without reading the whole rows.
    pub(crate) fn keys<T: Field>(
        &mut self,
        tx: &mut dyn Tx,
        column: &str,
        limit: usize,
    ) -> Result<Vec<T>, StoreError> {
        if self.is_done || limit == 0 {
            return Ok(Vec::new());
        }
        let keys = tx.scan_keys(self.table, &self.scan(limit))?;
        let order = self.table.order(self.index);
        self.is_done = keys.len() < limit;
        // A scan reads only the columns of its order from the row that it continues after.
        self.after = keys.last().filter(|_| !self.is_done).map(|last| {
            let mut row = vec![Value::Null; self.table.columns.len()];
            order.iter().zip(last).for_each(|(at, value)| row[*at] = value.clone());
            row
        });
        let at = order.iter().position(|at| self.table.columns[*at].name == column);
        let at = at.expect("an order has every column of the primary key");
        keys.into_iter().map(|key| read(key.into_iter().nth(at), column)).collect()
    }

    /// Returns the next page of records.
    pub(crate) fn page<R: Record>(&mut self, tx: &mut dyn Tx) -> Result<Vec<R>, StoreError> {
        self.rows(tx, PAGE_ROWS)?.into_iter().map(R::from_row).collect()
    }

    /// Returns the last record.
    pub(crate) fn last<R: Record>(&self, tx: &mut dyn Tx) -> Result<Option<R>, StoreError> {
        let row = tx.scan(self.table, &Scan { descending: true, ..self.scan(1) })?.pop();
        row.map(R::from_row).transpose()
    }
}

/// Visits the records of `ranges`, with one page in memory.
pub(crate) fn each<R: Record>(
    tx: &mut dyn Tx,
    ranges: impl IntoIterator<Item = Range>,
    mut visit: impl FnMut(R),
) -> Result<(), StoreError> {
    for mut range in ranges {
        while !range.is_done() {
            range.page(tx)?.into_iter().for_each(&mut visit);
        }
    }
    Ok(())
}

/// Returns the records of `ranges` that `keep` accepts.
pub(crate) fn select<R: Record>(
    tx: &mut dyn Tx,
    ranges: impl IntoIterator<Item = Range>,
    keep: impl Fn(&R) -> bool,
) -> Result<Vec<R>, StoreError> {
    let mut records = Vec::new();
    each(tx, ranges, |record| records.extend(Some(record).filter(&keep)))?;
    Ok(records)
}

/// Returns the first `limit` rows of `ranges`.
pub(crate) fn first_rows(
    tx: &mut dyn Tx,
    ranges: impl IntoIterator<Item = Range>,
    limit: usize,
) -> Result<Vec<Row>, StoreError> {
    let mut rows = Vec::new();
    for mut range in ranges {
        rows.extend(range.rows(tx, limit - rows.len())?);
    }
    Ok(rows)
}
