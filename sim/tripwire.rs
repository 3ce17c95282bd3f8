//! Tripwires: the real clock, entropy and threads are forbidden inside a simulation.
//!
//! Only an executable can wrap libc's symbols, so the wrappers are in `tripwires.rs` of
//! `flurm-sim`. They call [`check`]; this module holds the per-thread state.

use std::cell::Cell;

thread_local! {
    static ARMED: Cell<bool> = const { Cell::new(false) };
    static TRIPPED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Whether this thread is inside a simulation.
pub fn armed() -> bool {
    ARMED.try_with(Cell::get).unwrap_or(false)
}

/// Records that a simulation used `what`. The callers are C functions, which must not unwind, so
/// the run continues and fails at its end.
pub fn check(what: &'static str) {
    if armed() && !std::thread::panicking() {
        TRIPPED.set(Some(what));
    }
}

/// Takes the last recorded violation.
pub fn take_tripped() -> Option<&'static str> {
    TRIPPED.take()
}

/// Keeps the tripwires of this thread armed while it lives.
#[derive(Debug)]
pub struct Armed(bool);

impl Armed {
    /// Arms the tripwires of this thread.
    #[expect(clippy::new_without_default, reason = "arming is an act, not a default")]
    pub fn new() -> Self {
        FIXED_DATE.set(false);
        Self(ARMED.replace(true))
    }
}

impl Drop for Armed {
    fn drop(&mut self) {
        ARMED.set(self.0);
    }
}

thread_local! {
    static FIXED_ENTROPY: Cell<bool> = const { Cell::new(false) };
    static FIXED_DATE: Cell<bool> = const { Cell::new(false) };
}

/// Makes the real-time clock a constant for the rest of this run. hyper's server reads it whenever
/// it is polled, even if it sends no `Date` header.
pub(crate) fn fix_date() {
    FIXED_DATE.set(true);
}

/// Whether `CLOCK_REALTIME` must return a constant.
pub fn date_is_fixed() -> bool {
    armed() && FIXED_DATE.try_with(Cell::get).unwrap_or(false)
}

/// Seeds this thread's `RandomState` with fixed bytes, so that hash maps in dependencies iterate in
/// the same order in every process.
pub fn settle_hashing() {
    FIXED_ENTROPY.set(true);
    let _the_thread_keeps_the_keys = std::hash::RandomState::new();
    FIXED_ENTROPY.set(false);
}

/// Whether `getrandom` must return fixed bytes.
pub fn entropy_is_fixed() -> bool {
    FIXED_ENTROPY.try_with(Cell::get).unwrap_or(false)
}
