//! SQL text derived from table declarations.

use std::cmp::Ordering;

use flurm_store::{Column, Index, Kind, Row, Scan, Table, Value};

/// The table that holds the schema version.
pub(crate) const VERSION_TABLE: &str = "flurm_schema";

/// An engine's SQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Sqlite,
    Postgresql,
}

/// A kind of statement on a table; the key of statement caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Statement {
    /// By key prefixes of this length.
    Get(usize),
    Delete(usize),
    Put,
    Scan(Shape),
}

/// A scan without its values: the number of columns in each condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Shape {
    pub(crate) index: Option<&'static str>,
    /// Whether only the columns that order the scan are selected.
    pub(crate) keys_only: bool,
    prefix: usize,
    lower: usize,
    excludes_lower: bool,
    upper: usize,
    descending: bool,
}

/// A scan with at most one bound at each end, so that the engine seeks to the tighter one.
#[derive(Clone)]
pub(crate) struct Range<'a> {
    pub(crate) shape: Shape,
    /// The prefix, the lower bound and the upper bound.
    pub(crate) values: Vec<&'a Value>,
    pub(crate) limit: usize,
}

impl<'a> Range<'a> {
    /// Returns `None` if no row can match. Null precedes every stored value.
    pub(crate) fn of(table: &Table, scan: &Scan<'a>) -> Option<Self> {
        if scan.limit == 0 || scan.to == Some(&Value::Null) {
            return None;
        }
        let is_set = |value: &&Value| **value != Value::Null;
        let mut lower = (Vec::from_iter(scan.from.filter(is_set)), false);
        let mut upper = Vec::from_iter(scan.to);
        if let Some(after) = scan.after {
            let order = table.order(scan.index);
            let (head, tail) = order.split_at(scan.prefix.len());
            let position = head.iter().map(|at| &after[*at]).cmp(scan.prefix);
            let bound: Vec<_> = tail.iter().map(|at| &after[*at]).take_while(is_set).collect();
            let is_whole = bound.len() == tail.len();
            match if scan.descending { position.reverse() } else { position } {
                Ordering::Less => {}
                Ordering::Greater => return None,
                Ordering::Equal if bound.is_empty() && (is_whole || scan.descending) => {
                    return None;
                }
                Ordering::Equal if !scan.descending => lower = lower.max((bound, is_whole)),
                Ordering::Equal if upper.is_empty() || bound < upper => upper = bound,
                Ordering::Equal => {}
            }
        }
        let shape = Shape {
            index: scan.index,
            keys_only: false,
            prefix: scan.prefix.len(),
            lower: lower.0.len(),
            excludes_lower: lower.1,
            upper: upper.len(),
            descending: scan.descending,
        };
        let values = scan.prefix.iter().chain(lower.0).chain(upper).collect();
        Some(Self { shape, values, limit: scan.limit })
    }
}

/// Compares two rows by primary key.
pub(crate) fn key_order(table: &Table, row: &Row, other: &Row) -> Ordering {
    row[..table.key].cmp(&other[..table.key])
}

pub(crate) fn join(parts: impl IntoIterator<Item = String>, separator: &str) -> String {
    Vec::from_iter(parts).join(separator)
}

pub(crate) fn names(columns: &[Column]) -> String {
    join(columns.iter().map(|column| format!("\"{}\"", column.name)), ", ")
}

/// The clause that makes an `INSERT` replace the row with its key.
pub(crate) fn on_conflict(table: &Table) -> String {
    let (key, rest) = table.columns.split_at(table.key);
    let assign = |column: &Column| format!("\"{0}\" = excluded.\"{0}\"", column.name);
    let action = match rest {
        [] => "NOTHING".to_owned(),
        rest => format!("UPDATE SET {}", join(rest.iter().map(assign), ", ")),
    };
    format!("ON CONFLICT ({}) DO {action}", names(key))
}

fn index_name(table: &Table, index: &str) -> String {
    format!("\"{}__by_{index}\"", table.name)
}

impl Dialect {
    pub(crate) const fn type_name(self, kind: Kind) -> &'static str {
        match (self, kind) {
            (Self::Sqlite, Kind::Int) => "INTEGER",
            (Self::Sqlite, Kind::Blob) => "BLOB",
            (_, Kind::Text) => "TEXT",
            (Self::Postgresql, Kind::Int) => "BIGINT",
            (Self::Postgresql, Kind::Blob) => "BYTEA",
        }
    }

    fn definition(self, column: &Column) -> String {
        let is_collated = self == Self::Postgresql && column.kind == Kind::Text;
        let collation = if is_collated { " COLLATE \"C\"" } else { "" };
        format!("\"{}\" {}{collation}", column.name, self.type_name(column.kind))
    }

    pub(crate) fn create_table(self, table: &Table) -> String {
        let columns = join(table.columns.iter().map(|column| self.definition(column)), ", ");
        let (key, rest) = table.columns.split_at(table.key);
        let options = match self {
            // Without a rowid, inner pages hold whole rows, which suits only short ones.
            Self::Sqlite if rest.iter().all(|column| column.kind == Kind::Int) => {
                "STRICT, WITHOUT ROWID"
            }
            Self::Sqlite => "STRICT",
            Self::Postgresql => "",
        };
        format!(
            "CREATE TABLE \"{}\" ({columns}, PRIMARY KEY ({})) {options}",
            table.name,
            names(key)
        )
    }

    pub(crate) fn add_column(self, table: &Table, column: &Column) -> String {
        format!("ALTER TABLE \"{}\" ADD COLUMN {}", table.name, self.definition(column))
    }

    pub(crate) fn create_index(self, table: &Table, index: &Index) -> String {
        let terms = self.terms(table, Some(index.name)).join(", ");
        let name = index_name(table, index.name);
        format!("CREATE INDEX IF NOT EXISTS {name} ON \"{}\" ({terms})", table.name)
    }

    /// The expressions that order a scan.
    ///
    /// PostgreSQL has no `INDEXED BY`, and a plan made for an empty table may confuse a secondary
    /// index with the primary key. Indexing identity expressions leaves each statement one choice.
    fn terms(self, table: &Table, index: Option<&str>) -> Vec<String> {
        let term = |column: Column| match column.kind {
            _ if self == Self::Sqlite || index.is_none() => format!("\"{}\"", column.name),
            Kind::Int => format!("(+\"{}\")", column.name),
            kind => format!("(\"{}\" || ''::{})", column.name, self.type_name(kind)),
        };
        table.order(index).into_iter().map(|at| term(table.columns[at])).collect()
    }

    /// The query of a scan, without a limit. Its parameters are [`Range::values`].
    pub(crate) fn select(self, table: &Table, shape: Shape) -> String {
        let terms = self.terms(table, shape.index);
        let (prefix, rest) = terms.split_at(shape.prefix);
        let sign = if self == Self::Sqlite { '?' } else { '$' };
        let mut numbers = 1..;
        let mut compare = |terms: &[String], operator: &str| {
            let values = numbers.by_ref().take(terms.len()).map(|at| format!("{sign}{at}"));
            format!("({}) {operator} ({})", terms.join(", "), join(values, ", "))
        };
        let mut conditions: Vec<String> = prefix.chunks(1).map(|term| compare(term, "=")).collect();
        let above = if shape.excludes_lower { ">" } else { ">=" };
        for (count, operator) in [(shape.lower, above), (shape.upper, "<")] {
            if count > 0 {
                conditions.push(compare(&rest[..count], operator));
            }
        }
        let columns = if shape.keys_only { terms.join(", ") } else { names(table.columns) };
        let mut sql = format!("SELECT {columns} FROM \"{}\"", table.name);
        if let (Self::Sqlite, Some(index)) = (self, shape.index) {
            sql += &format!(" INDEXED BY {}", index_name(table, index));
        }
        if !conditions.is_empty() {
            sql += &format!(" WHERE {}", conditions.join(" AND "));
        }
        let direction = if shape.descending { " DESC" } else { "" };
        let order = terms.iter().map(|term| format!("{term}{direction}"));
        format!("{sql} ORDER BY {}", join(order, ", "))
    }
}

impl Shape {
    /// The scan of all rows with a key prefix of `length` columns.
    pub(crate) const fn of_key(length: usize) -> Self {
        Self {
            index: None,
            keys_only: false,
            prefix: length,
            lower: 0,
            excludes_lower: false,
            upper: 0,
            descending: false,
        }
    }

    /// The number of parameters.
    pub(crate) const fn values_count(self) -> usize {
        self.prefix + self.lower + self.upper
    }
}
