//! Dispatch on the `name` key of fault and workload tables. Each kind is registered once, in its
//! module's `KINDS`.

use std::sync::Arc;

use serde::de::DeserializeOwned;

/// Parses a table without its `name`.
pub type Read<T> = fn(toml::Table) -> Result<Arc<T>, String>;

/// A named kind of table and its parser.
pub struct Kind<T: ?Sized> {
    /// Value of `name`.
    pub name: &'static str,
    /// Reads the other keys.
    pub read: Read<T>,
}

/// Deserializes a table. `T` is responsible for rejecting unknown keys.
pub fn read<T: DeserializeOwned>(table: toml::Table) -> Result<T, String> {
    T::deserialize(toml::Value::Table(table)).map_err(|error| error.to_string())
}

/// Reads a table by its `name`.
pub fn by_name<T: ?Sized>(
    kinds: &[Kind<T>],
    what: &str,
    mut table: toml::Table,
) -> Result<Arc<T>, String> {
    let name = match table.remove("name") {
        Some(toml::Value::String(name)) => name,
        _ => return Err(format!("a {what} needs a `name`")),
    };
    let Some(kind) = kinds.iter().find(|kind| kind.name == name) else {
        let known: Vec<&str> = kinds.iter().map(|kind| kind.name).collect();
        return Err(format!("unknown {what} `{name}`; expected one of {}", known.join(", ")));
    };
    (kind.read)(table).map_err(|error| format!("{what} `{name}`: {}", error.trim_end()))
}
