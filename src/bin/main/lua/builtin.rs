//! The built-in Lua 5.4, for machines without a suitable library. It loads no C modules and has no
//! `debug` library.

use flurm_rt_tokio::{LuaCallback, LuaData};
use mlua::{Lua, MultiValue, Value};

/// Like [`flurm_rt_tokio::SystemLua::run`].
pub(super) fn run(
    code: &str,
    memory_max: usize,
    callback: &mut LuaCallback<'_>,
) -> mlua::Result<()> {
    let lua = Lua::new();
    lua.set_memory_limit(memory_max)?;
    lua.scope(|scope| {
        let native = scope.create_function_mut(|lua, arguments: MultiValue| {
            let mut entries_left = LuaData::ENTRIES_MAX;
            let arguments = arguments.iter().map(|value| read(value, 0, &mut entries_left));
            match callback(&arguments.collect::<Vec<_>>()) {
                Ok(data) => Ok((true, value(lua, &data)?)),
                Err(error) => Ok((false, Value::String(lua.create_string(error.to_string())?))),
            }
        })?;
        lua.load(code).set_name("=flurmlua").call::<()>(native)
    })
}

/// Returns Lua's own message, without the traceback that mlua adds.
pub(super) fn message(error: mlua::Error) -> String {
    match error {
        mlua::Error::RuntimeError(text) => {
            text.split("\nstack traceback:").next().unwrap_or_default().to_owned()
        }
        other => other.to_string(),
    }
}

fn read(value: &Value, depth: usize, entries_left: &mut usize) -> LuaData {
    match value {
        Value::Nil => LuaData::Nil,
        Value::Boolean(truth) => LuaData::Boolean(*truth),
        Value::Integer(number) => LuaData::Number(*number as f64),
        Value::Number(number) => LuaData::Number(*number),
        Value::String(text) => LuaData::Text(text.as_bytes().to_vec()),
        Value::Table(table) if depth < LuaData::DEPTH_MAX => {
            let entries = table.pairs::<Value, Value>().map(|entry| {
                let (key, value) = entry.ok()?;
                *entries_left = entries_left.checked_sub(1)?;
                Some((read(&key, depth + 1, entries_left), read(&value, depth + 1, entries_left)))
            });
            entries.collect::<Option<_>>().map_or(LuaData::Opaque, LuaData::Table)
        }
        _ => LuaData::Opaque,
    }
}

fn value(lua: &Lua, data: &LuaData) -> mlua::Result<Value> {
    Ok(match data {
        LuaData::Nil | LuaData::Opaque => Value::Nil,
        LuaData::Boolean(truth) => Value::Boolean(*truth),
        LuaData::Number(number) => {
            LuaData::whole(*number).map_or(Value::Number(*number), Value::Integer)
        }
        LuaData::Text(text) => Value::String(lua.create_string(text)?),
        LuaData::Table(entries) => {
            let table = lua.create_table()?;
            for (key, data) in entries {
                table.raw_set(value(lua, key)?, value(lua, data)?)?;
            }
            Value::Table(table)
        }
    })
}
