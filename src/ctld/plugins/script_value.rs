//! Values as Lua scripts see them.

use std::collections::BTreeMap;

use flurm_wire::{Text, UnixTime};
use serde::{Deserialize, Serialize};

/// A Lua value. As in Slurm, all numbers are floating point.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LuaValue {
    /// `nil`.
    Nothing,
    /// A boolean.
    Truth(bool),
    /// A number.
    Number(f64),
    /// A string.
    Text(String),
    /// An array of strings, with the index of its first element.
    List(u8, Vec<String>),
}

/// Values by name. A missing one is `nil`.
pub type Fields = BTreeMap<String, LuaValue>;

/// A value that scripts can read.
pub(super) trait ToLua {
    fn to_lua(&self) -> LuaValue;
}

macro_rules! to_lua {
    ($value:ident: $($($kind:ty),+ => $converted:expr;)*) => {
        $($(impl ToLua for $kind {
            fn to_lua(&self) -> LuaValue {
                let $value = self;
                $converted
            }
        })+)*
    };
}

to_lua! { value:
    u8, u16, u32 => LuaValue::Number((*value).into());
    u64, usize, i64 => LuaValue::Number(*value as f64);
    UnixTime => value.0.to_lua();
    bool => LuaValue::Truth(*value);
    &str, String, Text => LuaValue::Text(value.to_string());
    LuaValue => value.clone();
}

impl<T: ToLua> ToLua for Option<T> {
    fn to_lua(&self) -> LuaValue {
        self.as_ref().map_or(LuaValue::Nothing, ToLua::to_lua)
    }
}

/// Sets a field, or removes it if the value is `nil`.
pub(super) fn put(fields: &mut Fields, name: &str, value: &impl ToLua) {
    match value.to_lua() {
        LuaValue::Nothing => fields.remove(name),
        value => fields.insert(name.to_owned(), value),
    };
}

/// Copies members of a record to the fields of the same names.
macro_rules! copy_fields {
    ($fields:expr, $record:ident: $($name:ident)*) => {
        $($crate::plugins::script_value::put($fields, stringify!($name), &$record.$name);)*
    };
}
pub(super) use copy_fields;
