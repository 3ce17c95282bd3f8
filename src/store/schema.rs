//! Declarations of tables.

use crate::{Row, StoreError, Tx, Value};

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// [`crate::Value::Int`].
    Int,
    /// [`crate::Value::Text`].
    Text,
    /// [`crate::Value::Blob`].
    Blob,
}

/// A column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Column {
    /// Its name in SQL.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
}

impl Column {
    /// An integer column.
    pub const fn int(name: &'static str) -> Self {
        Self { name, kind: Kind::Int }
    }

    /// A text column.
    pub const fn text(name: &'static str) -> Self {
        Self { name, kind: Kind::Text }
    }

    /// A blob column.
    pub const fn blob(name: &'static str) -> Self {
        Self { name, kind: Kind::Blob }
    }
}

/// A secondary index. Rows with equal values are ordered by primary key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Index {
    /// Its name, unique within the table.
    pub name: &'static str,
    /// Names of its columns.
    pub columns: &'static [&'static str],
}

/// A table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Table {
    /// Its name in SQL.
    pub name: &'static str,
    /// Its columns. A later schema version may only append to them.
    pub columns: &'static [Column],
    /// Number of leading columns that form the primary key.
    pub key: usize,
    /// Its secondary indexes.
    pub indexes: &'static [Index],
}

impl Table {
    /// Positions of the columns that order a scan: those of `index`, then the rest of the key.
    ///
    /// # Panics
    /// If the table has no such index, or the index names an unknown column.
    pub fn order(&self, index: Option<&str>) -> Vec<usize> {
        let find = |name| self.indexes.iter().find(|index| index.name == name);
        let names = index.map_or(&[][..], |name| find(name).expect("a declared index").columns);
        let position = |name: &&str| self.columns.iter().position(|column| column.name == *name);
        let mut order: Vec<usize> =
            names.iter().map(|name| position(name).expect("a declared column")).collect();
        let rest: Vec<usize> = (0..self.key).filter(|at| !order.contains(at)).collect();
        order.extend(rest);
        order
    }

    /// Returns the columns of [`Self::order`] of each row.
    pub fn keys_of(&self, index: Option<&str>, rows: &[Row]) -> Vec<Row> {
        let order = self.order(index);
        rows.iter().map(|row| order.iter().map(|at| row[*at].clone()).collect()).collect()
    }

    /// Asserts that `row` has the table's types, and no null in a key or an index.
    ///
    /// # Panics
    /// If it does not.
    pub fn assert_fits(&self, row: &[Value]) {
        assert_eq!(row.len(), self.columns.len(), "columns of {}", self.name);
        for (at, (column, value)) in self.columns.iter().zip(row).enumerate() {
            assert!(self.holds(at, value), "{}.{} cannot hold {value:?}", self.name, column.name);
        }
    }

    /// Whether `row` passes [`Self::assert_fits`].
    pub fn fits(&self, row: &[Value]) -> bool {
        row.len() == self.columns.len()
            && row.iter().enumerate().all(|(at, value)| self.holds(at, value))
    }

    fn holds(&self, at: usize, value: &Value) -> bool {
        let column = &self.columns[at];
        let is_indexed = || self.indexes.iter().any(|index| index.columns.contains(&column.name));
        match value {
            Value::Null => at >= self.key && !is_indexed(),
            Value::Int(_) => column.kind == Kind::Int,
            Value::Text(_) => column.kind == Kind::Text,
            Value::Blob(_) => column.kind == Kind::Blob,
        }
    }
}

/// Converts the rows of one schema version to the next. New tables, columns and indexes exist by
/// then; new columns are null.
pub type Migration = fn(&mut dyn Tx) -> Result<(), StoreError>;

/// All tables of a database.
#[derive(Clone, Copy, Debug)]
pub struct Schema {
    /// The tables of the current version.
    pub tables: &'static [&'static Table],
    /// One migration per earlier version, from version 1 on.
    pub migrations: &'static [Migration],
}

impl Schema {
    /// The current version.
    pub const fn version(&self) -> usize {
        self.migrations.len() + 1
    }
}
