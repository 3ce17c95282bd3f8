//! Runs code in the system's Lua library, 5.1 to 5.4, so that a site's C modules load into the
//! version that they were built for.
//!
//! The code receives one function, through which it exchanges plain values with its caller.
#![expect(unsafe_code, reason = "FFI to liblua")]

mod abi;
mod stack;

use std::cell::Cell;
use std::ffi::{CStr, CString, c_int, c_void};
use std::mem::ManuallyDrop;
use std::ptr;

use abi::{Api, State};
use flurm_base::BoxError;

use crate::library::{LibraryError, SharedLibrary};

/// A value that is copied to or from Lua.
#[derive(Clone, Debug, PartialEq)]
pub enum LuaData {
    /// `nil`.
    Nil,
    /// A boolean.
    Boolean(bool),
    /// A number. Whole numbers become integers where Lua has them.
    Number(f64),
    /// A string.
    Text(Vec<u8>),
    /// The keys and values of a table, without its metatable.
    Table(Vec<(LuaData, LuaData)>),
    /// A function, thread or userdata, or a table that is too deep or large to copy.
    Opaque,
}

impl LuaData {
    /// Tables nested deeper than this are not copied. It also ends cycles.
    pub const DEPTH_MAX: usize = 16;
    /// Maximum number of table entries in the arguments of one call.
    pub const ENTRIES_MAX: usize = 1 << 20;

    /// Returns the number as an integer if it is whole and exact.
    pub fn whole(number: f64) -> Option<i64> {
        const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
        (number.fract() == 0.0 && number.abs() < EXACT_MAX).then_some(number as i64)
    }
}

/// The function that Lua code calls. The code receives `true, value` or `false, message`.
pub type LuaCallback<'a> = dyn FnMut(&[LuaData]) -> Result<LuaData, BoxError> + 'a;

/// Why code does not run to its end.
#[derive(Debug, thiserror::Error)]
pub enum LuaError {
    /// The library is not installed, or lacks a function.
    #[error(transparent)]
    Library(#[from] LibraryError),
    /// The code contains a NUL byte.
    #[error(transparent)]
    Nul(#[from] std::ffi::NulError),
    /// Memory has run out.
    #[error("could not create a Lua state")]
    NoState,
    /// The message of an error that the code does not catch.
    #[error("{0}")]
    Raised(String),
}

/// A loaded Lua library.
pub struct SystemLua {
    file: &'static CStr,
    api: Api,
}

/// The run in progress on this thread.
struct Run<'a, 'b> {
    api: &'a Api,
    callback: &'a mut LuaCallback<'b>,
}

thread_local! {
    /// Points to a [`Run`] while its code executes.
    static RUN: Cell<*mut c_void> = const { Cell::new(ptr::null_mut()) };
}

impl SystemLua {
    /// Loads the library `file`, which must be Lua 5.1 to 5.4.
    ///
    /// # Errors
    /// It is not installed, or lacks a function.
    pub fn open(file: &'static CStr) -> Result<Self, LuaError> {
        let library = SharedLibrary::open(file, libc::RTLD_NOW | libc::RTLD_LOCAL)?;
        Ok(Self { file, api: Api::of(library)? })
    }

    /// Lets C modules resolve their symbols in this library. Afterwards, the process must not use
    /// any other Lua library.
    ///
    /// # Errors
    /// The dynamic linker's message.
    pub fn export_symbols(&self) -> Result<(), LuaError> {
        SharedLibrary::open(self.file, libc::RTLD_NOW | libc::RTLD_GLOBAL)?;
        Ok(())
    }

    /// Runs `code` with the standard libraries and at most `memory_max` bytes. Its argument is a
    /// function that calls `callback`.
    ///
    /// # Errors
    /// The message of an error that the code does not catch.
    pub fn run(
        &self,
        code: &str,
        memory_max: usize,
        callback: &mut LuaCallback<'_>,
    ) -> Result<(), LuaError> {
        let code = CString::new(code)?;
        let api = &self.api;
        let mut memory_left = memory_max;
        let mut run = Run { api, callback };
        // SAFETY: `memory_left` and `run` outlive the state, which is closed here. Errors of the
        // code end in `pcall`.
        unsafe {
            let state = (api.new_state)(allocate, (&raw mut memory_left).cast());
            if state.is_null() {
                return Err(LuaError::NoState);
            }
            let outer = RUN.replace((&raw mut run).cast());
            (api.open_libs)(state);
            let mut status = (api.load_string)(state, code.as_ptr());
            if status == 0 {
                (api.push_closure)(state, call_back, 0);
                status = api.pcall(state, 1);
            }
            let outcome = match status {
                0 => Ok(()),
                _ => Err(LuaError::Raised(stack::error_text(api, state))),
            };
            (api.close)(state);
            RUN.set(outer);
            outcome
        }
    }
}

/// `lua_Alloc` with a budget, to which `memory_left` points.
unsafe extern "C" fn allocate(
    memory_left: *mut c_void,
    block: *mut c_void,
    old: usize,
    new: usize,
) -> *mut c_void {
    // For a new block, Lua passes the kind of object as the old size.
    let old = if block.is_null() { 0 } else { old };
    // SAFETY: `run` passes its counter, and Lua passes only blocks that this function returned.
    unsafe {
        let memory_left = &mut *memory_left.cast::<usize>();
        let Some(left) = (*memory_left + old).checked_sub(new) else { return ptr::null_mut() };
        if new == 0 {
            libc::free(block);
            *memory_left = left;
            return ptr::null_mut();
        }
        let moved = libc::realloc(block, new);
        if !moved.is_null() {
            *memory_left = left;
        }
        moved
    }
}

/// The `lua_CFunction` that calls the [`LuaCallback`].
unsafe extern "C" fn call_back(state: State) -> c_int {
    // SAFETY: Lua calls this only within `run`, which has set `RUN`. Growing the stack and pushing
    // can raise an error, which unwinds by `longjmp`, or run a finalizer that calls this function
    // again. At those points this frame neither borrows the callback nor has anything to drop.
    unsafe {
        let run = RUN.get().cast::<Run<'_, '_>>();
        let api = (*run).api;
        if (api.check_stack)(state, stack::SLOTS) == 0 {
            return 0;
        }
        let result = ((*run).callback)(&stack::arguments(api, state));
        let succeeded = result.is_ok();
        let value = result.unwrap_or_else(|error| LuaData::Text(error.to_string().into_bytes()));
        let value = ManuallyDrop::new(value);
        (api.push_boolean)(state, succeeded.into());
        stack::push(api, state, &value, 0);
        drop(ManuallyDrop::into_inner(value));
    }
    2
}
