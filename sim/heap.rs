//! Counts the allocations of a thread, and thus of its world. The executable's allocator reports them.

use std::cell::Cell;

thread_local! {
    static COUNT: Cell<u64> = const { Cell::new(0) };
    /// Bytes in use, relative to the last [`reset`].
    static LIVE: Cell<i64> = const { Cell::new(0) };
    static PEAK: Cell<i64> = const { Cell::new(0) };
}

/// Counts an allocation.
#[inline]
pub fn allocated(bytes: usize) {
    let live = LIVE.get().wrapping_add(bytes as i64);
    LIVE.set(live);
    PEAK.set(PEAK.get().max(live));
    COUNT.set(COUNT.get().wrapping_add(1));
}

/// Counts a deallocation.
#[inline]
pub fn freed(bytes: usize) {
    LIVE.set(LIVE.get().wrapping_sub(bytes as i64));
}

/// Begins a measurement.
pub(crate) fn reset() {
    COUNT.set(0);
    LIVE.set(0);
    PEAK.set(0);
}

/// The number of allocations since [`reset`].
pub(crate) fn allocations() -> u64 {
    COUNT.get()
}

/// The most by which the bytes in use have grown since [`reset`].
pub(crate) fn peak_bytes() -> u64 {
    PEAK.get().unsigned_abs()
}
