//! The part of Lua's C API that is the same in versions 5.1 to 5.4, and two functions that 5.2
//! renamed.

use std::ffi::{c_char, c_int, c_void};
use std::ptr;

use crate::library::LibraryError;
use crate::library::SharedLibrary;

/// `lua_State *`.
pub(super) type State = *mut c_void;
type Allocator = unsafe extern "C" fn(*mut c_void, *mut c_void, usize, usize) -> *mut c_void;
type Function = unsafe extern "C" fn(State) -> c_int;

pub(super) const NIL: c_int = 0;
pub(super) const BOOLEAN: c_int = 1;
pub(super) const NUMBER: c_int = 3;
pub(super) const STRING: c_int = 4;
pub(super) const TABLE: c_int = 5;

/// The functions of one library.
pub(super) struct Api {
    pub(super) new_state: unsafe extern "C" fn(Allocator, *mut c_void) -> State,
    pub(super) close: unsafe extern "C" fn(State),
    pub(super) open_libs: unsafe extern "C" fn(State),
    pub(super) load_string: unsafe extern "C" fn(State, *const c_char) -> c_int,
    pub(super) check_stack: unsafe extern "C" fn(State, c_int) -> c_int,
    pub(super) get_top: unsafe extern "C" fn(State) -> c_int,
    pub(super) set_top: unsafe extern "C" fn(State, c_int),
    pub(super) type_of: unsafe extern "C" fn(State, c_int) -> c_int,
    pub(super) to_boolean: unsafe extern "C" fn(State, c_int) -> c_int,
    pub(super) to_string: unsafe extern "C" fn(State, c_int, *mut usize) -> *const c_char,
    pub(super) next: unsafe extern "C" fn(State, c_int) -> c_int,
    pub(super) push_nil: unsafe extern "C" fn(State),
    pub(super) push_boolean: unsafe extern "C" fn(State, c_int),
    pub(super) push_integer: unsafe extern "C" fn(State, i64),
    pub(super) push_number: unsafe extern "C" fn(State, f64),
    /// Returns a pointer since 5.2, which is ignored.
    pub(super) push_string: unsafe extern "C" fn(State, *const c_char, usize),
    pub(super) push_closure: unsafe extern "C" fn(State, Function, c_int),
    pub(super) create_table: unsafe extern "C" fn(State, c_int, c_int),
    pub(super) raw_set: unsafe extern "C" fn(State, c_int),
    renamed: Renamed,
}

enum Renamed {
    Until51 {
        pcall: unsafe extern "C" fn(State, c_int, c_int, c_int) -> c_int,
        to_number: unsafe extern "C" fn(State, c_int) -> f64,
    },
    Since52 {
        pcall: unsafe extern "C" fn(State, c_int, c_int, c_int, isize, Option<Function>) -> c_int,
        to_number: unsafe extern "C" fn(State, c_int, *mut c_int) -> f64,
    },
}

impl Api {
    pub(super) fn of(library: SharedLibrary) -> Result<Self, LibraryError> {
        // SAFETY: the fields have the signatures of lua.h, lauxlib.h and lualib.h on 64-bit systems.
        unsafe {
            let renamed = match library.function(c"lua_pcallk") {
                Ok(pcall) => {
                    Renamed::Since52 { pcall, to_number: library.function(c"lua_tonumberx")? }
                }
                Err(_) => Renamed::Until51 {
                    pcall: library.function(c"lua_pcall")?,
                    to_number: library.function(c"lua_tonumber")?,
                },
            };
            Ok(Self {
                new_state: library.function(c"lua_newstate")?,
                close: library.function(c"lua_close")?,
                open_libs: library.function(c"luaL_openlibs")?,
                load_string: library.function(c"luaL_loadstring")?,
                check_stack: library.function(c"lua_checkstack")?,
                get_top: library.function(c"lua_gettop")?,
                set_top: library.function(c"lua_settop")?,
                type_of: library.function(c"lua_type")?,
                to_boolean: library.function(c"lua_toboolean")?,
                to_string: library.function(c"lua_tolstring")?,
                next: library.function(c"lua_next")?,
                push_nil: library.function(c"lua_pushnil")?,
                push_boolean: library.function(c"lua_pushboolean")?,
                push_integer: library.function(c"lua_pushinteger")?,
                push_number: library.function(c"lua_pushnumber")?,
                push_string: library.function(c"lua_pushlstring")?,
                push_closure: library.function(c"lua_pushcclosure")?,
                create_table: library.function(c"lua_createtable")?,
                raw_set: library.function(c"lua_rawset")?,
                renamed,
            })
        }
    }

    /// Calls a function in protected mode and discards its results.
    ///
    /// # Safety
    /// The function and its `arguments` are on top of the stack.
    pub(super) unsafe fn pcall(&self, state: State, arguments: c_int) -> c_int {
        // SAFETY: the caller's promise.
        unsafe {
            match self.renamed {
                Renamed::Until51 { pcall, .. } => pcall(state, arguments, 0, 0),
                Renamed::Since52 { pcall, .. } => pcall(state, arguments, 0, 0, 0, None),
            }
        }
    }

    /// Reads a number.
    ///
    /// # Safety
    /// `index` is a valid index of the stack.
    pub(super) unsafe fn number(&self, state: State, index: c_int) -> f64 {
        // SAFETY: the caller's promise.
        unsafe {
            match self.renamed {
                Renamed::Until51 { to_number, .. } => to_number(state, index),
                Renamed::Since52 { to_number, .. } => to_number(state, index, ptr::null_mut()),
            }
        }
    }
}
