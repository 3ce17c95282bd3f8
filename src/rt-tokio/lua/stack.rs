//! Copies values to and from a Lua stack.

use std::ffi::c_int;

use super::LuaData;
use super::abi::{self, Api, State};

/// Free stack slots that [`arguments`] and [`push`] need: three for each level of tables.
pub(super) const SLOTS: c_int = 3 * (LuaData::DEPTH_MAX as c_int + 2);

/// Copies the whole stack. Raises no Lua error.
///
/// # Safety
/// `state` is running a C function and has [`SLOTS`] free slots.
pub(super) unsafe fn arguments(api: &Api, state: State) -> Vec<LuaData> {
    let mut entries_left = LuaData::ENTRIES_MAX;
    // SAFETY: the indices up to the top are valid.
    unsafe {
        let indices = 1..=(api.get_top)(state);
        indices.map(|index| read(api, state, index, 0, &mut entries_left)).collect()
    }
}

/// Returns the message of the error on top of the stack.
///
/// # Safety
/// The stack is not empty.
pub(super) unsafe fn error_text(api: &Api, state: State) -> String {
    // SAFETY: the top is valid, and at this depth no table is traversed.
    match unsafe { read(api, state, (api.get_top)(state), LuaData::DEPTH_MAX, &mut 0) } {
        LuaData::Text(text) => String::from_utf8_lossy(&text).into_owned(),
        _ => "an error without a message".into(),
    }
}

/// Copies the value at the positive `index`.
unsafe fn read(
    api: &Api,
    state: State,
    index: c_int,
    depth: usize,
    entries_left: &mut usize,
) -> LuaData {
    // SAFETY: each value is read as the type that it has, so nothing is converted or allocated.
    unsafe {
        match (api.type_of)(state, index) {
            abi::NIL => LuaData::Nil,
            abi::BOOLEAN => LuaData::Boolean((api.to_boolean)(state, index) != 0),
            abi::NUMBER => LuaData::Number(api.number(state, index)),
            abi::STRING => {
                let mut length = 0;
                let start = (api.to_string)(state, index, &raw mut length);
                LuaData::Text(std::slice::from_raw_parts(start.cast(), length).to_vec())
            }
            abi::TABLE if depth < LuaData::DEPTH_MAX => {
                let top = (api.get_top)(state);
                let mut entries = Vec::new();
                (api.push_nil)(state);
                while (api.next)(state, index) != 0 {
                    if *entries_left == 0 {
                        (api.set_top)(state, top);
                        return LuaData::Opaque;
                    }
                    *entries_left -= 1;
                    let key = read(api, state, top + 1, depth + 1, entries_left);
                    entries.push((key, read(api, state, top + 2, depth + 1, entries_left)));
                    (api.set_top)(state, top + 1);
                }
                LuaData::Table(entries)
            }
            _ => LuaData::Opaque,
        }
    }
}

/// Pushes a value; `nil` for what cannot be copied.
///
/// # Safety
/// `state` has [`SLOTS`] free slots. A Lua error may unwind the caller without running destructors.
pub(super) unsafe fn push(api: &Api, state: State, value: &LuaData, depth: usize) {
    // SAFETY: the caller's promise; this frame has nothing to drop.
    unsafe {
        match value {
            LuaData::Boolean(truth) => (api.push_boolean)(state, (*truth).into()),
            LuaData::Number(number) => match LuaData::whole(*number) {
                Some(whole) => (api.push_integer)(state, whole),
                None => (api.push_number)(state, *number),
            },
            LuaData::Text(text) => (api.push_string)(state, text.as_ptr().cast(), text.len()),
            LuaData::Table(entries) if depth < LuaData::DEPTH_MAX => {
                (api.create_table)(state, 0, 0);
                for (key, value) in entries {
                    push(api, state, key, depth + 1);
                    push(api, state, value, depth + 1);
                    (api.raw_set)(state, -3);
                }
            }
            LuaData::Nil | LuaData::Table(_) | LuaData::Opaque => (api.push_nil)(state),
        }
    }
}
