//! Wrappers around libc's clocks, entropy and thread creation.
//!
//! The linker resolves `name` to `__wrap_name`, and `__real_name` to the original (see `build.rs`
//! and `--wrap` in ld(1)).

use std::ffi::{c_int, c_uint, c_void};

use flurm_sim::tripwire;

/// Fill byte for fixed entropy.
const FIXED: u8 = 0x5a;

macro_rules! tripwires {
    ($($what:literal: fn $name:ident($($argument:ident: $kind:ty),*) -> $result:ty $before:block)*) => {$(
        /// # Safety
        /// Same contract as the wrapped libc function.
        #[unsafe(export_name = concat!("__wrap_", stringify!($name)))]
        unsafe extern "C" fn $name($($argument: $kind),*) -> $result {
            unsafe extern "C" {
                #[link_name = concat!("__real_", stringify!($name))]
                fn real($($argument: $kind),*) -> $result;
            }
            $before
            tripwire::check(concat!($what, " (", stringify!($name), ")"));
            // SAFETY: the arguments are forwarded unchanged.
            unsafe { real($($argument),*) }
        }
    )*};
}

tripwires! {
    "entropy": fn getrandom(buffer: *mut c_void, len: usize, flags: c_uint) -> isize {
        if tripwire::entropy_is_fixed() {
            // SAFETY: the caller promises `len` writable bytes at `buffer`.
            unsafe { std::ptr::write_bytes(buffer.cast::<u8>(), FIXED, len) };
            return isize::try_from(len).unwrap_or(isize::MAX);
        }
    }
    "entropy": fn getentropy(buffer: *mut c_void, len: usize) -> c_int {}
    "the real clock": fn clock_gettime(clock: libc::clockid_t, out: *mut libc::timespec) -> c_int {
        if clock == libc::CLOCK_REALTIME && tripwire::date_is_fixed() {
            // SAFETY: the caller promises a writable `timespec` at `out`.
            unsafe { std::ptr::write_bytes(out, 0, 1) };
            return 0;
        }
    }
    "the real clock": fn gettimeofday(out: *mut libc::timeval, zone: *mut c_void) -> c_int {}
    "the real clock": fn time(out: *mut libc::time_t) -> libc::time_t {}
    "a thread": fn pthread_create(
        thread: *mut libc::pthread_t,
        attributes: *const libc::pthread_attr_t,
        body: extern "C" fn(*mut c_void) -> *mut c_void,
        argument: *mut c_void
    ) -> c_int {}
}
