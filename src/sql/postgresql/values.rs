//! Conversion of values to and from PostgreSQL's types.

use std::borrow::Cow;

use flurm_store::{Column, Kind, Row, Table, Value};
use postgres::types::ToSql;

pub(super) type Parameter<'a> = Box<dyn ToSql + Sync + 'a>;

const ESCAPE: char = '\u{1}';

/// Replaces NUL, which PostgreSQL's text cannot hold, by 01 01, and 01 by 01 02. This keeps the
/// bytewise order.
fn escape(text: &str) -> Cow<'_, str> {
    if !text.bytes().any(|byte| byte <= 1) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.replace(ESCAPE, "\u{1}\u{2}").replace('\0', "\u{1}\u{1}"))
}

fn unescape(text: String) -> String {
    if !text.contains(ESCAPE) {
        return text;
    }
    let mut letters = text.chars();
    let next = || match letters.next()? {
        ESCAPE if letters.next() == Some(ESCAPE) => Some('\0'),
        letter => Some(letter),
    };
    std::iter::from_fn(next).collect()
}

pub(super) fn scalar(value: &Value) -> Parameter<'_> {
    match value {
        Value::Null => Box::new(None::<i64>),
        Value::Int(number) => Box::new(*number),
        Value::Text(text) => Box::new(escape(text)),
        Value::Blob(bytes) => Box::new(bytes),
    }
}

/// Returns one array per column, for `unnest`.
pub(super) fn arrays<'a>(columns: &[Column], rows: &[&'a Row]) -> Vec<Parameter<'a>> {
    let array = |(at, column): (usize, &Column)| -> Parameter<'a> {
        let values = rows.iter().map(|row| &row[at]);
        match column.kind {
            Kind::Int => Box::new(Vec::from_iter(values.map(Value::int))),
            Kind::Text => Box::new(Vec::from_iter(values.map(|value| value.text().map(escape)))),
            Kind::Blob => Box::new(Vec::from_iter(values.map(Value::blob))),
        }
    };
    columns.iter().enumerate().map(array).collect()
}

pub(super) fn decode(table: &Table, stored: &postgres::Row) -> Result<Row, postgres::Error> {
    let mut row = Vec::with_capacity(table.columns.len());
    for (at, column) in table.columns.iter().enumerate() {
        row.push(match column.kind {
            Kind::Int => stored.try_get::<_, Option<i64>>(at)?.into(),
            Kind::Text => stored.try_get::<_, Option<String>>(at)?.map(unescape).into(),
            Kind::Blob => stored.try_get::<_, Option<_>>(at)?.map_or(Value::Null, Value::Blob),
        });
    }
    Ok(row)
}
