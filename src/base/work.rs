//! A deterministic count of the work done in loops whose length a request can influence.
//!
//! Property tests and fuzzers [`limit`] it, which turns a runaway loop into a panic without
//! measuring time. The scheduler reads [`counted`] to bound a pass. A [`tick`] is one thread-local
//! subtraction.

use std::cell::Cell;

thread_local! {
    static LEFT: Cell<u64> = const { Cell::new(u64::MAX) };
}

/// Counts one iteration.
#[inline]
pub fn tick() {
    count(1);
}

/// Counts `iterations` at once.
///
/// # Panics
/// If they exceed the budget of an enclosing [`limit`].
#[inline]
pub fn count(iterations: usize) {
    let left = LEFT.get().checked_sub(iterations as u64);
    LEFT.set(left.expect("the work limit is exceeded"));
}

/// A running count for this thread. The difference of two, within one [`limit`] or outside all, is the
/// work between them.
#[inline]
pub fn counted() -> u64 {
    u64::MAX - LEFT.get()
}

/// Runs `work` with a budget of `most` iterations, and returns how many it counted.
pub fn limit<T>(most: u64, work: impl FnOnce() -> T) -> (T, u64) {
    struct Restore(u64);
    impl Drop for Restore {
        fn drop(&mut self) {
            LEFT.set(self.0);
        }
    }
    let _restore = Restore(LEFT.replace(most));
    (work(), most - LEFT.get())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runaway_loop_panics_and_the_limit_is_lifted() {
        assert_eq!(limit(3, || (0..3).for_each(|_| tick())), ((), 3));
        assert!(
            std::panic::catch_unwind(|| limit(3, || (0..u64::MAX).for_each(|_| tick()))).is_err()
        );
        count(1_000);
    }
}
