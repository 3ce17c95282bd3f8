//! On-demand loading of shared libraries, which keeps them optional.
#![expect(unsafe_code, reason = "dlopen and dlsym are FFI calls")]

use std::ffi::{CStr, c_int, c_void};

/// A loaded library. It is never unloaded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharedLibrary(*mut c_void);

impl SharedLibrary {
    /// Loads a library with the given `dlopen(3)` flags.
    ///
    /// # Errors
    /// The dynamic linker's message.
    pub(crate) fn open(file: &CStr, flags: c_int) -> Result<Self, String> {
        // SAFETY: the name is a C string, and the library's initializers are trusted.
        let handle = unsafe { libc::dlopen(file.as_ptr(), flags) };
        match handle.is_null() {
            true => Err(format!("could not open {}: {}", file.to_string_lossy(), last_error())),
            false => Ok(Self(handle)),
        }
    }

    /// Returns the address of a symbol.
    ///
    /// # Errors
    /// The symbol is undefined.
    pub(crate) fn at(self, name: &CStr) -> Result<*mut c_void, String> {
        // SAFETY: the handle is that of an open library, the name is a C string.
        let found = unsafe { libc::dlsym(self.0, name.as_ptr()) };
        if found.is_null() { Err(last_error()) } else { Ok(found) }
    }
}

fn last_error() -> String {
    // SAFETY: the message is thread-local and is copied immediately.
    unsafe {
        let text = libc::dlerror();
        if text.is_null() {
            return "unknown error".to_owned();
        }
        CStr::from_ptr(text).to_string_lossy().into_owned()
    }
}
