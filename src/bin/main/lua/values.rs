//! Converts between the controller's values and Lua's. Strings keep their bytes.

use flurm_ctld::{Fields, LuaValue};
use flurm_rt_tokio::LuaData;
use flurm_wire::text::{from_bytes, to_bytes};

pub(super) fn text(text: &str) -> LuaData {
    LuaData::Text(to_bytes(text))
}

/// Builds a table with string keys.
pub(super) fn record<'a>(entries: impl IntoIterator<Item = (&'a str, LuaData)>) -> LuaData {
    LuaData::Table(entries.into_iter().map(|(name, value)| (text(name), value)).collect())
}

/// Builds a table whose keys count from `first`.
pub(super) fn sequence(first: u32, values: impl IntoIterator<Item = LuaData>) -> LuaData {
    LuaData::Table((first..).map(|at| LuaData::Number(at.into())).zip(values).collect())
}

/// Converts a field; `nil` if there is none.
pub(super) fn field(value: Option<&LuaValue>) -> LuaData {
    match value {
        None | Some(LuaValue::Nothing) => LuaData::Nil,
        Some(LuaValue::Truth(truth)) => LuaData::Boolean(*truth),
        Some(LuaValue::Number(number)) => LuaData::Number(*number),
        Some(LuaValue::Text(value)) => text(value),
        Some(LuaValue::List(first, values)) => {
            sequence((*first).into(), values.iter().map(|value| text(value)))
        }
    }
}

pub(super) fn fields(fields: &Fields) -> LuaData {
    record(fields.iter().map(|(name, value)| (name.as_str(), field(Some(value)))))
}

/// Reads a string or a number as text, up to the first NUL, as Lua's C API lets Slurm do.
pub(super) fn as_text(value: &LuaData) -> Option<String> {
    match value {
        LuaData::Text(bytes) => bytes.split(|byte| *byte == 0).next().map(from_bytes),
        LuaData::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// Reads a number, or a string that holds one.
pub(super) fn as_number(value: &LuaData) -> Option<f64> {
    match value {
        LuaData::Number(number) => Some(*number),
        other => as_text(other)?.trim().parse().ok().filter(|number: &f64| number.is_finite()),
    }
}

/// Describes a value's type for an error message.
pub(super) fn kind(value: &LuaData) -> &'static str {
    match value {
        LuaData::Nil => "nil",
        LuaData::Boolean(_) => "a boolean",
        LuaData::Number(_) => "a number",
        LuaData::Text(_) => "a string",
        LuaData::Table(_) => "a table",
        LuaData::Opaque => "a function, userdata, or a table that is too deep or large",
    }
}
