//! On-demand loading of shared libraries, which keeps them optional.
#![expect(unsafe_code, reason = "dlopen and dlsym are FFI calls")]

use std::ffi::{CStr, c_int, c_void};

/// A failure of a shared library, with its own message or that of the dynamic linker.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LibraryError {
    #[error("could not open {0}: {1}")]
    Open(String, String),
    #[error("{0}")]
    Symbol(String),
    #[error("{0}: {1}")]
    Call(&'static str, String),
}

/// A loaded library. It stays loaded unless it is closed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharedLibrary(*mut c_void);

impl SharedLibrary {
    /// Loads a library with the given `dlopen(3)` flags.
    pub(crate) fn open(file: &CStr, flags: c_int) -> Result<Self, LibraryError> {
        // SAFETY: the name is a C string, and the library's initializers are trusted.
        let handle = unsafe { libc::dlopen(file.as_ptr(), flags) };
        match handle.is_null() {
            true => Err(LibraryError::Open(file.to_string_lossy().into(), last_error())),
            false => Ok(Self(handle)),
        }
    }

    /// Unloads the library.
    ///
    /// # Safety
    /// Nothing of it is in use, or is used afterwards.
    pub(crate) unsafe fn close(self) {
        // SAFETY: the handle is that of an open library.
        unsafe { libc::dlclose(self.0) };
    }

    /// Returns the address of a symbol.
    pub(crate) fn at(self, name: &CStr) -> Result<*mut c_void, LibraryError> {
        // SAFETY: the handle is that of an open library, the name is a C string.
        let found = unsafe { libc::dlsym(self.0, name.as_ptr()) };
        if found.is_null() { Err(LibraryError::Symbol(last_error())) } else { Ok(found) }
    }

    /// Looks up a function.
    ///
    /// # Safety
    /// `F` is a pointer to a function with the symbol's signature.
    pub(crate) unsafe fn function<F>(self, name: &CStr) -> Result<F, LibraryError> {
        let address = self.at(name)?;
        // SAFETY: by the caller's promise, `F` has the size and meaning of this address.
        Ok(unsafe { std::mem::transmute_copy(&address) })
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
